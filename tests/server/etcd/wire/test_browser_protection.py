"""A web page cannot use the server, unless --cors or --host-whitelist allows it."""

import asyncio
import ssl
from pathlib import Path

import grpc
import pytest
from structlog.testing import capture_logs
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from raftserver.etcd.http2 import frames as h2
from raftserver.etcd.http2.hpack import HeaderDecoder, encode
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.wire.browser_protection import NO_PAGES, BrowserGuard, BrowserPolicy
from raftserver.etcd.wire.http_server import HttpRequest, HttpResponse
from tests.server.certificates import Authority
from tests.server.etcd.api_server import served
from tests.server.etcd.wire.test_client_port import PUT, START, frames, talk

APP = "https://app.example"
POLICY = BrowserPolicy(frozenset({"listed.example"}), frozenset({APP}))
ALLOW_ALL = BrowserPolicy(hosts=None, origins=None)


async def send_http1(port: int, method: str, path: str, host: str, origin: str | None) -> dict[str, str]:
    """Send a simple request, as a form does. Return the response's headers, including `:status`."""
    head = f"{method} {path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: text/plain\r\nConnection: close\r\n"
    head += "" if origin is None else f"Origin: {origin}\r\n"
    response = await talk(port, f"{head}Content-Length: {len(PUT)}\r\n\r\n".encode() + PUT)
    status, *lines = response.decode().partition("\r\n\r\n")[0].split("\r\n")
    fields = (line.split(": ", 1) for line in lines)
    return {":status": status.split()[1]} | {name.lower(): value for name, value in fields}


async def send_http2(port: int, method: str, path: str, host: str, origin: str | None) -> dict[str, str]:
    """Like `send_http1`."""
    fields = {":method": method, ":scheme": "http", ":path": path, ":authority": host, "origin": origin}
    block = encode((name.encode(), value.encode()) for name, value in fields.items() if value is not None)
    request = START + h2.frame(h2.HEADERS, h2.END_HEADERS, 1, block) + h2.frame(h2.DATA, h2.END_STREAM, 1, PUT)

    def heads(received: bytes) -> list[bytes]:
        return [payload for kind, _, _, payload in frames(received) if kind == h2.HEADERS]

    [head] = heads(await talk(port, request, enough=heads))
    return {name.decode(): value.decode() for name, value in HeaderDecoder().decode(head)}


SENDERS = {"HTTP/1.1": send_http1, "HTTP/2": send_http2}

REQUESTS = [
    ("localhost:2379", None, "200"),
    ("LOCALHOST", APP, "200"),
    ("[::1]:2379", APP, "200"),
    ("localhost:2379", "https://evil.example", "403"),
    ("localhost:2379", "null", "403"),
    ("localhost:2379", f"{APP}.evil.example", "403"),
    ("localhost:2379", f"{APP}:8443", "403"),
    ("listed.example.:2379", APP, "200"),
    ("evil.example:2379", None, "421"),
    ("localhost.evil.example", APP, "421"),
    ("evil.example@localhost", None, "421"),
    ("localhost/evil.example", None, "421"),
    ("[", None, "421"),
]


@pytest.mark.parametrize("protocol", SENDERS)
@pytest.mark.parametrize(("host", "origin", "status"), REQUESTS)
def test_only_allowed_pages_write(protocol: str, host: str, origin: str | None, status: str) -> None:
    async def scenario() -> None:
        async with served(browsers=POLICY) as one:
            response = await SENDERS[protocol](one.port, "POST", "/v3/kv/put", host, origin)
            assert response[":status"] == status
            assert response.get("access-control-allow-origin") == (origin if status == "200" else None)
            assert one.backend.store.revision == (2 if status == "200" else 1)

    asyncio.run(scenario())


DEFAULT_REQUESTS = [
    ("127.0.0.1:2379", None, "200"),
    ("192.0.2.5", None, "200"),
    ("[fd00::5]:2379", "http://[fd00::5]:2379", "200"),
    ("LocalHost:2379", "http://localhost:2379", "200"),
    ("localhost:2379", "http://localhost:8080", "403"),
    ("localhost:2379", "http://localhost", "403"),
    ("localhost:2379", "http://127.0.0.1:2379", "403"),
    ("localhost:2379", "extension://localhost:2379", "403"),
    ("localhost:2379", APP, "403"),
    ("localhost:2379", "null", "403"),
    ("localhost:2379", "", "403"),
    ("evil.example:2379", None, "421"),
    ("evil.example:2379", "http://evil.example:2379", "421"),
    ("192.0.2.5.evil.example", None, "421"),
    ("evil.example@192.0.2.5", None, "421"),
]


@pytest.mark.parametrize("protocol", SENDERS)
@pytest.mark.parametrize(("host", "origin", "status"), DEFAULT_REQUESTS)
def test_by_default_no_page_writes(protocol: str, host: str, origin: str | None, status: str) -> None:
    async def scenario() -> None:
        async with served() as one:
            response = await SENDERS[protocol](one.port, "POST", "/v3/kv/put", host, origin)
            assert response[":status"] == status
            assert "access-control-allow-origin" not in response
            assert one.backend.store.revision == (2 if status == "200" else 1)

    asyncio.run(scenario())


def guarded(policy: BrowserPolicy, has_tls: bool = False, **headers: str) -> HttpResponse:
    async def application(_: HttpRequest) -> HttpResponse:
        return HttpResponse(200)

    return asyncio.run(BrowserGuard(application, policy, has_tls)(HttpRequest("POST", "/v3/kv/put", headers, b"")))


