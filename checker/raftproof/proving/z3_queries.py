"""Queries to Z3 with machine-independent limits. Only the answer "unsat" counts as a proof."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import z3

from raftproof.common.verdict import Verdict
from raftproof.proving.results import TheoremResult
from raftproof.proving.smtlib import record, recording

RESOURCES_PER_QUERY = 10_000_000
"""The limit of a query in Z3's resource units, about ten seconds of work."""

REASONS = dict.fromkeys(("canceled", "max. resource limit exceeded"), "it reached its resource limit")
"""Explanations of Z3's reasons for giving up; other reasons are shown unchanged."""


@dataclass(frozen=True)
class Query:
    """A question to Z3: do the hypotheses imply the goal?

    `shown` names the terms whose values are reported in a counterexample.
    """

    title: str
    goal: Any
    hypotheses: tuple[Any, ...] = ()
    shown: tuple[tuple[str, Any], ...] = ()


@dataclass(frozen=True)
class QueryResult:
    """The result of a query or an argument. `values` holds a counterexample's values for the `Query.shown` terms."""

    verdict: Verdict
    detail: str = ""
    values: Mapping[str, int] = field(default_factory=dict)


Argument = Callable[[], QueryResult | Iterator[Query]]
"""A function that proves a theorem. It either returns the result, or yields the queries for `follow` to ask."""


@dataclass(frozen=True)
class Theorem:
    """A theorem, and the function (`argument`) that proves it."""

    name: str
    meaning: str
    source: str
    argument: Argument

    def prove(self) -> TheoremResult:
        started = time.perf_counter()
        with recording(self.name):
            result = self.argument()
            found = result if isinstance(result, QueryResult) else follow(result)
        seconds = time.perf_counter() - started
        return TheoremResult(self.name, self.meaning, self.source, found.verdict, seconds, found.detail)


def answer_of(
    solver: Any,
    rlimit: int | None = None,
    *,
    assertions: Sequence[Any] | None,
    title: str = "",
    relies_on_sat: bool = False,
    assumptions: Sequence[Any] = (),
) -> Any:
    """Return Z3's answer, and record the query for `--smtlib`. This is the only caller of `solver.check`.

    Args:
        solver: A solver that already contains the query.
        rlimit: The limit in resource units, unless the solver is configured with one. Z3 uses about a million units
            per second of CPU time. A limit in seconds could make proofs fail on a busy machine.
        assertions: All formulas in the solver, or None if no theorem relies on the answer. `solver.assertions()` is no
            substitute: it can return formulas that Z3 has already rewritten, even to `false`.
        title: A description of the query, for the exported file.
        relies_on_sat: Whether to record the answer "sat" as well as "unsat".
        assumptions: Literals that are assumed for this call only.
    """
    if rlimit is not None:
        solver.set("rlimit", rlimit)
    answer = solver.check(*assumptions)
    if answer == z3.unknown and "interrupt" in str(solver.reason_unknown()):
        raise KeyboardInterrupt  # Z3 has handled the signal of Ctrl-C
    if assertions is not None and (answer == z3.unsat or (relies_on_sat and answer == z3.sat)):
        record((*assertions, *assumptions), "unsat" if answer == z3.unsat else "sat", title)
    return answer


def ask(query: Query) -> QueryResult:
    """Ask Z3 for a counterexample; if there is none, the goal is proved."""
    solver = z3.Solver()
    solver.set("random_seed", 0)
    assertions = (*query.hypotheses, z3.Not(query.goal))
    solver.add(*assertions)
    answer = answer_of(solver, RESOURCES_PER_QUERY, assertions=assertions, title=query.title, relies_on_sat=True)
    if answer == z3.unsat:
        return QueryResult("proved")
    if answer != z3.sat:
        reason = str(solver.reason_unknown())
        return QueryResult("inconclusive", REASONS.get(reason, reason))
    model = solver.model()
    values = {name: model.eval(term, model_completion=True).as_long() for name, term in query.shown}
    return QueryResult("refuted", values=values)


def follow(queries: Iterable[Query]) -> QueryResult:
    """Ask the queries in order, and stop at the first that is not proved, because later queries depend on it."""
    for query in queries:
        answer = ask(query)
        if answer.verdict == "refuted":
            values = ", ".join(f"{name} = {value}" for name, value in answer.values.items())
            return QueryResult("refuted", f"{query.title}: false for {values}", answer.values)
        if answer.verdict == "inconclusive":
            return QueryResult("inconclusive", f"Z3 does not know whether {query.title}: {answer.detail}")
    return QueryResult("proved")
