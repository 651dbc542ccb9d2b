"""Fixtures of the TLS fault suite: certificates with every kind of fault, event loops, and a date that tests set."""

import asyncio
import time
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import pytest
import uvloop
from structlog.testing import capture_logs

from raftserver.common.net import tls
from raftserver.node.transport import dialer
from tests.server.certificates import DAY_S, Authority
from tests.server.common.net.tls_faults import SOON, Certificates, Date, Logs, Run


@pytest.fixture(scope="session")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    directory = tmp_path_factory.mktemp("certificates")
    authority = Authority(directory)
    yesterday = time.time() - DAY_S

    def issue_through(name: str, not_after: float) -> tls.TlsFiles:
        return Authority(directory, f"{name}-ca", authority, not_after).issue(name)

    intermediate = Authority(directory, "intermediate-ca", authority)
    unconstrained = Authority(directory, "unconstrained-ca", extensions="keyUsage=keyCertSign")
    return {
        "no basic constraints": unconstrained.issue("unconstrained"),
        "intermediate": intermediate.issue("intermediate")._replace(trusted_ca=intermediate.cert),
        "sibling": Authority(directory, "sibling-ca", authority).issue("sibling"),
        "valid": authority.issue("valid"),
        "expiring": authority.issue("expiring", not_after=SOON),
        "expiring intermediate": issue_through("expiring-intermediate", SOON),
        "expired": authority.issue("expired", not_after=yesterday),
        "expired intermediate": issue_through("expired-intermediate", yesterday),
        "not yet valid": authority.issue("early", not_before=SOON),
        "wrong authority": Authority(directory, "other-ca").issue("foreign")._replace(trusted_ca=authority.cert),
        "wrong name": authority.issue("other", names=",".join(f"DNS:host-{n}.example.com" for n in range(1000))),
        "only serverAuth": authority.issue("server", usage="serverAuth"),
        "only clientAuth": authority.issue("client", usage="clientAuth"),
    }


@pytest.fixture(params=[asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Run:
    """Return a function that runs a scenario, and fails if it hangs or the event loop reports an error."""
    run_loop: Callable[[Any], None] = request.param
    errors: list[object] = []

    async def supervise(scenario: Coroutine[Any, Any, None]) -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        async with asyncio.timeout(60):
            await scenario
        assert errors == []

    return lambda scenario: run_loop(supervise(scenario))


@pytest.fixture
def logs() -> Iterator[Logs]:
    with capture_logs() as lines:
        yield Logs(lines)


@pytest.fixture
def date(monkeypatch: pytest.MonkeyPatch) -> Date:
    """Stop the date that open connections see a moment before SOON. Handshakes still use the real date."""
    date = Date(SOON - 0.01)
    for module in (tls, dialer):
        monkeypatch.setattr(module, "time", lambda: date.now)
    return date
