"""A client's hello and its certificates have size limits, which honest clients stay below."""

import asyncio
import socket
import ssl
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftserver.common.net.handshake_limits import MAX_CERTIFICATE_BYTES, MAX_HELLO_BYTES
from raftserver.common.net.strangers import HANDSHAKE_BYTES, IDLE_BYTES, Stranger, StrangerBudget
from raftserver.common.net.tls import TlsFiles
from tests.server.certificates import Authority
from tests.server.common.net.test_tls_client_port import OK, Client, context_of, each_version
from tests.server.common.net.tls_faults import Certificates, Logs, Run
from tests.server.etcd.api_server import eventually, served

PADDING = 21
SESSION_TICKET = 35
CERTIFICATE_AUTHORITIES = 47
KEY_SHARE = 51


def field(data: bytes, width: int = 2) -> bytes:
    return len(data).to_bytes(width) + data


def end_of_field(data: bytes, start: int, width: int) -> int:
    return start + width + int.from_bytes(data[start : start + width])


def records(payload: bytes, size: int = 2**14) -> bytes:
    return b"".join(b"\x16\x03\x03" + field(payload[start : start + size]) for start in range(0, len(payload), size))


def ordinary_hello(files: TlsFiles, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2) -> bytes:
    """Return the record of a hello; by default for TLS 1.2, in which the client's certificate is not encrypted."""
    context = files.load(ssl.PROTOCOL_TLS_CLIENT)
    context.maximum_version = version
    return hello_of(context)


def hello_of(context: ssl.SSLContext) -> bytes:
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="127.0.0.1").do_handshake()
    return outgoing.read()


def changed(hello: bytes, changes: dict[int, bytes]) -> bytes:
    """Return the record of a hello with some extensions added or replaced."""
    start = 43
    for width in (1, 2, 1):  # the session id, the ciphers and the compression methods
        start = end_of_field(hello, start, width)
    extensions = {}
    position = start + 2
    while position < len(hello):
        end = end_of_field(hello, position + 2, width=2)
        extensions[int.from_bytes(hello[position : position + 2])] = hello[position + 4 : end]
        position = end
    encoded = b"".join(kind.to_bytes(2) + field(data) for kind, data in (extensions | changes).items())
    return records(b"\x01" + field(hello[9:start] + field(encoded), width=3))


