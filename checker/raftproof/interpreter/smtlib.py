"""Queries as a script in SMT-LIB, for another solver."""

from collections.abc import Iterator, Sequence

import z3

from raftproof.interpreter.terms import Term, is_same


def script(queries: Sequence[Sequence[Term]]) -> str:
    """Return a script with one `check-sat` for each query, a list of assertions. Each answer should be "unsat"."""
    return "\n".join(["(set-logic ALL)", *declarations(queries), *commands(queries), ""])


def declarations(queries: Sequence[Sequence[Term]]) -> Iterator[str]:
    solver = z3.Solver()
    solver.add(*{formula.get_id(): formula for query in queries for formula in query}.values())
    text = solver.sexpr()
    yield text[: text.find("(assert")].rstrip()


def commands(queries: Sequence[Sequence[Term]]) -> Iterator[str]:
    """Yield the commands for all queries. Most begin with the assertions of the one before: these stay."""
    asserted: Sequence[Term] = ()
    for query in queries:
        common = 0
        while common < min(len(asserted), len(query)) and is_same(asserted[common], query[common]):
            common += 1
        if common < len(asserted):
            yield f"(pop {len(asserted) - common})"
        yield from (f"(push 1) (assert {formula.sexpr()})" for formula in query[common:])
        yield "(check-sat)"
        asserted = query
