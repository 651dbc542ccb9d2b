"""Queries as a script in SMT-LIB, for another solver."""

from collections.abc import Iterator, Sequence

import z3

from raftproof.prove.interpreter.path import Query
from raftproof.prove.interpreter.terms import is_same


def script(paths: Sequence[Sequence[Query]]) -> str:
    """Return a script with one `check-sat` for each query of each path. Each answer should be "unsat".

    Each path has its own declarations: on another path, the same name may have other sorts.
    """
    lines = ["(set-logic ALL)"]
    for queries in filter(None, paths):
        lines += ["(push 1)", declarations(queries), *commands(queries), f"(pop {len(queries[-1]) + 1})"]
    return "\n".join([*lines, ""])


def declarations(queries: Sequence[Query]) -> str:
    solver = z3.Solver()
    solver.add(*{formula.get_id(): formula for query in queries for formula in query}.values())
    text: str = solver.sexpr()
    return text[: text.find("(assert")].rstrip()


def commands(queries: Sequence[Query]) -> Iterator[str]:
    """Yield the commands for all queries. Most begin with the assertions of the one before: these stay."""
    asserted: Query = ()
    for query in queries:
        common = 0
        while common < min(len(asserted), len(query)) and is_same(asserted[common], query[common]):
            common += 1
        if common < len(asserted):
            yield f"(pop {len(asserted) - common})"
        yield from (f"(push 1) (assert {formula.sexpr()})" for formula in query[common:])
        yield "(check-sat)"
        asserted = query
