"""Fatal errors, which stop a node, and request errors, which affect a single call."""

import enum

from raftimpl.core.types import RaftError

SALVAGE_ADVICE = (
    "`raftserver data inspect DIR` shows the damage; if no majority is left, `raftserver data salvage` saves the rest"
)


class ConfigurationError(RaftError):
    """An option is invalid. The message names the option and the expected value."""


class DiskError(RaftError):
    """The storage is unusable, for example because it is full, damaged, or in use by another process.

    The message names the path and says what to do. If a disk error occurs in the data directory of a running node, the
    node stops, because it cannot know which of its latest writes are durable.
    """


class MachineAheadError(DiskError):
    """A state machine on disk has applied uncommitted commands, so it must be rebuilt before its node rejoins."""


class DamageError(DiskError):
    """A file in the data directory is damaged or missing. `description` is the message without the repair advice."""

    def __init__(self, description: str, advice: str = "") -> None:
        super().__init__(description, advice)
        self.description = description
        self.advice = advice

    def __str__(self) -> str:
        return ". ".join(filter(None, (self.description, self.advice, SALVAGE_ADVICE)))


class StopTimeoutError(DiskError):
    """The node has stopped serving, but its disk or its `DiskMachine` has not finished a call in time.

    The data directory stays locked until that call returns. It is safe to exit the process meanwhile.
    """


class RemovedError(RaftError):
    """This node was removed from the cluster, so its data directory can no longer be used."""


class MissingSnapshotError(DiskError):
    """The requested snapshot was never stored, or a newer snapshot has replaced it. The disk is intact."""


class StateMachineError(RaftError):
    """The state machine raised an exception, which is available as `__cause__`.

    The node stops, because the state machine may be partially updated. No command is lost: once you fix the state
    machine and restart the node, the commands are replayed from the log.
    """


class Reason(enum.Enum):
    """The reason why a request failed, as stored in `RequestFailedError.reason`."""

    # The request had no effect
    INVALID_COMMAND = "invalid command"
    REUSED_REQUEST_ID = "another command was applied with this request id"
    NO_KEY_LIFETIME = "the request id was not issued by a node, and no lifetime is set for other keys"
    TOO_MANY_REQUESTS = "too many requests are waiting"
    WRONG_LOOP = "the node belongs to another event loop"
    DIVERGED = "the node's copy of the state has diverged"
    DISPUTED = "the nodes' copies of the state differ, and this one may be wrong"
    OMITTED = "the cluster's rules omit a feature that the request needs"
    NOT_LEADER = "this node is not the leader"
    NOT_A_VOTER = "the member is not a voter"
    INVALID_URLS = "the URLs of the member are invalid"
    URL_IN_USE = "another member has this URL"
    UNKNOWN_MEMBER = "there is no such member"
    NOT_A_LEARNER = "the member is not a learner"
    LEARNER_BEHIND = "the learner has not caught up"
    TOO_MANY_LEARNERS = "the cluster has too many learners"
    TOO_FEW_STARTED = "the change would leave too few members running for a quorum"
    TOO_FEW_CONNECTED = "the change would leave too few reachable members for a quorum"

    # The request may have taken effect, or may still do so
    TIMED_OUT = "the request has timed out"  # the error's detail says what it was waiting for
    STOPPED = "the node has stopped"
    TRANSFER_TIMED_OUT = "no other node has become the leader in time"

    # This attempt had no effect, but an earlier one may have had
    EXPIRED_REQUEST_ID = "the cluster cannot tell whether a command with this request id was applied"

    # An earlier attempt has taken effect
    ALREADY_APPLIED = "the command was applied before, and its result was not kept"


class RequestFailedError(RaftError):
    """Base class for failed requests. The `reason` attribute is a `Reason` that identifies the cause."""

    def __init__(self, reason: Reason, detail: str = "") -> None:
        super().__init__(reason, detail)
        self.reason = reason
        self.detail = detail

    def __str__(self) -> str:
        return f"{self.reason.value}: {self.detail}" if self.detail else self.reason.value


class RequestRefusedError(RequestFailedError):
    """This call was refused. It has not taken effect and never will, although an earlier attempt may have."""


class ReusedIdError(RequestRefusedError):
    """The refusal of a reused request id. Its own class tells it apart from an error that a state machine returns."""


class OutcomeUnknownError(RequestFailedError):
    """The request may or may not have taken effect, and it may still take effect later.

    The request takes effect at most once. To learn the outcome of a command, call `Node.read` on the same node. If the
    command has not been applied by the time the read returns, it never will be.

    If the reason is `Reason.EXPIRED_REQUEST_ID`, do not retry: only the state can tell what an earlier attempt did.
    """


class ExpiredIdError(OutcomeUnknownError):
    """The answer to a request id that is too old. Its own class tells it apart from an error that a machine returns."""


class AlreadyAppliedError(RequestFailedError):
    """A command with this request id was already applied, but its result was not stored.

    This happens if the result exceeds 1 KiB, if msgspec cannot encode it, if it does not match the return annotation of
    `apply`, or if a `DiskMachine` skipped the command after a restart.
    """
