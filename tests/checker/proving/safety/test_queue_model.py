"""The queue model is safe for every size, and needs each of the guards by which pending writes are judged.

After a change of the specification, `pytest --rewrite` on this file renews the certificate.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from raftproof.proving.safety.counterexamples import FiniteSearch, UniverseSize
from raftproof.proving.safety.obligations import Obligation, obligations
from raftproof.proving.safety.portfolio import (
    MEDIUM_RLIMIT,
    SHORT_RLIMIT,
    Portfolio,
    Proof,
    certificate_text,
    load_certificate,
)
from raftspec.logic import Specification
from raftspec.logic.evaluator import FormulaEvaluator, Universe, Value
from raftspec.logic.well_formed import faults
from raftspec.proof import RAFT
from tests.checker.proving.safety.controls.changing import without_guard
from tests.checker.proving.safety.controls.queue import QUEUE, WRITE
from tests.support.sizes import sized

pytestmark = pytest.mark.slow

CERTIFICATE = Path(__file__).with_name("controls") / "queue_certificate.json"
"""Only the proofs that differ from those of the specification."""

OFTEN_NEEDED = (
    "Written Entries Come From Leaders",
    "Recorded Log Has the Leader's Length",
    "Leaders Were Elected",
    "Queue Numbers",
)


def guesses(obligation: Obligation, known: Proof | None) -> Iterator[Proof]:
    """Yield small sets of hypotheses. With all of them, the search is slow and depends on luck."""
    derived = {each.name for each in RAFT.derived}
    lemmas = [f"known: {each.name}" for each in obligation.known if each.name not in derived]
    own = (obligation.proposition.name, "guard", *lemmas)
    for more in (*([known.support] if known else []), (), OFTEN_NEEDED):
        yield Proof("patterns, preprocessed", (*own, *more))


def test_the_queue_model_is_proved(request: pytest.FixtureRequest) -> None:
    assert not faults(QUEUE)
    portfolio = Portfolio(QUEUE)
    of_specification = load_certificate()
    stored = {**of_specification, **load_certificate(CERTIFICATE)}
    proofs = {}
    for obligation in obligations(QUEUE):
        known = stored.get(obligation.key)
        candidates = (*filter(None, [known]), *guesses(obligation, known))
        proof = next((each for each in candidates if portfolio.replay(obligation, each)), None)
        proof = proof or portfolio.search(obligation, SHORT_RLIMIT, MEDIUM_RLIMIT)
        assert proof, obligation.key
        proofs[obligation.key] = proof
    if request.config.getoption("--rewrite"):
        own = {key: proof for key, proof in proofs.items() if proof != of_specification.get(key)}
        CERTIFICATE.write_text(certificate_text(own), encoding="utf-8")


def counting_its_memory() -> Specification:
    own = QUEUE.action("AdvanceCommitIndex")
    return QUEUE.with_action(replace(own, guards=RAFT.action(own.name).guards))


class QueueUniverseSize(UniverseSize):
    """The size of a universe that also numbers the writes of a queue."""

    def universe(self, entries: Sequence[Value] = (), when_appended: bool = False) -> Universe:
        plain = super().universe(entries, when_appended)
        return Universe({**plain.domains, WRITE: range(self.numbers + 3)}, plain.constants)


@pytest.mark.parametrize(
    ("broken", "action", "size"),
    sized(
        [(counting_its_memory(), "AdvanceCommitIndex", QueueUniverseSize(1, 2))],
        plus=[
            (QUEUE.with_action(without_guard(QUEUE.action(action), guard)), action, size)
            for action, guard, size in [
                ("Acknowledge", "it is durable", QueueUniverseSize(1, 2)),
                ("Written", "the log still has its last entry", QueueUniverseSize(2, 3)),
                ("Written", "it was started in the server's term", QueueUniverseSize(1, 2)),
            ]
        ],
    ),
    ids=sized(
        ["count-pending-entries"],
        plus=["acknowledge-before-the-write", "trust-old-completions", "trust-returned-entries"],
    ),
)
def test_the_proof_fails_without_a_guard(broken: Specification, action: str, size: UniverseSize) -> None:
    """A solver that only gives up shows nothing, so this asks for a step that breaks an invariant."""
    every = obligations(replace(broken, lemmas={}))
    preserved = [obligation for obligation in every if (obligation.kind, obligation.part_of) == ("preserved", action)]
    found = FiniteSearch(broken, size).counterexample(preserved)
    assert found is not None
    assert found.broken
    evaluator = FormulaEvaluator(QUEUE, found.universe)
    assert evaluator.false_guard(QUEUE.action(action), found.before, found.arguments) is not None
