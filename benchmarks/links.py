"""Replication over slow links, against etcd's: time and bytes. Needs Go, like benchmarks.cluster.

python -m benchmarks.links thin-link    a follower at 20 Mbit/s, 20 ms away, has missed 10 MB, and writes go on
python -m benchmarks.links delay        20 ms in each direction between all servers; puts of 1,000 bytes
python -m benchmarks.links slow-learner small puts while a new member, at 20 Mbit/s, replays 60 values of 1 MB
"""

import argparse
import asyncio
import base64
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from math import ceil
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from threading import Thread
from typing import NamedTuple

from benchmarks.cluster import load
from tests.server.system.differential import systems
from tests.server.system.differential.systems import SYSTEMS, Member, Server, post

DELAY_S = 0.02
THIN_BYTES_PER_S = 2.5e6
MISSED_PUTS = 1_000
VALUE_BYTES = 10_000
LARGE_PUTS = 60
LARGE_VALUE_BYTES = 1_000_000
MAX_LAG = 10
"""A follower has caught up when it is at most this many revisions behind."""

MAX_CATCH_UP_S = 100

LOADS = {
    "1 client of the leader": (1, 1, 100),
    "16 clients of the leader": (1, 16, 1_000),
    "63 clients of all": (3, 63, 4_000),
}
"""The servers that get the puts, the clients, and the puts."""


