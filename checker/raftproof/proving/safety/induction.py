"""The safety proof, which proves every obligation with Z3 and groups the obligations into theorems.

The safety properties follow from the invariant, so they count as proved only if every action preserves the invariant.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial

from raftproof.common.tasks import Tasks
from raftproof.common.verdict import BaseResult, Conclusion, Verdict
from raftproof.proving.results import TheoremResult, conclusion_of
from raftproof.proving.safety.counterexample_text import counterexample_text, summary
from raftproof.proving.safety.counterexamples import LARGE, SMALL, find_counterexample
from raftproof.proving.safety.extensions import kind_of, require_valid, without_text
from raftproof.proving.safety.non_vacuity import NOT_VACUOUS as NOT_VACUOUS
from raftproof.proving.safety.non_vacuity import every_action_happens
from raftproof.proving.safety.obligations import Obligation, obligations
from raftproof.proving.safety.portfolio import (
    LONG_RLIMIT,
    MEDIUM_RLIMIT,
    SHORT_RLIMIT,
    Certificate,
    Portfolio,
    Proof,
    load_certificate,
)
from raftproof.proving.smtlib import map_proofs, recording
from raftspec.extension import changed_actions
from raftspec.logic import Specification
from raftspec.proof import RAFT

ProgressCallback = Callable[[int, int, str], None]
"""A callback that receives the number of finished obligations, their total, and the key of the next one."""

HOLDS_INITIALLY = "The invariant holds initially"


@dataclass(frozen=True)
class SafetyTheorem:
    """A theorem, which is one row of the result table, and the obligations that prove it.

    If `is_induction` is true, the theorem is part of the proof that the invariant holds in all reachable states. All
    other theorems depend on that proof.
    """

    name: str
    meaning: str
    source: str
    obligations: tuple[Obligation, ...]
    is_induction: bool = False


def preservation_name(action: str) -> str:
    return f"{action} preserves the invariant"


def theorems(specification: Specification) -> tuple[SafetyTheorem, ...]:
    """Return the theorems of a specification, in the order of the argument."""
    every = tuple(obligations(specification))

    def inductive(name: str, meaning: str, source: str, part: str = "") -> SafetyTheorem:
        steps = tuple(
            obligation
            for obligation in every
            if obligation.part_of == part and obligation.kind not in ("follows", "step")
        )
        return SafetyTheorem(name, meaning, source, steps, is_induction=True)

    at_first = "Every conjunct of the invariant holds when the servers start for the first time."
    found = [inductive(HOLDS_INITIALLY, at_first, "section 5")]
    for derivation in specification.derived:
        derived = derivation.proposition
        found.append(inductive(derived.name, derived.meaning, derived.source, part=derived.name))
    # The proof of an extension ends at its first failure, which is most likely in one of its own actions.
    changed = {action.name for action in changed_actions(specification)} if specification.base else set()
    for action in sorted(specification.actions, key=lambda action: action.name not in changed):
        name = preservation_name(action.name)
        found.append(inductive(name, action.meaning, action.source, part=action.name))
    for proposition in (*specification.safety, *specification.steps):
        own = tuple(obligation for obligation in every if obligation.proposition is proposition)
        found.append(SafetyTheorem(proposition.name, proposition.meaning, proposition.source, own))
    return tuple(found)


CLAIM = "the specification is safe for any number of servers, terms and entries"


def claim_of(specification: Specification) -> str:
    """Return what the theorems about a specification establish, including the features that it lacks."""
    if specification.base is None:
        return CLAIM
    return CLAIM.replace("specification", f"{kind_of(specification)} specification") + without_text(specification)


@dataclass(frozen=True)
class SafetyProofData(BaseResult):
    """The theorems about a specification. The public `SafetyProof` describes the attributes, and adds the report."""

    specification: Specification
    outcomes: tuple[TheoremResult, ...]
    found: Certificate

    @property
    def conclusion(self) -> Conclusion:
        """The overall conclusion, whose verdict is "proved" only if every theorem was proved."""
        return conclusion_of(claim_of(self.specification), self.outcomes)

    def certificate(self) -> Certificate:
        """Return a certificate that records the proofs. Pass it to a later `prove_raft` to skip the proof search."""
        portfolio = Portfolio(self.specification)
        known = (obligation for obligation in obligations(self.specification) if obligation.key in self.found)
        return {obligation.key: portfolio.settled(obligation, self.found[obligation.key]) for obligation in known}


def prove_specification(
    certificate: Certificate | None = None,
    specification: Specification = RAFT,
    progress: ProgressCallback | None = None,
    tasks: Tasks | None = None,
    on_result: Callable[[TheoremResult], None] | None = None,
) -> SafetyProofData:
    """Implement `raftproof.prove_raft`, which documents the parameters."""
    if certificate is None:
        certificate = load_certificate()
    require_valid(specification)
    prover = Prover(specification, certificate, progress)
    if tasks and tasks.width > 1 and specification is RAFT:
        prover.collect(map_proofs(tasks, partial(prove_theorem, certificate), range(len(theorems(RAFT)))))
    outcomes = []
    for outcome in prover.outcomes():
        outcomes.append(outcome)
        if on_result:
            on_result(outcome)
        if specification.base and outcome.verdict != "proved":
            break  # the same missing invariant would cost each later theorem a long search
    return SafetyProofData(specification, tuple(outcomes), prover.found)


def prove_theorem(certificate: Certificate, number: int) -> tuple[Certificate, TheoremResult]:
    """Prove one theorem of the built-in specification. This function runs in a worker.

    Returns a certificate with the proofs that were found, and the outcome of the theorem.
    """
    prover = Prover(RAFT, certificate, None)
    return prover.found, prover.outcome(theorems(RAFT)[number])


def stated(specification: Specification, name: str) -> tuple[Specification, list[Obligation]]:
    """Restate the derived proposition `name` as a safety property, so that a counterexample to it can be sought.

    Returns the changed specification, and a list with the obligation that the proposition holds in every state.
    """
    derived = specification.derived
    position = next(at for at, derivation in enumerate(derived) if derivation.name == name)
    proposition = derived[position].proposition
    return replace(specification, derived=derived[:position], safety=(proposition,)), [
        Obligation("follows", proposition)
    ]


class Prover:
    """Proves theorems in order, and records whether the invariant is proved so far."""

    def __init__(
        self, specification: Specification, certificate: Certificate, progress: ProgressCallback | None
    ) -> None:
        self.found: dict[str, Proof] = {}
        self._specification = specification
        self._known = certificate
        self._portfolio = Portfolio(specification)
        self._progress = progress
        self._count = sum(1 for _ in obligations(specification))
        self._done = 0
        self._proved_by_workers: dict[str, Proof] = {}
        self._seconds_of_workers: dict[str, float] = {}
        self._is_invariant = True

    def collect(self, results: Iterable[tuple[Certificate, TheoremResult]]) -> None:
        """Accept the proofs that workers have found. Obligations that no worker proved are tried again here."""
        for found, outcome in results:
            self._proved_by_workers.update(found)
            self._seconds_of_workers[outcome.name] = outcome.seconds
            if self._progress:
                self._progress(len(self._proved_by_workers), self._count, outcome.name)

    def outcomes(self) -> Iterator[TheoremResult]:
        yield from map(self.outcome, theorems(self._specification))
        yield every_action_happens(self._specification)

    def outcome(self, theorem: SafetyTheorem) -> TheoremResult:
        with recording(theorem.name):
            return self._prove_theorem(theorem)

    def _prove_theorem(self, theorem: SafetyTheorem) -> TheoremResult:
        started = time.perf_counter() - self._seconds_of_workers.get(theorem.name, 0)
        failed = next((obligation for obligation in theorem.obligations if not self._proves(obligation)), None)
        queries = len(theorem.obligations)
        outcome = TheoremResult(theorem.name, theorem.meaning, theorem.source, "proved", 0.0, queries=queries)
        if failed is not None:
            outcome = self._failed(outcome, failed, theorem)
        elif not theorem.is_induction and not self._is_invariant:
            outcome = replace(
                outcome, verdict="inconclusive", detail="it follows from the invariant, which is not proved"
            )
        if theorem.is_induction and outcome.verdict != "proved":
            self._is_invariant = False
        return replace(outcome, seconds=time.perf_counter() - started)

    def _proves(self, obligation: Obligation) -> bool:
        """Return whether an obligation is proved, by the certificate or by a short search."""
        if self._progress:
            self._progress(self._done, self._count, obligation.key)
        self._done += 1
        if self._note(obligation, self._proved_by_workers.get(obligation.key)):
            return True
        known = self._known.get(obligation.key)
        found = self._portfolio.replay(obligation, known) if known else None
        return self._note(obligation, found or self._portfolio.search(obligation, SHORT_RLIMIT))

    def _note(self, obligation: Obligation, found: Proof | None) -> bool:
        if found:
            self.found[obligation.key] = found
        return found is not None

    def _failed(self, outcome: TheoremResult, failed: Obligation, theorem: SafetyTheorem) -> TheoremResult:
        """Return the outcome of a theorem after the short search has failed to prove one of its obligations.

        This method first looks for a small counterexample. It then runs a longer search for a proof, and finally looks
        for a large counterexample.

        The failed obligation may be a lemma or a step of a derivation, which only helps to prove a proposition. The
        proposition can be true even if the helper is false, so a counterexample must violate the proposition itself.
        """
        specification = self._specification
        goals = [failed]
        if failed.kind == "lemma":
            goals = [obligation for obligation in theorem.obligations if obligation.kind != "lemma"]
        if failed.kind == "derived":
            specification, goals = stated(specification, theorem.name)
        found = find_counterexample(specification, goals, SMALL)
        if not found and self._note(failed, self._portfolio.search(failed, MEDIUM_RLIMIT, LONG_RLIMIT)):
            rest = theorem.obligations[theorem.obligations.index(failed) + 1 :]
            still = next((obligation for obligation in rest if not self._proves(obligation)), None)
            return outcome if still is None else self._failed(outcome, still, theorem)
        found = found or find_counterexample(specification, goals, LARGE)
        if found:
            # A design is written one invariant at a time, so a state that may be unreachable must not accuse it.
            verdict: Verdict = "inconclusive" if self._specification.base and not found.is_initial else "refuted"
            return replace(outcome, verdict=verdict, detail=summary(found), counterexample=counterexample_text(found))
        name = f'the lemma "{failed.proposition.name}"' if failed.kind == "lemma" else failed.proposition.name
        return replace(outcome, verdict="inconclusive", detail=f"no proof and no counterexample found: {name}")
