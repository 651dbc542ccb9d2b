"""As in the tests of the checker, commands have one worker, unless a test asks for more."""

from tests.checker.conftest import one_worker

__all__ = ["one_worker"]
