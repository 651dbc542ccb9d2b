"""A log that is blocked, slow or broken does not hold up a server."""

import json
import os
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest
import structlog

from raftserver.cli.main import main
from raftserver.common.json_logging import Stderr
from raftserver.common.net import log_queue
from raftserver.common.net.log_queue import LineWriter, LogQueue, count_lost_lines
from raftserver.etcd.server import process
from raftserver.etcd.server.config.options import configuration_of, options_of
from raftserver.torture.processes.ports import free_ports
from tests.server.etcd.api_server import http_request


@pytest.fixture(autouse=True)
def patient_exit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_queue, "DRAIN_TIMEOUT_S", 60)


class BlockedLog:
    """A queue whose thread is stuck in its first line until `read` is called."""

    def __init__(self) -> None:
        self._lines: list[str] = []
        self._is_stuck = threading.Event()
        self._is_read = threading.Event()
        self.queue = LogQueue(self._write, "s0")
        print("first", file=self.queue)
        self._is_stuck.wait()

    def _write(self, line: str) -> None:
        self._is_stuck.set()
        self._is_read.wait()
        self._lines.append(line)

    def read(self) -> list[str]:
        self._is_read.set()
        self.queue.finish()
        self.queue._thread.join()
        return self._lines


def test_a_full_queue_keeps_the_newest_lines_and_counts_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_queue, "MAX_QUEUED_CHARACTERS", 9)
    log = BlockedLog()
    monkeypatch.setattr(sys, "stderr", log.queue)
    for number in range(100):
        print(number, file=sys.stderr)
    first, gap, *rest = log.read()
    assert [first, *rest] == ["first", "97", "98", "99"]
    assert json.loads(gap)["lost"] == count_lost_lines() == 97


def test_the_exit_skips_to_the_last_line_however_long_it_is(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_queue, "DRAIN_TIMEOUT_S", 0)
    log = BlockedLog()
    error = "x" * 2 * log_queue.FINAL_CHARACTERS
    log.queue.write("earlier\n" * 1000 + error)
    log.queue.finish()
    _, gap, last = log.read()
    assert (json.loads(gap)["lost"], last) == (1000, error)


def test_the_log_continues_after_a_failed_write() -> None:
    lines = []

    def write(line: str) -> None:
        if line == "refused":
            raise OSError("the disk is full")
        lines.append(line)

    queue = LogQueue(write, "s0")
    queue.write("refused\naccepted\n")
    queue.finish()
    gap, last = lines
    assert (json.loads(gap)["lost"], last) == (1, "accepted")


def test_a_line_is_written_when_the_logger_returns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_queue, "FLUSH_ALLOWANCE_S", 60)
    lines: list[str] = []
    queue = LogQueue(lines.append, "s0")
    monkeypatch.setattr(sys, "stderr", queue)
    for count in range(1, 10):
        Stderr().info("a line")
        assert len(lines) == count
    queue.finish()


def test_all_lines_of_a_second_share_one_allowance(monkeypatch: pytest.MonkeyPatch) -> None:
    log = BlockedLog()
    elapsed = [0.0]
    with monkeypatch.context() as patch:
        patch.setattr(log_queue, "FLUSH_ALLOWANCE_S", 0.25)
        patch.setattr(log_queue, "monotonic", lambda: sum(elapsed))
        patch.setattr(log.queue._changed, "wait_for", lambda _, timeout: elapsed.append(timeout))
        for _ in range(2):
            for _ in range(10):
                print("a line", file=log.queue, flush=True)
            elapsed.append(1)
    log.read()
    assert elapsed == [0, 0.25, 1, 0.25, 1]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("space", "remains"), [(0, []), (3, ["cut"])])
def test_a_line_that_is_cut_short_does_not_run_into_the_next(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, restarts: bool, space: int, remains: list[str]
) -> None:
    path = tmp_path / "log"
    path.write_text("first\n")
    capacity = path.stat().st_size + space
    with path.open("ab", buffering=0) as file:

        def write_until_full(_: int, data: bytes) -> int:
            if file.tell() == capacity:
                raise OSError("the disk is full")
            return file.write(data[:space])

        write_line = LineWriter(file.fileno(), "utf-8")
        with monkeypatch.context() as patch:
            patch.setattr(os, "write", write_until_full)
            for line in ("cut short", "lost"):
                with pytest.raises(OSError, match="full"):
                    write_line(line)
        if restarts:
            write_line = LineWriter(file.fileno(), "utf-8")
        write_line("next")
        write_line("last")
    assert path.read_text().splitlines() == ["first", *remains, "next", "last"]


def test_other_output_and_an_unexpected_error_pass_through_the_queue(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    async def fail(*_: object) -> None:
        print(type(sys.stderr).__name__, "\x1b[2J", file=sys.stderr)
        raise KeyError("the cause")

    monkeypatch.setattr(process, "serve", fail)
    try:
        assert process.run(configuration_of(options_of({}, "the options"))) == 70
    finally:
        structlog.reset_defaults()
        structlog.contextvars.clear_contextvars()
    other, error = capfd.readouterr().err.splitlines()
    assert other.startswith("LogQueue")
    assert other.isprintable()
    assert "the cause" in json.loads(error)["trace"]


def test_a_process_without_stderr_can_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stderr", None)
    with log_queue.queued_stderr("s0"):
        Stderr().info("a line")


def test_ctrl_c_during_the_wait_for_the_log_writes_nothing_more(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    class InterruptedQueue(LogQueue):
        def finish(self) -> None:
            super().finish()
            raise KeyboardInterrupt

    monkeypatch.setattr(log_queue, "LogQueue", InterruptedQueue)
    monkeypatch.setattr(process, "configure", lambda *_, **__: None)
    monkeypatch.setattr(process, "serve_and_log_errors", lambda *_: 0)
    assert main(["serve"]) == process.EXIT_INTERRUPTED
    assert capfd.readouterr().err == ""


@pytest.mark.slow
@pytest.mark.parametrize("is_blocking", [True, False])
def test_a_server_with_a_full_pipe_serves_and_stops(tmp_path: Path, is_blocking: bool) -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with suppress(BlockingIOError):
        while True:
            os.write(writer, b"x")
    os.set_blocking(writer, is_blocking)
    client, peer = free_ports(2)
    urls = [f"--listen-client-urls=http://127.0.0.1:{client}", f"--listen-peer-urls=http://127.0.0.1:{peer}"]
    server = subprocess.Popen([sys.executable, "-m", "raftserver", "serve", *urls], cwd=tmp_path, stderr=writer)
    try:
        for _ in range(600):
            with suppress(OSError):
                http_request(client, "GET", "/livez")
                break
            time.sleep(0.1)
        assert http_request(client, "GET", "/livez") == (200, "ok\n")
        assert "raftproof_log_lines_lost_total 0" in http_request(client, "GET", "/metrics")[1]
        server.terminate()
        assert server.wait(60) == 0
    finally:
        server.kill()
        server.wait()
        os.close(reader)
        os.close(writer)
