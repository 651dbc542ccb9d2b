"""The errors that raftproof raises on purpose. The class says whose fault it is.

Any other exception is a bug in raftproof. The command line prints a `RaftproofError` as one line and exits with 2; for
other exceptions it prints the traceback and exits with 70. A violated property is not an error, but a verdict.
"""


class RaftproofError(Exception):
    """The base of all errors. The text says what is wrong, where, and what was expected."""


class UsageError(RaftproofError):
    """The request is invalid: an option, an argument, a port, or a file that cannot be opened."""


class FormatError(RaftproofError):
    """The content of a file is invalid.

    Args:
        name: The name of the file.
        line: The line of the error, from 1; 0 for the file as a whole.
        what: The error, without its place.
    """

    def __init__(self, name: str, line: int, what: str) -> None:
        super().__init__(f"{name}, line {line}: {what}" if line else f"{name}: {what}")
        self.name = name
        self.line = line
        self.what = what

    def __reduce__(self) -> tuple[type, tuple[str, int, str]]:
        return type(self), (self.name, self.line, self.what)


class ModelError(RaftproofError):
    """The model is invalid: its processes, scenario or properties break their contract."""
