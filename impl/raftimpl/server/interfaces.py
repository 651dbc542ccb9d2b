"""The interfaces of a node to its disk and network. Servers use a folder and TCP; tests of the node use memory."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Protocol

from raftimpl.core.types import DurableState, Message, Persist, RaftError

if TYPE_CHECKING:
    from raftimpl.server.membership import Roster
    from raftimpl.server.node.node import Node


class DiskError(RaftError):
    """The disk is unusable, for example full, damaged, or in use. The text says where, and what to do.

    A running node must then stop, because it does not know which of its last writes are durable.
    """


class RemovedError(RaftError):
    """This server is no longer a member, so its data folder is of no use."""


class MissingSnapshotError(DiskError):
    """There is no snapshot with this name: it was never stored, or a newer one has replaced it. The disk is intact."""


class Disk(Protocol):
    """The durable state of one server: the core's records, snapshots, and the number of its starts.

    Records are numbered from 1, and the numbers continue after a restart.
    """

    durable: DurableState
    """The durable state when the disk was opened."""

    commit_index: int | None
    """The last index of `record_commit` before the disk was opened; None if an earlier version has not recorded it."""

    @property
    def incarnation(self) -> int:
        """How many times the disk has been opened, including now. Durable before the disk is used."""

    @property
    def records(self) -> int:
        """The number of the last record, durable or not."""

    def append(self, write: Persist) -> int:
        """Add a record for the next `sync`; return its number.

        Raises InvariantViolationError if it does not follow the log, or if its snapshot is not on disk.
        """

    async def sync(self) -> None:
        """Make all appended records durable, in order. Raises DiskError."""

    def record_commit(self, index: int) -> None:
        """Record that the durable log is committed up to an index. This survives the process. Raises DiskError."""

    def sync_commit(self) -> None:
        """Begin to make the recorded commit index survive a power failure, too."""

    async def save_snapshot(self, index: int, chunks: Iterator[bytes]) -> bytes:
        """Store the state machine after the entry at `index`, durably; return the snapshot's name. Raises DiskError.

        Names sort by index. The chunks are read in another thread.
        """

    def read_snapshot(self, name: bytes) -> Iterable[bytes]:
        """Return a snapshot in pieces.

        Raises DiskError if it is damaged, MissingSnapshotError if there is no such snapshot.
        """

    def discard_before(self, snapshot: bytes) -> None:
        """Remove the records and snapshots that this snapshot, now part of the durable state, replaces."""


class Transport(Protocol):
    """Sends messages to the other servers. Messages may be lost, duplicated and reordered."""

    def send(self, to: int, message: Message, clock: int) -> None:
        """Send a message, or drop it; returns at once. The snapshot of an InstallSnapshot message is sent first."""

    def start(self, node: "Node") -> None:
        """Start to pass received messages to the node."""

    def set_roster(self, roster: "Roster") -> None:
        """Connect to the contacts in a roster, and end the connections of removed servers."""

    def refuse(self, sender: int, reason: str) -> None:
        """Log that a server has sent an invalid message, and end its connection for messages."""