class Links:
    """A proxy before each peer port. If `far` has addresses, only that server's links are slow and counted."""

    def __init__(self) -> None:
        self.far: tuple[str, ...] = ()
        self.bytes_per_s = float("inf")
        self.bytes = 0
        self._free_at = {False: 0.0, True: 0.0}
        self._loop = asyncio.new_event_loop()
        Thread(target=self._loop.run_forever, daemon=True).start()

    def forward(self, address: str, port: int) -> None:
        serving = asyncio.start_server(lambda *ends: self._connect(address, port, *ends), *address.split(":"))
        asyncio.run_coroutine_threadsafe(serving, self._loop).result()

    async def _connect(self, to: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            first = await reader.read(1 << 16)  # both systems name the sender's address in their first bytes
            back, on = await asyncio.open_connection("127.0.0.1", port)
            is_slow = not self.far or to in self.far or any(address.encode() in first for address in self.far)
            is_inward = to in self.far
            await asyncio.gather(
                self._pump(reader, on, is_slow, is_inward, first), self._pump(back, writer, is_slow, not is_inward)
            )
        writer.close()

    async def _pump(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_slow: bool, way: bool, data: bytes = b""
    ) -> None:
        def write(piece: bytes) -> None:
            if not writer.is_closing():
                writer.write(piece)

        with suppress(OSError):
            while data := data or await reader.read(1 << 16):
                if is_slow:
                    self.bytes += len(data)
                    self._free_at[way] = max(self._free_at[way], self._loop.time()) + len(data) / self.bytes_per_s
                    await asyncio.sleep(self._free_at[way] - self._loop.time())
                self._loop.call_later(DELAY_S * is_slow, write, data)
                data = b""
        await asyncio.sleep(2 * DELAY_S)
        writer.close()


def behind_link(links: Links, server: Server) -> Server:
    """Return a server that listens on another peer port, to which a link forwards its public one."""
    [port] = systems.free_ports(1)
    links.forward(server.peer, port)
    command = [word for word in server.command if not word.startswith("--listen-peer-urls")]
    return server._replace(command=[*command, f"--listen-peer-urls=http://127.0.0.1:{port}"])


@contextmanager
def behind(links: Links, system: str) -> Iterator[tuple[Sequence[Member], dict[str, Server]]]:
    """Run a cluster whose servers reach each other through the links. Yield its members, the leader first."""
    places = systems.names_and_places(3)
    peers = {name: peer for name, _, peer in places}
    with TemporaryDirectory() as directory:
        servers = {}
        for place in places:
            server = behind_link(links, systems.server_at(place, systems.program_of(system), peers, Path(directory)))
            servers[server.name] = server
        with systems.started(list(servers.values()), Path(directory)) as cluster:
            yield cluster.members, servers


class Cost(NamedTuple):
    """A measurement: its time, and the bytes on the slow links."""

    seconds: float
    bytes: float


def put(member: Member, value_bytes: int = VALUE_BYTES) -> int:
    """Put a value; return the revision."""
    value = base64.b64encode(bytes(value_bytes)).decode()
    return int(post(member.client, "/v3/kv/put", {"key": "a2V5", "value": value})["header"]["revision"])


def revision(member: Member) -> int:
    with suppress(OSError):
        return int(post(member.client, "/v3/maintenance/status", {}, timeout_s=0.1)["header"]["revision"])
    return 0


def thin_link(system: str, scale: float) -> dict[str, Cost]:
    links = Links()
    with behind(links, system) as ((leader, _, far), servers):
        links.far = (far.peer, far.client)
        links.bytes_per_s = THIN_BYTES_PER_S
        subprocess.run(["kill", "-9", str(far.pid)], check=True)
        load([leader], 16, ceil(scale * MISSED_PUTS), VALUE_BYTES)
        before = links.bytes
        began = time.monotonic()
        with subprocess.Popen(servers[far.name].command, stderr=subprocess.DEVNULL) as again:
            try:
                while put(leader) - revision(far) > MAX_LAG:
                    if time.monotonic() - began > MAX_CATCH_UP_S:
                        raise SystemExit(f"{system} has not caught up in {MAX_CATCH_UP_S} s")
                    time.sleep(0.1)
                return {"catching up": Cost(time.monotonic() - began, links.bytes - before)}
            finally:
                again.kill()


def delay(system: str, scale: float) -> dict[str, Cost]:
    links = Links()
    costs = {}
    with behind(links, system) as (members, _):
        for name, (servers, clients, puts) in LOADS.items():
            before = links.bytes
            stats = load(members[:servers], clients, ceil(scale * puts), 1_000)
            costs[name] = Cost(stats.puts / stats.puts_per_second, links.bytes - before)
    return costs


def slow_learner(scale: float) -> str:
    """Return a line with the median time of a small put, before and while a new member catches up.

    etcd is not measured, because its learner fetches entries over its own connection, which would bypass the link.
    """
    links = Links()
    links.bytes_per_s = THIN_BYTES_PER_S
    program = systems.program_of("raftproof")
    first, second = systems.names_and_places(2)
    peers = {name: peer for name, _, peer in (first, second)}
    with TemporaryDirectory() as directory:
        founder = systems.server_at(first, program, {first[0]: first[2]}, Path(directory))
        joiner = behind_link(links, systems.server_at(second, program, peers, Path(directory)))
        with systems.started([founder], Path(directory)) as cluster:
            [leader] = cluster.members
            last_large = max(put(leader, LARGE_VALUE_BYTES) for _ in range(ceil(scale * LARGE_PUTS)))
            alone = [small_put_s(leader) for _ in range(200)]
            post(leader.client, "/v3/cluster/member/add", {"peerURLs": [f"http://{joiner.peer}"]})
            began = time.monotonic()
            during = []
            with subprocess.Popen(
                [*joiner.command, "--initial-cluster-state=existing"], stderr=subprocess.DEVNULL
            ) as new:
                try:
                    while revision(Member(0, joiner.name, joiner.client, joiner.peer)) < last_large:
                        if time.monotonic() - began > MAX_CATCH_UP_S:
                            raise SystemExit(f"the learner has not caught up in {MAX_CATCH_UP_S} s")
                        during += [small_put_s(leader) for _ in range(20)]
                finally:
                    new.kill()
    return (
        f"{1000 * median(alone):.1f} ms alone, {1000 * median(during):.1f} ms with the learner:"
        f" {median(during) / median(alone):.2f} times as long (slowest {1000 * max(during):.0f} ms);"
        f" the learner took {time.monotonic() - began:.0f} s"
    )


def small_put_s(member: Member) -> float:
    time.sleep(0.01)
    began = time.monotonic()
    put(member, 20)
    return time.monotonic() - began


def main() -> None:
    """Measure a scenario on both systems, and print the ratios."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    scenarios = {"thin-link": thin_link, "delay": delay}
    parser.add_argument("scenario", choices=[*scenarios, "slow-learner"])
    parser.add_argument("--scale", type=float, default=1, help="a factor for the number of puts")
    options = parser.parse_args()
    if options.scenario == "slow-learner":
        print(slow_learner(options.scale))
        return
    etcd, ours = (scenarios[options.scenario](system, options.scale) for system in SYSTEMS)
    for name, cost in ours.items():
        peer = etcd[name]
        print(
            f"{name}: {cost.seconds:.1f} s and {cost.bytes / 1e6:.1f} MB; etcd {peer.seconds:.1f} s and "
            f"{peer.bytes / 1e6:.1f} MB: {cost.seconds / peer.seconds:.2f} times its time, "
            f"{cost.bytes / peer.bytes:.2f} times its bytes"
        )


if __name__ == "__main__":
    main()