def test_a_refusal_names_the_option_that_allows_the_request() -> None:
    assert b"--cors" in guarded(NO_PAGES, host="localhost", origin=APP).body
    assert b"--host-whitelist" in guarded(NO_PAGES, host="evil.example").body


def test_each_star_lifts_only_its_own_check() -> None:
    any_host = BrowserPolicy(hosts=None)
    any_origin = BrowserPolicy(origins=None)
    assert [guarded(policy, host="a.example").status for policy in (any_host, any_origin)] == [200, 421]
    assert [guarded(policy, host="localhost", origin=APP).status for policy in (any_host, any_origin)] == [403, 200]


def test_a_request_without_a_host_comes_from_a_program() -> None:
    assert guarded(NO_PAGES).status == 200
    assert guarded(NO_PAGES, origin="http://").status == 403


@pytest.mark.parametrize(
    ("host", "origin", "status"),
    [("a", "https://a", 200), ("a:2379", "http://a:2379", 200), ("a", "http://a", 403), ("[::1]", "http://[::1]", 403)],
)
def test_port_80_is_not_the_own_origin_of_a_tls_server(host: str, origin: str, status: int) -> None:
    assert guarded(NO_PAGES, has_tls=True, host=host, origin=origin).status == status


def test_a_foreign_page_gets_no_preflight_for_grpc_or_json() -> None:
    async def scenario() -> None:
        async with served() as one:
            for path in ("/etcdserverpb.KV/Put", "/v3/kv/put"):
                response = await send_http2(one.port, "OPTIONS", path, "localhost", APP)
                assert response[":status"] == "403"
                assert "access-control-allow-origin" not in response

    asyncio.run(scenario())


@pytest.mark.parametrize(("policy", "allowed"), [(ALLOW_ALL, "*"), (POLICY, APP)])
def test_an_allowed_preflight(policy: BrowserPolicy, allowed: str) -> None:
    async def scenario() -> None:
        async with served(browsers=policy) as one:
            response = await send_http1(one.port, "OPTIONS", "/v3/kv/put", "localhost", APP)
            assert (response[":status"], response["access-control-allow-origin"]) == ("200", allowed)
            assert "content-type" in response["access-control-allow-headers"]

    asyncio.run(scenario())


def test_pages_are_protected_at_all_addresses_and_a_refusal_is_logged_once() -> None:
    async def scenario() -> None:
        async with served(browsers=POLICY) as one:
            await one.server.serve_pages(("127.0.0.1", 0), with_tls=False)
            for port in (one.port, one.server._monitors[0].listener.addresses[0][1]):
                requests = (send(port, "GET", "/metrics", "evil.example", None) for send in SENDERS.values())
                assert [response[":status"] for response in await asyncio.gather(*requests)] == ["421", "421"]

    with capture_logs() as logs:
        asyncio.run(scenario())
    assert [line["host"] for line in logs] == ["evil.example"] * 2, "one line for each address"


@pytest.mark.parametrize("policy", [NO_PAGES, POLICY])
def test_websockets_from_another_origin_are_refused(policy: BrowserPolicy) -> None:
    async def scenario() -> None:
        async with served(browsers=policy) as one:
            url = f"ws://127.0.0.1:{one.port}/v3/lease/keepalive"
            for origin in (None, f"http://127.0.0.1:{one.port}", *policy.origins):
                async with connect(url, origin=origin):
                    pass
            with pytest.raises(InvalidStatus, match="403"):
                await connect(url, origin="https://evil.example")

    asyncio.run(scenario())


def test_grpc_may_name_any_host_and_origin() -> None:
    async def scenario() -> None:
        options = [("grpc.default_authority", "etcd-endpoints.example")]
        async with served() as one, grpc.aio.insecure_channel(f"127.0.0.1:{one.port}", options) as channel:
            await one._replace(channel=channel).call("KV/Put", rpc.PutRequest(key=b"a"), metadata=[("origin", APP)])
            assert one.backend.store.revision == 2

    asyncio.run(scenario())


def test_with_tls_only_the_origin_is_checked(tmp_path: Path) -> None:
    files = Authority(tmp_path).issue("server")

    async def scenario() -> None:
        async with served(files, POLICY._replace(hosts=frozenset({"other.example"}))) as one:
            url = f"wss://127.0.0.1:{one.port}/v3/watch"
            context = files.load(ssl.PROTOCOL_TLS_CLIENT)
            async with connect(url, origin=APP, ssl=context):
                pass
            with pytest.raises(InvalidStatus, match="403"):
                await connect(url, origin="https://evil.example", ssl=context)

    asyncio.run(scenario())


@pytest.mark.slow
@pytest.mark.parametrize("protocol", SENDERS)
def test_monitoring_needs_no_option(protocol: str) -> None:
    send = SENDERS[protocol]

    async def scenario() -> None:
        async with served() as one:
            await one.server.serve_pages(("127.0.0.1", 0), with_tls=False)
            for port in (one.port, one.server._monitors[0].listener.addresses[0][1]):
                for path in ("/health?serializable=true", "/livez", "/readyz", "/readyz/non_learner"):
                    response = await send(port, "GET", path, "pod.example", APP)
                    assert response[":status"] == "200"
                    assert "access-control-allow-origin" not in response
                assert b" 200 " in await talk(port, b"GET /health HTTP/1.0\r\n\r\n")
                for host in ("192.0.2.5:2381", "[fd00::5]:2381"):
                    assert (await send(port, "GET", "/metrics", host, None))[":status"] == "200"

    asyncio.run(scenario())
