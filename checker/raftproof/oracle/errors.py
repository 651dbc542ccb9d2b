"""The exceptions that end a judgement early."""

from raftproof.common.errors import RaftproofError


class InconclusiveError(Exception):
    """The trace has too little information, or more than can be remembered; the text says which.

    The API turns it into the verdict inconclusive.
    """


class UnknownStateError(InconclusiveError):
    """A server has deviated from the specification, and its state is not known any more."""


class NoResponseError(InconclusiveError):
    """An adapter has not responded in time. A slow adapter is not wrong, but nothing may pass after this."""


class MalformedStepError(RaftproofError):
    """Raised for a step that contradicts itself: an error of the recording, not of the implementation."""
