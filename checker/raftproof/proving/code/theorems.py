"""Proves all theorems about the code, and turns open goals into verdicts."""

import sys
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, contextmanager
from contextvars import copy_context
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from typing import Any, NamedTuple, get_args

import z3

from raftimpl.core import types as core
from raftimpl.core.raft import MAX_SERVERS
from raftimpl.description import Description
from raftproof.common.tasks import Tasks
from raftproof.common.verdict import BaseResult, Conclusion, HasVerdict, Verdict
from raftproof.proving.code import cluster_induction, step_theorem
from raftproof.proving.code.cluster_induction import ProofPart
from raftproof.proving.code.counterexamples import Refutation, agrees_with_cpython, refutation
from raftproof.proving.code.custom_fields import custom_types
from raftproof.proving.code.guesses import Guesses
from raftproof.proving.code.knowledge import ReviseGuesses
from raftproof.proving.code.quorums import quorums_of
from raftproof.proving.code.spec_state import OWN_TARGET, QUORUMS, TARGET, Target, has_action
from raftproof.proving.code.step_theorem import NO_GUESSES, SymbolicStep
from raftproof.proving.code.trial_write import NO_WRITE, applies_a_write
from raftproof.proving.designs import lacking_text, own_messages, refused_features, specification_of
from raftproof.proving.interpreter.conversion import type_name
from raftproof.proving.interpreter.path import Effort, Goal, SourceLine, TooComplexError, UnsupportedError, path
from raftproof.proving.results import TheoremResult, conclusion_of, describe_unattempted
from raftproof.proving.safety.extensions import kind_of
from raftproof.proving.smtlib import map_proofs, recording
from raftspec import raft
from raftspec.logic import Specification

CLAIM = "every step of the code follows the specification"

OWN_MESSAGE = "Own message "
"""How the name of a theorem about an own message begins, which keeps it apart from those in THEOREMS."""

MAX_OPEN_PATHS = 4
"""The number of paths with neither a proof nor a counterexample after which a theorem is abandoned."""

RECURSION_LIMIT = 10_000
"""Python's recursion limit during a proof. The interpreter needs a few dozen frames for each interpreted call."""


class CodeTheorem(NamedTuple):
    """A theorem about the code. `parts(seen)` returns the parts of its proof, which record their values in `seen`."""

    name: str
    meaning: str
    parts: Callable[[SymbolicStep], Iterable[ProofPart]]


def about_input(cls: type) -> CodeTheorem:
    def parts(seen: SymbolicStep) -> Iterator[ProofPart]:
        return (partial(step_theorem.step, seen, leads, cls) for leads in (False, True))

    kind = "message" if issubclass(cls, core.Message) else "input"
    return CodeTheorem(cls.__name__, f"A server handles every {cls.__name__} {kind} as specified.", parts)


def about_own_messages(design: Description) -> dict[str, CodeTheorem]:
    """Return the theorems about a design's own messages, by name. Classes of the same name share a theorem."""

    def parts(name: str, seen: SymbolicStep) -> Iterator[ProofPart]:
        return (part for cls in own_messages(design) if cls.__name__ == name for part in about_input(cls).parts(seen))

    theorems = (
        CodeTheorem(
            f"{OWN_MESSAGE}{name}", f"A server handles every {name} message as specified.", partial(parts, name)
        )
        for name in (cls.__name__ for cls in own_messages(design))
    )
    return {theorem.name: theorem for theorem in theorems}


def start_parts(seen: SymbolicStep) -> Iterator[ProofPart]:
    yield partial(step_theorem.first_start, seen)
    yield from (partial(step_theorem.restart, seen, leads) for leads in (False, True))
    if has_action(raft.LOSE_ENTRIES):  # otherwise, "Postponed writes are safe" shows that no write is postponed
        yield partial(step_theorem.restart, seen, leads=True, has_written=False)


