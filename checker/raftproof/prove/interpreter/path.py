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

from raftproof.prove.interpreter.terms import (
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
from raftproof.prove.queries import answer_of
from raftproof.prove.smtlib import is_recording, record

QUESTION_RLIMIT = 25_000
"""The limit for a question whose answer only makes terms simpler, or saves a path."""

GOAL_RLIMIT = 250_000
"""The limit for the first attempt at a goal."""

ATTEMPTS: tuple[dict[str, Any], ...] = (
    {"rlimit": 800_000},
    {"rlimit": 1_500_000, "relevancy": 0},
    {"rlimit": 1_500_000, "mbqi": True},
    {"rlimit": 4_000_000, "random_seed": 1_000},
    {"rlimit": 4_000_000, "random_seed": 2_000, "relevancy": 0},
    {"rlimit": 4_000_000, "random_seed": 3_000, "mbqi": True},
)
"""The options of further attempts at a goal, each with a new solver. The work for one goal varies tenfold by chance."""

MIN_ATTEMPTS = 4
"""More attempts follow only if the solver has reached its limit. With most false goals, it gives up before that."""

MAX_PATHS = 1_000
MAX_STATEMENTS = 50_000
"""The most paths of one exploration, and the most statements that one path executes."""


class Effort(enum.IntEnum):
    """How hard the solver tries: with QUESTION_RLIMIT, with GOAL_RLIMIT, or then also with ATTEMPTS."""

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
    """A formula that is not proved.

    It is a "condition" that the caller's proof needs, or a "property" that the caller promises. Or it says that no
    "exception" is raised, or that the code is within the "support" of the interpreter.
    """

    kind: GoalKind
    name: str
    formula: Term
    place: SourceLine


class SymbolDefinition(NamedTuple):
    """The meaning of a new symbol. Proofs do without `example_laws`, which are too costly for them."""

    laws: Sequence[Term]
    example_laws: Sequence[Term] = ()


class UnsupportedError(Exception):
    """The code is outside the part of Python that is modelled. The text names the construct."""

    def __init__(self, construct: str) -> None:
        super().__init__(construct)
        self.place = path.place


class TooComplexError(Exception):
    """The code has too many paths, statements or nested calls. Unlike an unsupported branch, this ends the search."""

    def __init__(self, limit: str) -> None:
        super().__init__(limit)
        self.place = path.place


class NoValueError(Exception):
    """This branch has no value, because the code raises there. A goal says that it is never taken."""


def larger_sets_have_other_members() -> Term:
    """The axiom that compares sizes: if set a is larger than set b, it has a member that b lacks."""
    a, b = z3.Consts("a b", FINITE_SET)
    other = z3.Function("other_member", FINITE_SET, FINITE_SET, INT)(a, b)
    law = implies(CARDINALITY(a) > CARDINALITY(b), all_of(HAS(a, other), negation(HAS(b, other))))
    return z3.ForAll([a, b], law, patterns=[z3.MultiPattern(CARDINALITY(a), CARDINALITY(b))])


AXIOM = larger_sets_have_other_members()
SYMBOL = re.compile(r"\w+!\d+")


class Path:
    """The current path.

    Attributes:
        facts: The assumptions, and the conditions of the forks so far.
        definitions: By symbol. A query gets only those that it mentions, also indirectly.
        guards: The conditions of the enclosing branches that are merged, not forked.
        binders: The variables of the enclosing loops. Each stands for any round.
        goals: The open goals. The path is proved if it ends without any.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self, seed: int = 0) -> None:
        """Forget everything, and choose the solver's random seed."""
        self.seed = seed
        self.queries = 0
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
        self.place = SourceLine()
        self._planned_forks = forks
        self._forks: list[tuple[Term, bool]] = []
        self._defined: dict[tuple[Any, ...], tuple[Term, list[Term]]] = {}
        self.name_count = 0
        self._statement_count = 0
        self.set_aside()

    # Forks

    def explore(self, run: Callable[[], object]) -> Iterator[None]:
        """Call `run` once for each path; yield after each, while it is current. Its open goals are in `goals`.

        A later path repeats the execution from the start, with the solver's answers remembered.
        """
        for cache in (self._answers, self._symbols, self.plain_classes, SIMPLIFIED):
            cache.clear()
        self._waiting = [[]]
        for _ in range(MAX_PATHS):
            self._begin(self._waiting.pop())
            self.attempt(True, run)
            if len(self._forks) < len(self._planned_forks):
                raise RuntimeError("the execution is not repeatable")
            yield
            if not self._waiting:
                record_simplifications()
                return
        raise TooComplexError(f"more than {MAX_PATHS:,} paths")

    @property
    def may_fork(self) -> bool:
        return not self.guards and not self.binders

    def fork(self, condition: Term) -> bool:
        """Return the truth of a condition on this path. If both are possible, a later path takes the other."""
        side = self.settled(condition)
        if not isinstance(side, bool):
            if not self.may_fork:
                raise RuntimeError("a fork within a merged branch")
            if len(self._forks) < len(self._planned_forks):
                planned, side = self._planned_forks[len(self._forks)]
                if not is_same(planned, condition):
                    raise RuntimeError("the execution is not repeatable")
            else:
                side = True
                self._waiting.append([*self._forks, (condition, False)])
            self._forks.append((condition, side))
        if self.may_fork:
            self.assume(condition if side else negation(condition))
        return bool(side)

    def attempt(self, guard: Term, compute: Callable[[], Any]) -> list[Any]:
        """Return a list of the value under a guard; an empty list if the code raises, or is never executed."""
        place = self.place
        goal_count = len(self.goals)
        with self.under(guard):
            try:
                return [compute()]
            except NoValueError:
                # The error may come from under a further guard. The rest of `compute` was skipped all the same.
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
        """Return the numbers of the symbols that are new since an earlier `name_count`."""
        return range(name_count + 1, self.name_count + 1)

    def depends_on(self, formulas: Sequence[Term], names: range) -> bool:
        """Return whether some formulas, or the definitions that they need, have a symbol with one of these numbers."""
        needed = (*formulas, *self._laws_for(formulas, set()))
        return any(int(name.partition("!")[2]) in names for each in needed for name in self._symbols[each.get_id()][0])

    def unknown(self, stem: str, sort: Any = INT) -> Term:
        """Return an arbitrary value: another one in each round of the enclosing loops."""
        return z3.Function(self.name(stem), *[INT] * len(self.binders), sort)(*self.binders)

    def define(
        self, stem: str, sort: Any, variable: Term, terms: Iterable[Term], meaning: Callable[[Term], SymbolDefinition]
    ) -> Term:
        """Return a symbol for a value that depends only on some terms, in which `variable` is bound.

        A value that satisfies the laws must exist in every state, also where the guards are false.
        """
        parts = [as_z3(substitute(term, variable, HOLE)) for term in terms]
        key = (stem, *(part.get_id() for part in parts))
        if key not in self._defined:
            free = [binder for binder in self.binders if any(occurs(binder, part) for part in parts)]
            name = self.name(stem)
            value = z3.Function(name, *[INT] * len(free), sort)(*free)
            self._defined[key] = (value, parts)  # the parts must stay alive, or Z3 would reuse their ids

            def closed(laws: Sequence[Term]) -> list[Term]:
                return [z3.ForAll(free, as_z3(law), patterns=[value]) if free else as_z3(law) for law in laws]

            self.definitions[name] = SymbolDefinition(*map(closed, meaning(value)))
        return self._defined[key][0]

    def describe_for_examples(self, law: Term) -> None:
        """Give an unknown value its exact meaning, in examples only."""
        closed = z3.ForAll(self.binders, as_z3(law)) if self.binders else as_z3(law)
        self.definitions[self.name("description")] = SymbolDefinition([], [closed])

    def assume(self, *facts: Term) -> None:
        if self.binders:
            raise RuntimeError("an assumption within a loop")
        self.facts += [as_z3(implies(all_of(*self.guards), fact)) for fact in facts if fact is not True]

    # Goals

    def require(self, name: str, claim: Term, kind: GoalKind = "condition") -> None:
        """Prove a claim here, or add it to the open goals."""
        if simplified(claim) is not True and not self._proves_in_parts(claim):
            self.goals.append(Goal(kind, name, as_z3(implies(all_of(*self.guards), claim)), self.place))

    @contextmanager
    def properties(self) -> Iterator[None]:
        """Require properties, not conditions. After an open goal they remain conditions: they may rely on that one."""
        is_first = not self.goals
        yield
        if is_first:
            self.goals = [goal._replace(kind="property") if goal.kind == "condition" else goal for goal in self.goals]

    def _proves_in_parts(self, claim: Term) -> bool:
        """Prove a conjunction at once if that is easy, else one operand after the other."""
        if self.goals:  # the path has failed already
            return self.proves(claim, Effort.QUICK)
        if not z3.is_and(claim):
            return self.proves(claim)
        return self.proves(claim, Effort.QUICK) or all(map(self._proves_in_parts, claim.children()))

    def raises_unless(self, claim: Term, error: str) -> None:
        """Require that Python does not raise an error here."""
        self.require(error, claim, "exception")
        if claim is False:
            raise NoValueError

    def raises(self, error: str) -> NoReturn:
        self.require(error, False, "exception")
        raise NoValueError

    def knows(self, claim: Term) -> bool:
        """Return whether a claim is easily proved here."""
        simple = simplified(claim)
        return simple if isinstance(simple, bool) else self.proves(claim, Effort.QUESTION)

    def settled(self, condition: Term) -> Term:
        """Return the truth of a condition if it is known, else the condition."""
        if self.knows(negation(condition)):
            return False
        return True if self.knows(condition) else condition

    # The solver

    def solver(self, **options: Any) -> Any:
        made = z3.SimpleSolver()
        made.set(**{"mbqi": False, "auto_config": False, "random_seed": self.seed, **options})
        return made

    def set_aside(self, *stems: str) -> None:
        """From now on, first try without the definitions of these kinds of symbols. That only affects speed."""
        self._solver = self.solver()
        self._asserted: list[Term] = []
        self._asserted_facts = 0
        self._asserted_symbols = {symbol for symbol in self.definitions if symbol.partition("!")[0] in stems}

    def forget(self, stem: str) -> None:
        """From now on, prove without the definitions of a kind of symbols. Examples still have them."""
        for symbol, (laws, example_laws) in self.definitions.items():
            if symbol.partition("!")[0] == stem:
                self.definitions[symbol] = SymbolDefinition([], [*laws, *example_laws])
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
        new += self._laws_for(new, self._asserted_symbols)
        assert_all(self._solver, new)
        self._asserted += new
        self._asserted_facts = len(self.facts)
        query = [*self._laws_for([denial], set(self._asserted_symbols)), denial]
        self._solver.set(rlimit=QUESTION_RLIMIT if effort is Effort.QUESTION else GOAL_RLIMIT)
        self._solver.push()
        # The axiom has an instance for each pair of sets. Most goals are not about sizes, and do without it at first.
        is_about_sizes = any(symbol.startswith("size!") for symbol in self._symbols[denial.get_id()][0])
        is_unsat = self._check(self._solver, [*query, AXIOM] if is_about_sizes else query, self._asserted)
        self._solver.pop()
        if effort is Effort.THOROUGH and not is_unsat:
            assertions = (AXIOM, *self.facts, *self._laws_for([*self.facts, denial], set()), denial)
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

    def _laws_for(self, formulas: Iterable[Term], given: set[str]) -> list[Term]:
        """Return the laws of the symbols that formulas need, except the `given` ones; add the symbols to these."""
        laws: list[Term] = []
        pending = list(formulas)
        for formula in pending:  # grows meanwhile
            if formula.get_id() not in self._symbols:
                self._symbols[formula.get_id()] = (list(dict.fromkeys(SYMBOL.findall(formula.sexpr()))), formula)
            for symbol in self._symbols[formula.get_id()][0]:
                if symbol in self.definitions and symbol not in given:
                    given.add(symbol)
                    laws += self.definitions[symbol].laws
                    pending += self.definitions[symbol].laws
        return laws


def assert_all(solver: Any, formulas: Iterable[Term]) -> None:
    for formula in formulas:
        z3.Z3_solver_assert(BOOL.ctx_ref(), solver.solver, formula.ast)


def record_simplifications() -> None:
    """Export each result of Z3's simplifier as a query, because it decides many goals before the solver sees them."""
    if is_recording():
        for term, simple in SIMPLIFIED.values():
            if not is_same(term, simple):
                record([negation(term == simple)], "unsat", "simplification")


path = Path()


def for_all(claim: Callable[[Term], Term]) -> Term:
    """Return the formula that a claim is true of all integers."""
    with path.bound() as x:
        body = claim(x)
    return body if isinstance(body, bool) else z3.ForAll([x], body)


class Choice(NamedTuple):
    """Whether there is something to choose; if so, the chosen value."""

    is_found: Term
    value: Any


def choose(x: Term, condition: Term, key: Term = 0, is_new: bool = False, likely: Sequence[Term] = ()) -> Choice:
    """Return an integer x that satisfies a condition, with the greatest key. With a key, they must be finitely many.

    This is the meaning of any, all, in, min, max, next, == on tuples, and of a loop that searches. Equal conditions
    give the same choice; with `is_new`, it is independent of all others, also of those in other rounds. `likely` are
    values of x that the solver should try.
    """
    if simplified(condition) is False:
        return Choice(False, 0)

    def meaning(chosen: Term) -> SymbolDefinition:
        law = as_z3(implies(condition, all_of(substitute(condition, x, chosen), substitute(key, x, chosen) >= key)))
        # The solver would not think of the instance for the round before the first one.
        hints = [substitute(law, x, chosen - 1)] if is_same(key, -x) else []
        return SymbolDefinition([z3.ForAll([x], law), *hints, *(substitute(law, x, each) for each in likely)])

    chosen = path.define("chosen", INT, x, (condition, key, *([path.unknown("choice")] if is_new else [])), meaning)
    return Choice(substitute(condition, x, chosen), chosen)
