"""One path of a symbolic execution: the facts that are true on it, and the goals that must be proved of it.

Nearly every operation reads or extends the current path, so it is a global variable, `path`, like Z3's own context.
Only the solver's answer "unsat" is relied on. Its limits are in resource units, the same on every machine.
"""

import enum
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Literal, NamedTuple, NoReturn

import z3

from raftproof.proving.interpreter.terms import (
    BOOL,
    CARDINALITY,
    FINITE_SET,
    HAS,
    HOLE,
    INT,
    SIMPLIFIED,
    Term,
    all_of,
    as_z3,
    implies,
    is_same,
    negation,
    occurs,
    simplified,
    substitute,
)
from raftproof.proving.smtlib import is_recording, record
from raftproof.proving.z3_queries import answer_of

QUESTION_RLIMIT = 25_000
"""The resource limit for an optional query, whose answer only simplifies a term or prunes an impossible path."""

GOAL_RLIMIT = 250_000
"""The Z3 resource limit for the first attempt to prove a goal."""

ATTEMPTS: tuple[dict[str, Any], ...] = (
    {"rlimit": 800_000},
    {"rlimit": 1_500_000, "relevancy": 0},
    {"rlimit": 1_500_000, "mbqi": True},
    {"rlimit": 4_000_000, "random_seed": 1_000},
    {"rlimit": 4_000_000, "random_seed": 2_000, "relevancy": 0},
    {"rlimit": 4_000_000, "random_seed": 3_000, "mbqi": True},
)
"""The solver options for each retry of a goal, in a new solver. The work for one goal varies tenfold by chance."""

MIN_ATTEMPTS = 4
"""The number of ATTEMPTS that always run. Later ones are skipped once Z3 gives up early, as on most false goals."""

MAX_PATHS = 1_000
MAX_STATEMENTS = 50_000
"""The maximum number of statements that one path may execute. MAX_PATHS limits the paths of one exploration."""


class Effort(enum.IntEnum):
    """How hard the solver tries to prove a claim.

    QUESTION is one query within QUESTION_RLIMIT, and QUICK is one query within GOAL_RLIMIT. THOROUGH starts like QUICK,
    and then retries with the options in ATTEMPTS.
    """

    QUESTION = enum.auto()
    QUICK = enum.auto()
    THOROUGH = enum.auto()


class SourceLine(NamedTuple):
    """A line of source code."""

    file: str = ""
    line: int = 0
    function: str = ""


GoalKind = Literal["condition", "property", "exception", "support"]


class Goal(NamedTuple):
    """An open goal: a formula that was required on the current path, but that the solver has not proved.

    `kind` says what the formula claims: a "condition" that the caller's proof needs, a "property" that the caller
    promises, that no "exception" is raised, or that the code stays within the interpreter's "support".
    """

    kind: GoalKind
    name: str
    formula: Term
    place: SourceLine


class SymbolDefinition(NamedTuple):
    """The axioms of a new symbol. `example_axioms` are too costly for proofs, so only examples use them."""

    axioms: Sequence[Term]
    example_axioms: Sequence[Term] = ()


class UnsupportedError(Exception):
    """The code uses a Python construct that the interpreter does not model. The message names the construct."""

    def __init__(self, construct: str) -> None:
        super().__init__(construct)
        self.place = path.place


class TooComplexError(Exception):
    """The code has too many paths, statements or nested calls.

    This error ends the whole exploration, whereas an unsupported construct ends only the branch that contains it.
    """

    def __init__(self, limit: str) -> None:
        super().__init__(limit)
        self.place = path.place


class NoValueError(Exception):
    """The current branch has no value, because the code raises there. A goal requires the branch to be unreachable."""


def larger_sets_have_other_members() -> Term:
    """The axiom that compares sizes: if set a is larger than set b, it has a member that b lacks."""
    a, b = z3.Consts("a b", FINITE_SET)
    other = z3.Function("other_member", FINITE_SET, FINITE_SET, INT)(a, b)
    axiom = implies(CARDINALITY(a) > CARDINALITY(b), all_of(HAS(a, other), negation(HAS(b, other))))
    return z3.ForAll([a, b], axiom, patterns=[z3.MultiPattern(CARDINALITY(a), CARDINALITY(b))])


