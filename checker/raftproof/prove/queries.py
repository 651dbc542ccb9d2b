"""Queries to Z3 with machine-independent limits. Only the answer "unsat" counts as a proof."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import z3

from raftproof.prove.results import TheoremResult
from raftproof.verdict import Verdict

RESOURCES_PER_QUERY = 10_000_000
"""The limit of a query in Z3's resource units, about ten seconds of work."""

REASONS = dict.fromkeys(("canceled", "max. resource limit exceeded"), "it gave up after its limit of work")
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
    """The result of a query or an argument: `detail` as in `TheoremResult`, and the shown terms of a counterexample."""

    verdict: Verdict
    detail: str = ""
    values: Mapping[str, int] = field(default_factory=dict)


Argument = Callable[[], QueryResult | Iterator[Query]]
"""Proves a theorem: returns the result, or yields queries to `follow`."""


@dataclass(frozen=True)
class Theorem:
    """A theorem and its argument."""

    name: str
    meaning: str
    source: str
    argument: Argument

    def prove(self) -> TheoremResult:
        started = time.perf_counter()
        result = self.argument()
        found = result if isinstance(result, QueryResult) else follow(result)
        seconds = time.perf_counter() - started
        return TheoremResult(self.name, self.meaning, self.source, found.verdict, seconds, found.detail)


def answer_of(solver: Any, rlimit: int) -> Any:
    """Return Z3's answer, or `unknown` if it needs more than `rlimit` resource units.

    Z3 uses about a million units per second of CPU time. A limit in seconds could make proofs fail on a busy machine.
    """
    solver.set("rlimit", rlimit)
    answer = solver.check()
    if answer == z3.unknown and "interrupt" in str(solver.reason_unknown()):
        raise KeyboardInterrupt  # Z3 has handled the signal of Ctrl-C
    return answer


def ask(query: Query) -> QueryResult:
    """Ask Z3 for a counterexample; if there is none, the goal is proved."""
    solver = z3.Solver()
    solver.set("random_seed", 0)
    solver.add(*query.hypotheses, z3.Not(query.goal))
    answer = answer_of(solver, RESOURCES_PER_QUERY)
    if answer == z3.unsat:
        return QueryResult("proved")
    if answer != z3.sat:
        reason = str(solver.reason_unknown())
        return QueryResult("inconclusive", REASONS.get(reason, reason))
    model = solver.model()
    values = {name: model.eval(term, model_completion=True).as_long() for name, term in query.shown}
    return QueryResult("refuted", values=values)


def follow(queries: Iterable[Query]) -> QueryResult:
    """Ask queries in order, and stop at the first that is not proved: later ones depend on it."""
    for query in queries:
        answer = ask(query)
        if answer.verdict == "refuted":
            values = ", ".join(f"{name} = {value}" for name, value in answer.values.items())
            return QueryResult("refuted", f"{query.title}: false for {values}", answer.values)
        if answer.verdict == "inconclusive":
            return QueryResult("inconclusive", f"Z3 does not know whether {query.title}: {answer.detail}")
    return QueryResult("proved")
