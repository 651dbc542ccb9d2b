"""`raftproof` where neither `raftserver` nor its dependencies are installed."""

import subprocess
import sys

import pytest

from raftproof.cli.catalogue import RAFTPROOF
from raftproof.common.version import __version__

PROGRAM = """
import sys

SERVER = {"raftserver", "prometheus_client", "structlog"}
SERVER |= {"sortedcontainers", "h11", "hpack", "google", "yaml", "wsproto"}

class Missing:
    def find_spec(self, name, path=None, target=None):
        if name.split(".")[0] in SERVER:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)

sys.meta_path.insert(0, Missing())
from raftproof.cli.main import main
codes = [main(command.split()) for command in sys.argv[1:]]
print(*sorted(name.removeprefix("raftproof.cli.") for name in sys.modules if name.startswith("raftproof.cli.")))
sys.exit(codes[0] if len(set(codes)) == 1 else f"different exit codes: {codes}")
"""
"""Runs commands without the server, then tells which modules of the command line were loaded."""


def run(*commands: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-c", PROGRAM, *commands], capture_output=True, text=True, check=False)


def test_help_lists_all_commands() -> None:
    done = run("--help")
    assert (done.returncode, done.stderr) == (0, "")
    listed = [line.split("  ")[1] for line in done.stdout.splitlines() if line.startswith("  ")]
    assert set(RAFTPROOF.commands) <= set(listed)


def test_the_version_loads_no_command() -> None:
    done = run("--version", "--version check", "--version torture")
    assert (done.returncode, done.stderr) == (0, "")
    *versions, loaded = done.stdout.splitlines()
    assert versions == [f"raftproof {__version__}"] * 3
    assert loaded.split() == [
        "catalogue",
        "control_characters",
        "exit_codes",
        "help",
        "main",
        "option_records",
        "program",
    ]


def test_a_mistyped_command_is_one_line() -> None:
    done = run("chekc")
    assert done.returncode == 2
    assert done.stderr.startswith("raftproof: unknown command 'chekc': did you mean 'check'?")
    assert done.stderr.count("\n") == 1


@pytest.mark.slow
def test_help_of_a_command_needs_no_server() -> None:
    done = run(*(f"{name} --help" for name in RAFTPROOF.commands))
    assert (done.returncode, done.stderr) == (0, "")
    usages = [line.split()[2] for line in done.stdout.splitlines() if line.startswith("Usage: raftproof ")]
    assert usages == [name.split()[0] for name in RAFTPROOF.commands]


@pytest.mark.slow
def test_a_command_is_loaded_alone() -> None:
    done = run("spec")
    assert done.returncode == 0
    loaded = done.stdout.splitlines()[-1].split()
    modules = {command.function.rpartition(".")[0] for command in RAFTPROOF.commands.values()}
    assert modules.intersection(loaded) == {"prove.spec"}


@pytest.mark.slow
def test_the_proofs_and_forecasts_need_no_server() -> None:
    done = run("prove --help", "fault-tolerance --servers 3 --down 2 --pre-vote --runs 1")
    assert done.returncode == 0, done.stderr
