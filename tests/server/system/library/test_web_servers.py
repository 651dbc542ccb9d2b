"""The recipes for FastAPI, Flask and Django, under their real servers."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest

from raftserver.torture.processes.ports import free_ports
from tests.conftest import ROOT

DJANGO_SETTINGS = "--settings=examples.with_django.settings"

SERVERS = {
    "django": "gunicorn --workers 1 --threads 16 examples.with_django.wsgi --bind 127.0.0.1:{port}",
    "runserver": "django runserver {port} --noreload " + DJANGO_SETTINGS,
    "fastapi": "uvicorn examples.with_fastapi:app --port {port}",
    "gunicorn": "gunicorn --workers 1 --threads 16 examples.with_gunicorn:app --bind 127.0.0.1:{port}",
}


def request(port: int, path: str, method: str = "GET", headers: dict[str, str] | None = None) -> tuple[int, str]:
    connection = HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        connection.request(method, path, headers=headers or {})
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


def environment_of(name: str, peers: dict[str, str], directory: Path) -> dict[str, str]:
    path = os.pathsep.join([str(ROOT), *sys.path])
    return os.environ | {"NODE": name, "PEERS": json.dumps(peers), "PYTHONPATH": path, "HOME": str(directory)}


@contextmanager
def serving(command: str, name: str, peers: dict[str, str], directory: Path) -> Iterator[int]:
    """Yield the port for HTTP. The server's log is in the file `log`."""
    (port,) = free_ports(1)
    environment = environment_of(name, peers, directory)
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


@pytest.mark.slow
def test_a_cluster_of_both_is_ready_with_a_majority_and_stops_cleanly(tmp_path: Path) -> None:
    peers = peers_for("abc")
    with serving(SERVERS["fastapi"], "a", peers, tmp_path) as a:
        wait_for(a, "/live")
        assert request(a, "/ready")[0] == 503
        with serving(SERVERS["gunicorn"], "b", peers, tmp_path) as b:
            wait_for(b, "/ready")
            for job, issuer in (("wash", a), ("cook", b)):
                headers = {"Idempotency-Key": request(issuer, "/request-ids", "POST")[1]}
                assert [request(port, f"/jobs/{job}", "POST", headers) for port in (a, b)] == [(200, f'"{job}"')] * 2
                assert request(issuer, "/jobs/other", "POST", headers)[0] == 422
            assert [json.loads(request(port, "/jobs")[1]) for port in (a, b)] == [["wash", "cook"]] * 2
            assert "raft_is_ready 1.0" in request(a, "/metrics")[1]
        wait_for(a, "/ready", 503)
        assert request(a, "/live")[0] == 200
    assert "Traceback" not in (tmp_path / "log").read_text(encoding="utf-8")


@pytest.mark.slow
def test_with_preload_requests_are_refused_and_do_not_hang(tmp_path: Path) -> None:
    with serving(f"{SERVERS['gunicorn']} --preload", "a", peers_for("a"), tmp_path) as port:
        assert "start the node after the fork" in wait_for(port, "/live", 500)
        assert request(port, "/jobs/wash", "POST")[0] == 503


@pytest.mark.slow
def test_django_starts_its_node_without_a_request_and_management_commands_start_none(tmp_path: Path) -> None:
    peers = peers_for("abc")
    with (
        serving(SERVERS["django"], "a", peers, tmp_path) as a,
        serving(SERVERS["runserver"], "b", peers, tmp_path) as b,
    ):
        wait_for(a, "/ready")  # this needs the vote of b, which has not had a request
        assert wait_for(b, "/accounts") == "{}"
        for command in ("check", "migrate"):
            arguments = [sys.executable, "-m", "django", command, DJANGO_SETTINGS]
            subprocess.run(arguments, cwd=tmp_path, env=environment_of("a", peers, tmp_path), check=True)
        headers = {"Idempotency-Key": request(b, "/request-ids", "POST")[1]}
        for port in (a, b):
            assert request(port, "/accounts/ann/deposit/5", "POST", headers) == (200, '{"ann": 5}')
        assert request(a, "/accounts/ann/deposit/5", "POST", {"Idempotency-Key": "made up"})[0] == 400
        for cents in (2**63 - 1, 2**63, 2**64):
            assert request(a, f"/accounts/ann/deposit/{cents}", "POST")[0] == 400
        assert [request(port, "/accounts") for port in (a, b)] == [(200, '{"ann": 5}')] * 2
    assert "Traceback" not in (tmp_path / "log").read_text(encoding="utf-8")


@pytest.mark.slow
def test_django_closes_its_database_when_gunicorn_stops(tmp_path: Path) -> None:
    with serving(SERVERS["django"], "a", peers_for("a"), tmp_path) as port:
        wait_for(port, "/ready")
        assert request(port, "/accounts/ann/deposit/5", "POST") == (200, '{"ann": 5}')
    assert "Traceback" not in (tmp_path / "log").read_text(encoding="utf-8")
    assert [file.name for file in (tmp_path / "a.data/machine").iterdir()] == ["database"]
