"""TLS faults at the client port, on real sockets."""

import asyncio
import socket
import ssl
import time
from contextlib import suppress
from pathlib import Path

import grpc
import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

from raftserver.common.net import tls
from raftserver.common.net.tls import TlsFiles
from raftserver.etcd.proto import rpc_pb2 as rpc
from tests.server.certificates import AUTHORITY_EXTENSIONS, Authority
from tests.server.common.net.tls_faults import CLIENT_REFUSALS, EXPIRED, SOON, Certificates, Date, Logs, Run, install
from tests.server.etcd.api_server import eventually, served
from tests.server.etcd.wire.test_client_port import post, talk

WATCH = b'{"create_request": {"key": "YQ=="}}'

FLAW = "issuerAltName=DER:05:00"
"""An extension that cryptography cannot decode, and that OpenSSL ignores."""

each_version = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])


def context_of(files: TlsFiles, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> ssl.SSLContext:
    context = files.load(ssl.PROTOCOL_TLS_CLIENT)
    context.maximum_version = version
    return context


class Client:
    """An HTTP/1.1 client that offers the TLS session of its previous connection, as curl and browsers do."""

    def __init__(self, port: int, context: ssl.SSLContext) -> None:
        self._port = port
        self._context = context
        self._session: ssl.SSLSession | None = None
        self.has_resumed = False

    async def put(self) -> str:
        """Write over a new connection. Return the status line, or the error."""
        try:
            return await asyncio.to_thread(self._put)
        except OSError as error:
            return str(error)

    def _put(self) -> str:
        plain = socket.create_connection(("127.0.0.1", self._port), timeout=60)
        with self._context.wrap_socket(plain, server_hostname="127.0.0.1", session=self._session) as connection:
            with suppress(OSError):  # after a refusal, reading gives the reason
                connection.sendall(post())
            response = connection.recv(10_000)
            self._session = connection.session
            self.has_resumed |= bool(connection.session_reused)
            connection.unwrap()  # OpenSSL forgets a session id unless the connection ends in order
        return response.decode().partition("\r\n")[0]


OK = "HTTP/1.1 200 OK"


@pytest.mark.slow
@each_version
@pytest.mark.parametrize("fault", CLIENT_REFUSALS)
def test_a_refused_certificate_is_logged_once_and_the_client_is_told_why(
    certificates: Certificates, run: Run, logs: Logs, version: ssl.TLSVersion, fault: str
) -> None:
    async def scenario() -> None:
        async with served(certificates["valid"]) as one:
            client = Client(one.port, context_of(certificates[fault], version))
            for _ in range(3):
                assert CLIENT_REFUSALS[fault].alert in await client.put()
            await eventually(lambda: not len(one.server._connections))
            assert one.backend.store.revision == 1

    run(scenario())
    [line] = logs.warnings()
    assert (line["event"], line["port"]) == ("refused a certificate", "client")
    assert CLIENT_REFUSALS[fault].reason in line["error"]
    assert line["remote"].startswith("127.0.0.1:")


@each_version
def test_different_failures_from_one_host_are_all_logged(
    certificates: Certificates, run: Run, logs: Logs, version: ssl.TLSVersion
) -> None:
    valid = certificates["valid"]
    without_certificate = ssl.create_default_context(cafile=valid.trusted_ca)
    without_certificate.maximum_version = version
    distrustful = context_of(valid._replace(trusted_ca=certificates["wrong authority"].cert), version)

    async def scenario() -> None:
        async with served(valid) as one:
            assert b"HTTP" not in await talk(one.port, post())
            for context in (without_certificate, context_of(certificates["expired"], version), distrustful):
                assert await Client(one.port, context).put() != OK
            await eventually(lambda: len(logs.warnings()) == 4)

    run(scenario())
    reasons = ["does not seem to use TLS", "did not return a certificate", "has expired", "alert unknown ca"]
    for reason, line in zip(reasons, logs.warnings(), strict=True):
        assert reason in line["error"]


@pytest.mark.slow
@each_version
@pytest.mark.parametrize("tickets", [True, False], ids=["tickets", "session ids"])
def test_no_session_is_resumed_so_a_replaced_authority_applies_at_once(
    certificates: Certificates, run: Run, tmp_path: Path, version: ssl.TLSVersion, tickets: bool
) -> None:
    valid = certificates["valid"]
    context = context_of(valid, version)
    if not tickets:
        context.options |= ssl.OP_NO_TICKET

    async def scenario() -> None:
        async with served(install(valid, tmp_path)) as one:
            client = Client(one.port, context)
            assert [await client.put() for _ in range(3)] == [OK] * 3
            assert not client.has_resumed
            install(valid._replace(trusted_ca=certificates["wrong authority"].cert), tmp_path)
            assert "unknown ca" in await client.put()

    run(scenario())


@pytest.mark.slow
@each_version
@pytest.mark.parametrize("name", ["expiring", "expiring intermediate"])
def test_open_connections_end_when_a_certificate_expires(
    certificates: Certificates, run: Run, logs: Logs, date: Date, version: ssl.TLSVersion, name: str
) -> None:
    context = context_of(certificates[name], version)
    valid = context_of(certificates["valid"], version)

    async def scenario() -> None:
        async with served(certificates["valid"]) as one:
            streams = []
            for request in (b"", post(), post(b"/v3/watch", WATCH)):
                reader, writer = await asyncio.open_connection("127.0.0.1", one.port, ssl=context)
                streams.append((reader, writer))
                if request:
                    writer.write(request)
                    await reader.readuntil(b"200 OK")
            url = f"wss://127.0.0.1:{one.port}/v3/watch"
            async with connect(url, ssl=context) as websocket, connect(url, ssl=valid) as unaffected:
                date.now = SOON
                for reader, writer in streams:
                    await reader.read()
                    writer.close()
                with pytest.raises(ConnectionClosed):
                    await websocket.recv()
                await unaffected.send(WATCH)
                assert "created" in await unaffected.recv()
                await eventually(lambda: len(one.server._connections) == 1)

    run(scenario())
    [line] = logs.warnings()
    assert line["event"] == EXPIRED
    assert ("=expiring-intermediate-ca'" if "intermediate" in name else "=expiring'") in line["reason"]


def test_a_grpc_watch_ends_when_its_certificate_expires(certificates: Certificates, run: Run, date: Date) -> None:
    files = certificates["expiring"]
    credentials = grpc.ssl_channel_credentials(*reversed(files.contents() or []))

    async def scenario() -> None:
        async with served(files) as one, grpc.aio.secure_channel(f"localhost:{one.port}", credentials) as channel:
            watch = await one._replace(channel=channel).watch(rpc.WatchCreateRequest(key=b"a"))
            assert (await watch.read()).created
            date.now = SOON
            assert await watch.code() == grpc.StatusCode.UNAVAILABLE

    run(scenario())


def test_no_request_is_read_after_the_expiry_even_if_the_timer_is_late(
    certificates: Certificates, run: Run, logs: Logs, date: Date, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls, "CLOCK_CHECK_S", 1000)
    date.now = SOON - 1000

    async def scenario() -> None:
        async with served(certificates["valid"]) as one:
            context = context_of(certificates["expiring"])
            reader, writer = await asyncio.open_connection("127.0.0.1", one.port, ssl=context)
            writer.write(post())
            await reader.readuntil(b"}}")
            date.now = SOON
            writer.write(post())
            assert await reader.read(1) == b""
            writer.close()
            assert one.backend.store.revision == 2

    run(scenario())
    assert len(logs.of(EXPIRED)) == 1


def test_a_renewed_certificate_is_used_without_a_restart(certificates: Certificates, run: Run, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with served(install(certificates["expired"], tmp_path)) as one:
            client = Client(one.port, context_of(certificates["valid"]))
            assert "certificate has expired" in await client.put()
            install(certificates["valid"], tmp_path)
            assert await client.put() == OK

    run(scenario())


@pytest.mark.slow
@each_version
def test_expiry_by_the_real_clock(run: Run, tmp_path: Path, version: ssl.TLSVersion) -> None:
    authority = Authority(tmp_path)

    async def scenario() -> None:
        async with served(authority.issue("server")) as one:
            for lifetime_s in (2, 8, 32):  # a busy machine may not connect in time
                context = context_of(authority.issue("client", not_after=time.time() + lifetime_s), version)
                client = Client(one.port, context)
                with suppress(OSError):
                    reader, writer = await asyncio.open_connection("127.0.0.1", one.port, ssl=context)
                    is_in_time = await client.put() == OK
                    await reader.read()
                    writer.close()
                    if is_in_time:
                        break
            await asyncio.sleep(1)  # some versions of OpenSSL accept a certificate during its last second
            assert "certificate expired" in await client.put()

    run(scenario())


@each_version
def test_an_intermediate_authority_admits_only_what_it_has_signed(
    certificates: Certificates, run: Run, tmp_path: Path, version: ssl.TLSVersion
) -> None:
    files = certificates["intermediate"]
    # The sibling also sends the trusted authority and the common root.
    padded = install(certificates["sibling"], tmp_path)
    padded.cert.write_text("".join(path.read_text() for path in (padded.cert, files.trusted_ca, padded.trusted_ca)))

    async def scenario() -> None:
        async with served(files) as one:
            assert await Client(one.port, context_of(files, version)).put() == OK
            for stranger in (certificates["valid"], certificates["sibling"], padded):
                assert "unknown ca" in await Client(one.port, context_of(stranger, version)).put()

    run(scenario())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("extensions", "is_accepted"),
    [
        ("", True),
        (f"{AUTHORITY_EXTENSIONS}\n{FLAW}", True),
        (f"basicConstraints=CA:FALSE\n{FLAW}", False),
        (FLAW, False),
    ],
    ids=["version 1", "flawed authority", "flawed other certificate", "flawed without constraints"],
)
def test_unusual_roots(extensions: str, is_accepted: bool, run: Run, tmp_path: Path) -> None:
    root = Authority(tmp_path, "root", extensions=extensions or AUTHORITY_EXTENSIONS)
    if not extensions:
        root.openssl("x509", "-req", "-in", "request", "-key", "root.key", "-out", "root.crt")
    server = Authority(tmp_path).issue("server")
    client = root.issue("client")._replace(trusted_ca=server.trusted_ca)

    async def scenario() -> None:
        async with served(server._replace(trusted_ca=root.cert)) as one:
            assert (await Client(one.port, context_of(client)).put() == OK) == is_accepted

    run(scenario())


def test_an_intermediate_authority_is_trusted_only_until_it_expires(
    certificates: Certificates, run: Run, date: Date, tmp_path: Path
) -> None:
    valid = certificates["valid"]
    trusted = tmp_path / "trusted.crt"
    trusted.write_text("".join(path.read_text() for path in valid.cert.parent.glob("expir*-intermediate-ca.crt")))

    async def scenario() -> None:
        async with served(valid._replace(trusted_ca=trusted)) as one:
            expired = context_of(certificates["expired intermediate"])
            assert "certificate expired" in await Client(one.port, expired).put()
            expiring = context_of(certificates["expiring intermediate"])
            reader, writer = await asyncio.open_connection("127.0.0.1", one.port, ssl=expiring)
            writer.write(post(b"/v3/watch", WATCH))
            await reader.readuntil(b"200 OK")
            date.now = SOON
            await reader.read()
            writer.close()

    run(scenario())