AXIOM = larger_sets_have_other_members()
SYMBOL = re.compile(r"\w+!\d+")


class Path:
    """The state of the symbolic execution on the current path.

    A condition in the code either forks the path, so that each outcome is explored separately, or is merged: both
    branches are executed, each under its condition (see `guards`), and their values are combined.

    Attributes:
        facts: The assumptions, and the conditions of the forks so far.
        definitions: The axioms of each defined symbol. A query gets only those of the symbols that it depends on.
        guards: The conditions of the enclosing merged branches.
        binders: The variables of the enclosing loops and quantifiers. Each stands for an arbitrary iteration.
        goals: The open goals. The path is proved if it ends without any.
        modules: The modules whose functions have run.
        last_resort: If set, it decides whether a goal holds that a quick attempt has not proved.
        small_sets: If set, sizes and sums are exact for the sets that have no member outside this range.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self, seed: int = 0) -> None:
        """Forget everything, and choose the solver's random seed."""
        self.seed = seed
        self.queries = 0
        self.small_sets: range | None = None
        self.executed: set[SourceLine] = set()
        self.plain_classes: set[type] = set()
        self._answers: dict[tuple[Any, ...], tuple[bool, Term]] = {}
        self._symbols: dict[int, tuple[list[str], Term]] = {}
        self._waiting: list[list[tuple[Term, bool]]] = []
        self._begin([])

    def _begin(self, forks: list[tuple[Term, bool]]) -> None:
        self.facts: list[Term] = []
        self.definitions: dict[str, SymbolDefinition] = {}
        self.guards: list[Term] = []
        self.binders: list[Term] = []
        self.goals: list[Goal] = []
        self.modules: set[str] = set()
        self.last_resort: Callable[[Term], bool] | None = None
        self.place = SourceLine()
        self._planned_forks = forks
        self._forks: list[tuple[Term, bool]] = []
        self._defined: dict[tuple[Any, ...], tuple[Term, list[Term]]] = {}
        self.name_count = 0
        self._statement_count = 0
        self.set_aside()

    # Forks

    def explore(self, run: Callable[[], object]) -> Iterator[None]:
        """Call `run` once for each path, and then yield, so that the caller can inspect that path's open `goals`.

        Each path repeats the execution from the start. The solver's answers are cached, so the repetition is cheap.
        """
        for cache in (self._answers, self._symbols, self.plain_classes, SIMPLIFIED):
            cache.clear()
        self._waiting = [[]]
        for _ in range(MAX_PATHS):
            self._begin(self._waiting.pop())
            self.attempt(True, run)
            if len(self._forks) < len(self._planned_forks):
                raise RuntimeError("executing a path again gave a different result: this is a bug in the prover")
            yield
            if not self._waiting:
                record_simplifications()
                return
        raise TooComplexError(f"more than {MAX_PATHS:,} paths")

    @property
    def may_fork(self) -> bool:
        return not self.guards and not self.binders

    def fork(self, condition: Term) -> bool:
        """Return the truth of a condition on this path. If it can be true or false, a later path explores False."""
        side = self.settled(condition)
        if not isinstance(side, bool):
            if not self.may_fork:
                raise RuntimeError("a path forks within a merged branch: this is a bug in the prover")
            if len(self._forks) < len(self._planned_forks):
                planned, side = self._planned_forks[len(self._forks)]
                if not is_same(planned, condition):
                    raise RuntimeError("executing a path again gave a different result: this is a bug in the prover")
            else:
                side = True
                self._waiting.append([*self._forks, (condition, False)])
            self._forks.append((condition, side))
        if self.may_fork:
            self.assume(condition if side else negation(condition))
        return bool(side)

    def attempt(self, guard: Term, compute: Callable[[], Any]) -> list[Any]:
        """Call `compute` under a guard, and return its result in a list of one item.

        If the interpreted code raises an exception or is unsupported, return an empty list. In that case, either the
        solver has proved that the guard cannot be true, or an open goal has been recorded.
        """
        place = self.place
        goal_count = len(self.goals)
        with self.under(guard):
            try:
                return [compute()]
            except NoValueError:
                # The rest of `compute` was skipped, even if the error arose under a narrower guard than this one.
                if len(self.goals) == goal_count:
                    self.require("a value that has no meaning here", False, "support")
            except UnsupportedError as error:
                if not self.proves(False, Effort.QUICK):
                    self.goals.append(Goal("support", str(error), as_z3(negation(all_of(*self.guards))), error.place))
        self.place = place
        return []

    @contextmanager
    def under(self, guard: Term) -> Iterator[None]:
        depth = len(self.guards)
        self.guards += [] if guard is True else [guard]
        try:
            yield
        finally:
            del self.guards[depth:]

    @contextmanager
    def bound(self) -> Iterator[Term]:
        """Yield a new integer variable, for a loop or a quantifier."""
        self.binders.append(z3.Int(self.name("x")))
        try:
            yield self.binders[-1]
        finally:
            self.binders.pop()

    def arrive_at(self, place: SourceLine) -> None:
        self.place = place
        self.executed.add(place)
        self._statement_count += 1
        if self._statement_count > MAX_STATEMENTS:
            raise TooComplexError(f"more than {MAX_STATEMENTS:,} statements on one path")

    # Symbols and facts

    def name(self, stem: str) -> str:
        self.name_count += 1
        return f"{stem}!{self.name_count}"

    def names_since(self, name_count: int) -> range:
        """Return the serial numbers of the symbols that were created since `self.name_count` had the given value."""
        return range(name_count + 1, self.name_count + 1)

    def depends_on(self, formulas: Sequence[Term], names: range) -> bool:
        """Return whether the formulas, or the definitions they need, use a symbol with a serial number in `names`."""
        needed = (*formulas, *self._axioms_for(formulas, set()))
        return any(
            int(name.partition("!")[2]) in names for formula in needed for name in self._symbols[formula.get_id()][0]
        )

    def unknown(self, stem: str, sort: Any = INT) -> Term:
        """Return a new unconstrained value, which may differ in each iteration of the enclosing loops."""
        return z3.Function(self.name(stem), *[INT] * len(self.binders), sort)(*self.binders)

    def define(
        self, stem: str, sort: Any, variable: Term, terms: Iterable[Term], meaning: Callable[[Term], SymbolDefinition]
    ) -> Term:
        """Return a symbol that is defined by the axioms `meaning(symbol)`, and depends only on `terms`.

        `variable` is a bound variable in `terms`, and calls with the same stem and terms return the same symbol. For
        soundness, some value must satisfy the axioms in every state, even where the current guards are false.
        """
        parts = [as_z3(substitute(term, variable, HOLE)) for term in terms]
        key = (stem, *(part.get_id() for part in parts))
        if key not in self._defined:
            free = [binder for binder in self.binders if any(occurs(binder, part) for part in parts)]
            name = self.name(stem)
            value = z3.Function(name, *[INT] * len(free), sort)(*free)
            self._defined[key] = (value, parts)  # the parts must stay alive, or Z3 would reuse their ids

            def closed(axioms: Sequence[Term]) -> list[Term]:
                return [z3.ForAll(free, as_z3(axiom), patterns=[value]) if free else as_z3(axiom) for axiom in axioms]

            self.definitions[name] = SymbolDefinition(*map(closed, meaning(value)))
        return self._defined[key][0]

    def describe_for_examples(self, axiom: Term) -> None:
        """Record a fact that gives an unknown value its exact meaning. Examples use the fact, but proofs do not."""
        closed = z3.ForAll(self.binders, as_z3(axiom)) if self.binders else as_z3(axiom)
        self.definitions[self.name("description")] = SymbolDefinition([], [closed])

    def assume(self, *facts: Term) -> None:
        if self.binders:
            raise RuntimeError("an assumption is made within a loop: this is a bug in the prover")
        self.facts += [as_z3(implies(all_of(*self.guards), fact)) for fact in facts if fact is not True]

    # Goals

    def require(self, name: str, claim: Term, kind: GoalKind = "condition") -> None:
        """Try to prove a claim under the current guards, and add the claim to the open goals if the attempt fails."""
        if simplified(claim) is not True and not self._proves_in_parts(claim):
            self.give_up(name, claim, kind)

    def give_up(self, name: str, claim: Term, kind: GoalKind = "condition") -> None:
        self.goals.append(Goal(kind, name, as_z3(implies(all_of(*self.guards), claim)), self.place))

    @contextmanager
    def properties(self) -> Iterator[None]:
        """Report the conditions that fail within this block as goals of the kind "property".

        If a goal was already open before the block, the new goals keep the kind "condition", because they may be only a
        consequence of that earlier failure.
        """
        is_first = not self.goals
        yield
        if is_first:
            self.goals = [goal._replace(kind="property") if goal.kind == "condition" else goal for goal in self.goals]

    def _proves_in_parts(self, claim: Term) -> bool:
        """Return whether a claim is proved. A conjunction that is not proved quickly is split into its conjuncts."""
        if self.goals:  # the path has failed already
            return self.proves(claim, Effort.QUICK)
        if not z3.is_and(claim):
            return (
                self.proves(claim, Effort.QUICK) or self.last_resort(claim) if self.last_resort else self.proves(claim)
            )
        return self.proves(claim, Effort.QUICK) or all(map(self._proves_in_parts, claim.children()))

    def raises_unless(self, claim: Term, error: str) -> None:
        """Require `claim`, because Python would raise the exception named `error` here if the claim were false."""
        self.require(error, claim, "exception")
        if claim is False:
            raise NoValueError

    def raises(self, error: str) -> NoReturn:
        self.require(error, False, "exception")
        raise NoValueError

    def knows(self, claim: Term) -> bool:
        """Return whether a claim is proved with little effort. False does not mean that the claim is false."""
        simple = simplified(claim)
        return simple if isinstance(simple, bool) else self.proves(claim, Effort.QUESTION)

    def settled(self, condition: Term) -> Term:
        """Return True or False if a cheap query decides the condition, and otherwise return the condition itself."""
        if self.knows(negation(condition)):
            return False
        return True if self.knows(condition) else condition

    # The solver

    def solver(self, **options: Any) -> Any:
        made = z3.SimpleSolver()
        made.set(**{"mbqi": False, "auto_config": False, "random_seed": self.seed, **options})
        return made

    def set_aside(self, *stems: str) -> None:
        """Leave some definitions out of the first attempt at each later goal, to make that attempt faster.

        This applies to the symbols that already exist and whose names have one of the given stems.
        """
        self._solver = self.solver()
        self._asserted: list[Term] = []
        self._asserted_facts = 0
        self._asserted_symbols = {symbol for symbol in self.definitions if symbol.partition("!")[0] in stems}

    def forget(self, stem: str) -> None:
        """Omit the definitions of existing symbols with this name stem from all later proofs, but not from examples."""
        for symbol, (axioms, example_axioms) in self.definitions.items():
            if symbol.partition("!")[0] == stem:
                self.definitions[symbol] = SymbolDefinition([], [*axioms, *example_axioms])
        self.set_aside()

    def proves(self, claim: Term, effort: Effort = Effort.THOROUGH) -> bool:
        """Return whether the solver proves a claim under the current guards."""
        denial = as_z3(all_of(*self.guards, negation(claim)))
        key = (tuple(side for _, side in self._forks), len(self.facts), denial.get_id(), effort)
        if key not in self._answers:
            self._answers[key] = (self._is_unsat(denial, effort), denial)
        return self._answers[key][0]

    def _is_unsat(self, denial: Term, effort: Effort) -> bool:
        new = self.facts[self._asserted_facts :]
        new += self._axioms_for(new, self._asserted_symbols)
        assert_all(self._solver, new)
        self._asserted += new
        self._asserted_facts = len(self.facts)
        query = [*self._axioms_for([denial], set(self._asserted_symbols)), denial]
        self._solver.set(rlimit=QUESTION_RLIMIT if effort is Effort.QUESTION else GOAL_RLIMIT)
        self._solver.push()
        # AXIOM is instantiated for each pair of sets, so the first attempt omits it unless the goal is about sizes.
        is_about_sizes = any(symbol.startswith("size!") for symbol in self._symbols[denial.get_id()][0])
        is_unsat = self._check(self._solver, [*query, AXIOM] if is_about_sizes else query, self._asserted)
        self._solver.pop()
        if effort is Effort.THOROUGH and not is_unsat:
            assertions = (AXIOM, *self.facts, *self._axioms_for([*self.facts, denial], set()), denial)
            is_unsat = any(self._check(solver, assertions) for solver in self._further_solvers())
        return is_unsat

    def _further_solvers(self) -> Iterator[Any]:
        for number, options in enumerate(ATTEMPTS, 1):
            solver = self.solver(**options)
            yield solver
            if number >= MIN_ATTEMPTS and "incomplete" in solver.reason_unknown():
                return

    def _check(self, solver: Any, formulas: Sequence[Term], already_asserted: Sequence[Term] = ()) -> bool:
        self.queries += 1
        assert_all(solver, formulas)
        return bool(answer_of(solver, assertions=(*already_asserted, *formulas)) == z3.unsat)

    def _axioms_for(self, formulas: Iterable[Term], given: set[str]) -> list[Term]:
        """Return the axioms of the symbols that the formulas depend on.

        Symbols that are already in `given` are skipped. The remaining symbols are added to `given`.
        """
        axioms: list[Term] = []
        pending = list(formulas)
        for formula in pending:  # grows meanwhile
            if formula.get_id() not in self._symbols:
                self._symbols[formula.get_id()] = (list(dict.fromkeys(SYMBOL.findall(formula.sexpr()))), formula)
            for symbol in self._symbols[formula.get_id()][0]:
                if symbol in self.definitions and symbol not in given:
                    given.add(symbol)
                    axioms += self.definitions[symbol].axioms
                    pending += self.definitions[symbol].axioms
        return axioms


