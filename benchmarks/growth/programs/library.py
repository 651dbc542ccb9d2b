"""Uses of the library: python -m benchmarks.growth.programs.library FUNCTION SIZE.

The nodes of a cluster share this process, so the figures are the sum of all nodes.
"""

import asyncio
import inspect
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

from benchmarks.growth.measure import free_ports

from examples.job_queue import JobQueue
from raftserver.node import BlockingNode, Node, restore_backup

CLIENTS = 100


def peers(names: str) -> dict[str, str]:
    return {name: f"http://127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)), strict=True)}


@asynccontextmanager
async def cluster(machine: Callable[[], Any], names: str = "abc") -> AsyncIterator[Node[Any]]:
    urls = peers(names)
    async with AsyncExitStack() as stack:
        nodes = [await stack.enter_async_context(await Node.start(machine, name, urls, name)) for name in names]
        yield nodes[0]


async def in_rounds(node: Node[Any], commands: list[Any], clients: int = CLIENTS, has_ids: bool = False) -> None:
    async def send(command: Any) -> None:
        await node.propose(command, request_id=await node.new_request_id() if has_ids else None)

    for first in range(0, len(commands), clients):
        await asyncio.gather(*map(send, commands[first : first + clients]))


async def propose(commands: int, clients: int = CLIENTS, has_ids: bool = False) -> None:
    async with cluster(JobQueue) as node:
        await in_rounds(node, [f"job {number}" for number in range(commands)], clients, has_ids)
        assert len((await node.read()).jobs) == commands


async def burst(commands: int) -> None:
    await propose(commands, clients=commands)


async def request_ids(commands: int) -> None:
    await propose(commands, has_ids=True)


def threads(commands: int) -> None:
    with BlockingNode.start(JobQueue, "a", peers("a"), "a") as node:
        for number in range(commands):
            node.propose("job")
            assert node.read(lambda queue: len(queue.jobs)) == number + 1


async def backup_restore(kilobytes: int) -> None:
    async with cluster(JobQueue, "a") as node:
        await in_rounds(node, ["j" * 1000] * kilobytes)
        await node.backup(Path("backup"))
    urls = peers("b")
    restore_backup(Path("backup"), "b", urls, "b")
    async with await Node.start(JobQueue, "b", urls, "b") as node:
        assert len((await node.read()).jobs) == kilobytes


async def sqlite(rows: int) -> None:
    from examples.replicated_sqlite import Database, Statement

    async with cluster(Database) as node:
        await node.propose("create table t (n)")
        await in_rounds(node, [Statement("insert into t values (?)", [number]) for number in range(rows)])
        assert await node.read(lambda database: database.query("select count(*) from t")) == [(rows,)]


def torture(runs: int) -> None:
    from raftserver.torture.state_machine import torture_machine

    assert runs == 0 or torture_machine(JobQueue, ["wash", "cook", None]).is_positive


if __name__ == "__main__":
    outcome = globals()[sys.argv[1]](int(sys.argv[2]))
    if inspect.iscoroutine(outcome):
        asyncio.run(outcome)
