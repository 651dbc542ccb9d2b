"""The CPU cost of a commit with a short and a long log, and with and without the comparison of replicas.

Each cluster has three nodes in this process. The two sides of a ratio take turns, so other load affects them alike.

    python -m benchmarks.commits
"""

import argparse
import asyncio
import logging
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.counters.with_raftserver import Counter

from raftimpl.core.types import Entry, Persist
from raftserver.node import Limits, Node
from raftserver.node.bootstrap import configuration_for
from raftserver.node.storage.data_dir import DataDir
from raftserver.torture.processes.ports import free_ports

COMMITS_PER_TURN = 10


class RecordCounter(Counter):
    """A counter whose results are dicts, which take longer to put into canonical form."""

    def apply(self, amount: int) -> Any:
        return {"ok": True, "value": super().apply(amount), "unit": "cents"}


@asynccontextmanager
async def leader_of(machine: type, entries: int = 1, compares: bool = True) -> AsyncIterator[Node[Any]]:
    """Run a cluster whose logs begin with a number of entries, and yield its leader."""
    peers = {name: f"http://127.0.0.1:{port}" for name, port in zip("abc", free_ports(3), strict=True)}
    async with AsyncExitStack() as stack:
        root = Path(stack.enter_context(TemporaryDirectory()))
        nodes = []
        for name in peers:
            members = configuration_for(name, peers, root / name).members
            with closing(DataDir.create_or_open(root / name, members)) as directory:
                directory.append(Persist(1, None, 1, (Entry(1),) * entries))
                await directory.sync()
                directory.record_commit(entries)
            node = await Node.start(machine, name, peers, root / name, limits=Limits(snapshot_entries=10**6))
            stack.push_async_callback(node.stop, transfer=False)
            nodes.append(node)
            if not compares:
                node.driver.replica._compares_results = False
                node.driver.transport.accepts_report = lambda _: False
        await asyncio.gather(*(node.read() for node in nodes))
        yield next(node for node in nodes if node.leadership.is_leader)


async def cpu_seconds(node: Node[Any], clients: int) -> float:
    """Return the CPU time of all nodes for one turn."""

    async def client() -> None:
        for _ in range(COMMITS_PER_TURN):
            await node.propose(1)

    began = time.process_time()
    await asyncio.gather(*(client() for _ in range(clients)))
    await node.read()  # lets the followers finish
    return time.process_time() - began


async def cost_ratio(node: Node[Any], baseline: Node[Any], clients: int, turns: int) -> float:
    """Return the median ratio between the costs of two clusters."""
    return median([await cpu_seconds(node, clients) / await cpu_seconds(baseline, clients) for _ in range(turns)])


async def main() -> None:
    """Print the ratios."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--turns", type=int, default=40, help="the measurements of each ratio")
    turns = parser.parse_args().turns
    async with leader_of(Counter, 200_000) as long, leader_of(Counter, 1_000) as short:
        print(f"a commit at 200,000 entries costs {await cost_ratio(long, short, 1, turns):.2f} times one at 1,000")
    for machine, results in ((Counter, "numbers"), (RecordCounter, "dicts")):
        async with leader_of(machine) as compared, leader_of(machine, compares=False) as plain:
            for clients in (1, 64, 1_000):
                lost = 1 - 1 / await cost_ratio(compared, plain, clients, turns)
                print(f"comparing {results} with {clients:,} clients costs {lost:.1%} of the throughput", flush=True)


if __name__ == "__main__":
    logging.disable()
    asyncio.run(main())
