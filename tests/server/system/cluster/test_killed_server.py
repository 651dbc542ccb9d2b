"""Kill a server repeatedly while clients write, and damage its log: no acknowledged write is lost.

The environment variable KILLS sets the number of iterations.
"""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

import pytest

from tests.server.node.storage.test_killed import DAMAGES
from tests.server.system.cluster.processes import MAX_WAIT_S, Running, running
from tests.support.sizes import sized

KILLS = int(os.environ.get("KILLS", sized(5, 200)))
WRITERS = 4
KEYS = 20
OPTIONS = ("--snapshot-count", "40", "--election-timeout", "100", "--heartbeat-interval", "10")

TAILS: list[Callable[[bytes, Random], bytes]] = [*DAMAGES, lambda content, _: content]
"""Changes to the end of the log."""

Acknowledged = dict[str, int]
"""The greatest acknowledged number of each key."""


def write_until_killed(cluster: Running, writer: int, acknowledged: Acknowledged) -> None:
    """Write increasing numbers to the keys of this writer."""
    number = max((number for key, number in acknowledged.items() if key.startswith(f"{writer}/")), default=0)
    while True:
        number += 1
        key = f"{writer}/{number % KEYS}"
        try:
            cluster.client(0).put(key, str(number))
        except OSError:
            return
        acknowledged[key] = number


def wait_for_writes(acknowledged: Acknowledged) -> None:
    """Wait until another write is acknowledged."""
    before = dict(acknowledged)
    deadline = time.monotonic() + MAX_WAIT_S
    while acknowledged == before:
        assert time.monotonic() < deadline
        time.sleep(0.01)


def is_up(cluster: Running) -> bool:
    """Wait until the server works or has exited; return whether it works."""
    deadline = time.monotonic() + MAX_WAIT_S
    while cluster.servers[0].process.poll() is None and time.monotonic() < deadline:
        try:
            if cluster.client(0).status().get("leader"):
                return True
        except OSError:
            time.sleep(0.01)
    return False


def restarts(cluster: Running, log: Path) -> bool:
    """Restart the server; return whether it works. Otherwise it must name the damaged file."""
    cluster.restart(0)
    if is_up(cluster):
        return True
    assert cluster.exit_code(0) == 2
    assert str(cluster.logs(0)[-1]["msg"]).startswith(f"{log} is damaged at offset ")
    return False


@pytest.mark.slow
def test_kill_a_server_in_a_loop(tmp_path: Path) -> None:
    random = Random(KILLS)
    refused = 0
    acknowledged: Acknowledged = {}
    with running(tmp_path, servers=1, options=OPTIONS) as cluster:
        for number in range(KILLS):
            with ThreadPoolExecutor(WRITERS) as threads:
                for writer in range(WRITERS):
                    threads.submit(write_until_killed, cluster, writer, acknowledged)
                wait_for_writes(acknowledged)
                time.sleep(random.uniform(0, 0.2))
                cluster.kill(0)
            log = max((tmp_path / cluster.servers[0].name / "wal").glob("*.wal"))
            content = log.read_bytes()
            log.write_bytes(TAILS[number % len(TAILS)](content, random))
            if not restarts(cluster, log):
                refused += 1
                log.write_bytes(content)
                assert restarts(cluster, log), "the undamaged file must be accepted"
            found = cluster.client(0).all_keys()
            lost = {key: number for key, number in acknowledged.items() if int(found.get(key, 0)) < number}
            assert not lost
    assert refused < KILLS, "garbage after the end must not be refused"
    assert refused or KILLS < 20, "damaged fsynced records must be refused"
