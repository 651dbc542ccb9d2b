"""The replicated table of request ids, with which a retried command is applied only once (thesis, section 6.3).

Whether a command is applied depends only on the log: the table keeps as many ids as each batch says, and a command with
a known id is skipped. `raftserver.node.driver.request_window` chooses that number, so that no young id is forgotten.

No table can remember all ids, so an id that a node issues also tells its age:

    rq1-<cluster id>-<position>-<random digits>

The position is the last log index that the issuing node had applied. All parts have a fixed width, so the ids of one
cluster sort by position. The table remembers the greatest issued id that it has forgotten, its *horizon*. An unknown id
above the horizon was never applied. One at or below the horizon may have been, so its command is skipped.

A command is also skipped if its id is unknown and cannot come from this log, because it names another cluster or a
position that the log has not reached. A restored cluster has a new cluster id, so its positions may begin again.

Any other string is a *key* of the caller's own. Once the table has forgotten a key, it takes the key for a new one.
"""

import dataclasses
import math
import re
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from hashlib import blake2b
from operator import itemgetter
from random import Random
from typing import Any

import msgspec
from msgspec import inspect as schema
from msgspec.structs import astuple, replace

from raftimpl.core.types import MalformedInputError
from raftserver.common.codec import ENCODER, MAX_DEPTH, require_shallow
from raftserver.node.checksums import SORTING_ENCODER
from raftserver.node.errors import AlreadyAppliedError, ExpiredIdError, Reason, RequestRefusedError, ReusedIdError
from raftserver.node.machine import schema_of
from raftserver.node.records import FirstHorizon, Sessions, SessionsWithHorizon

MAX_REQUEST_ID_BYTES = 128

ISSUED_PREFIX = "rq1-"
ISSUED_ID = re.compile(ISSUED_PREFIX + "[0-9a-f]{16}-[0-9a-f]{12}-[0-9a-f]{20}")

RANDOM_BYTES = 10
"""Enough to tell apart the ids of one position: among a billion of them, a collision has a probability of 4e-7."""

KEY_ADVICE = (
    "get the id from `node.new_request_id()`, or start all nodes with `limits=Limits(request_key_lifetime=SECONDS)`,"
    " the longest time for which your clients retry"
)

MAX_RESULT_BYTES = 1 << 10
"""The largest encoded result that is stored for retries. Every node keeps these results in memory and in snapshots."""

DIGEST_BYTES = 8

NO_DIGEST = bytes(DIGEST_BYTES)
"""The digest of a command that is not known, as in a snapshot of version 0.3.0. Any command counts as its retry."""

IDS_PER_STEP = 500

MAX_AGE_MARKS = 1_000
"""How many times a table notes within one retention period. A long lifetime of keys would otherwise fill the memory."""

digest_in = itemgetter(slice(DIGEST_BYTES))
result_in = itemgetter(slice(DIGEST_BYTES, None))


def id_prefix(cluster_id: int | None) -> str:
    return f"{ISSUED_PREFIX}{cluster_id or 0:016x}-"


def valid_request_id(request_id: object, accepts_keys: bool) -> str:
    """Return an issued id or a key as a plain string. Raises RequestRefusedError if a command cannot have it."""
    if type(request_id) is str and ISSUED_ID.fullmatch(request_id):
        return request_id
    text = storable_text(request_id)
    if text.startswith(ISSUED_PREFIX):
        if not ISSUED_ID.fullmatch(text):
            detail = f"request_id {text!r} begins like an id of `new_request_id`: expected such an id, unchanged"
            raise RequestRefusedError(Reason.INVALID_COMMAND, detail)
    elif not accepts_keys:
        raise RequestRefusedError(Reason.NO_KEY_LIFETIME, f"request_id {text!r}; {KEY_ADVICE}")
    return text


def storable_text(request_id: object) -> str:
    with suppress(UnicodeError):
        if isinstance(request_id, str) and 0 < len(encoded := request_id.encode()) <= MAX_REQUEST_ID_BYTES:
            return encoded.decode()  # msgspec does not encode subclasses
    raise RequestRefusedError(
        Reason.INVALID_COMMAND, f"request_id {request_id!r:.60}: expected a string of 1 to {MAX_REQUEST_ID_BYTES} bytes"
    )


