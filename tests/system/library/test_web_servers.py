"""The recipes for FastAPI and gunicorn, under their real servers."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

from raftproof.torture.processes.ports import free_ports
from tests.conftest import ROOT

SERVERS = {
    "fastapi": "uvicorn examples.with_fastapi:app --port {port}",
    "gunicorn": "gunicorn --workers 1 --threads 16 examples.with_gunicorn:app --bind 127.0.0.1:{port}",
}


def request(port: int, path: str, method: str = "GET") -> tuple[int, str]:
    connection = HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def wait_for(port: int, path: str, status: int = 200) -> str:
    for _ in range(2_400):
        with suppress(ConnectionError):
            found, text = request(port, path)
            if found == status:
                return text
        time.sleep(0.05)
    raise AssertionError(f"{path} never gives {status}")


@contextmanager
def serving(command: str, name: str, peers: dict[str, str], directory: Path) -> Iterator[int]:
    """Yield the port for HTTP. The server's log is in the file `log`."""
    (port,) = free_ports(1)
    path = os.pathsep.join([str(ROOT), *sys.path])
    environment = os.environ | {"NODE": name, "PEERS": json.dumps(peers), "PYTHONPATH": path, "HOME": str(directory)}
    arguments = [sys.executable, "-m", *command.format(port=port).split()]
    with (
        (directory / "log").open("a") as log,
        subprocess.Popen(arguments, cwd=directory, env=environment, stdout=log, stderr=log) as server,
    ):
        try:
            yield port
        finally:
            server.terminate()


def peers_for(names: str) -> dict[str, str]:
    return {name: f"http://127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)), strict=True)}


def test_a_cluster_of_both_is_ready_with_a_majority_and_stops_cleanly(tmp_path: Path) -> None:
    peers = peers_for("abc")
    with serving(SERVERS["fastapi"], "a", peers, tmp_path) as a:
        wait_for(a, "/live")
        assert request(a, "/ready")[0] == 503
        with serving(SERVERS["gunicorn"], "b", peers, tmp_path) as b:
            wait_for(b, "/ready")
            assert request(a, "/jobs/wash", "POST") == (200, '"wash"')
            assert request(b, "/jobs/cook", "POST") == (200, '"cook"')
            assert [json.loads(request(port, "/jobs")[1]) for port in (a, b)] == [["wash", "cook"]] * 2
            assert "raft_has_leader 1.0" in request(a, "/metrics")[1]
        wait_for(a, "/ready", 503)
        assert request(a, "/live")[0] == 200
    assert "Traceback" not in (tmp_path / "log").read_text(encoding="utf-8")


def test_with_preload_requests_are_refused_and_do_not_hang(tmp_path: Path) -> None:
    with serving(f"{SERVERS['gunicorn']} --preload", "a", peers_for("a"), tmp_path) as port:
        assert "start the node after the fork" in wait_for(port, "/live", 500)
        assert request(port, "/jobs/wash", "POST")[0] == 503