def writing_parts(seen: SymbolicStep) -> Iterator[ProofPart]:
    return (partial(step_theorem.writing_last, seen, leads) for leads in (False, True))


def membership_query_parts(seen: SymbolicStep) -> Iterator[ProofPart]:
    return (partial(step_theorem.membership_queries, seen, leads) for leads in (False, True))


COSTS: dict[type, int] = {
    core.ClientRequest: 3,
    core.ForwardedRequest: 4,
    core.AppendEntries: 2,
    core.TimeoutNow: 1,
    core.ElectionTimeout: 1,
}
"""The relative cost of each input's proof. Expensive proofs run last, so that most bugs are found early."""

INPUTS = [cls for cls in get_args(core.Message | core.Input) if cls is not core.Receive]


def theorem_phrase(name: str) -> str:
    """Return the words by which a sentence refers to a theorem."""
    if name.startswith(OWN_MESSAGE) or any(cls.__name__ == name for cls in INPUTS):
        return f"the theorem about handling {name.removeprefix(OWN_MESSAGE)}"
    return "the theorem about starting a server" if name == "Start" else f"the theorem '{name}'"


def in_order_of_cost(inputs: Iterable[type]) -> list[type]:
    return sorted(inputs, key=lambda cls: COSTS.get(cls, 0))


THEOREMS = {
    theorem.name: theorem
    for theorem in (
        CodeTheorem("Start", "A server's first start, and a restart from its disk, are as specified.", start_parts),
        CodeTheorem(
            "Postponed writes are safe",
            "A crash between sending entries and writing them to disk matches the action LoseEntries.",
            writing_parts,
        ),
        CodeTheorem(
            "Membership queries are pure",
            "The methods that report members and quorums never raise an exception or change the state.",
            membership_query_parts,
        ),
        *map(about_input, in_order_of_cost(INPUTS)),
        CodeTheorem(
            "The invariant implies the lemmas",
            "The facts that the steps rely on follow from the invariant.",
            lambda _: cluster_induction.lemma_parts(),
        ),
        CodeTheorem(
            "The counted quorums overlap",
            "The quorums that the code counts overlap, as the specification assumes.",
            lambda _: cluster_induction.quorum_parts(),
        ),
        CodeTheorem(
            "Other servers are unaffected",
            "After a step, all other servers and all earlier messages still match the specification.",
            lambda seen: cluster_induction.frame_parts(own_messages(seen.design)),
        ),
        CodeTheorem(
            "Executions refine the specification",
            "Every execution of the code corresponds to an execution of the specification.",
            lambda _: [
                cluster_induction.the_start_refines,
                cluster_induction.sequences_keep,
                cluster_induction.every_step_refines,
            ],
        ),
        CodeTheorem(
            "The code is safe",
            "In the code, a term has at most one leader, and all servers commit the same entries.",
            lambda _: cluster_induction.safety_parts(),
        ),
    )
}


APPLIES_A_WRITE = CodeTheorem(
    "The class applies a write", "The proof is not vacuous: a cluster of this class applies a write.", lambda _: ()
)
"""A further theorem for designs, which a run on CPython shows. For other rules, the proof of liveness shows more."""


def theorem_names(design: Description) -> list[str]:
    """Return the names of the theorems which show that a design refines its specification."""
    may_do_nothing = specification_of(design).base or refused_features(design) or design.is_declared
    return [*([APPLIES_A_WRITE.name] if may_do_nothing else []), *about_own_messages(design), *THEOREMS]


def claim_of(design: Description) -> str:
    """Return what the theorems about the code establish, including the features that a design refuses."""
    claim = (
        CLAIM.replace("specification", f"{kind_of(specification_of(design))} specification")
        if specification_of(design).base
        else CLAIM
    )
    return claim + lacking_text(design, refused_features(design))


