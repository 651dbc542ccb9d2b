"""The lemma that all numbers in messages stay within the limit that `message_filter` needs."""

from raftimpl.core import types as core
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import invariants
from raftproof.proving.liveness.behaviour import Step, gets, source, step
from raftproof.proving.liveness.logic import Claim, Lemma


@Lemma
def message_numbers_are_in_range(k: Step) -> Claim:
    """No message that arrives has a huge number."""
    sent = source(k)
    return Claim(
        [gets(k, core.Message)],
        step(k).input.is_plausible,
        induction=k,
        steps=[sent, source(sent)],
        servers=[step(k).sender, step(sent).sender],
        numbers=[0],
        by=[
            assumptions.counters_stay_small,
            invariants.step_invariants_hold,
            step_lemmas.only_leaders_replicate,
            step_lemmas.sends_plausible_numbers,
            step_lemmas.tells_its_term,
        ],
    )