class AppliedRequests:
    """The latest request ids, each with a digest of its command and with its result.

    Results are kept encoded, so a node that got a snapshot gives the same answers. A result is not kept if it is too
    large, is nested too deeply, or would not decode to the same value.

    Attributes:
        records: By request id, oldest first, the digest followed by the result. One object for both saves memory.
        horizon: A string that no forgotten id of this cluster exceeds.
        keeps_horizon: Whether the horizon is the same on all replicas, and decides which commands are skipped. Until
            then, it is this node's own estimate, which only keeps the node from proposing a late retry.
    """

    def __init__(self, command_type: Any, result_type: Any) -> None:
        self.records: dict[str, bytes] = {}
        self.keeps_horizon = False
        self.horizon = self._prefix = id_prefix(None)
        self._ceiling = ""  # no id that was issued before the current entry reaches this string
        self._order: deque[str] = deque()  # an OrderedDict would need a third more memory
        self._decode = msgspec.msgpack.Decoder(result_type).decode
        # msgspec orders the members of a set with `<`, which for two sets only means "is a subset".
        has_nested_sets = any(any(sets_in(outer.item_type)) for outer in sets_in(schema_of(command_type)))
        self._encode_command = encode_unordered if has_nested_sets else SORTING_ENCODER.encode

        # Ages are not replicated. They count from when this node applied or loaded an id, so they are never too high.
        self._added = 0
        self._added_by: deque[tuple[float, int]] = deque()  # recent times, each with the value of `_added` then
        self._aged = 0  # how many of the added ids are no longer young

    def begin_cluster(self, cluster_id: int | None, keeps_horizon: bool) -> None:
        """Adopt the id of a cluster that has not applied any command. The ids of a restored backup remain known."""
        self.horizon = self._prefix = id_prefix(cluster_id)
        self.keeps_horizon = keeps_horizon

    def begin_horizon(self, index: int, first: FirstHorizon) -> None:
        """Apply the record with which an upgraded cluster begins to keep a horizon. Only the first record counts."""
        if not self.keeps_horizon:
            # The oldest ids are forgotten first. So a table that is as large as the later ids has all of them.
            position = first.position if first.later_ids <= len(self.records) else index
            self.horizon = self._bound_at(min(position, index) if self.records else 0)
            self.keeps_horizon = True

    def begin_entry(self, index: int) -> None:
        """Prepare for `add` and `answer_unknown` to be called with the ids in the log entry at an index."""
        self._ceiling = self._bound_at(index)

    def _bound_at(self, position: int) -> str:
        """Return a string that sorts just before this cluster's ids of a position."""
        return f"{self._prefix}{position:012x}"

    def issue(self, applied_index: int, random: Random) -> str:
        """Return a new id. Any thread may call this."""
        return f"{self._bound_at(applied_index)}-{random.randbytes(RANDOM_BYTES).hex()}"

    def digest(self, command: object) -> bytes:
        """Return a hash of a decoded command. Another process may retry it with its sets and dicts in another order."""
        try:
            try:
                encoded = self._encode_command(command)
            except TypeError:  # msgspec cannot sort every dict or set
                encoded = encode_unordered(command)
        except Exception:  # `__post_init__` may have stored any object in the command
            return NO_DIGEST
        return blake2b(encoded, digest_size=DIGEST_BYTES).digest()

    def add(self, request_id: str, digest: bytes, result: object, window: int) -> None:
        """Record a new request, and forget all but the last `window` requests."""
        record = digest
        try:
            encoded = ENCODER.encode(result)
            if len(encoded) <= MAX_RESULT_BYTES and self._decode(encoded) == result:
                if len(encoded) > MAX_DEPTH:
                    require_shallow(encoded)
                record += encoded
        except Exception:  # a result may be any object, and its comparison may raise, too
            record = digest
        self.records[request_id] = record
        self._order.append(request_id)
        self._added += 1
        while len(self._order) > window:
            oldest = self._order.popleft()
            if self.horizon < oldest < self._ceiling:  # keys and foreign ids are outside these bounds
                self.horizon = oldest  # before the deletion, because another thread may look for the id meanwhile
            del self.records[oldest]

    def answer(self, request_id: str, record: bytes, command: object) -> Any:
        """Return the answer to a command whose id has a record: the first result, or the error to raise instead."""
        if not record.startswith((NO_DIGEST, self.digest(command))):
            return ReusedIdError(Reason.REUSED_REQUEST_ID, f"request_id {request_id!r}")
        with suppress(Exception):  # there is no result, or another version of the machine has written it
            return self._decode(result_in(record))
        return AlreadyAppliedError(Reason.ALREADY_APPLIED, f"request_id {request_id!r}")

    def answer_too_old(self, request_id: str) -> ExpiredIdError | None:
        """Return the answer to a command whose id has no record, if the id may have been forgotten."""
        if self._prefix < request_id <= self.horizon:
            return ExpiredIdError(Reason.EXPIRED_REQUEST_ID, f"request_id {request_id!r} is too old")
        return None

    def answer_unknown(self, request_id: str) -> ExpiredIdError | None:
        """Return the answer to a committed command whose id has no record, or None if the command must be applied."""
        if self.horizon < request_id < self._ceiling or not (
            self.keeps_horizon and request_id.startswith(ISSUED_PREFIX)
        ):
            return None
        return self.answer_too_old(request_id) or ExpiredIdError(
            Reason.EXPIRED_REQUEST_ID,
            f"request_id {request_id!r} comes from another cluster, or from before a recovery",
        )

    @property
    def young(self) -> int:
        """How many of the latest ids must not be forgotten yet."""
        return min(len(self.records), self._added - self._aged)

    def age(self, now: float, retention_s: float) -> None:
        """Let time pass: an id is young for at least `retention_s` after the first call that has seen it."""
        marked_at, marked = self._added_by[-1] if self._added_by else (-math.inf, self._aged)
        if self._added > marked and now - marked_at >= retention_s / MAX_AGE_MARKS:
            self._added_by.append((now, self._added))
        while self._added_by and self._added_by[0][0] <= now - retention_s:
            _, self._aged = self._added_by.popleft()

    def saving(self, header: SessionsWithHorizon) -> Callable[[], Sessions]:
        """Return a slow function, for any thread to call, that adds the current ids to a snapshot's header."""
        ids = list(self.records)
        records = list(self.records.values())
        header = replace(header, horizon=self.horizon if self.keeps_horizon else None)

        def complete() -> Sessions:
            # Encoding millions of ids in one call would hold the GIL for a second, and double their memory.
            encoded = bytearray(array_header(len(ids)))
            digests = bytearray()
            for start in range(0, len(ids), IDS_PER_STEP):
                step = slice(start, start + IDS_PER_STEP)
                pairs = list(zip(ids[step], map(result_in, records[step]), strict=True))
                encoded += ENCODER.encode(pairs).removeprefix(array_header(len(pairs)))
                digests += b"".join(map(digest_in, records[step]))
            return replace(header, requests=msgspec.Raw(encoded), digests=digests).as_stored()

        return complete

    def load(self, header: SessionsWithHorizon) -> None:
        """Fill an empty table from a snapshot's header. Raises MalformedInputError."""
        digests = header.digests or NO_DIGEST * len(header.requests)
        if len(digests) != DIGEST_BYTES * len(header.requests):
            raise MalformedInputError(
                f"invalid snapshot: {len(digests)} bytes of digests for {len(header.requests)} ids"
            )
        for start, (request_id, result) in zip(range(0, len(digests), DIGEST_BYTES), header.requests, strict=True):
            self.records[request_id] = digests[start : start + DIGEST_BYTES] + (result or b"")
        self._order.extend(self.records)
        self._added = len(self.records)
        self.begin_cluster(header.cluster_id, keeps_horizon=header.horizon is not None)
        self.horizon = header.horizon or self._bound_at(header.applied_index if self.records else 0)