def unused_actions(specification: Specification, results: Iterable[CodeOutcome]) -> list[str]:
    """Return the added actions that a finished proof did not need, as happens if an override has a misspelled name."""
    if kind_of(specification) == "permissive":  # few designs need all of its actions
        return []
    taken = frozenset().union(*(result.added_actions for result in results))
    return [action.name for action in Target(specification).added_actions if action.name not in taken]


@dataclass(frozen=True)
class CodeOptions:
    """Options for `prove_code` and `prove_liveness`.

    Attributes:
        seed: The solver's random seed.
        compare: Whether to test the proof's symbolic interpreter against CPython. For each path through the code, the
            test runs a concrete example on CPython and checks that the result is what the symbolic interpreter
            predicted.
    """

    seed: int = 0
    compare: bool = False


@dataclass
class CodeOutcome(HasVerdict):
    """The result of one theorem about the code.

    Attributes:
        paths: The number of paths through the code.
        examples: With `compare`, the number of paths with an example on which CPython agrees. If the theorem is proved,
            the other paths are impossible.
        executed: The statements that were interpreted.
        extensions: Descriptions of the custom options, custom fields and flexible quorums that the theorem covers.
        proposal: The quorums and custom classes that the proof chose. All theorems must make the same choice.
        added_actions: The names of the actions that a design has added, and that some step of this theorem takes.
        revision: The guesses with which the whole proof must start again, if these have not served.
    """

    outcome: TheoremResult
    paths: int = 0
    examples: int = 0
    refutation: Refutation | None = None
    executed: frozenset[SourceLine] = frozenset()
    extensions: tuple[str, ...] = ()
    proposal: str = ""
    added_actions: frozenset[str] = frozenset()
    revision: Guesses | None = None

    @property
    def verdict(self) -> str:
        """The verdict of the theorem."""
        return self.outcome.verdict

    @property
    def is_unsupported(self) -> bool:
        """Whether the theorem is open because the interpreter cannot read the code."""
        return self.outcome.detail.startswith("unsupported")

    @property
    def headline(self) -> str:
        """The verdict and the name of the theorem."""
        return self.outcome.headline


@dataclass(frozen=True)
class CodeProofData(BaseResult):
    """The theorems about some code. The public `CodeProof` describes the attributes, and adds the report."""

    results: tuple[CodeOutcome, ...]
    total: int
    claim: str = CLAIM
    invariants: tuple[str, ...] = ()
    unproved_guesses: tuple[str, ...] = ()

    @property
    def outcomes(self) -> list[TheoremResult]:
        return [result.outcome for result in self.results]

    @property
    def conclusion(self) -> Conclusion:
        """The overall conclusion, whose verdict is "proved" only if every theorem was proved."""
        return conclusion_of(self.claim, self.outcomes, *describe_unattempted(len(self.results), self.total))

    @property
    def extensions(self) -> list[str]:
        """The additions in your `Raft` subclass that the proof covers, each described in words.

        An addition is a new option, a new field, or the use of flexible quorums.
        """
        return list(dict.fromkeys(text for result in self.results for text in result.extensions))

    @property
    def refutation(self) -> Refutation | None:
        """The counterexample that the proof found, or None if it found none.

        The counterexample's `verdict` is normally "refuted" (the code raises an exception or violates a property) or
        "deviates" (the code departs from the specification). If the counterexample depends on a field that your `Raft`
        subclass adds, the verdict is "inconclusive" instead.
        """
        return next(filter(None, (result.refutation for result in self.results)), None)


def results_in_turn(
    prove: Callable[[str], CodeOutcome], names: Iterable[str], tasks: Tasks | None, earlier: Iterable[CodeOutcome] = ()
) -> Generator[CodeOutcome]:
    """Yield each theorem's result, up to the first counterexample. Closing the generator cancels the workers.

    `earlier` contains the results that the same proof already has. All theorems must agree on their proposal.
    """
    proposals = [result.proposal for result in earlier]
    # Z3's search depends on the terms that its process has built before, so only a new process makes it reproducible.
    running: Any = map_proofs(tasks or Tasks(), prove, names, in_new_process=True)
    with closing(running):
        for result in running:
            proposals.append(result.proposal)
            if result.outcome.verdict == "proved" and result.proposal != proposals[0]:
                detail = "the rules have other quorums or classes than in the first theorem"
                result.outcome = replace(result.outcome, verdict="inconclusive", detail=detail)
            yield result
            if result.refutation or result.revision:
                break


