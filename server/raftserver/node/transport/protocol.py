"""The peer protocol: framing, and the handshake messages that open a connection.

A frame is a four-byte big-endian length, followed by that many bytes.
"""

import asyncio
import hashlib
from collections.abc import Callable, Mapping
from math import inf
from typing import Annotated, NamedTuple

import msgspec

from raftimpl.core.types import MalformedInputError, Message, RaftError
from raftserver.common.codec import decoder
from raftserver.node.errors import DiskError
from raftserver.node.records import Member, ReplicaReport
from raftserver.node.storage.identity import STANDARD_RULES, Members

VERSION = 1
"""The version of the peer protocol. Servers with different versions refuse each other.

Handshakes and their answers may get new fields within a version, because receivers ignore them. Raft messages must not,
because receivers refuse them. tests/data/encodings records the messages of each version.
"""

HANDSHAKE_TIMEOUT_S = 5.0
"""The time limit for connecting to a peer and completing the handshake."""

CONFIRMATION_TIMEOUT_S = 3.0
"""How long a server waits, during a handshake, for the claimed sender to confirm that it opened the connection."""

MAX_HANDSHAKE_BYTES = 128 << 10
"""The maximum size of a handshake frame. Its largest part, the incarnation ids, takes at most 37 KiB."""

MAX_FRAME_BYTES = 16 << 20
"""The maximum size of a frame. A message contains at most one entry of more than 1 MiB, and that entry is a batch of at
most 1 MiB plus one command of at most 12 MiB."""

PIECE_BYTES = 64 << 10
"""The size of the pieces in which a long frame is read. Progress is reported after each piece."""


class Handshake(
    msgspec.Struct,
    frozen=True,
    rename={
        "incarnation_ids": "marks",
        "token_to_confirm": "asks_about",
        "question": "lease",
        "initial_member": "founder",
    },
):
    """The first frame of a connection: its sender, receiver and purpose.

    The purpose is to send messages, unless one of these fields is set:

    - `snapshot`: to send the snapshot with this name
    - `question`: to ask this question on behalf of `Node.ask_leader`, if the link has no room for a `Question`
    - `measures_read`: to ask how many seconds a linearizable read takes
    - `token_to_confirm`: to ask whether `to` is opening the connection with this token
    - `joins_at`: to ask for the identity of the new member with these peer URLs
    - `initial_member`: to ask whether this member, which has no data directory, has run before

    The other fields describe the sender:

    - `incarnation_ids`, `generation`: from the sender's data directory (see `raftserver.node.storage`)
    - `client_urls`: the sender's client URLs
    - `token`: a random number that identifies this connection
    - `member`: the sender's member record, for a receiver that does not know the sender
    - `unique_id`: the id of the sender's cluster. If it is missing, either the sender is still waiting for the id
      (`awaits_id`), or an earlier version bootstrapped the cluster
    - `challenge`: set if the sender has met the receiver before, and wants the receiver to prove it (see
      `IncarnationProof`)
    - `rules`: the name of the sender's rules
    """

    version: int
    cluster_id: int
    sender: int
    to: int
    incarnation_ids: Annotated[tuple[int, ...], msgspec.Meta(min_length=1)]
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
    rules: str | None = STANDARD_RULES

    @property
    def is_first_start(self) -> bool:
        """Whether the sender has no data directory yet, and only asks whether it may create one."""
        return self.joins_at is not None or self.initial_member is not None


class VersionedHandshake(msgspec.Struct, frozen=True):
    """The fields that identify the sender of a handshake of any version."""

    version: int
    sender: int = -1


class HandshakeAnswer(msgspec.Struct, frozen=True):
    """The answer to a handshake, with the reason for a refusal, or "" if the connection is accepted.

    `is_distrusted` means that the connecting server was refused because of its data directory or identity. `is_removed`
    means that its removal is committed. A joining server receives the member list and its own number. `proof` answers
    the handshake's `challenge`. After `expires_in_s`, the receiver ends the connection, because a certificate of the
    connecting server has expired.
    """

    refusal: str = ""
    is_distrusted: bool = False
    admission: Members | None = None
    is_removed: bool = False
    proof: bytes | None = None
    expires_in_s: float = inf


class IncarnationProof(NamedTuple):
    """Shows a server that an answer comes from the data directory that it has met before, not just from that address.

    Both servers know an `incarnation_id` of that directory. Neither the challenge nor the response reveals the
    incarnation id, and both are valid only for the connection with this `token`.
    """

    incarnation_id: int
    token: int

    @property
    def challenge(self) -> bytes:
        return hashlib.sha256(b"challenge %d %d" % self).digest()

    @property
    def response(self) -> bytes:
        return hashlib.sha256(b"response %d %d" % self).digest()


class Question(msgspec.Struct, frozen=True, tag=True):
    """A question of `Node.ask_leader`. The `token` is random, so that a restarted server takes no old answer for it."""

    token: int
    question: int


class Reply(msgspec.Struct, frozen=True, tag=True):
    """The answer to the `Question` with this token, or None if the server has none."""

    token: int
    seconds: float | None


class ClockedMessage(msgspec.Struct, frozen=True, array_like=True):
    """A message and its sender's logical clock."""

    clock: int
    message: Message | ReplicaReport | Question | Reply


class PeerError(RaftError):
    """A connection between servers is refused. The text says why."""


class DistrustedError(PeerError):
    """A server is not a member, or its data directory is not the one last seen. Retrying will not help."""


class RemovedPeerError(DistrustedError):
    """The removal of a server is committed."""


class FrameError(RaftError, EOFError):
    """An invalid frame."""


NO_CONNECTION = (OSError, EOFError, TimeoutError, PeerError, DiskError, MalformedInputError)
"""The exceptions which mean that a peer cannot be reached, or that its answer is invalid."""

decode_version = decoder(VersionedHandshake, "not a handshake")
decode_handshake = decoder(Handshake, "not a handshake")
decode_answer = decoder(HandshakeAnswer, "not an answer to a handshake")
decode_seconds: Callable[[bytes | bytearray], float | None] = decoder(float | None, "not a time")  # type: ignore[arg-type]
decode_message = decoder(ClockedMessage, "not a message")


def read_handshake(encoded: bytes | bytearray, names: Mapping[int, str]) -> Handshake:
    """Decode a handshake. Raises PeerError if it is invalid or from another version. `names` holds the server names."""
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
        raise PeerError("this is the peer port of a raftproof server; clients must use the client port") from None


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
