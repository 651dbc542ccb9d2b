"""A cluster of real server processes on this machine, with support for fault injection.

Each server reaches the others through proxies, one for each direction. So a link can be cut or slowed
without permission to change a firewall.
"""

import asyncio
import shutil
import signal
import subprocess
from collections import Counter
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import permutations
from pathlib import Path
from typing import Any, NamedTuple

from raftimpl.description import Description
from raftproof.server_support.interpreters import interpreter_command
from raftserver.etcd.server.config.options import configuration_of, options_of
from raftserver.etcd.server.process import EXIT_UNUSABLE
from raftserver.etcd.store.machine import StoreMachine
from raftserver.launcher import local_url, server_options
from raftserver.node.driver.snapshotter import replica_from_disk
from raftserver.node.replica import Replica
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.wal import decode_position
from raftserver.torture.nemesis import LEADER, Fault, FaultKinds, Link
from raftserver.torture.polling import POLL_INTERVAL_S, poll_until_gone
from raftserver.torture.processes.disk import ServerDisk
from raftserver.torture.processes.gateway_client import GatewayClient
from raftserver.torture.processes.ports import free_ports
from raftserver.torture.processes.proxies import Proxy
from raftserver.torture.violations import TortureViolation
from raftserver.torture.workload import RefusedError, UnknownOutcomeError

HEARTBEAT_MS = 100
ELECTION_TIMEOUT_MS = 600

SNAPSHOT_COUNT = 30
"""The number of log entries between snapshots. It is small, so that logs are compacted and snapshots sent."""

Process = asyncio.subprocess.Process


class SyncedLog(NamedTuple):
    """The last file of a server's log, and the length of its fsynced part."""

    path: Path
    length: int