def array_header(length: int) -> bytes:
    """Return the bytes with which a MessagePack array begins. Each None in it takes one more byte."""
    return ENCODER.encode([None] * length).removesuffix(b"\xc0" * length)


def encode_unordered(value: Any) -> bytes:
    """Encode a value so that the order within its dicts and sets does not matter."""
    parts: Any
    if isinstance(value, dict):
        parts = sorted(map(encode_unordered, value.items()))
    elif isinstance(value, set | frozenset):
        parts = sorted(map(encode_unordered, value))
    elif isinstance(value, list | tuple):
        parts = list(map(encode_unordered, value))
    elif isinstance(value, msgspec.Struct):
        parts = [value.__struct_config__.tag, *map(encode_unordered, astuple(value))]
    elif dataclasses.is_dataclass(value) or hasattr(value, "__attrs_attrs__"):
        fields = getattr(value, "__attrs_attrs__", None) or dataclasses.fields(value)
        parts = [encode_unordered(getattr(value, field.name)) for field in fields]
    else:
        return b"" if value is msgspec.UNSET else ENCODER.encode(value)
    return ENCODER.encode((isinstance(value, dict), parts))


def sets_in(kind: schema.Type) -> Iterator[schema.SetType | schema.FrozenSetType]:
    """Yield the set types within the description of a type, which may be recursive."""
    seen = set()
    parts: list[object] = [kind]
    while parts:
        part = parts.pop()
        if isinstance(part, schema.SetType | schema.FrozenSetType):
            yield part
        if isinstance(part, tuple):
            parts += part
        elif isinstance(part, schema.Type | schema.Field) and id(part) not in seen:
            seen.add(id(part))
            parts += astuple(part)
