"""The servers that we start import nothing from the current folder."""

from pathlib import Path

from raftserver.launcher import launch
from tests.checker.cli.test_current_folder import trapped_folder

__all__ = ["trapped_folder"]  # a fixture


def test_the_servers_of_a_cluster(trapped_folder: Path) -> None:
    server = launch("s0", "", trapped_folder / "s0.log", ("--no-such-option",))
    server.process.wait()
    assert "unknown option" in server.exit_text()
