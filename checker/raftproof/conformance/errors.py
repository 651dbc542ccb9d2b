"""The exceptions that end a judgement early. The API turns them into the verdict inconclusive."""


class InconclusiveError(Exception):
    """The trace has too little information, or more than can be remembered; the text says which."""


class UnknownStateError(InconclusiveError):
    """A server has differed from the specification, and its state is not known any more."""
