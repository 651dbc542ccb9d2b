"""The protocol between servers: frames, and the messages of the handshake at the beginning of a connection.

A frame is a length in four bytes, big-endian, then that number of bytes.
"""

import asyncio
import hashlib
from collections.abc import Callable, Mapping
from typing import Annotated, NamedTuple

import msgspec

from raftimpl.codec import decoder
from raftimpl.core.types import MalformedInputError, Message, RaftError
from raftimpl.node.errors import DiskError
from raftimpl.node.records import Member, ReplicaReport
from raftimpl.node.storage.data_dir import Members

VERSION = 1
"""Servers of different versions refuse each other.

Handshakes and their answers may get new fields within a version: receivers ignore them. Messages of Raft must not:
receivers refuse them. tests/system/cluster/test_upgrade.py has the fields of this version.
"""

HANDSHAKE_TIMEOUT_S = 5.0
"""For connecting and the handshake."""

CONFIRMATION_TIMEOUT_S = 3.0
"""For a server to confirm that a connection is its own. This happens during the handshake."""

MAX_HANDSHAKE_BYTES = 128 << 10
"""The epochs of a directory take at most 37 KiB."""

MAX_FRAME_BYTES = 16 << 20
"""A longer frame is invalid. A message contains at most one entry of more than 1 MiB; that entry is a batch of at most
1 MiB and one more command of at most 12 MiB."""

PIECE_BYTES = 64 << 10
"""Longer frames are read in pieces of this size, and the progress is reported."""


class Handshake(
    msgspec.Struct,
    frozen=True,
    rename={"epochs": "marks", "token_to_confirm": "asks_about", "question": "lease", "initial_member": "founder"},
):
    """The first frame of a connection: its sender, receiver and purpose.

    The purpose is to send messages, unless one of these fields is set:

    - `snapshot`: to send the snapshot with this name
    - `question`: to get the answer to it (`Node.ask_leader`)
    - `measures_read`: to ask how many seconds a linearizable read takes
    - `token_to_confirm`: to ask whether `to` is opening the connection with this token
    - `joins_at`: to ask for the identity of the new member with these peer URLs
    - `initial_member`: to ask whether this member, which has no data directory, has run before

    `epochs` and `generation` are those of the sender's directory (see `raftimpl.node.storage.data_dir`), `client_urls`
    are its URLs for clients, `token` is a random number that identifies this connection. `member` describes the sender
    to a receiver that does not know it. `unique_id` is that of the sender's cluster. Without it, the sender
    `awaits_id`, or an earlier version has bootstrapped its cluster. With a `challenge`, the sender has met the receiver
    before, and asks it to prove that: see `EpochProof`.
    """

    version: int
    cluster_id: int
    sender: int
    to: int
    epochs: Annotated[tuple[int, ...], msgspec.Meta(min_length=1)]
    client_urls: tuple[str, ...] = ()
    snapshot: bytes | None = None
    question: int | None = None
    token: int = 0
    token_to_confirm: int | None = None
    joins_at: tuple[str, ...] | None = None
    initial_member: Member | None = None
    measures_read: bool = False
    member: Member | None = None
    generation: int = 0
    unique_id: int | None = None
    awaits_id: bool = False
    challenge: bytes | None = None

    @property
    def is_first_start(self) -> bool:
        """Whether the sender has no data directory yet, and only asks whether it may create one."""
        return self.joins_at is not None or self.initial_member is not None


class VersionedHandshake(msgspec.Struct, frozen=True):
    """The fields that identify the sender of a handshake of any version."""

    version: int
    sender: int = -1


class HandshakeAnswer(msgspec.Struct, frozen=True):
    """The answer to a handshake: the reason of a refusal, "" if the connection is accepted.

    `is_distrusted` means that the reason is the data directory or the identity of the connecting server, `is_removed`
    that its removal is committed. A server that joins the cluster gets the members with its own number. `proof` answers
    the `challenge` of the handshake. Earlier versions do not set `accepts_reports`, and get no `ReplicaReport`.
    """

    refusal: str = ""
    is_distrusted: bool = False
    admission: Members | None = None
    is_removed: bool = False
    proof: bytes | None = None
    accepts_reports: bool = False


