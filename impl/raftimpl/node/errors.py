"""The errors that stop a node, and those of single requests."""

import enum

from raftimpl.core.types import RaftError

SALVAGE_ADVICE = (
    "`raftproof data inspect DIR` shows the damage; if no majority is left, `raftproof data salvage` saves the rest"
)


class ConfigurationError(RaftError):
    """Invalid options. The text names the option and the expected value."""


class DiskError(RaftError):
    """The disk is unusable, for example full, damaged, or in use. The text says where, and what to do.

    A running node must then stop, because it does not know which of its last writes are durable.
    """


class DamageError(DiskError):
    """A file of the data directory is damaged or missing. `description` says where, without the advice."""

    def __init__(self, description: str, advice: str = "") -> None:
        super().__init__(description, advice)
        self.description = description
        self.advice = advice

    def __str__(self) -> str:
        return ". ".join(filter(None, (self.description, self.advice, SALVAGE_ADVICE)))


class RemovedError(RaftError):
    """This server is no longer a member, so its data directory is of no use."""


class MissingSnapshotError(DiskError):
    """There is no snapshot with this name: it was never stored, or a newer one has replaced it. The disk is intact."""


class StateMachineError(RaftError):
    """The state machine has raised an exception, which is the `__cause__`.

    The node stops, because the machine may be half changed. The log keeps all commands, and a corrected machine gets
    them at the next start.
    """


class Reason(enum.Enum):
    """Why a request has failed."""

    # The request has had no effect
    INVALID_COMMAND = "invalid command"
    TOO_MANY_REQUESTS = "too many requests are waiting"
    WRONG_LOOP = "the node belongs to another event loop"
    DIVERGED = "the node's copy of the state has diverged"
    NOT_LEADER = "this node is not the leader"
    NOT_A_VOTER = "the member is not a voter"
    INVALID_URLS = "the URLs of the member are invalid"
    URL_IN_USE = "another member has this URL"
    UNKNOWN_MEMBER = "there is no such member"
    NOT_A_LEARNER = "the member is not a learner"
    LEARNER_BEHIND = "the learner has not caught up"
    TOO_MANY_LEARNERS = "the cluster has too many learners"
    TOO_FEW_STARTED = "too few voters would be left that have started"
    TOO_FEW_CONNECTED = "too few voters would be left that this node reaches"

    # It may still take effect
    TIMED_OUT = "no quorum has answered in time"
    STOPPED = "the node has stopped"
    TRANSFER_TIMED_OUT = "no other node has become the leader in time"

    # An earlier attempt has taken effect
    ALREADY_APPLIED = "the command was applied before, and its result was not kept"


class RequestFailedError(RaftError):
    """A request to a node has failed, for a `reason`."""

    def __init__(self, reason: Reason, detail: str = "") -> None:
        super().__init__(reason, detail)
        self.reason = reason
        self.detail = detail

    def __str__(self) -> str:
        return f"{self.reason.value}: {self.detail}" if self.detail else self.reason.value


class RequestRefusedError(RequestFailedError):
    """The request has had no effect, and never will."""


class OutcomeUnknownError(RequestFailedError):
    """The request may have taken effect, or may still do so, at most once. The node does not send it again.

    For a command, the next `Node.read` at the same node decides: it has the command, or the command is never applied.
    """


class AlreadyAppliedError(RequestFailedError):
    """A command with this request id was applied. Its result was too large to keep, or msgspec cannot encode it."""