class RealCluster(GatewayClient):
    """Servers 0, 1, ..., each a process or down."""

    election_timeout_s = ELECTION_TIMEOUT_MS / 1000
    max_pause_s = 0.1
    request_timeout_s = 4.0
    liveness_timeout_s = 60.0
    """How long the cluster may take to recover after the faults. It is generous, because the machine may be busy."""

    def __init__(
        self, directory: Path, servers: int, design: Description, mutant: str | None, kinds: FaultKinds[RealCluster]
    ) -> None:
        self.directory = directory
        self.design = design
        self._mutant = mutant
        self._kinds = kinds
        self.names = [f"s{server}" for server in range(servers)]
        ports = free_ports(2 * servers)
        super().__init__(ports[:servers])
        self._peer_ports = ports[servers:]
        pairs = permutations(range(servers), 2)
        self.proxies: dict[Link, Proxy] = {(one, other): Proxy(self._peer_ports[other]) for one, other in pairs}
        """For each ordered pair of servers, the proxy for the connections that the first one opens."""
        self.disks = [ServerDisk(directory / "disks" / name) for name in self.names]
        self._replacements = [0] * servers
        """How often each server was replaced by a new member."""
        self.is_replacing = False
        """Whether a member is being replaced. Two replacements at once could leave too few voters."""
        self.processes: dict[int, Process] = {}
        self.violations: list[TortureViolation] = []
        self.counts: Counter[str] = Counter()
        self.may_stop: set[int] = set()
        """Servers with a full or damaged disk, which may stop."""
        self._locked: set[int] = set()
        """Servers whose files a fault is changing. Other faults must not start or kill them."""
        self._starting = [asyncio.Lock() for _ in range(servers)]
        """A lock for each server, held while its process starts, so that two faults cannot start it twice."""
        self._watching: set[asyncio.Task[None]] = set()

    def report(self, check: str, text: str) -> None:
        self.violations.append(TortureViolation(check, text))

    async def begin(self) -> None:
        """Start the proxies and all servers, and wait for a leader."""
        for trace in self.directory.glob("s*.trace"):  # a server would continue that of an earlier run with this seed
            trace.unlink()
        for proxy in self.proxies.values():
            await proxy.start()
        for server in range(self.servers):
            await self.start(server)
        if await poll_until_gone(self.lacks_leader, self.liveness_timeout_s):
            self.report("liveness", "there is no leader after the start of the cluster")

    async def abandon(self) -> None:
        """Kill all servers, and delete their disks."""
        await self._stop()
        self._remove_disks()

    async def end(self) -> list[Replica]:
        """Kill all servers; return the replicas that result from their snapshots and whole logs."""
        await self._stop()
        try:
            return [self._replica(server) for server in range(self.servers)]
        finally:
            self._remove_disks()

    async def _stop(self) -> None:
        for server in list(self.processes):
            await self.kill(server)
        await asyncio.gather(*self._watching)
        for proxy in self.proxies.values():
            await proxy.stop()
        for disk in self.disks:
            disk.free()

    def _remove_disks(self) -> None:
        for disk in self.disks:
            disk.remove()

    def _replica(self, server: int) -> Replica:
        configuration = configuration_of(options_of(self.options(server), "options"))
        directory = DataDir.create_or_open(self.data_of(server), configuration.members)
        try:
            return replica_from_disk(directory, directory.durable.log.last_index, StoreMachine)
        finally:
            directory.close()

    # Start and stop

    def name_of(self, server: int) -> str:
        """Return s0, s1, ...; the members that replace s0 are s0-1, s0-2, ..."""
        name = self.names[server]
        return f"{name}-{self._replacements[server]}" if self._replacements[server] else name

    def data_of(self, server: int) -> Path:
        return self.disks[server].path / "data"

    def trace_of(self, server: int) -> Path:
        return self.directory / f"{self.name_of(server)}.trace"

    def log_of(self, server: int) -> Path:
        return self.directory / f"{self.name_of(server)}.log"

    def options(self, server: int) -> dict[str, str]:
        """Return the options of a server. The peers' URLs are those of the proxies."""
        ports = {other: proxy.port for (one, other), proxy in self.proxies.items() if one == server}
        ports[server] = self._peer_ports[server]
        peer_ports = {self.name_of(peer): port for peer, port in ports.items()}
        options = server_options(self.name_of(server), self.data_of(server), self.ports[server], peer_ports)
        if self._replacements[server]:
            options["initial-cluster-state"] = "existing"
        return options | {
            "trace": str(self.trace_of(server)),
            "heartbeat-interval": str(HEARTBEAT_MS),
            "election-timeout": str(ELECTION_TIMEOUT_MS),
            "snapshot-count": str(SNAPSHOT_COUNT),
            "rules": self.design.location or "",
        }

    async def start(self, server: int) -> None:
        """Start a server that is down, unless its files are locked by `keep_down`."""
        async with self._starting[server]:
            if server not in self.processes and server not in self._locked:
                await self.force_start(server)

    @asynccontextmanager
    async def keep_down(self, server: int) -> AsyncIterator[SyncedLog | None]:
        """Kill a server and lock its files against starts.

        Yield the fsynced part of its log; None if that is unknown, or if another fault has locked the files.
        """
        if server in self._locked:
            yield None
            return
        self._locked.add(server)
        try:
            async with self._starting[server]:
                await self.force_kill(server)
            yield self._synced_log(server)
        finally:
            self._locked.discard(server)

    def _synced_log(self, server: int) -> SyncedLog | None:
        try:
            position = decode_position((self.data_of(server) / "synced").read_bytes())
        except OSError:
            return None
        if position is None:
            return None
        return SyncedLog(self.data_of(server) / "wal" / f"{position.segment:04}.wal", position.offset)

    async def force_start(self, server: int) -> Process:
        """Start a server, also while its files are locked."""
        command = interpreter_command("-m", "raftserver.torture.processes.server")
        command += [f"{name}={value}" for name, value in self.options(server).items()]
        if self._mutant:
            command.append(f"mutant={self._mutant}")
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
        text = f"s{server} stopped with exit code {code}: {tail_of(self.log_of(server))}"
        self.report("servers", text)

    async def kill(self, server: int) -> None:
        """Kill a server (kill -9), unless its files are locked by `keep_down`."""
        if server not in self._locked:
            await self.force_kill(server)

    async def force_kill(self, server: int) -> None:
        """Kill a server, also while its files are locked."""
        self.signal(server, signal.SIGKILL)
        process = self.processes.pop(server, None)
        if process:
            await process.wait()
            self.counts["kills"] += 1

    def signal(self, server: int, number: signal.Signals) -> None:
        if server in self.processes:
            with suppress(ProcessLookupError):
                self.processes[server].send_signal(number)

    # State of the servers

    async def ask(self, server: int, path: str, timeout_s: float, **fields: object) -> dict[str, Any] | None:
        """Return the response of a server, None if it does not answer or refuses the request."""
        try:
            async with asyncio.timeout(timeout_s):
                return await self.call(server, path, fields)
        except RefusedError, UnknownOutcomeError, TimeoutError:
            return None

    async def ask_all(self, path: str) -> list[dict[str, Any] | None]:
        return [await self.ask(server, path, self.request_timeout_s) for server in range(self.servers)]

    async def leases(self) -> list[Any]:
        """Return the leases of all servers, with a placeholder for each server that does not answer."""
        leases: list[Any] = []
        for response in await self.ask_all("lease/leases"):
            leases += ["unknown"] if response is None else response.get("leases", ())
        return leases

    async def different_indexes(self) -> dict[str, int | None]:
        """Return each server's applied index (None without an answer), or an empty dict if all indexes are equal."""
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
        return [path.read_bytes() for path in sorted(self.directory.glob("*.trace"))]

    async def replace(self, server: int, member: str) -> None:
        """Replace a server that is down by a new member with an empty disk. Retry while other faults prevent it."""
        url = local_url(self._peer_ports[server])
        while True:
            # A request without a response may have taken effect, so only the list of members shows the remaining steps.
            leader = await self.leader()
            listed = None if leader is None else await self.ask(leader, "cluster/member/list", 2)
            if leader is not None and listed:
                if any(record["ID"] == member for record in listed["members"]):
                    await self.ask(leader, "cluster/member/remove", self.request_timeout_s, ID=member)
                elif not any(url in record["peerURLs"] for record in listed["members"]):
                    await self.ask(leader, "cluster/member/add", self.request_timeout_s, peerURLs=[url])
                else:
                    break
            await asyncio.sleep(POLL_INTERVAL_S)
        shutil.rmtree(self.data_of(server))
        self._replacements[server] += 1
        self.counts["replaced servers"] += 1

    # Faults

    def set_lasting_cut(self, cut: Collection[Link]) -> None:
        for link, proxy in self.proxies.items():
            proxy.has_lasting_cut = link in cut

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
        await self._kinds[fault.kind].inject(self, fault.aimed(leader, self.servers))

    async def heal(self) -> None:
        """End all faults, and start all servers."""
        for proxy in self.proxies.values():
            proxy.heal()
        for server in range(self.servers):
            self.disks[server].free()
            self.signal(server, signal.SIGCONT)
            self.may_stop.discard(server)
            await self.start(server)


def tail_of(log: Path) -> str:
    return "\n".join(log.read_text(encoding="utf-8", errors="replace").splitlines()[-3:])
