"""TLS faults at the peer port, on real sockets: with bare transports, and with nodes of the library."""

import asyncio
import ssl
from pathlib import Path

import pytest

from raftimpl.core.types import RequestVote
from raftserver.common.net.tls import TlsFiles
from raftserver.node.transport import dialer
from tests.server.certificates import DAY_S
from tests.server.common.net.tls_faults import (
    CLIENT_REFUSALS,
    EXPIRED,
    REFUSALS,
    SOON,
    WRONG_USAGE,
    Certificates,
    Date,
    Logs,
    Refusal,
    Run,
    install,
)
from tests.server.node.test_api import Add, cluster_in, until
from tests.server.node.transport.test_tcp import Peer, pair, sent_until_received

CANNOT_CONNECT = "cannot connect to a server"
VOTE = RequestVote(1, 0, 0)

SERVER_REFUSALS = REFUSALS | {
    "only clientAuth": WRONG_USAGE,
    "wrong name": Refusal("not valid for '127.0.0.1'", "bad certificate"),
}


@pytest.fixture(autouse=True, params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def version(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    wrap_bio = ssl.SSLContext.wrap_bio

    def wrap_with_version(context: ssl.SSLContext, *arguments: object, **options: object) -> ssl.SSLObject:
        context.maximum_version = request.param
        return wrap_bio(context, *arguments, **options)

    monkeypatch.setattr(ssl.SSLContext, "wrap_bio", wrap_with_version)


@pytest.fixture(autouse=True)
def quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("MIN_RETRY_DELAY_S", "MAX_RETRY_DELAY_S", "MIN_RENEWAL_WAIT_S"):
        monkeypatch.setattr(dialer, name, 0.01)


def assert_logged_once(logs: Logs, event: str, at_acceptor: str, at_dialer: str) -> None:
    [accepted] = logs.of(event)
    [dialed] = logs.of(CANNOT_CONNECT)
    assert at_acceptor in accepted.get("error", accepted.get("reason"))
    assert at_dialer in dialed["error"]
    assert len(logs.warnings()) == 2


async def fail_to_connect(dialing: TlsFiles | None, accepting: TlsFiles | None) -> None:
    """Let one server try three times to connect to another one, which does not dial itself."""
    async with pair(files=(dialing, accepting)) as (first, second):
        second.transport._links[0].task.cancel()
        await until(lambda: first.transport._links[1]._warn._suppressed >= 2)
        assert not second.transport.is_connected(0)


@pytest.mark.slow
@pytest.mark.parametrize("fault", CLIENT_REFUSALS)
def test_the_accepting_server_refuses(certificates: Certificates, run: Run, logs: Logs, fault: str) -> None:
    run(fail_to_connect(certificates[fault], certificates["valid"]))
    refusal = CLIENT_REFUSALS[fault]
    assert_logged_once(logs, "refused a certificate", refusal.reason, refusal.alert)


@pytest.mark.slow
@pytest.mark.parametrize("fault", SERVER_REFUSALS)
def test_the_dialing_server_refuses(certificates: Certificates, run: Run, logs: Logs, fault: str) -> None:
    run(fail_to_connect(certificates["valid"], certificates[fault]))
    refusal = SERVER_REFUSALS[fault]
    assert_logged_once(logs, "the other side aborted a TLS handshake", refusal.alert, refusal.reason)


@pytest.mark.slow
def test_a_certificate_with_many_wrong_names_gives_short_lines(
    certificates: Certificates, run: Run, logs: Logs
) -> None:
    run(fail_to_connect(certificates["wrong name"], certificates["valid"]))
    assert_logged_once(logs, "refused a connection", "expected 127.0.0.1 or s1", "the certificate is for other, host-0")
    assert all(len(str(line)) < 1000 for line in logs.warnings())


def test_plain_text_at_a_tls_port(certificates: Certificates, run: Run, logs: Logs) -> None:
    run(fail_to_connect(None, certificates["valid"]))
    assert_logged_once(
        logs, "a connection failed before it could be used", "not seem to use TLS", "both servers use TLS"
    )


def test_tls_at_a_plain_port(certificates: Certificates, run: Run, logs: Logs) -> None:
    run(fail_to_connect(certificates["valid"], None))
    assert_logged_once(logs, "refused a connection", "uses TLS where none is expected", "both servers use TLS")


def test_a_stranger_without_a_certificate(certificates: Certificates, run: Run, logs: Logs) -> None:
    valid = certificates["valid"]
    context = ssl.create_default_context(cafile=valid.trusted_ca)

    async def scenario() -> None:
        async with pair(files=(valid, valid)) as (first, _):
            with pytest.raises(ssl.SSLError, match="alert"):
                await receive(first.address, context)
            await until(logs.warnings)
            [line] = logs.warnings()
            assert (line["event"], line["port"]) == ("refused a certificate", "peer")
            assert "did not return a certificate" in line["error"]

    run(scenario())


async def receive(address: tuple[str, int], context: ssl.SSLContext) -> bytes:
    reader, writer = await asyncio.open_connection(*address, ssl=context)
    try:
        return await reader.read()
    finally:
        writer.close()


async def exchange_messages(first: Peer, second: Peer) -> None:
    await sent_until_received(first, second, VOTE)
    await sent_until_received(second, first, VOTE)


def test_peers_trust_an_intermediate_authority_without_its_root(certificates: Certificates, run: Run) -> None:
    async def scenario() -> None:
        async with pair(files=(certificates["intermediate"],) * 2) as (first, second):
            await exchange_messages(first, second)

    run(scenario())


@pytest.mark.parametrize("event", ["refused a certificate", CANNOT_CONNECT])
def test_an_authority_needs_basic_constraints(certificates: Certificates, run: Run, logs: Logs, event: str) -> None:
    valid = certificates["valid"]
    invalid = certificates["no basic constraints"]
    refusing = valid._replace(trusted_ca=invalid.trusted_ca)
    refused = invalid._replace(trusted_ca=valid.trusted_ca)
    run(fail_to_connect(refusing, refused) if event == CANNOT_CONNECT else fail_to_connect(refused, refusing))
    [line] = logs.of(event)
    assert line["error"].startswith("the trusted certificate 'commonName=unconstrained-ca' cannot sign others")
    assert line["error"].endswith("remove the old one from the CA file")


def test_a_certificate_that_is_trusted_itself_needs_no_basic_constraints(certificates: Certificates, run: Run) -> None:
    files = certificates["valid"]._replace(trusted_ca=certificates["valid"].cert)

    async def scenario() -> None:
        async with pair(files=(files, files)) as (first, second):
            await exchange_messages(first, second)

    run(scenario())


def test_a_sibling_of_the_trusted_authority_cannot_connect(certificates: Certificates, run: Run, logs: Logs) -> None:
    run(fail_to_connect(certificates["sibling"], certificates["intermediate"]))
    assert_logged_once(logs, "refused a certificate", "verify failed", "unknown ca")


def test_a_sibling_of_the_trusted_authority_cannot_answer(certificates: Certificates, run: Run, logs: Logs) -> None:
    run(fail_to_connect(certificates["intermediate"], certificates["sibling"]))
    assert_logged_once(logs, "the other side aborted a TLS handshake", "unknown ca", "verify failed")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["expiring", "expiring intermediate"])
def test_both_links_end_at_the_expiry_and_return_after_a_late_renewal(
    certificates: Certificates, run: Run, logs: Logs, date: Date, tmp_path: Path, name: str
) -> None:
    async def scenario() -> None:
        async with pair(files=(install(certificates[name], tmp_path), certificates["valid"])) as (first, second):
            await exchange_messages(first, second)
            install(certificates["expired"], tmp_path)  # handshakes do not see the test's date
            date.now = SOON
            await until(lambda: first.missed and second.missed)
            assert len(logs.of(EXPIRED)) == 2
            install(certificates["valid"], tmp_path)
            await until(lambda: first.transport.is_connected(1) and second.transport.is_connected(0))

    run(scenario())


@pytest.mark.slow
def test_an_early_renewal_ends_no_link_even_after_a_bad_one(
    certificates: Certificates, run: Run, logs: Logs, date: Date, tmp_path: Path
) -> None:
    date.now = SOON - 0.2

    async def scenario() -> None:
        files = install(certificates["expiring"], tmp_path)
        async with pair(files=(files, certificates["valid"])) as (first, second):
            await exchange_messages(first, second)
            install(certificates["wrong authority"], tmp_path)
            while len(logs.of(CANNOT_CONNECT)) < 2:
                await exchange_messages(first, second)
            install(certificates["valid"], tmp_path)
            await until(lambda: min(first.dialer.expires_at[1], second.dialer.expires_at[0]) > SOON + DAY_S)
            date.now = SOON
            await exchange_messages(first, second)
            assert first.missed == second.missed == []

    run(scenario())


@pytest.mark.slow
def test_library_nodes_keep_writing_through_a_renewal_and_lose_a_node_that_is_not_renewed(
    certificates: Certificates, run: Run, date: Date, tmp_path: Path
) -> None:
    date.now = SOON - 0.5

    async def scenario() -> None:
        async with cluster_in(tmp_path, scheme="https") as cluster:
            for name in "abc":
                await cluster.start(name, tls=install(certificates["expiring"], tmp_path / f"{name}-tls"))
            await cluster["c"].propose(Add(1))
            for name in "ab":
                install(certificates["valid"], tmp_path / f"{name}-tls")
            a, b, c = (cluster[name].driver.transport for name in "abc")
            while min(a._dialer.expires_at.get(1, 0), b._dialer.expires_at.get(0, 0)) < SOON + DAY_S:
                await cluster["a"].propose(Add(1))
            date.now = SOON
            # The date has jumped, so the timers of the connections in both directions expire at different moments.
            await until(lambda: not (a.is_connected(2) or b.is_connected(2) or c.is_connected(0) or c.is_connected(1)))
            value = await cluster["b"].propose(Add(1))
            assert cluster["c"].machine.value < value
            install(certificates["valid"], tmp_path / "c-tls")
            assert (await cluster["c"].read()).value == value

    run(scenario())
