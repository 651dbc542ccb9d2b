"""A server that cannot reach the others."""

import time
from pathlib import Path

import pytest

from raftserver.launcher import launch
from raftserver.torture.processes.ports import free_ports
from tests.server.system.cluster.processes import MAX_WAIT_S, Running


@pytest.mark.slow
def test_an_isolated_server_keeps_its_term(tmp_path: Path) -> None:
    """It only asks whether it would win an election. So it disturbs nobody when it comes back."""
    client, *peers = free_ports(4)
    url = f"http://127.0.0.1:{client}"
    urls = [f"http://127.0.0.1:{port}" for port in peers]
    initial = ",".join(f"s{number}={url}" for number, url in enumerate(urls, 1))
    options = ("--name", "s1", "--data-dir", str(tmp_path / "s1"), "--listen-peer-urls", urls[0],
               "--listen-client-urls", url, "--initial-cluster", initial, "--election-timeout", "100",
               "--heartbeat-interval", "10")  # fmt: skip
    alone = Running([launch("s1", url, tmp_path / "s1.log", options)])
    try:
        deadline = time.monotonic() + MAX_WAIT_S
        roles: set[object] = set()
        while "pre-candidate" not in roles and time.monotonic() < deadline:
            roles = {record.get("role") for record in alone.logs(0)}
            time.sleep(0.05)
        assert {record["term"] for record in alone.logs(0) if "role" in record} == {0}
    finally:
        alone.kill(0)
