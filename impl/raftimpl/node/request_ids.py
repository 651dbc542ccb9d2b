"""The request ids of the latest commands, with their results, so that a retry is not applied again (thesis 6.3)."""

from collections import OrderedDict
from contextlib import suppress
from typing import Any

import msgspec

from raftimpl.codec import ENCODER
from raftimpl.node.errors import AlreadyAppliedError, Reason, RequestRefusedError

MAX_REQUEST_ID_BYTES = 128

MAX_RESULT_BYTES = 1 << 10
"""A larger result is not kept: every node has the results in memory, and in its snapshots."""


def valid_request_id(request_id: object) -> str:
    """Return a request id as a plain string. Raises RequestRefusedError unless it can be stored."""
    with suppress(UnicodeError):
        if isinstance(request_id, str) and 0 < len(request_id.encode()) <= MAX_REQUEST_ID_BYTES:
            return request_id.encode().decode()  # msgspec does not encode subclasses
    raise RequestRefusedError(
        Reason.INVALID_COMMAND, f"request_id {request_id!r:.60}: expected a string of 1 to {MAX_REQUEST_ID_BYTES} bytes"
    )


class AppliedRequests:
    """A part of the replicated state. Results are kept encoded, so a node that got a snapshot gives the same answers.

    Attributes:
        results: By request id, the oldest first. None for a result that is too large, or would not decode as it was.
    """

    def __init__(self, result_type: Any) -> None:
        self.results: OrderedDict[str, bytes | None] = OrderedDict()
        self._decode = msgspec.msgpack.Decoder(result_type).decode

    def add(self, request_id: str, result: object, window: int) -> None:
        """Keep a result, and forget all but the last `window` requests."""
        self.results[request_id] = None
        with suppress(Exception):  # a result may be any object, and its comparison may raise, too
            encoded = ENCODER.encode(result)
            if len(encoded) <= MAX_RESULT_BYTES and self._decode(encoded) == result:
                self.results[request_id] = encoded
        while len(self.results) > window:
            self.results.popitem(last=False)

    def answer_to_retry(self, request_id: str) -> Any:
        """Return the result of an applied request; an AlreadyAppliedError if it was not kept."""
        encoded = self.results[request_id]
        if encoded is not None:
            with suppress(Exception):  # another version of the machine may have written it
                return self._decode(encoded)
        return AlreadyAppliedError(Reason.ALREADY_APPLIED, f"request_id {request_id!r}")
