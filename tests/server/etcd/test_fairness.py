"""Small requests are served during large ones, however many there are."""

import asyncio
from collections.abc import Generator
from time import perf_counter

from raftserver.etcd.fairness import PAUSE_RATIO, SLICE_S, enqueue, in_slices, turn
from raftserver.etcd.http2.budgets import LONG_STEP_S


def work_of(slices: int, done: list[int]) -> Generator[None, None, str]:
    for number in range(slices):
        end = perf_counter() + 2 * SLICE_S
        while perf_counter() < end:
            pass
        done.append(number)
        yield
    return "result"


def test_one_slice_is_done_in_each_iteration_of_the_loop() -> None:
    async def scenario() -> None:
        done: list[int] = []
        works = [asyncio.ensure_future(in_slices(work_of(20, done))) for _ in range(10)]
        await asyncio.sleep(0)  # each does its first slice at once, like a small request
        assert done == [0] * 10
        while len(done) < 200:
            before = len(done)
            await asyncio.sleep(0)
            assert len(done) <= before + 1
        assert await asyncio.gather(*works) == ["result"] * 10
        assert done == sorted(done)  # round robin

    asyncio.run(scenario())


def test_large_work_rests_after_a_long_step() -> None:
    async def scenario() -> None:
        await turn()
        end = perf_counter() + 5 * LONG_STEP_S
        while perf_counter() < end:
            pass
        await turn()
        assert perf_counter() > end + PAUSE_RATIO * 5 * LONG_STEP_S

    asyncio.run(scenario())


def test_a_slice_that_fails_or_is_cancelled_holds_nobody_up() -> None:
    async def scenario() -> None:
        failures: list[object] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context["exception"]))
        error = ValueError("no result")

        def fail() -> None:
            raise error

        waiting = asyncio.ensure_future(turn())
        await asyncio.sleep(0)
        waiting.cancel()
        enqueue(fail)
        await turn()
        assert failures == [error]

    asyncio.run(scenario())
