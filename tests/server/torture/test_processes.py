"""Real processes under faults: no violation is found, and the proxies between them work."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

pytest.importorskip("google.protobuf")
pytest.importorskip("sortedcontainers")

from raftproof.cli import main as raftproof_main
from raftserver.cli.main import main
from raftserver.torture.checks import FAULTS_FILE, HISTORY_FILE, TRACE_FILE
from raftserver.torture.processes.faults import FAULT_KINDS
from raftserver.torture.processes.proxies import Proxy
from raftserver.torture.runs import TorturePlan, torture

SECONDS = 12.0


@pytest.mark.slow
def test_nothing_is_found(tmp_path: Path) -> None:
    plan = TorturePlan(2, seconds=SECONDS)
    run = torture(plan, tmp_path)
    assert run.verdict == "not violated", run.violations
    assert run.outcomes["ok"] > 10
    assert run.counts["elections won"] > 0
    assert (tmp_path / FAULTS_FILE).read_text().splitlines() == [str(fault) for fault in plan.schedule]
    assert (
        raftproof_main(["judge", "history", str(tmp_path / HISTORY_FILE), "--format", "json", "--model", "etcd"]) == 0
    )
    assert raftproof_main(["judge", "trace", str(tmp_path / TRACE_FILE)]) == 0


@pytest.mark.slow
def test_a_mutant_is_caught(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A read must overtake a write. With real processes, that depends on their speed, so there are several runs."""
    monkeypatch.setattr("raftproof.judging.history.judge.MAX_EXPLANATION_STEPS", 10_000)  # shrinking would take minutes
    options = ["--seconds", "4", "--mutant", "confirms-reads-at-once"]
    codes = (main(["torture", *options, "--seed", str(seed), "--keep", f"{tmp_path}/{seed}"]) for seed in range(1, 11))
    assert 1 in codes


def test_a_seed_repeats_the_schedule() -> None:
    schedules = [TorturePlan(seed, seconds=60.0).schedule for seed in range(20)]
    assert schedules[5] == TorturePlan(5, seconds=60.0).schedule != schedules[6]
    assert {fault.kind for faults in schedules for fault in faults} == set(FAULT_KINDS)


def through_a_proxy(talk: Callable[[Proxy, asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]) -> None:
    """Talk to an echo through a proxy."""

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(100):
            writer.write(data)
        writer.close()

    async def main() -> None:
        server = await asyncio.start_server(echo, "127.0.0.1", 0)
        proxy = Proxy(server.sockets[0].getsockname()[1])
        await proxy.start()
        reader, writer = await asyncio.open_connection("127.0.0.1", proxy.port)
        try:
            await talk(proxy, reader, writer)
        finally:
            writer.close()
            await proxy.stop()
            server.close()

    asyncio.run(main())


def test_a_proxy_forwards_in_both_directions() -> None:
    async def talk(_: Proxy, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        assert await reader.readexactly(5) == b"hello"
        writer.write_eof()
        assert await reader.read() == b""

    through_a_proxy(talk)


def test_nothing_gets_through_a_proxy_that_is_stuck_until_it_is_not() -> None:
    async def talk(proxy: Proxy, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        proxy.is_blocked = True
        writer.write(b"hello")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.readexactly(5), 0.3)
        proxy.is_blocked = False
        assert await reader.readexactly(5) == b"hello"

    through_a_proxy(talk)


def test_a_proxy_that_is_reset_ends_its_connections() -> None:
    async def talk(proxy: Proxy, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        assert await reader.readexactly(5) == b"hello"
        proxy.reset()
        assert await reader.read() == b""

    through_a_proxy(talk)