def prove_theorem(
    design: Description, options: CodeOptions, name: str, guesses: Guesses = NO_GUESSES, is_first_try: bool = False
) -> CodeOutcome:
    """Prove one theorem. A first try ends at its first open goal, because the permissive specification comes next."""
    if name != APPLIES_A_WRITE.name:
        return attempt_theorem((THEOREMS | about_own_messages(design))[name], design, options, guesses, is_first_try)
    result = attempt_theorem(APPLIES_A_WRITE, design, options, guesses)  # for the proposal, which all theorems share
    if not applies_a_write(design):
        result.outcome = replace(result.outcome, verdict="vacuous", detail=NO_WRITE)
    return result


def attempt_theorem(
    theorem: CodeTheorem,
    design: Description,
    options: CodeOptions,
    guesses: Guesses = NO_GUESSES,
    is_first_try: bool = False,
) -> CodeOutcome:
    name = theorem.name
    started = time.perf_counter()
    path.reset(options.seed)
    attempt = Attempt(SymbolicStep(design, guesses), options.compare, is_first_try)
    with deep_recursion(), without_z3_argument_checks(), recording(name):
        copy_context().run(attempt.prove, theorem)
    verdict: Verdict = "inconclusive" if attempt.inconclusive_reasons else "proved"
    detail = next(iter(attempt.inconclusive_reasons), "")
    if attempt.refutation:
        verdict = attempt.refutation.verdict
        detail = attempt.refutation.text
    outcome = TheoremResult(
        name, theorem.meaning, "", verdict, time.perf_counter() - started, detail, queries=path.queries
    )
    return CodeOutcome(
        outcome,
        attempt.paths,
        attempt.examples,
        attempt.refutation,
        frozenset(path.executed),
        tuple(attempt.extensions),
        attempt.proposal,
        frozenset(attempt.added_actions),
        attempt.revision,
    )


@contextmanager
def without_z3_argument_checks() -> Iterator[None]:
    """Save the time in which Z3's Python wrappers would check all sorts, which its C library does again."""
    was_checking = z3.z3.Z3_DEBUG
    z3.z3.Z3_DEBUG = False
    try:
        yield
    finally:
        z3.z3.Z3_DEBUG = was_checking


@contextmanager
def deep_recursion() -> Iterator[None]:
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(max(limit, RECURSION_LIMIT))
    try:
        yield
    finally:
        sys.setrecursionlimit(limit)


