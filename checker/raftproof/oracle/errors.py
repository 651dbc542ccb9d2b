"""The exceptions that end a judgement early."""

from raftproof.common.errors import RaftproofError


class InconclusiveError(Exception):
    """Raised when a trace cannot be judged, because it shows too little or exceeds what we can remember.

    The API turns it into the verdict inconclusive.
    """


class UnknownStateError(InconclusiveError):
    """A server has deviated from the specification, and its state is not known any more."""


class NoResponseError(InconclusiveError):
    """Raised when an adapter does not respond in time. Being slow is no bug, so the verdict is inconclusive."""


class MalformedStepError(RaftproofError):
    """Raised for a step that contradicts itself: an error of the recording, not of the implementation."""