class EpochProof(NamedTuple):
    """Shows a server that an answer comes from the data directory that it has met before, not just from that address.

    Both know an `epoch` of that directory. Neither value reveals it, and both are valid only for the connection with
    this `token`.
    """

    epoch: int
    token: int

    @property
    def challenge(self) -> bytes:
        return hashlib.sha256(b"challenge %d %d" % self).digest()

    @property
    def response(self) -> bytes:
        return hashlib.sha256(b"response %d %d" % self).digest()


class ClockedMessage(msgspec.Struct, frozen=True, array_like=True):
    """A message and its sender's logical clock."""

    clock: int
    message: Message | ReplicaReport


class PeerError(RaftError):
    """A connection between servers is refused. The text says why."""


class DistrustedError(PeerError):
    """A server's data directory is not the last known one, or it is no member. Trying again will not help."""


class RemovedPeerError(DistrustedError):
    """The removal of a server is committed."""


class FrameError(RaftError, EOFError):
    """An invalid frame."""


NO_CONNECTION = (OSError, EOFError, TimeoutError, PeerError, DiskError, MalformedInputError)
"""Errors when another server cannot be reached, or its answer is invalid."""

decode_version = decoder(VersionedHandshake, "not a handshake")
decode_handshake = decoder(Handshake, "not a handshake")
decode_answer = decoder(HandshakeAnswer, "not an answer")
decode_seconds: Callable[[bytes | bytearray], float | None] = decoder(float | None, "not a time")  # type: ignore[arg-type]
decode_message = decoder(ClockedMessage, "not a message")


def read_handshake(encoded: bytes | bytearray, names: Mapping[int, str]) -> Handshake:
    """Return a handshake of this version; `names` are those of the servers. Raises PeerError for anything else."""
    try:
        found = decode_version(encoded)
        if found.version != VERSION:
            sender = names.get(found.sender, "a server")
            raise PeerError(
                f"{sender} has the incompatible version {found.version} of the peer protocol:"
                f" expected {VERSION}; run the same version of raftproof on all servers"
            )
        return decode_handshake(encoded)
    except MalformedInputError:
        raise PeerError("this is the peer port of a raftproof server; clients have another one") from None


def refusal_of(error: PeerError) -> HandshakeAnswer:
    return HandshakeAnswer(
        str(error), isinstance(error, DistrustedError), is_removed=isinstance(error, RemovedPeerError)
    )


def write_frame(writer: asyncio.StreamWriter, payload: bytes) -> None:
    """Queue a frame for sending; drop it if the connection has ended. Raises FrameError beyond MAX_FRAME_BYTES."""
    if len(payload) > MAX_FRAME_BYTES:
        raise FrameError(f"a frame of {len(payload)} bytes is longer than {MAX_FRAME_BYTES}")
    if writer.is_closing():  # uvloop would raise RuntimeError
        return
    writer.write(len(payload).to_bytes(4) + payload[:PIECE_BYTES])
    if len(payload) > PIECE_BYTES:
        writer.write(memoryview(payload)[PIECE_BYTES:])  # separately, to avoid a copy


async def read_frame(
    reader: asyncio.StreamReader, progress: Callable[[], None] | None = None, max_bytes: int = MAX_FRAME_BYTES
) -> bytes | bytearray:
    """Return the next frame, of at most `max_bytes` bytes; `progress` is called for every piece of a long one.

    Memory is allocated only for received bytes. Raises EOFError if the connection ends, FrameError for an invalid
    frame.
    """
    length = int.from_bytes(await reader.readexactly(4))
    if length > max_bytes:
        raise FrameError(f"a frame of {length} bytes: expected at most {max_bytes}")
    if length <= PIECE_BYTES:
        return await reader.readexactly(length)
    frame = bytearray()
    while len(frame) < length:
        frame += await reader.readexactly(min(PIECE_BYTES, length - len(frame)))
        if progress:
            progress()
    return frame
