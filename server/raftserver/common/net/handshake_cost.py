"""Estimate the most memory that OpenSSL takes for a TLS handshake, from the bytes that the client has sent.

OpenSSL keeps a hello that lists thousands of empty names in almost 50 times its size, and Python offers no way to
measure or to limit that. The estimate therefore assumes the worst of every byte, except in the few shapes that honest
clients send. The constants were measured with OpenSSL 3.0, and the formats are those of RFC 8446, sections 4 and 5.1.
"""

IDLE_BYTES = 56 << 10
"""The memory of a connection after an ordinary handshake."""
HANDSHAKE_BYTES = 100 << 10
"""The memory of a connection during an ordinary handshake."""
ANNOUNCED_BYTES = 128 << 10
"""OpenSSL allocates the length that a message's header announces, up to this limit, before the message arrives."""
ORDINARY_PARSED_BYTES = 256
"""How many parsed bytes an ordinary hello has. The figures above include their memory."""

MEMORY_PER_RECEIVED_BYTE = 4
"""Several buffers may keep a copy of the input."""
MEMORY_PER_PARSED_BYTE = 64
"""The worst factor that we know is 47, for a list of empty names. The rest is a margin."""

MAX_HELD_BYTES = 32 << 10
"""How much input is held back from OpenSSL at most: about two records of the largest size."""

RECORD_HEADER_BYTES = 5
RECORD_TYPES = range(20, 24)
CHANGE_CIPHER_SPEC = b"\x14\x03\x03\x00\x01\x01"
UNPARSED_EXTENSIONS = {"padding": 21, "key_share": 51, "encrypted_client_hello": 65037}
"""The extensions that make an honest hello large, and that OpenSSL does not turn into objects."""


class HandshakeCost:
    """The input of one unfinished handshake, and its cost.

    An honest flight of messages may arrive in several packets. Until one ends with a whole record, their bytes are held
    back from OpenSSL, so that they cost no more than their size. OpenSSL then finishes the whole flight at once.

    Attributes:
        trusted_bytes: The size of the received certificates that a trusted authority has signed. Nobody can have
            crafted them, and only short messages may follow them.
    """

    def __init__(self) -> None:
        self.trusted_bytes = 0
        self._held = bytearray()
        self._end_of_records = 0
        self._received = 0
        self._parsed = 0
        self._has_only_hellos = True

    @property
    def of_input(self) -> int:
        """The bytes of memory that OpenSSL may keep for the input so far, also after the handshake."""
        extraordinary = max(0, self._parsed - self.trusted_bytes - ORDINARY_PARSED_BYTES)
        return MEMORY_PER_RECEIVED_BYTE * self._received + MEMORY_PER_PARSED_BYTE * extraordinary

    @property
    def while_waiting(self) -> int:
        """The bytes of memory that the connection may take while the handshake waits for more input."""
        announced = 0 if self._has_only_hellos or self.trusted_bytes else ANNOUNCED_BYTES
        return HANDSHAKE_BYTES + self.of_input + announced

    def pass_on(self, received: bytes) -> bytes:
        """Count bytes from the client, and return the bytes that OpenSSL should get now."""
        self._received += len(received)
        self._held += received
        if self._has_only_hellos and self._ends_within_record() and len(self._held) < MAX_HELD_BYTES:
            return b""
        flight = bytes(self._held)
        self._held = bytearray()
        self._end_of_records = 0
        if record := flight.removeprefix(CHANGE_CIPHER_SPEC):
            # After any other input, a record that looks like a hello may be the rest of another message.
            self._has_only_hellos &= is_whole_hello(record)
            self._parsed += len(record) - (unparsed_bytes(record) if self._has_only_hellos else 0)
        return flight

    def _ends_within_record(self) -> bool:
        held = self._held
        while self._end_of_records < len(held):
            start = self._end_of_records
            if held[start] not in RECORD_TYPES:
                return False  # OpenSSL refuses this at once, with a reason for the log
            if start + RECORD_HEADER_BYTES > len(held):
                return True
            self._end_of_records = end_of_field(held, start + 3, width=2)
        return self._end_of_records > len(held)


def end_of_field(data: bytes | bytearray, start: int, width: int) -> int:
    """Return where a field ends that begins with its length, as a number of `width` bytes."""
    return start + width + int.from_bytes(data[start : start + width])


def is_whole_hello(data: bytes) -> bool:
    """Return whether the data is one handshake record that contains exactly one ClientHello."""
    is_hello = data[:1] == b"\x16" and data[5:6] == b"\x01"
    return is_hello and len(data) == end_of_field(data, 3, width=2) == end_of_field(data, 6, width=3)


def unparsed_bytes(hello: bytes) -> int:
    """Return the size of the `UNPARSED_EXTENSIONS` in the record of a hello. OpenSSL refuses a malformed hello."""
    after_random = RECORD_HEADER_BYTES + 4 + 2 + 32  # the message's header, the version and the random number
    after_session_id = end_of_field(hello, after_random, width=1)
    after_ciphers = end_of_field(hello, after_session_id, width=2)
    start = end_of_field(hello, after_ciphers, width=1) + 2  # the compression methods, and the extensions' length
    size = 0
    while start < len(hello):
        end = min(end_of_field(hello, start + 2, width=2), len(hello))
        if int.from_bytes(hello[start : start + 2]) in UNPARSED_EXTENSIONS.values():
            size += end - start
        start = end
    return size
