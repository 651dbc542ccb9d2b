"""The safety proof: proves every obligation with Z3 and groups them into theorems.

The safety properties follow from the invariant, so they count as proved only if every action preserves it.
"""

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain

from raftproof.errors import ModelError
from raftproof.prove.results import Outcome
from raftproof.prove.safety.executions import GuardError, usual_operation
from raftproof.prove.safety.finite import LARGE, SMALL, find_counterexample, state_claims
from raftproof.prove.safety.induction_text import counterexample_text, summary
from raftproof.prove.safety.obligations import Obligation, obligations
from raftproof.prove.safety.portfolio import LONG_RLIMIT, MEDIUM_RLIMIT, SHORT_RLIMIT, Certificate, Found, Portfolio
from raftproof.tasks import Tasks
from raftspec.logic import Specification, SpecificationError
from raftspec.logic.well_formed import faults
from raftspec.proof import RAFT

Progress = Callable[[int, int, str], None]
"""Called with the number of finished obligations, their total, and the next one's key."""


@dataclass(frozen=True)
class Theorem:
    """A line of the result table, with its obligations.

    If `is_induction` is true, the theorem is part of the proof that the invariant is true of all reachable states. The
    other theorems depend on that.
    """

    name: str
    meaning: str
    source: str
    obligations: tuple[Obligation, ...]
    is_induction: bool = False


def theorems(specification: Specification) -> tuple[Theorem, ...]:
    """Return the theorems of a specification, in the order of the argument."""
    every = tuple(obligations(specification))

    def inductive(name: str, meaning: str, source: str, part: str = "") -> Theorem:
        steps = tuple(o for o in every if o.part_of == part and o.rule not in ("follows", "step"))
        return Theorem(name, meaning, source, steps, is_induction=True)

    at_first = "Every conjunct of the invariant is true of servers that start for the first time."
    claims = (*specification.safety, *specification.steps)
    return (
        inductive("The invariant is true at first", at_first, "section 5"),
        *(inductive(d.name, d.claim.meaning, d.claim.source, d.name) for d in specification.derived),
        *(inductive(f"{a.name} preserves the invariant", a.meaning, a.source, a.name) for a in specification.actions),
        *(Theorem(c.name, c.meaning, c.source, tuple(o for o in every if o.claim is c)) for c in claims),
    )


@dataclass(frozen=True)
class SafetyProof:
    """The outcomes of the theorems, and the proofs found by obligation."""

    specification: Specification
    outcomes: tuple[Outcome, ...]
    found: Certificate

    def certificate(self) -> Certificate:
        """Return the proofs in the form that is fastest and most robust to replay."""
        portfolio = Portfolio(self.specification)
        known = (obligation for obligation in obligations(self.specification) if obligation.key in self.found)
        return {obligation.key: portfolio.settled(obligation, self.found[obligation.key]) for obligation in known}


def prove_raft(
    certificate: Certificate,
    specification: Specification = RAFT,
    progress: Progress | None = None,
    tasks: Tasks | None = None,
) -> SafetyProof:
    """Prove a specification safe, for every number of servers, terms and entries.

    Assumes the axiom about quorums, which `raftproof.prove.prove_quorums` proves. Obligations in the certificate are
    replayed, all others are searched for. With `tasks`, workers do that, for the built-in specification only.
    Raises ModelError for an ill-formed specification.
    """
    wrong = faults(specification)
    if wrong:
        raise ModelError(f"the specification is not well formed: {wrong[0]}")
    prover = Prover(specification, certificate, progress)
    if tasks and specification is RAFT:
        prover.collect(tasks.map(partial(prove_theorem, certificate), range(len(theorems(RAFT)))))
    outcomes = [prover.outcome(theorem) for theorem in theorems(specification)]
    return SafetyProof(specification, (*outcomes, every_action_happens(specification)), prover.found)


def prove_theorem(certificate: Certificate, number: int) -> tuple[Certificate, Outcome]:
    """Return the obligations of one theorem that could be proved, and its outcome."""
    prover = Prover(RAFT, certificate, None)
    return prover.found, prover.outcome(theorems(RAFT)[number])


