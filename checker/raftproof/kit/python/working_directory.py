"""Give each server a working directory of its own, although all servers run in the caller's process."""

import os
from contextlib import suppress


class WorkingDirectory:
    """The working directory of one server, which applies within each `with` block.

    Attributes:
        start: The directory that the server's constructor has entered, if any. Each restart begins there.
    """

    def __init__(self) -> None:
        self.start: str | None = None
        self._current: str | None = None  # None while the server has not left the caller's directory
        self._callers = ""

    def __enter__(self) -> None:
        self._callers = os.getcwd()
        if self._current:
            with suppress(FileNotFoundError):  # the server may have deleted it
                os.chdir(self._current)

    def __exit__(self, *_: object) -> None:
        try:
            current: str | None = os.getcwd()
        except FileNotFoundError:
            current = None
        self._current = None if current == self._callers else current
        if current != self._callers:
            os.chdir(self._callers)

    def keep_as_start(self) -> None:
        self.start = self._current

    def return_to_start(self) -> None:
        """Within a block, enter the directory in which the server begins."""
        os.chdir(self.start or self._callers)
