"""A large SQLite database is sent to a new node: how long it takes, the memory of each process, and the elections.

    python -m benchmarks.large_machine [--megabytes 2000]

It needs ten times that size on the disk.
"""

import argparse
import resource
import sys
import time
from concurrent.futures import Executor, ProcessPoolExecutor
from contextlib import ExitStack
from multiprocessing import get_context
from tempfile import TemporaryDirectory
from typing import Any

from examples.replicated_sqlite import Database
from raftserver.node import BlockingNode, Limits
from raftserver.torture.processes.ports import free_ports

nodes: list[BlockingNode[Database]] = []
"""The one node of a worker process."""


def start(name: str, peers: dict[str, str], directory: str, entries: int) -> None:
    limits = Limits(snapshot_entries=entries, catch_up_entries=10)
    nodes.append(BlockingNode.start(Database, name, peers, f"{directory}/{name}", join=name == "d", limits=limits))


def call(method: str, *arguments: object) -> Any:
    return getattr(nodes[0], method)(*arguments)


def count_rows() -> int:
    return nodes[0].read(lambda database: database.query("select count(*) from t"))[0][0]


def is_compacted() -> bool:
    return bool(nodes[0]._node.driver.state.log.snapshot.last_included_index)


def peak_mib() -> float:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)


def measure(processes: dict[str, Executor], directory: str, megabytes: int) -> None:
    def at(name: str, *work: Any) -> Any:
        return processes[name].submit(*work).result()

    urls = {name: f"http://127.0.0.1:{port}" for name, port in zip("abcd", free_ports(4), strict=True)}
    for name in "abc":
        at(name, start, name, {each: urls[each] for each in "abc"}, directory, megabytes + 10)
    at("a", call, "propose", "create table t (content)")
    first_term = at("a", call, "status").term
    for _ in range(megabytes):
        at("a", call, "propose", "insert into t values (zeroblob(1000000))")
    while not all(at(name, is_compacted) for name in "abc"):
        at("a", call, "propose", "select 1")
        time.sleep(0.1)
    term = at("a", call, "status").term
    at("a", call, "add_member", urls["d"])
    began = time.monotonic()
    at("d", start, "d", urls, directory, megabytes + 10)
    joined = processes["d"].submit(call, "wait_joined")
    slowest_s = 0.0
    while not joined.done():
        proposed = time.monotonic()
        at("a", call, "propose", "select 1")
        slowest_s = max(slowest_s, time.monotonic() - proposed)
        time.sleep(0.1)
    print(f"{at('d', count_rows):,} MB reached the new node in {time.monotonic() - began:.0f} s")
    print(f"the slowest command meanwhile took {slowest_s:.2f} s")
    print(f"new terms: {term - first_term} while filling, {at('a', call, 'status').term - term} during the transfer")
    print("peak memory:", ", ".join(f"{name} {at(name, peak_mib):.0f} MiB" for name in "abcd"))


def main() -> None:
    """Measure one transfer."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=2_000)
    megabytes = parser.parse_args().megabytes
    with TemporaryDirectory() as directory, ExitStack() as stack:
        processes = {name: stack.enter_context(ProcessPoolExecutor(1, get_context("spawn"))) for name in "abcd"}
        measure(dict(processes), directory, megabytes)


if __name__ == "__main__":
    main()
