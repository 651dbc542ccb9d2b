"""The theorems of the liveness proof, in the order in which they are proved."""

from collections.abc import Iterable, Iterator
from functools import cache, partial
from itertools import chain

from raftimpl.description import Description
from raftimpl.features import Feature
from raftproof.proving.code.cluster_induction import ProofPart
from raftproof.proving.code.custom_classes import MESSAGES
from raftproof.proving.code.spec_state import MAJORITIES, OWN_TARGET, QUORUMS, TARGET
from raftproof.proving.code.step_theorem import SymbolicStep
from raftproof.proving.code.theorems import (
    INPUTS,
    CodeOptions,
    CodeOutcome,
    CodeTheorem,
    attempt_theorem,
    in_order_of_cost,
)
from raftproof.proving.designs import lacking_text, own_messages, specification_of
from raftproof.proving.interpreter.path import UnsupportedError, path
from raftproof.proving.liveness import message_filter, state_lemmas, state_proofs, step_proofs
from raftproof.proving.liveness.argument import (
    commits,
    election,
    invariants,
    learners,
    numbers,
    requests,
    stability,
    tolerance,
    votes,
)
from raftproof.proving.liveness.assumptions import ASSUMPTIONS, TIMERS
from raftproof.proving.liveness.logic import Instance, Lemma, RunFact, needed_for
from raftproof.proving.liveness.step_lemmas import STEP_LEMMAS, StepLemma
from raftproof.proving.liveness.views import Restart


def about_input(cls: type) -> CodeTheorem:
    def parts(seen: SymbolicStep) -> Iterator[ProofPart]:
        for leads in (False, True):
            yield partial(step_proofs.step, seen, leads, cls, unneeded_step_lemmas(seen.design.omits))
            if cls is Restart:
                yield partial(step_proofs.states, leads)

    subject = "Every state and every restart" if cls is Restart else f"Every step that handles {cls.__name__}"
    meaning = f"{subject} satisfies the step lemmas."
    return CodeTheorem(f"Step lemmas for {cls.__name__}", meaning, parts)


CONCLUSIONS: dict[str, tuple[str, tuple[Lemma, ...]]] = {
    "The core obeys the restricted specification": (
        "The core obeys the extra restrictions on its actions that the liveness invariants need.",
        (invariants.core_is_restricted,),
    ),
    "Numbers in messages stay in range": (
        "No message contains a number that the driver's filter refuses.",
        (numbers.message_numbers_are_in_range,),
    ),
    "No learner is ahead of all voters": (
        "A learner that was never promoted or removed is not in a later term than every voter.",
        (learners.learners_are_not_newer,),
    ),
    "An undisturbed candidate wins": (
        "An undisturbed candidate learns the terms of its voters, and then wins within four message delays.",
        (election.candidate_learns_terms, election.informed_candidates_win),
    ),
    "A stable leader emerges": ("From some time on, one live server leads forever.", (stability.a_leader_lasts,)),
    "Every entry is committed": (
        "The stable leader commits every entry of its log, and so does every live member.",
        (commits.members_commit,),
    ),
    "Membership changes complete": (
        "The stable leader ends joint consensus and commits the last change. It then accepts any valid change.",
        (commits.joint_consensus_ends, commits.leader_may_change_members, requests.changes_are_appended),
    ),
    "Every write is applied": (
        "Every live member learns who leads, and a write sent to any live member is applied by all of them.",
        (requests.all_know_the_leader, requests.writes_are_applied),
    ),
    "Every read is answered": (
        "Every linearizable read at a live member is answered.",
        (requests.reads_are_answered, requests.no_read_waits_for_the_future),
    ),
    "Leadership transfers complete": (
        "While writes pause, a voter receives the whole log. An undisturbed leadership transfer to that voter then "
        "takes three message delays.",
        (commits.members_get_the_whole_log, votes.transfers_succeed, votes.only_targets_take_over),
    ),
    "Progress despite failures": (
        "With fixed members, 2k+1 servers stay available after any k failures, and 2k servers after any k-1. After "
        "one more failure, no new write commits.",
        (tolerance.failures_are_tolerated, tolerance.one_more_failure_stops_commits),
    ),
}
"""For each liveness theorem, its statement in words and the lemmas that conclude its proof."""


THEOREM_OF = {
    Feature.CHANGES: "Membership changes complete",
    Feature.READS: "Every read is answered",
    Feature.TRANSFERS: "Leadership transfers complete",
}
"""The theorems that are left out if a design omits a feature."""

ABOUT_REQUESTS = ("Every write is applied", "Every read is answered")
"""The theorems that cover a request at a follower only if the design has forwarding."""


def conclusions_without(omits: frozenset[Feature]) -> dict[str, tuple[Lemma, ...]]:
    """Return the concluding lemmas of each theorem of the argument that applies without some features."""
    left_out = [THEOREM_OF.get(feature) for feature in omits]
    return {name: lemmas for name, (_, lemmas) in CONCLUSIONS.items() if name not in left_out}


@cache
def unneeded_step_lemmas(omits: frozenset[Feature]) -> tuple[StepLemma, ...]:
    """Return the step lemmas that only the theorems about some omitted features need."""

    def needed(features: frozenset[Feature]) -> set[object]:
        return {fact.function for fact in needed_for(*chain.from_iterable(conclusions_without(features).values()))}

    unneeded = needed(frozenset()) - needed(omits)
    return tuple(lemma for lemma in STEP_LEMMAS if lemma.formula in unneeded)


