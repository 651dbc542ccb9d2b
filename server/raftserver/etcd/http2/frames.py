"""HTTP/2 frames (RFC 9113): constants, encoding and validation."""

import enum
import struct
from collections.abc import Mapping

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
"""The first bytes of every connection (section 3.4)."""

HEAD = struct.Struct(">BHBBI")
"""The header of a frame: length (8 and 16 bits), type, flags, stream."""

HEAD_BYTES = 9

SETTING = struct.Struct(">HI")
"""The binary layout of one entry in a SETTINGS frame: its identifier and its value."""

FRAME_BYTES = 16384
"""The default maximum size of a frame, which every client accepts and the server does not raise."""

DEFAULT_WINDOW = 65535
MAX_WINDOW = 2**31 - 1

WITHOUT_RESERVED_BIT = 0x7FFF_FFFF
"""The mask of a stream id or a window increment: 31 bits, without the reserved high bit."""

DATA = 0
HEADERS = 1
PRIORITY = 2
RST_STREAM = 3
SETTINGS = 4
PUSH_PROMISE = 5
PING = 6
GOAWAY = 7
WINDOW_UPDATE = 8
CONTINUATION = 9

END_STREAM = 0x1
ACK = 0x1
END_HEADERS = 0x4
PADDED = 0x8
WITH_PRIORITY = 0x20


class Setting(enum.IntEnum):
    """Names of settings (section 6.5.2)."""

    HEADER_TABLE_SIZE = 1
    ENABLE_PUSH = 2
    MAX_CONCURRENT_STREAMS = 3
    INITIAL_WINDOW_SIZE = 4
    MAX_FRAME_SIZE = 5
    MAX_HEADER_LIST_SIZE = 6


class ErrorCode(enum.IntEnum):
    """Error codes of streams and connections (section 7)."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    FLOW_CONTROL_ERROR = 3
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9
    ENHANCE_YOUR_CALM = 11


class ConnectionFailure(Exception):  # noqa: N818  # an error in HTTP/2's words is a code
    """A protocol violation that ends the connection."""

    def __init__(self, code: ErrorCode, reason: str) -> None:
        super().__init__(reason)
        self.code = code
        self.reason = reason


def frame(kind: int, flags: int, stream: int, payload: bytes | memoryview = b"") -> bytes:
    length = len(payload)
    return HEAD.pack(length >> 16, length & 0xFFFF, kind, flags, stream) + payload


def headers(flags: int, stream: int, block: bytes) -> bytes:
    """Return a HEADERS frame, followed by CONTINUATION frames if the block does not fit into one frame."""
    kind = HEADERS
    first_frames = b""
    while len(block) > FRAME_BYTES:
        first_frames += frame(kind, flags, stream, block[:FRAME_BYTES])
        block = block[FRAME_BYTES:]
        kind = CONTINUATION
        flags = 0
    return first_frames + frame(kind, flags | END_HEADERS, stream, block)


def settings(values: Mapping[Setting, int]) -> bytes:
    return frame(SETTINGS, 0, 0, b"".join(SETTING.pack(name, value) for name, value in values.items()))


def window_update(stream: int, more: int) -> bytes:
    return frame(WINDOW_UPDATE, 0, stream, more.to_bytes(4, "big"))


def reset(stream: int, code: ErrorCode) -> bytes:
    return frame(RST_STREAM, 0, stream, code.to_bytes(4, "big"))


def go_away(last_stream: int, code: ErrorCode, reason: str = "") -> bytes:
    """Return a GOAWAY frame. Streams after `last_stream` have not been processed."""
    return frame(GOAWAY, 0, 0, last_stream.to_bytes(4, "big") + code.to_bytes(4, "big") + reason.encode())


def uint31(encoded: bytes) -> int:
    return int.from_bytes(encoded, "big") & WITHOUT_RESERVED_BIT


def unpadded(flags: int, payload: bytes) -> bytes:
    """Return the payload without padding and priority. Raises ConnectionFailure."""
    start = 0
    end = len(payload)
    if flags & PADDED:
        if not payload:
            raise ConnectionFailure(ErrorCode.FRAME_SIZE_ERROR, "the length of the padding is missing")
        start = 1
        end -= payload[0]
    if flags & WITH_PRIORITY:
        start += 5
    if start > end:
        raise ConnectionFailure(ErrorCode.PROTOCOL_ERROR, "the padding is longer than the frame")
    return payload[start:end]


LIMITS: dict[int, tuple[int, int, ErrorCode]] = {
    Setting.HEADER_TABLE_SIZE: (0, 2**32 - 1, ErrorCode.PROTOCOL_ERROR),
    Setting.ENABLE_PUSH: (0, 1, ErrorCode.PROTOCOL_ERROR),
    Setting.INITIAL_WINDOW_SIZE: (0, MAX_WINDOW, ErrorCode.FLOW_CONTROL_ERROR),
    Setting.MAX_FRAME_SIZE: (FRAME_BYTES, 2**24 - 1, ErrorCode.PROTOCOL_ERROR),
}
"""The minimum and maximum of each setting, and the error code for other values."""


def client_settings(payload: bytes) -> dict[int, int]:
    """Return the last value of each known setting. Raises ConnectionFailure for an invalid value."""
    values: dict[int, int] = {}
    for name, value in SETTING.iter_unpack(payload):
        if name in LIMITS:
            least, greatest, code = LIMITS[name]
            if not least <= value <= greatest:
                raise ConnectionFailure(code, f"invalid value {value} of the setting {Setting(name).name}")
            values[name] = value
    return values
