"""A forgotten `return` is an error with its line, not a smaller state space that "holds"."""

import pytest

import raftproof
from raftproof import Step, System
from raftproof import Step as Next
from raftproof.common.errors import ModelError


class Counter:
    def initial(self, pid: int) -> int:
        return 0

    def inputs(self, count: int) -> tuple[str, ...]:
        return ("tick",)

    def tick(self, count: int) -> Step:
        return increment(count)

    def validate(self, count: int) -> None:
        assert count >= 0


def increment(count: int) -> Step:
    step = Step(count + 1)
    assert step.state
    return step


class Literal(Counter):
    def step(self, count: int, input: str) -> None:
        Step(count + 1)


class Alias(Counter):
    def step(self, count: int, input: str) -> None:
        Next(count + 1)


class OfTheModule(Counter):
    def step(self, count: int, input: str) -> None:
        raftproof.Step(count + 1)


class Function(Counter):
    def step(self, count: int, input: str) -> None:
        increment(count)


class Method(Counter):
    def step(self, count: int, input: str) -> None:
        self.tick(count)


class Inherited(Counter):
    def step(self, count: int, input: str) -> None:
        super().tick(count)


@pytest.mark.parametrize("process", [Literal, Alias, OfTheModule, Function, Method, Inherited])
def test_a_discarded_step_is_an_error_with_its_line(process: type[Literal]) -> None:
    line = process.step.__code__.co_firstlineno + 1
    with pytest.raises(ModelError, match=rf"steps.py:{line}: {process.__name__}.step creates a Step and discards it"):
        System([process()])


def test_a_handler_that_only_a_table_names_is_read_too() -> None:
    class Dispatches(Counter):
        def step(self, count: int, input: str) -> Step | None:
            return getattr(self, f"on_{input}")(count)  # type: ignore[no-any-return]

        def on_tick(self, count: int) -> None:
            self.tick(count)

    with pytest.raises(ModelError, match="on_tick creates a Step"):
        System([Dispatches()])


def test_other_results_may_be_discarded() -> None:
    class Validates(Counter):
        def step(self, count: int, input: str) -> Step | None:
            self.validate(count)
            return self.tick(count) if count < 2 else None

    assert raftproof.check(System([Validates()]), []).states == 3
