"""Control characters in the server's files, logs and backups never reach the terminal."""

import json
from pathlib import Path

import pytest
import structlog

from raftserver.common import json_logging
from raftserver.node.configuration import Url, initial_members
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.files import Files
from tests.fuzz.test_control_characters import HOSTILE, Run, hostile_copies, run

__all__ = ["run"]  # a fixture


@pytest.mark.parametrize("content", [{HOSTILE: "x"}, {"name": HOSTILE, "log-level": HOSTILE}])
def test_configuration_files(content: dict[str, str], run: Run, tmp_path: Path) -> None:
    (tmp_path / "config").write_text(json.dumps(content))
    assert "FORGED" in run("serve", "--config-file", tmp_path / "config")


def test_data_directories(run: Run, tmp_path: Path) -> None:
    directory = tmp_path / HOSTILE.replace("/", "")
    members = initial_members("peers", {"s0": [Url("http", "a", 1)]}, "s0", "")
    DataDir.create_or_open(directory, members).close()
    (directory / "wal" / f"{directory.name}.wal").touch()
    identity = json.dumps(Files().read_json(directory / "identity", dict))
    for copy in hostile_copies(identity):
        Files().replace_json(directory / "identity", json.loads(copy))
        assert "FORGED" in run("data", "inspect", directory)
        run("data", "inspect", *[directory] * 4)
        run("data", "salvage", directory, f"{directory}.copy")


@pytest.mark.parametrize("is_configured", [True, False])
def test_logs(is_configured: bool, capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture) -> None:
    try:
        if is_configured:
            json_logging.configure("info")
        json_logging.logger.warning("refused", name=f"é{HOSTILE}")
    finally:
        structlog.reset_defaults()
    line = capsys.readouterr().err.removesuffix("\n") if is_configured else caplog.messages[-1]
    assert line.isprintable()
    assert "é" in line
    assert not is_configured or json.loads(line)["name"] == f"é{HOSTILE}"


def test_backups(run: Run, tmp_path: Path) -> None:
    file = tmp_path / HOSTILE.replace("/", "")
    file.write_text(HOSTILE)
    assert "FORGED" in run("snapshot", "status", file)
