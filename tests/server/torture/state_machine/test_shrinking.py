"""`torture_machine` draws commands from a strategy, and reports few and simple ones."""

from typing import Any

import pytest
from hypothesis import strategies as st

from examples.job_queue import JobQueue
from raftproof.common.errors import UsageError
from raftserver.torture.state_machine import torture_machine
from raftserver.torture.state_machine.strategies import draw_commands, simplify_commands

QUICK: dict[str, Any] = {"servers": 1, "other_process": False}


class Fragile(JobQueue):
    def apply(self, job: str | None) -> str | None:
        if job is None and any(len(waiting) >= 3 for waiting in self.jobs):
            raise OverflowError("too long")
        return super().apply(job)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commands", "job"),
    [
        (st.none() | st.text("01ab"), "'000'"),
        ([*"abcdefg", "long", None], "'long'"),
        (lambda random: random.choice([*"abcdefg", "long", None]), "'long'"),
    ],
    ids=["strategy", "list", "function"],
)
def test_only_the_necessary_commands_are_reported(commands: Any, job: str) -> None:
    result = torture_machine(Fragile, commands, **QUICK)
    assert result.commands == [job, "None"]
    assert "OverflowError: too long" in str(result)


def test_the_seed_decides_the_commands_of_a_strategy() -> None:
    first, again, other = (draw_commands(st.none() | st.integers(), seed) for seed in (1, 1, 2))
    assert first == again != other
    assert first.count(None) > 20


@pytest.mark.slow
def test_a_long_sequence_is_simplified_command_by_command() -> None:
    largest = max(draw_commands(st.integers(), 1))
    assert simplify_commands(st.integers(), 1, [largest] * 6, lambda numbers: min(numbers) > 1000) == [1001] * 6


def test_shrinking_does_not_slip_to_another_exception() -> None:
    class TwoBugs(Fragile):
        def apply(self, job: str | None) -> str | None:
            return self.jobs[0] if job is None and not self.jobs else super().apply(job)

    jobs = iter(["long"] * 10)
    assert torture_machine(TwoBugs, lambda _: next(jobs, None), **QUICK).commands == ["'long'", "None"]


def test_an_empty_strategy_is_no_pass() -> None:
    with pytest.raises(UsageError, match="generates no commands"):
        torture_machine(JobQueue, st.nothing())
    with pytest.raises(UsageError, match="generates no commands"):  # such integers are skipped, not proposed
        torture_machine(JobQueue, st.integers(min_value=2**64))
