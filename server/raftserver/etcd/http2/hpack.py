"""HPACK, the header compression of HTTP/2 (RFC 7541): a fast decoder and a simple encoder.

The header table and the Huffman code come from the `hpack` library, whose own decoder takes tens of microseconds per
request. Our decoder is faster for table references, which make up most headers.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache

from hpack.exceptions import HPACKDecodingError
from hpack.hpack import encode_integer
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

from raftserver.etcd.http2.budgets import HEADER_FIELD_BYTES, MAX_HEADER_BYTES, BudgetExceededError, BudgetName
from raftserver.etcd.http2.frames import ConnectionFailure, ErrorCode

Header = tuple[bytes, bytes]
Headers = Mapping[bytes, bytes]

MAX_CONTINUATION_BYTES = 5
"""Maximum number of continuation bytes of an integer; no valid length or index needs more."""

MAX_REMEMBERED_BYTES = 256
"""The size of the largest header block to cache. No budget counts this memory, and there may be many connections."""

EMPTY_TABLE = b"\x20"
"""The instruction that sets the size of the table to 0 (section 6.3). It may only begin a block."""


class HeaderError(ConnectionFailure):
    """An invalid header block. The connection must end, as the table may be wrong."""

    def __init__(self, reason: str) -> None:
        super().__init__(ErrorCode.COMPRESSION_ERROR, reason)


class HeaderDecoder:
    """Decodes a connection's header blocks. Most repeat, so the last result is cached until the table changes."""

    def __init__(self) -> None:
        self._last_block = b""
        self._last_headers: tuple[Header, ...] = ()
        self._table = HeaderTable()

    def decode(self, block: bytes) -> tuple[Header, ...]:
        """Return the headers of a block. Raises HeaderError, and BudgetExceededError if they are too large."""
        if block == self._last_block:
            return self._last_headers
        headers: list[Header] = []
        changes_table = False
        total = 0
        position = 0
        end = len(block)
        while position < end:
            byte = block[position]
            if 0x80 <= byte < 0xFF:  # an index into the table, in one byte (section 6.1)
                header = self._entry(byte & 0x7F)
                position += 1
            elif byte == 0xFF:  # a longer index
                index, position = self._integer(block, position, 0x7F)
                header = self._entry(index)
            elif (byte & 0xE0) == 0x20:  # a new size of the table (section 6.3)
                size, position = self._integer(block, position, 0x1F)
                if size > HeaderTable.DEFAULT_SIZE or headers:
                    raise HeaderError("invalid table size update: too large, or after a header")
                self._table.maxsize = size
                changes_table = True
                continue
            else:  # a literal, which the table may keep (section 6.2)
                is_kept = byte >= 0x40
                header, position = self._literal(block, position, 0x3F if is_kept else 0x0F)
                if is_kept:
                    self._table.add(*header)
                    changes_table = True
            headers.append(header)
            total += len(header[0]) + len(header[1]) + HEADER_FIELD_BYTES
            if total > MAX_HEADER_BYTES:
                raise BudgetExceededError(BudgetName.HEADERS, f"{MAX_HEADER_BYTES} bytes")
        result = tuple(headers)
        is_remembered = not changes_table and end <= MAX_REMEMBERED_BYTES
        self._last_block = block if is_remembered else b""
        self._last_headers = result if is_remembered else ()
        return result

    def _entry(self, index: int) -> Header:
        try:
            return self._table.get_by_index(index)
        except HPACKDecodingError as error:
            raise HeaderError(str(error)) from error

    def _literal(self, block: bytes, position: int, mask: int) -> tuple[Header, int]:
        index, position = self._integer(block, position, mask)
        if index:
            name = self._entry(index)[0]
        else:
            name, position = self._string(block, position)
        value, position = self._string(block, position)
        return (name, value), position

    def _string(self, block: bytes, position: int) -> tuple[bytes, int]:
        if position >= len(block):
            raise HeaderError("the header block ends where a string should begin")
        is_huffman = block[position] >= 0x80
        length, position = self._integer(block, position, 0x7F)
        text = block[position : position + length]
        if len(text) < length:
            raise HeaderError("the header block ends within a string")
        if is_huffman:
            try:
                text = decode_huffman(text)
            except HPACKDecodingError as error:
                raise HeaderError(str(error)) from error
        return text, position + length

    def _integer(self, block: bytes, position: int, mask: int) -> tuple[int, int]:
        """Return an integer and its end (section 5.1). `mask` selects its bits in the first byte."""
        value = block[position] & mask
        position += 1
        if value < mask:
            return value, position
        for shift in range(0, 7 * MAX_CONTINUATION_BYTES, 7):
            if position >= len(block):
                raise HeaderError("the header block ends within an integer")
            byte = block[position]
            position += 1
            value += (byte & 0x7F) << shift
            if byte < 0x80:
                return value, position
        raise HeaderError("an integer is too long")


def encode(headers: Iterable[Header]) -> bytes:
    """Return a block that does not use the table, so it is valid on every connection."""
    block = bytearray()
    for header in headers:
        block += b"\x00"
        for text in header:
            block += encode_integer(len(text), 7) + text
    return bytes(block)


NECESSARY = frozenset((b":method", b":scheme", b":path"))
PSEUDO = NECESSARY | {b":authority"}
"""The pseudo-headers of a request (RFC 9113, section 8.3.1)."""

ABOUT_THE_CONNECTION = frozenset((b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade"))


@lru_cache(maxsize=32)
def request_fields(headers: tuple[Header, ...]) -> Headers | None:
    """Return the headers of a request by name, or None if they are malformed (RFC 9113, section 8.2, 8.3)."""
    fields: dict[bytes, bytes] = {}
    is_pseudo = True
    for name, value in headers:
        if name[:1] == b":":
            if not is_pseudo or name not in PSEUDO or name in fields:
                return None
        else:
            is_pseudo = False
            if name in ABOUT_THE_CONNECTION or (name == b"te" and value.lower() != b"trailers"):
                return None
            if name != name.lower():
                return None
        fields[name] = value
    return fields if fields.get(b":path") and fields.keys() >= NECESSARY else None
