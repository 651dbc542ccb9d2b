"""The estimate of a handshake's memory is low for what honest clients send, and high for everything else."""

import socket
import ssl
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftserver.common.net.handshake_cost import (
    ANNOUNCED_BYTES,
    CHANGE_CIPHER_SPEC,
    HANDSHAKE_BYTES,
    IDLE_BYTES,
    MAX_HELD_BYTES,
    UNPARSED_EXTENSIONS,
    HandshakeCost,
    end_of_field,
)
from raftserver.common.net.strangers import Stranger, StrangerMemory
from raftserver.common.net.tls import TlsFiles
from tests.server.common.net.tls_faults import Certificates

CERTIFICATE_AUTHORITIES = 47
MEASURED_FACTOR = 47
"""How many bytes OpenSSL 3.0 takes for each byte of a list of empty names."""


def field(data: bytes, width: int = 2) -> bytes:
    return len(data).to_bytes(width) + data


def records(payload: bytes) -> bytes:
    return b"".join(b"\x16\x03\x03" + field(payload[start : start + 2**14]) for start in range(0, len(payload), 2**14))


def ordinary_hello(files: TlsFiles, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2) -> bytes:
    """Return the record of a hello; by default for TLS 1.2, in which the client's certificate is not encrypted."""
    outgoing = ssl.MemoryBIO()
    context = files.load(ssl.PROTOCOL_TLS_CLIENT)
    context.maximum_version = version
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="127.0.0.1").do_handshake()
    return outgoing.read()


def hello_with(files: TlsFiles, extension: int, data: bytes) -> bytes:
    hello = ordinary_hello(files, ssl.TLSVersion.TLSv1_3)[9:]
    start = 34
    for width in (1, 2, 1):  # the session id, the ciphers and the compression methods
        start = end_of_field(hello, start, width)
    extensions = extension.to_bytes(2) + field(data) + hello[start + 2 :]
    return records(b"\x01" + field(hello[:start] + field(extensions), width=3))


def hello_with_empty_names(files: TlsFiles, size: int) -> bytes:
    """Return a valid hello that lists empty names of authorities, in `size` bytes."""
    return hello_with(files, CERTIFICATE_AUTHORITIES, field(field(b"\x30\x00") * (size // 4)))


def cost_of(*packets: bytes) -> HandshakeCost:
    cost = HandshakeCost()
    for packet in packets:
        cost.pass_on(packet)
    return cost


def test_honest_handshakes_cost_little_however_they_are_split(certificates: Certificates) -> None:
    files = certificates["valid"]
    large_hello = hello_with(files, UNPARSED_EXTENSIONS["key_share"], bytes(1_200))  # with a post-quantum key
    certificate_chain = CHANGE_CIPHER_SPEC + b"\x17\x03\x03" + field(bytes(3_000))
    for packets in (
        [ordinary_hello(files)],
        [large_hello[:3], large_hello[3:1_400], large_hello[1_400:]],
        [ordinary_hello(files, ssl.TLSVersion.TLSv1_3), certificate_chain[:1_400], certificate_chain[1_400:2_800]],
    ):
        assert cost_of(*packets).while_waiting < 1.2 * HANDSHAKE_BYTES


@pytest.mark.parametrize("size", [1_900, 15_500, 60_000])
@pytest.mark.parametrize("packet_size", [1_400, 100_000])
def test_empty_names_cost_at_least_their_memory(size: int, packet_size: int, certificates: Certificates) -> None:
    hello = hello_with_empty_names(certificates["valid"], size)
    cost = cost_of(*(hello[start : start + packet_size] for start in range(0, len(hello), packet_size)))
    assert cost.of_input > MEASURED_FACTOR * size


def test_a_record_that_looks_like_a_hello_may_be_the_rest_of_another_message(certificates: Certificates) -> None:
    padded = hello_with(certificates["valid"], UNPARSED_EXTENSIONS["padding"], bytes(10_000))
    cost = cost_of(records(b"\x01" + (100_000).to_bytes(3)), padded)
    assert cost.while_waiting > ANNOUNCED_BYTES + MEASURED_FACTOR * 10_000


def test_bytes_are_passed_on_unchanged_as_soon_as_they_end_with_a_record() -> None:
    data = records(bytes(100))
    cost = HandshakeCost()
    assert [cost.pass_on(part) for part in (data[:2], data[2:50], data[50:], b"")] == [b"", b"", data, b""]


@pytest.mark.parametrize("data", [b"GET", records(bytes(2 * MAX_HELD_BYTES))[:-1]], ids=["no TLS", "too much"])
def test_what_no_honest_client_sends_is_not_held_back(data: bytes) -> None:
    assert HandshakeCost().pass_on(data) == data


class Handshake:
    """A handshake in memory, in which the server has answered the hello, and the client's next flight is ready."""

    def __init__(self, server: TlsFiles, client: TlsFiles, version: ssl.TLSVersion) -> None:
        self.stranger = Stranger(StrangerMemory(1 << 30), Mock(socket.socket), "host")
        self.to_server, to_client, from_client = ssl.MemoryBIO(), ssl.MemoryBIO(), ssl.MemoryBIO()
        context = server.context(ssl.PROTOCOL_TLS_SERVER).for_socket(None, self.stranger)
        self.server = context.wrap_bio(self.to_server, to_client, server_side=True)
        context = client.load(ssl.PROTOCOL_TLS_CLIENT)
        context.maximum_version = version
        self.client = context.wrap_bio(to_client, from_client, server_hostname="127.0.0.1")
        with suppress(ssl.SSLWantReadError):
            self.client.do_handshake()
        self.send(from_client.read())
        with suppress(ssl.SSLWantReadError):
            self.client.do_handshake()
        self.flight = from_client.read().removeprefix(CHANGE_CIPHER_SPEC)

    def send(self, data: bytes) -> None:
        self.to_server.write(data)
        with suppress(ssl.SSLWantReadError):
            self.server.do_handshake()


each_version = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])


@each_version
@pytest.mark.parametrize("unneeded", [0, 10])
def test_certificates_that_arrive_alone_cost_little_only_if_they_are_trusted(
    version: ssl.TLSVersion, unneeded: int, certificates: Certificates, tmp_path: Path
) -> None:
    files = certificates["valid"]
    chain = tmp_path / "chain.crt"
    chain.write_text(files.cert.read_text() + unneeded * certificates["expired"].cert.read_text())
    handshake = Handshake(files, files._replace(cert=chain), version)
    handshake.send(handshake.flight[: end_of_field(handshake.flight, 3, width=2)])
    assert (handshake.stranger.size < 1.2 * HANDSHAKE_BYTES) == (unneeded == 0)


@each_version
def test_input_after_the_handshake_is_charged(version: ssl.TLSVersion, certificates: Certificates) -> None:
    handshake = Handshake(certificates["valid"]._replace(trusted_ca=None), certificates["valid"], version)
    handshake.send(handshake.flight)
    assert handshake.stranger.size < 1.2 * IDLE_BYTES
    handshake.to_server.write(b"\x17\x03\x03\x40\x00" + bytes(10_000))
    with pytest.raises(ssl.SSLWantReadError):
        handshake.server.read(1)
    assert handshake.stranger.size > IDLE_BYTES + ANNOUNCED_BYTES + 10_000
