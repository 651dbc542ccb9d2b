"""A cluster of real server processes on this machine, with proxies between them, and its faults."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import permutations
from pathlib import Path
from random import Random
from typing import Any

from raftimpl.server.config.options import configuration_of, options_of
from raftimpl.server.node.snapshotter import machine_from_disk
from raftimpl.server.process import EXIT_UNUSABLE
from raftimpl.server.storage.data_dir import Folder
from raftimpl.server.storage.wal import decode_position
from raftimpl.store.machine import Machine
from raftproof.torture.checks import POLL_INTERVAL_S, Finding, remaining
from raftproof.torture.nemesis import LEADER, Fault, Kinds, Link
from raftproof.torture.processes.gateway import Gateway
from raftproof.torture.processes.ports import free_ports
from raftproof.torture.processes.proxies import Proxy
from raftproof.torture.workload import RefusedError, UnknownOutcomeError

HEARTBEAT_MS, ELECTION_TIMEOUT_MS = 100, 600

SNAPSHOT_COUNT = 30
"""Log entries between snapshots: few, so that logs are compacted and snapshots sent."""

DISK_BYTES = 16 << 20
"""Size of a server's own file system, if it can be mounted."""

Process = asyncio.subprocess.Process


class ServerDisk:
    """The disk of a server: a small tmpfs that can be filled, if this process may mount one."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.mkdir(parents=True)
        command = ["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "raftproof", str(path)]
        has_mount = os.geteuid() == 0 and shutil.which("mount") is not None
        self.has_own_file_system = (
            has_mount and subprocess.run(command, capture_output=True, check=False).returncode == 0
        )

    def fill(self) -> None:
        with suppress(OSError), (self.path / "filler").open("wb", buffering=0) as filler:
            while True:
                filler.write(bytes(1 << 16))

    def free(self) -> None:
        (self.path / "filler").unlink(missing_ok=True)

    def remove(self) -> None:
        if self.has_own_file_system:
            subprocess.run(["umount", "--lazy", str(self.path)], capture_output=True, check=False)


class RealCluster(Gateway):
    """Servers 0, 1, ..., each a process or down."""

    max_pause_s, request_timeout_s = 0.1, 4.0
    recovery_timeout_s = 60.0
    """Long, because the machine may be busy."""

    def __init__(self, folder: Path, servers: int, mutant: str | None) -> None:
        self.folder, self._mutant = folder, mutant
        self.names = [f"s{server}" for server in range(servers)]
        ports = free_ports(2 * servers)
        super().__init__(ports[:servers])
        self._peer_ports = ports[servers:]
        pairs = permutations(range(servers), 2)
        self.proxies: dict[Link, Proxy] = {(one, other): Proxy(self._peer_ports[other]) for one, other in pairs}
        """For each ordered pair of servers, the proxy for the connections that the first one opens."""
        self.disks = [ServerDisk(folder / "disks" / name) for name in self.names]
        self._joined = [0] * servers
        """How often each server was replaced by a new member."""
        self.is_replacing = False
        self.processes: dict[int, Process] = {}
        self.findings: list[Finding] = []
        self.counts: Counter[str] = Counter()
        self.may_stop: set[int] = set()
        """Servers with a full or damaged disk, which may stop."""
        self._locked: set[int] = set()
        self._starting = [asyncio.Lock() for _ in range(servers)]
        self._watching: set[asyncio.Task[None]] = set()

    async def begin(self) -> None:
        """Start the proxies and all servers, and wait for a leader."""
        for proxy in self.proxies.values():
            await proxy.start()
        for server in range(self.servers):
            await self.start(server)
        if await remaining(self.lacks_leader, self.recovery_timeout_s):
            self.findings.append(Finding("liveness", "there is no leader after the start of the cluster"))

    async def end(self) -> list[Machine]:
        """Kill all servers; return the state machines that result from their snapshots and whole logs."""
        for server in list(self.processes):
            await self.kill(server)
        await asyncio.gather(*self._watching)
        for proxy in self.proxies.values():
            await proxy.stop()
        for disk in self.disks:
            disk.free()
        try:
            return [self._machine(server) for server in range(self.servers)]
        finally:
            for disk in self.disks:
                disk.remove()

    def _machine(self, server: int) -> Machine:
        configuration = configuration_of(options_of(self.options(server), "options"))
        folder = Folder.create_or_open(self.data_of(server), configuration.members)
        try:
            return machine_from_disk(folder, folder.durable.log.last_index)
        finally:
            folder.close()

    # Start and stop

    def name_of(self, server: int) -> str:
        return self.names[server] + f"-{self._joined[server]}" * (self._joined[server] > 0)

    def data_of(self, server: int) -> Path:
        return self.disks[server].path / "data"

    def trace_of(self, server: int) -> Path:
        return self.folder / f"{self.name_of(server)}.trace"

    def log_of(self, server: int) -> Path:
        return self.folder / f"{self.name_of(server)}.log"

    def options(self, server: int) -> dict[str, str]:
        """Return the options of a server. The peers' URLs are those of the proxies."""
        ports = {other: proxy.port for (one, other), proxy in self.proxies.items() if one == server}
        ports[server] = self._peer_ports[server]
        state = {"initial-cluster-state": "existing"} if self._joined[server] else {}
        return state | {
            "name": self.name_of(server),
            "data-dir": str(self.data_of(server)),
            "listen-peer-urls": f"http://127.0.0.1:{self._peer_ports[server]}",
            "listen-client-urls": f"http://127.0.0.1:{self.ports[server]}",
            "initial-cluster": ",".join(f"{self.name_of(s)}=http://127.0.0.1:{port}" for s, port in ports.items()),
            "trace": str(self.trace_of(server)),
            "heartbeat-interval": str(HEARTBEAT_MS),
            "election-timeout": str(ELECTION_TIMEOUT_MS),
            "snapshot-count": str(SNAPSHOT_COUNT),
        }

    async def start(self, server: int) -> None:
        """Start a server that is down, unless its files are locked by `keep_down`."""
        async with self._starting[server]:
            if server not in self.processes and server not in self._locked:
                await self.force_start(server)

    @asynccontextmanager
    async def keep_down(self, server: int) -> AsyncIterator[tuple[Path, int] | None]:
        """Kill a server and lock its files against starts.

        Yield the last file of its log and the length of its fsynced part; None if unknown, or if the files are locked.
        """
        if server in self._locked:
            yield None
            return
        self._locked.add(server)
        try:
            async with self._starting[server]:
                await self.force_kill(server)
            try:
                synced = decode_position((self.data_of(server) / "synced").read_bytes())
            except OSError:
                synced = None
            yield synced and (self.data_of(server) / "wal" / f"{synced.segment:04}.wal", synced.offset)
        finally:
            self._locked.discard(server)

    async def force_start(self, server: int) -> Process:
        """Start a server, also while its files are locked."""
        options = self.options(server) | ({"mutant": self._mutant} if self._mutant else {})
        command = [
            sys.executable,
            "-m",
            "raftproof.torture.processes.server",
            *(f"{n}={value}" for n, value in options.items()),
        ]
        with self.log_of(server).open("ab") as log:
            process = await asyncio.create_subprocess_exec(
                *command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        self.processes[server] = process
        self.counts["starts"] += 1
        task = asyncio.create_task(self._watch(server, process))
        self._watching.add(task)
        task.add_done_callback(self._watching.discard)
        return process

    async def _watch(self, server: int, process: Process) -> None:
        """Wait for the end of a process; record it unless it was killed."""
        code = await process.wait()
        if self.processes.get(server) is not process:
            return
        del self.processes[server]
        if code == EXIT_UNUSABLE and server in self.may_stop:
            self.counts["stopped by the disk"] += 1
            return
        what = f"s{server} stopped with exit code {code}: {tail_of(self.log_of(server))}"
        self.findings.append(Finding("servers", what))

    async def kill(self, server: int) -> None:
        """Kill a server (kill -9), unless its files are locked by `keep_down`."""
        if server not in self._locked:
            await self.force_kill(server)

    async def force_kill(self, server: int) -> None:
        """Kill a server, also while its files are locked."""
        self.signal(server, signal.SIGKILL)
        if process := self.processes.pop(server, None):
            await process.wait()
            self.counts["kills"] += 1

    def signal(self, server: int, number: signal.Signals) -> None:
        """Send a signal to a server, if it is up."""
        if server in self.processes:
            with suppress(ProcessLookupError):
                self.processes[server].send_signal(number)

    # State of the servers

    async def ask(self, server: int, path: str, timeout_s: float, **fields: object) -> dict[str, Any] | None:
        """Return the response of a server, None if it does not answer or refuses the request."""
        try:
            async with asyncio.timeout(timeout_s):
                return await self.call(server, path, fields)
        except (RefusedError, UnknownOutcomeError, TimeoutError):
            return None

    async def ask_all(self, path: str) -> list[dict[str, Any] | None]:
        return [await self.ask(server, path, self.request_timeout_s) for server in range(self.servers)]

    async def leases(self) -> list[Any]:
        """Return the leases on all servers; a server that does not answer counts as one."""
        answers = await self.ask_all("lease/leases")
        return [lease for answer in answers for lease in (["unknown"] if answer is None else answer.get("leases", ()))]

    async def different_indexes(self) -> dict[str, int | None]:
        """Return each server's applied index, None without an answer; nothing if all servers have the same."""
        answers = await self.ask_all("maintenance/status")
        indexes = [None if answer is None else int(answer.get("raftAppliedIndex", 0)) for answer in answers]
        is_same = None not in indexes and len(set(indexes)) == 1
        return {} if is_same else dict(zip(self.names, indexes, strict=True))

    async def leader(self) -> int | None:
        """Return a server that reports itself as leader, if there is one."""
        for server in list(self.processes):
            status = await self.ask(server, "maintenance/status", 0.5)
            if status and status.get("leader") == status["header"]["member_id"]:
                return server
        return None

    async def lacks_leader(self) -> bool:
        return await self.leader() is None

    def traces(self) -> list[bytes]:
        return [path.read_bytes() for path in sorted(self.folder.glob("*.trace"))]

    async def replace(self, server: int, member: str) -> None:
        """Replace a server that is down by a new member with an empty disk. Retry while other faults prevent it."""
        url, is_removed = f"http://127.0.0.1:{self._peer_ports[server]}", False
        while True:
            helper = await self.leader()
            listed = None if helper is None else await self.ask(helper, "cluster/member/list", 2)
            if helper is not None and listed:
                members = listed["members"]
                is_removed = all(each["ID"] != member for each in members)
                if is_removed and any(url in each["peerURLs"] for each in members):
                    break
                if is_removed:
                    await self.ask(helper, "cluster/member/add", self.request_timeout_s, peerURLs=[url])
                else:
                    await self.ask(helper, "cluster/member/remove", self.request_timeout_s, ID=member)
            await asyncio.sleep(POLL_INTERVAL_S)
        shutil.rmtree(self.data_of(server))
        self._joined[server] += 1
        self.counts["replaced servers"] += 1

    # Faults

    def proxies_of(self, fault: Fault) -> list[Proxy]:
        return [self.proxies[link] for link in fault.links(self.servers) if link in self.proxies]

    async def inject_faults(self, faults: Sequence[Fault]) -> None:
        """Start and end faults at their times, counted from now."""
        loop = asyncio.get_running_loop()
        started = loop.time()
        async with asyncio.TaskGroup() as tasks:
            for fault in faults:
                await asyncio.sleep(max(0.0, started + fault.at - loop.time()))
                tasks.create_task(self._inject(fault))

    async def _inject(self, fault: Fault) -> None:
        leader = await self.leader() if fault.victim == LEADER else None
        steps = FAULT_KINDS[fault.kind][1](self, fault.aimed(leader, self.servers))
        await anext(steps, None)
        await asyncio.sleep(fault.seconds)
        await anext(steps, None)

    async def heal(self) -> None:
        for proxy in self.proxies.values():
            proxy.heal()
        for server in range(self.servers):
            self.disks[server].free()
            self.signal(server, signal.SIGCONT)
            self.may_stop.discard(server)
            await self.start(server)


def tail_of(log: Path) -> str:
    return "\n".join(log.read_text(encoding="utf-8", errors="replace").splitlines()[-3:])


async def kill(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Kill one process, or all (kill -9); start them again later."""
    servers = range(cluster.servers) if fault.kind == "kill all" else [fault.victim]
    for server in servers:
        await cluster.kill(server)
    yield
    for server in servers:
        await cluster.start(server)


async def pause(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Stop a process for a while (SIGSTOP, SIGCONT)."""
    cluster.signal(fault.victim, signal.SIGSTOP)
    yield
    cluster.signal(fault.victim, signal.SIGCONT)


async def transfer(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Ask the leader to transfer leadership to another server."""
    leader = await cluster.leader()
    other = fault.other if fault.other != leader else (fault.other + 1) % cluster.servers
    if leader is not None and leader != other:
        status = await cluster.ask(other, "maintenance/status", 1)
        member = status["header"]["member_id"] if status else 0
        if await cluster.ask(leader, "maintenance/transfer-leadership", 3, targetID=member) is None:
            cluster.counts["transfers that failed"] += 1
    yield


async def cut(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Block links; for half of the faults, also end their connections."""
    proxies = cluster.proxies_of(fault)
    for proxy in proxies:
        proxy.is_blocked = True
        if fault.amount > 0.5:
            proxy.reset()
    yield
    for proxy in proxies:
        proxy.is_blocked = False


async def slow_links(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Add latency to all links of a server, or limit them to a few kilobytes a second."""
    proxies = cluster.proxies_of(fault)
    for proxy in proxies:
        if fault.kind == "delay":
            proxy.delay = 0.3 * fault.amount
        else:
            proxy.rate = int(4_000 + 60_000 * fault.amount)
    yield
    for proxy in proxies:
        proxy.delay, proxy.rate = 0.0, 0


async def broken_connections(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """End all connections of a server; it can reconnect at once."""
    for proxy in cluster.proxies_of(fault):
        proxy.reset()
    yield


async def full_disk(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Fill the disk of a server, so that it stops; start it again when there is space."""
    disk = cluster.disks[fault.victim]
    if not disk.has_own_file_system:
        cluster.counts["faults left out: no file system of its own"] += 1
        return
    cluster.may_stop.add(fault.victim)
    await asyncio.to_thread(disk.fill)
    yield
    disk.free()
    await asyncio.sleep(1.0)
    cluster.may_stop.discard(fault.victim)
    await cluster.start(fault.victim)


async def torn_tail(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Kill a server and append random bytes to its log, as if the power had failed during a write."""
    async with cluster.keep_down(fault.victim) as synced:
        if synced:
            garbage = Random(f"{fault.amount}").randbytes(int(1 + 200 * fault.amount))
            with suppress(OSError), synced[0].open("ab", buffering=0) as log:  # its disk may be full at the same time
                log.write(garbage)
    yield
    await cluster.start(fault.victim)


async def damaged_log(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Kill a server and damage a byte of its fsynced log: it must refuse to start. Then repair the byte."""
    server = fault.victim
    async with cluster.keep_down(server) as synced:
        if synced:
            path, length = synced
            offset = int(fault.amount * (length - 1))
            cluster.may_stop.add(server)
            flip(path, offset)
            try:
                process = await cluster.force_start(server)
                with suppress(TimeoutError):
                    await asyncio.wait_for(process.wait(), cluster.recovery_timeout_s)
                log = tail_of(cluster.log_of(server))
                if process.returncode is None or path.name not in log:
                    what = f"byte {offset} of {path} was damaged, and the server did not report it: {log}"
                    cluster.findings.append(Finding("damaged logs", what))
                cluster.counts["damage refused"] += process.returncode is not None
                await cluster.force_kill(server)
            finally:
                flip(path, offset)
                cluster.may_stop.discard(server)
    yield
    await cluster.start(server)


async def replacement(cluster: RealCluster, fault: Fault) -> AsyncIterator[None]:
    """Kill a server for good; a new member takes its place. Only if all servers vote, and one at a time."""
    if cluster.servers < 3 or cluster.is_replacing:
        return
    cluster.is_replacing = True
    statuses = await cluster.ask_all("maintenance/status")
    status = statuses[fault.victim]
    if status and not any(each is None or each.get("isLearner") for each in statuses):
        async with cluster.keep_down(fault.victim) as synced:
            if synced:
                await cluster.replace(fault.victim, status["header"]["member_id"])
    yield
    await cluster.start(fault.victim)
    cluster.is_replacing = False


def flip(path: Path, offset: int) -> None:
    """Invert a bit of a byte in a file; a second call restores it."""
    with path.open("r+b") as file:
        file.seek(offset)
        (value,) = file.read(1)
        file.seek(offset)
        file.write(bytes([value ^ 0x20]))


FAULT_KINDS: Kinds = {
    "kill": (4, kill),
    "kill all": (1, kill),
    "pause": (3, pause),
    "leadership transfer": (2, transfer),
    "replacement": (4, replacement),
    "one-way cut": (2, cut),
    "cut": (2, cut),
    "isolation": (3, cut),
    "delay": (2, slow_links),
    "slow links": (1, slow_links),
    "broken connections": (1, broken_connections),
    "full disk": (2, full_disk),
    "torn tail": (2, torn_tail),
    "damaged log": (2, damaged_log),
}