def new_facts(name: str, omits: frozenset[Feature]) -> list[RunFact]:
    """Return the facts that a theorem of the argument needs, and no earlier one does."""
    conclusions = conclusions_without(omits)
    names = list(conclusions)
    earlier = needed_for(*(lemma for theorem in names[: names.index(name)] for lemma in conclusions[theorem]))
    return [fact for fact in needed_for(*conclusions[name]) if fact not in earlier]


OTHER_PROOFS = {
    tolerance.failures_are_counted.function: tolerance.count_majorities,
    learners.elections_stay_won.function: learners.prove_elections_stay_won,
}
"""The facts that are neither step lemmas nor statements about one state, with their proofs."""


def require_source(fact: RunFact, omits: frozenset[Feature]) -> None:
    """Require that a fact without a proof in the argument is proved by another theorem, or is a stated assumption."""
    step_lemmas = [lemma.formula for lemma in STEP_LEMMAS if lemma not in unneeded_step_lemmas(omits)]
    proved = [*step_lemmas, *state_proofs.STEPS_TO, *OTHER_PROOFS]
    assumed = [premise.function for assumption in ASSUMPTIONS for premise in assumption.facts]
    path.require(f"{fact.name} is proved or assumed", fact.function in (*proved, *assumed))


def argument_parts(name: str, seen: SymbolicStep) -> Iterator[ProofPart]:
    if seen.design.changes_timers and set(TIMERS.facts) & set(needed_for(*CONCLUSIONS[name][1])):
        raise UnsupportedError("the rules have their own timers, which only raftproof check covers (Recovery)")
    for fact in new_facts(name, seen.design.omits):
        if not isinstance(fact, Instance):
            yield fact.prove if isinstance(fact, Lemma) else partial(require_source, fact, seen.design.omits)


def statement_parts(_: SymbolicStep) -> Iterator[ProofPart]:
    others = (statement for statement in state_proofs.STEPS_TO if statement is not state_lemmas.candidate_exists)
    return chain(OTHER_PROOFS.values(), *map(state_proofs.proof_parts, others))


def filter_parts(seen: SymbolicStep) -> Iterator[ProofPart]:
    return (partial(message_filter.require_admission, seen, leads, cls) for cls in MESSAGES for leads in (False, True))


STEP_THEOREMS = {theorem.name: theorem for theorem in map(about_input, (Restart, *in_order_of_cost(INPUTS)))}
"""The theorems that read the code. All others follow from these and from Raft's specification."""

THEOREMS = {
    theorem.name: theorem
    for theorem in (
        *STEP_THEOREMS.values(),
        CodeTheorem(
            "The driver admits valid messages",
            "The driver admits every message from rules that satisfy the step lemmas.",
            filter_parts,
        ),
        CodeTheorem(
            "The liveness invariants hold",
            "A server keeps the entries that it has acknowledged in its term. A server that its own log does not list "
            "as a member has no entry from a later term than the last commit.",
            lambda _: state_proofs.proof_parts(None),
        ),
        CodeTheorem(
            "An electable candidate exists",
            "If a quorum is live, some live server campaigns, and none of its live voters has a newer log.",
            lambda _: state_proofs.proof_parts(state_lemmas.candidate_exists),
        ),
        CodeTheorem(
            "The state lemmas hold",
            "Further facts about single states hold: for example, a leader that a quorum follows is the latest one.",
            statement_parts,
        ),
        *(CodeTheorem(name, meaning, partial(argument_parts, name)) for name, (meaning, _) in CONCLUSIONS.items()),
    )
}


CLAIM = "a live quorum elects a leader and answers all requests"


def obstacle(design: Description) -> str | None:
    """Return why the proof of liveness does not apply to a design, or None if it can be attempted."""
    if specification_of(design).base:
        return "the proof of liveness rests on Raft's own specification, which this design extends"
    if own_messages(design) or design.durable_fields:
        return "the proof of liveness knows only Raft's own messages and durable fields"
    if design.weighted_quorums:
        return "the proof of liveness counts majorities, but this design has weighted quorums"
    if design.lets_timeouts_pass:
        return "the proof of liveness needs a voter to campaign at every timeout, but this design lets some pass"
    if Feature.CHECK_QUORUM in design.omits:
        return "the proof of liveness needs a leader without a quorum to step down, but this design omits CheckQuorum"
    return None


def theorem_names(design: Description) -> list[str]:
    """Return the names of the theorems, except those about the features that a design omits."""
    return [name for name in THEOREMS if name not in CONCLUSIONS or name in conclusions_without(design.omits)]


def claim_of(design: Description) -> str:
    return CLAIM + lacking_text(design, design.omits)


def meaning_of(name: str, design: Description) -> str:
    is_limited = name in ABOUT_REQUESTS and Feature.FORWARDING in design.omits
    return THEOREMS[name].meaning + (" Without forwarding, requests must go to the leader." if is_limited else "")


def prove_theorem(design: Description, options: CodeOptions, name: str) -> CodeOutcome:
    theorem = CodeTheorem(name, meaning_of(name, design), partial(supported_parts, THEOREMS[name]))
    return attempt_theorem(theorem, design, options)


def supported_parts(theorem: CodeTheorem, seen: SymbolicStep) -> Iterable[ProofPart]:
    """Return the proof parts of a theorem. Raises UnsupportedError for an `obstacle`, and for flexible quorums."""
    if reason := obstacle(seen.design):
        raise UnsupportedError(reason)
    if theorem.name not in STEP_THEOREMS:
        TARGET.set(OWN_TARGET)  # its behaviours include all those without the omitted features
    if QUORUMS.get() is not MAJORITIES:
        raise UnsupportedError("flexible quorums: the proof of liveness counts majorities")
    return theorem.parts(seen)