def hello_with(files: TlsFiles, changes: dict[int, bytes]) -> bytes:
    """Return a changed hello of TLS 1.3 with one small key. OpenSSL 3.5 would also offer a post-quantum key."""
    context = files.load(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ecdh_curve("prime256v1")
    return changed(hello_of(context), changes)


def hello_with_empty_names(files: TlsFiles, size: int) -> bytes:
    """Return a valid hello that lists empty names of authorities, in `size` bytes. They cost OpenSSL the most."""
    return hello_with(files, {CERTIFICATE_AUTHORITIES: field(field(b"\x30\x00") * (size // 4))})


def hello_of_size(files: TlsFiles, size: int) -> bytes:
    return hello_with(files, {PADDING: bytes(size - len(hello_with(files, {PADDING: b""})))})


class Server:
    """The server's side of a handshake in memory."""

    def __init__(self, files: TlsFiles) -> None:
        self.stranger = Stranger(StrangerBudget(1 << 30), Mock(socket.socket), "host")
        self.incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        context = files.context().for_socket(None, self.stranger)
        self.tls = context.wrap_bio(self.incoming, self._outgoing, server_side=True)

    def answer(self, data: bytes, packet_size: int = 100_000) -> bytes:
        for start in range(0, len(data), packet_size):
            self.incoming.write(data[start : start + packet_size])
            with suppress(ssl.SSLWantReadError):
                self.tls.do_handshake()
        return self._outgoing.read()

    def greet(self, files: TlsFiles, version: ssl.TLSVersion) -> bytes:
        """Answer the hello of a client, and return its next flight."""
        incoming = ssl.MemoryBIO()
        outgoing = ssl.MemoryBIO()
        client = context_of(files, version).wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
        with suppress(ssl.SSLWantReadError):
            client.do_handshake()
        incoming.write(self.answer(outgoing.read()))
        with suppress(ssl.SSLWantReadError):
            client.do_handshake()
        return outgoing.read()


each_packet_size = pytest.mark.parametrize("packet_size", [7, 1_400, 100_000])


@each_packet_size
def test_a_hello_may_have_exactly_the_limit(packet_size: int, certificates: Certificates) -> None:
    files = certificates["valid"]
    assert Server(files).answer(hello_of_size(files, MAX_HELLO_BYTES), packet_size).startswith(b"\x16")
    with pytest.raises(ssl.SSLError, match="too large TLS hello: expected at most 7 KiB"):
        Server(files).answer(hello_of_size(files, MAX_HELLO_BYTES + 1), packet_size)


def test_small_records_do_not_hide_a_large_hello(certificates: Certificates) -> None:
    files = certificates["valid"]
    assert Server(files).answer(records(hello_of_size(files, 2_000)[5:], size=10))
    with pytest.raises(ssl.SSLError, match="too large TLS hello"):
        Server(files).answer(records(hello_of_size(files, MAX_HELLO_BYTES)[5:], size=10))


def test_a_hello_with_post_quantum_keys_and_a_large_ticket_passes(certificates: Certificates) -> None:
    files = certificates["valid"]
    hybrid_keys = b"\x11\xec" + field(bytes(1_216)) + b"\x11\xed" + field(bytes(1_665))  # ML-KEM 768 and 1024
    hello = changed(ordinary_hello(files), {KEY_SHARE: field(hybrid_keys), SESSION_TICKET: bytes(3_500)})
    assert len(Server(files).answer(hello, packet_size=1_400)) > 500


def test_the_second_hello_has_the_same_limit(certificates: Certificates) -> None:
    files = certificates["valid"]

    def answer_after_retry(size: int) -> bytes:
        server = Server(files)
        hello = hello_of_size(files, size)
        assert len(server.answer(changed(hello, {KEY_SHARE: field(b""), PADDING: bytes(6_000)}))) < 200
        return server.answer(hello)

    assert len(answer_after_retry(MAX_HELLO_BYTES)) > 500
    with pytest.raises(ssl.SSLError, match="too large TLS hello"):
        answer_after_retry(MAX_HELLO_BYTES + 1)


def with_chain_of(size: int, files: TlsFiles, directory: Path) -> TlsFiles:
    """Return files whose certificate is repeated until the chain has almost this size."""
    text = files.cert.read_text()
    chain = directory / f"chain-{size}.crt"
    chain.write_text(text * (size // (len(ssl.PEM_cert_to_DER_cert(text)) + 5)))
    return files._replace(cert=chain)


@each_version
@pytest.mark.parametrize("packet_size", [1_400, 100_000])
def test_the_limit_of_certificates(
    version: ssl.TLSVersion, packet_size: int, certificates: Certificates, tmp_path: Path
) -> None:
    files = certificates["valid"]
    server = Server(files)
    server.answer(server.greet(with_chain_of(MAX_CERTIFICATE_BYTES - 1_000, files, tmp_path), version), packet_size)
    assert server.tls.getpeercert()
    assert server.stranger.size == 0
    server = Server(files)
    flight = server.greet(with_chain_of(MAX_CERTIFICATE_BYTES + 1_000, files, tmp_path), version)
    with pytest.raises(ssl.SSLError, match="too large TLS certificates: expected at most 32 KiB"):
        server.answer(flight, packet_size)


def test_a_request_that_arrives_with_the_handshake_is_no_part_of_it(certificates: Certificates) -> None:
    server = Server(certificates["valid"])
    server.answer(server.greet(certificates["valid"], ssl.TLSVersion.TLSv1_3) + bytes(2 * MAX_CERTIFICATE_BYTES))
    assert server.incoming.pending == 2 * MAX_CERTIFICATE_BYTES


@pytest.mark.slow
@each_version
def test_a_chain_of_twelve_authorities_passes(version: ssl.TLSVersion, run: Run, tmp_path: Path) -> None:
    authorities = [Authority(tmp_path)]
    for number in range(12):
        authorities.append(Authority(tmp_path, f"ca-{number}", authorities[-1]))
    client = authorities[-1].issue("client", names=",".join(f"DNS:host-{n}.example.com" for n in range(500)))
    client.cert.write_text(client.cert.read_text() + "".join(one.cert.read_text() for one in authorities[-2::-1]))

    async def scenario() -> None:
        async with served(authorities[0].issue("server")) as one:
            assert await Client(one.port, context_of(client, version)).put() == OK

    run(scenario())


def test_a_large_hello_ends_the_connection_and_is_logged(certificates: Certificates, run: Run, logs: Logs) -> None:
    files = certificates["valid"]._replace(trusted_ca=None)

    async def scenario() -> None:
        async with served(files) as one:
            reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
            writer.write(hello_with_empty_names(files, 10_000))
            with suppress(ConnectionResetError):
                assert await reader.read() == b""
            writer.close()
            await eventually(logs.warnings)

    run(scenario())
    assert [line["error"] for line in logs.warnings()] == ["too large TLS hello: expected at most 7 KiB"]


@each_version
def test_a_stranger_counts_with_its_input_until_its_release(
    version: ssl.TLSVersion, certificates: Certificates
) -> None:
    server = Server(certificates["valid"]._replace(trusted_ca=None))
    flight = server.greet(certificates["valid"], version)
    hello_bytes = len(ordinary_hello(certificates["valid"], version))
    assert server.stranger.size == HANDSHAKE_BYTES + hello_bytes
    server.answer(flight)
    assert server.stranger.size == IDLE_BYTES + hello_bytes
    server.incoming.write(b"\x17\x03\x03\x40\x00" + bytes(10_000))
    with pytest.raises(ssl.SSLWantReadError):
        server.tls.read(1)
    assert server.stranger.size == IDLE_BYTES + hello_bytes + 10_005