def every_action_happens(specification: Specification) -> Outcome:
    """Prove that the theorems are not vacuous.

    An execution must contain every action, and the axioms and invariants must be true in all its states. Contradictory
    hypotheses would imply everything.
    """
    started = time.perf_counter()
    meaning = "The theorems are not empty: no guard excludes everything, and the hypotheses can all be true."
    outcome = Outcome("Every action happens", meaning, "", "proved", 0.0)
    hypotheses = (*specification.axioms, *state_claims(specification))
    happened, broken = set(), set()
    try:
        for run in chain(usual_operation(specification), usual_operation(specification, when_appended=True)):
            if run.state != run.before:
                happened.add(run.steps[-1].action)
            broken.update(run.evaluator.broken(hypotheses, run.state))
    except (GuardError, SpecificationError, KeyError) as error:
        return replace(outcome, verdict="inconclusive", detail=f"the example execution is not possible: {error}")
    missing = [action.name for action in specification.actions if action.name not in happened]
    if missing:
        return replace(outcome, verdict="inconclusive", detail=f"no execution is known in which these do: {missing}")
    if broken:
        return replace(
            outcome, verdict="refuted", detail=f"false in a state that is reached: {', '.join(sorted(broken))}"
        )
    detail = f"executed from the initial state, in {len(run.steps)} steps"
    return replace(outcome, detail=detail, seconds=time.perf_counter() - started)


def stated(specification: Specification, name: str) -> tuple[Specification, list[Obligation]]:
    """Return a specification in which a derived claim is one to prove of every state, and that obligation."""
    derived = specification.derived
    position = next(at for at, derivation in enumerate(derived) if derivation.name == name)
    claim = derived[position].claim
    return replace(specification, derived=derived[:position], safety=(claim,)), [Obligation("follows", claim)]


class Prover:
    """Proves theorems in order, and records whether the invariant is proved so far."""

    def __init__(self, specification: Specification, certificate: Certificate, progress: Progress | None) -> None:
        self.found: dict[str, Found] = {}
        self._specification, self._known = specification, certificate
        self._portfolio = Portfolio(specification)
        self._progress = progress
        self._count = sum(1 for _ in obligations(specification))
        self._done = 0
        self._proved_by_workers: dict[str, Found] = {}
        self._seconds_of_workers: dict[str, float] = {}
        self._is_invariant = True

    def collect(self, results: Iterable[tuple[Certificate, Outcome]]) -> None:
        """Accept the obligations that workers have proved. All others are tried again here."""
        for found, outcome in results:
            self._proved_by_workers.update(found)
            self._seconds_of_workers[outcome.name] = outcome.seconds
            if self._progress:
                self._progress(len(self._proved_by_workers), self._count, outcome.name)

    def outcome(self, theorem: Theorem) -> Outcome:
        started = time.perf_counter() - self._seconds_of_workers.get(theorem.name, 0)
        failed = next((obligation for obligation in theorem.obligations if not self._proves(obligation)), None)
        queries = len(theorem.obligations)
        outcome = Outcome(theorem.name, theorem.meaning, theorem.source, "proved", 0.0, queries=queries)
        if failed is not None:
            outcome = self._failed(outcome, failed, theorem)
        elif not theorem.is_induction and not self._is_invariant:
            outcome = replace(
                outcome, verdict="inconclusive", detail="it follows from the invariant, which is not proved"
            )
        self._is_invariant &= outcome.verdict == "proved" or not theorem.is_induction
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

    def _note(self, obligation: Obligation, found: Found | None) -> bool:
        if found:
            self.found[obligation.key] = found
        return found is not None

    def _failed(self, outcome: Outcome, failed: Obligation, theorem: Theorem) -> Outcome:
        """Search for a small counterexample, then longer for a proof, then for a large counterexample.

        A lemma, or a step of a derivation, only helps to prove a claim. If it fails, the claim may still be true, so
        the search is for a counterexample to the claim.
        """
        specification, claims = self._specification, [failed]
        if failed.rule == "lemma":
            claims = [obligation for obligation in theorem.obligations if obligation.rule != "lemma"]
        if failed.rule == "derived":
            specification, claims = stated(specification, theorem.name)
        found = find_counterexample(specification, claims, SMALL)
        if not found and self._note(failed, self._portfolio.search(failed, MEDIUM_RLIMIT, LONG_RLIMIT)):
            rest = theorem.obligations[theorem.obligations.index(failed) + 1 :]
            still = next((obligation for obligation in rest if not self._proves(obligation)), None)
            return outcome if still is None else self._failed(outcome, still, theorem)
        found = found or find_counterexample(specification, claims, LARGE)
        if found:
            return replace(outcome, verdict="refuted", detail=summary(found), counterexample=counterexample_text(found))
        name = f'the lemma "{failed.claim.name}"' if failed.rule == "lemma" else failed.claim.name
        return replace(outcome, verdict="inconclusive", detail=f"no proof and no counterexample found: {name}")
