"""At the memory limit and on Ctrl-C, the BFS stops without a wrong verdict."""

import threading
import time
from typing import Any

import pytest

from raftproof import Result, check
from raftproof.checking.engine.bfs.search import BfsSearch
from raftproof.checking.engine.bfs.shards import Shard
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.tables.transitions import Tables
from raftproof.common.capacity import peak_memory
from raftproof.common.resource_limits import Budget, Limit, LimitKind, MemoryLimitError, SearchLimits
from tests.support.models.monoraft import monoraft

STATES = 33_422
WORKERS = pytest.mark.parametrize("workers", [1, 2])


def run(workers: int = 1, **limits: Any) -> Result:
    return check(monoraft(), [], mode="bfs", symmetry=False, workers=workers, **limits)


def assert_cut_short(result: Result, limit: str) -> None:
    assert (result.verdict, result.complete, str(result.limit)) == ("inconclusive", False, limit)
    assert 0 < result.states < STATES
    assert result.local_vectors > 0


def raising(error: BaseException, after: int = 0) -> Any:
    """Return a function that raises when it has been called so many times."""
    calls = iter(range(after))

    def raise_it(*_: Any, **__: Any) -> None:
        if next(calls, None) is None:
            raise error

    return raise_it


@WORKERS
def test_memory_that_tables_would_take_is_counted_before_they_grow(
    workers: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    most = peak_memory() + 2**40
    monkeypatch.setattr(Budget, "afford", raising(MemoryLimitError(Limit.at(LimitKind.MEMORY, most)), after=20))
    assert_cut_short(run(workers, max_memory=most), f"max_memory={most}")


def test_an_allocation_beyond_the_memory_limit_is_refused() -> None:
    Budget(SearchLimits(), None).afford(2**60)
    budget = Budget(SearchLimits(max_memory=peak_memory() + 2**30), None)
    budget.afford(2**20)
    with pytest.raises(MemoryLimitError, match=r"max_memory=\d+"):
        budget.afford(2**31)


@pytest.mark.slow
def test_shards_ask_before_they_grow() -> None:
    asked: list[int] = []
    search = BfsSearch(monoraft(), [], SearchOptions(symmetry=False, workers=1))
    search.shards = [Shard(3, asked.append) for _ in search.shards]
    search.run()
    assert search.states == STATES
    bytes_of_a_state = 8 + 8 / 0.7
    assert sum(asked) > STATES * bytes_of_a_state / 2


@WORKERS
@pytest.mark.parametrize(("owner", "name"), [(Shard, "absorb"), (Tables, "resolve"), (BfsSearch, "expand")])
def test_no_memory_left(owner: type, name: str, workers: int, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = getattr(owner, name)
    fail = raising(MemoryError(), after=40)

    def failing(*arguments: Any) -> Any:
        fail()
        return whole(*arguments)

    monkeypatch.setattr(owner, name, failing)
    assert_cut_short(run(workers), "out of memory")


@WORKERS
def test_ctrl_c_waits_for_the_threads(workers: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A thread that still changes the tables would spoil the statistics."""
    whole = Shard.absorb
    busy = threading.Lock()
    slow = raising(KeyboardInterrupt(), after=40)
    running: list[int] = []

    def absorb(*arguments: Any) -> None:
        with busy:
            running.append(1)
        try:
            slow()
            time.sleep(0.001)
            whole(*arguments)
        finally:
            with busy:
                running.pop()

    monkeypatch.setattr(Shard, "absorb", absorb)
    result = run(workers)
    assert not running
    assert_cut_short(result, "interrupted")


def test_ctrl_c_between_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Budget, "limit_reached", raising(KeyboardInterrupt(), after=10))
    assert_cut_short(run(), "interrupted")


CUTS = [(KeyboardInterrupt(), "interrupted"), (MemoryError(), "out of memory")]
