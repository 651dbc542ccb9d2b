"""A state machine can be tortured from an async test or a notebook."""

import asyncio

import pytest

from examples.job_queue import JobQueue
from raftserver.torture.state_machine import torture_machine


@pytest.mark.slow
def test_the_simulation_runs_inside_the_callers_loop() -> None:
    async def main() -> str:
        result = torture_machine(JobQueue, ["wash", None], runs=1, seed=1, other_process=False)
        return await asyncio.sleep(0, result.verdict)

    assert asyncio.run(main()) == "not violated"
