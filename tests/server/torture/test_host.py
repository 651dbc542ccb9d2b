"""A machine whose clock is wrong, and that stands still."""

import asyncio

import pytest

from raftserver.torture.simulated.virtual_time import HostClock, ProcessLoop, run


def test_a_clock_that_goes_twice_as_fast() -> None:
    async def main() -> None:
        host = HostClock(asyncio.get_running_loop())
        host.set_rate(2.0)
        fired: list[float] = []
        ProcessLoop(host).call_later(3.0, lambda: fired.append(host.true_loop.time()))
        await asyncio.sleep(2)
        assert host.time() == 4.0
        assert fired == [1.5]
        host.set_rate(1.0)
        host.jump(10.0)
        await asyncio.sleep(1)
        assert host.time() == 15.0

    run(main())


def test_a_paused_process_does_nothing_until_it_is_resumed() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        process = ProcessLoop(HostClock(loop))
        done = []

        async def work() -> None:
            for _ in range(3):
                await asyncio.create_task(asyncio.sleep(1))
                done.append(loop.time())

        loop.call_later(1.5, process.pause)
        loop.call_later(6.5, process.resume)
        await process.call(work())
        assert done == [1.0, 6.5, 7.5]

    run(main())


def test_the_calls_of_a_killed_process_end_even_if_it_is_paused() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        process = ProcessLoop(HostClock(loop))
        loop.call_later(1, process.pause)
        loop.call_later(3, process.kill)
        with pytest.raises(ConnectionResetError):
            await process.call(asyncio.sleep(2))

    run(main())
