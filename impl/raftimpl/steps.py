"""Long work as a generator, so that an event loop can serve others between its steps."""

from collections.abc import Generator
from typing import TypeVar

Result = TypeVar("Result")

Steps = Generator[None, None, Result]
"""Work that can be interrupted at each yield."""


def result_of(work: Steps[Result]) -> Result:
    """Execute all steps without interruption, and return the result."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            return end.value  # type: ignore[no-any-return]
