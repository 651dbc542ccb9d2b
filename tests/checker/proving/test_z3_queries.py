"""Limits of Z3 are the same on every machine."""

from typing import Any

import pytest
import z3

from raftproof.proving.safety.counterexamples import FiniteSearch, UniverseSize
from raftproof.proving.safety.portfolio import SHORT_RLIMIT, Portfolio
from raftproof.proving.z3_queries import Query, answer_of, ask
from raftspec.proof import RAFT
from tests.checker.proving.safety.test_induction import OBLIGATIONS


def test_a_query_ends_after_as_much_work_as_it_may_do() -> None:
    x, y, z = z3.Ints("x y z")
    solver = z3.Solver()
    solver.add(x * x * x + y * y * y + z * z * z == 114)  # nobody knows
    assert answer_of(solver, rlimit=100_000, assertions=None) == z3.unknown


@pytest.mark.slow
def test_no_query_has_a_limit_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would let a busy machine fail where a quiet one finds the proof."""
    options: set[str] = set()
    set_option = z3.Solver.set

    def recorded(solver: Any, name: str, value: Any) -> None:
        options.add(name)
        set_option(solver, name, value)

    monkeypatch.setattr(z3.Solver, "set", recorded)
    ask(Query("one is one", z3.IntVal(1) == z3.IntVal(1)))
    Portfolio(RAFT).search(OBLIGATIONS[-1], SHORT_RLIMIT)
    FiniteSearch(RAFT, UniverseSize(1, 2)).counterexample([OBLIGATIONS[-1]])
    assert "rlimit" in options
    assert "timeout" not in options