@dataclass
class Attempt:
    """The state of an attempt to prove one theorem. `inconclusive_reasons` explains why the theorem is not proved."""

    seen: SymbolicStep
    compares: bool
    is_first_try: bool = False
    paths: int = 0
    examples: int = 0
    inconclusive_reasons: list[str] = field(default_factory=list)
    refutation: Refutation | None = None
    extensions: dict[str, None] = field(default_factory=dict)
    proposal: str = ""
    added_actions: set[str] = field(default_factory=set)
    revision: Guesses | None = None

    def prove(self, theorem: CodeTheorem) -> None:
        """Set QUORUMS and TARGET in the current context, and prove each path of each part."""
        try:
            self._propose()
            for part in theorem.parts(self.seen):
                for _ in path.explore(partial(self._run, part)):
                    self._judge_path()
                    is_decided = self.refutation and (self.seen.design.is_permissive or not self.refutation.rests_on)
                    if is_decided or len(self.inconclusive_reasons) >= (1 if self.is_first_try else MAX_OPEN_PATHS):
                        return
            if self.paths and not (self.examples or self.inconclusive_reasons or self._has_example(theorem)):
                self.inconclusive_reasons.append("no path is possible: the assumptions contradict each other")
        except ReviseGuesses as revised:
            self.revision = revised.guesses
            self.inconclusive_reasons.append("the proof needs other invariants of the design's own fields")
        except (UnsupportedError, TooComplexError) as error:
            self.inconclusive_reasons.append(f"unsupported{at(error.place)}: {error}")
        except Exception as error:  # the interpreter has met a value that it does not expect
            self.inconclusive_reasons.append(
                f"unsupported{at(path.place)}: the interpreter fails with {type(error).__name__}: {error}"
            )

    def _propose(self) -> None:
        specification = specification_of(self.seen.design)
        refused = refused_features(self.seen.design)
        TARGET.set(
            Target(specification, refused, self.seen.design.is_permissive)
            if specification.base or refused
            else OWN_TARGET
        )
        quorums = quorums_of(self.seen.design)
        classes = self.seen.custom_classes
        QUORUMS.set(quorums)
        path.small_sets = range(MAX_SERVERS) if quorums.elects is not None else None
        formula = quorums.elects is None or quorums.elects.sexpr()
        self.proposal = f"{quorums.text} {formula} {classes} {sorted(refused)} {self.seen.guesses.needed}"
        if quorums.text:
            kind = "flexible" if quorums.elects is None else "weighted"
            self.extensions[f"{kind} quorums: {quorums.text}"] = None
        needed = self.seen.guesses.needed
        bound = {(guess.owner, name) for guess in needed for name in guess.names}
        for cls in (*chain.from_iterable(classes.values()), *own_messages(self.seen.design)):
            for name, hint in custom_types(cls).items():
                if (cls.__qualname__, name) not in bound:
                    self.extensions[f"every {type_name(hint)} value of the field {cls.__name__}.{name}"] = None

    def _has_example(self, theorem: CodeTheorem) -> bool:
        """Return whether some path has an example that runs on CPython, so that its assumptions are consistent.

        The paths are explored again after the proof, because a search for examples during it would disturb the solver.
        """
        for part in theorem.parts(self.seen):
            for _ in path.explore(partial(self._run, part)):
                if self.seen.before and agrees_with_cpython(self.seen):
                    return True
        return False

    def _run(self, part: ProofPart) -> None:
        self.seen.forget()
        part()

    def _judge_path(self) -> None:
        self.paths += self.seen.before is not None
        for name, option in self.seen.custom_options.items():
            values = f"every {type_name(option.hint)} value of the option `{name}`"
            self.extensions[f"{values}, if the constructor accepts it"] = None
        self.added_actions.update(self.seen.added_actions)
        if path.goals:
            goals = list(path.goals)
            if not self.is_first_try or any(goal.kind == "support" for goal in goals):
                self.refutation = refutation(self.seen, goals) or self.refutation
            self.inconclusive_reasons.append(unproved_text(goals))
        elif self.compares and self.seen.before and not path.proves(False, Effort.QUICK):
            self._compare_path()

    def _compare_path(self) -> None:
        agrees = agrees_with_cpython(self.seen)
        self.examples += bool(agrees)
        if agrees is False:
            self.inconclusive_reasons.append("a bug in the prover: CPython computes a different result on one path")
        elif agrees is None and not (path.last_resort or path.proves)(
            False
        ):  # a fork may have entered an impossible path
            self.inconclusive_reasons.append("a path is proved, but has no small example to compare with CPython")


def unproved_text(goals: list[Goal]) -> str:
    goal = next((goal for goal in goals if goal.kind == "support"), goals[0])
    if goal.kind == "support":
        return f"unsupported{at(goal.place)}: {goal.name}"
    claim = f"never {goal.name}{at(goal.place)}" if goal.kind == "exception" else goal.name
    return f"no proof and no counterexample found: {claim}"


def at(place: SourceLine) -> str:
    return f" at {place.file}:{place.line}" if place.file else ""