def assert_all(solver: Any, formulas: Iterable[Term]) -> None:
    for formula in formulas:
        z3.Z3_solver_assert(BOOL.ctx_ref(), solver.solver, formula.ast)


def record_simplifications() -> None:
    """Export each result of Z3's simplifier as a query, because the simplifier alone decides many goals."""
    if is_recording():
        for term, simple in SIMPLIFIED.values():
            if not is_same(term, simple):
                record([negation(term == simple)], "unsat", "simplification")


path = Path()


def for_all(claim: Callable[[Term], Term]) -> Term:
    with path.bound() as x:
        body = claim(x)
    return body if isinstance(body, bool) else z3.ForAll([x], body)


class Choice(NamedTuple):
    """The result of a search: `value` is meaningful only where the formula `is_found` is true."""

    is_found: Term
    value: Any


def choose(x: Term, condition: Term, key: Term = 0, is_new: bool = False, likely: Sequence[Term] = ()) -> Choice:
    """Choose an integer `x` that satisfies `condition` and maximizes `key`; return whether one exists, and its value.

    This function models `any`, `all`, `in`, `min`, `max`, `next`, `==` on tuples, and loops that search. If a key is
    given, the condition must be true for only finitely many x, so that a maximum exists.

    Calls with the same condition and key make the same choice. With `is_new`, the choice is instead independent of all
    other choices, even those in other iterations of a loop. `likely` lists values of x that the solver should try.
    """
    if simplified(condition) is False:
        return Choice(False, 0)

    def meaning(chosen: Term) -> SymbolDefinition:
        axiom = as_z3(implies(condition, all_of(substitute(condition, x, chosen), substitute(key, x, chosen) >= key)))
        # When the least x is chosen, the solver needs the instance for x - 1, but would not find it by itself.
        hints = [substitute(axiom, x, chosen - 1)] if is_same(key, -x) else []
        return SymbolDefinition([z3.ForAll([x], axiom), *hints, *(substitute(axiom, x, guess) for guess in likely)])

    chosen = path.define("chosen", INT, x, (condition, key, *([path.unknown("choice")] if is_new else [])), meaning)
    return Choice(substitute(condition, x, chosen), chosen)
