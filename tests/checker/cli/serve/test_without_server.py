"""The program where the extra `server` is not installed."""

import subprocess
import sys

import pytest

from raftproof.cli.catalogue import COMMANDS
from raftproof.common.version import __version__

PROGRAM = """
import sys

EXTRA = {"sortedcontainers", "h11", "hpack", "google", "yaml", "wsproto"}

class Missing:
    def find_spec(self, name, path=None, target=None):
        if name.split(".")[0] in EXTRA:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)

sys.meta_path.insert(0, Missing())
from raftproof.cli.main import main
codes = [main(command.split()) for command in sys.argv[1:]]
print(*sorted(name.removeprefix("raftproof.cli.") for name in sys.modules if name.startswith("raftproof.cli.")))
sys.exit(codes[0] if len(set(codes)) == 1 else f"different exit codes: {codes}")
"""
"""Runs commands without what the extra installs, then tells which modules of the command line were loaded."""


def run(*commands: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-c", PROGRAM, *commands], capture_output=True, text=True, check=False)


def test_help_lists_all_commands() -> None:
    done = run("--help")
    assert (done.returncode, done.stderr) == (0, "")
    listed = [line.split("  ")[1] for line in done.stdout.splitlines() if line.startswith("  ")]
    assert set(COMMANDS) <= set(listed)


def test_the_version_loads_no_command() -> None:
    done = run("--version", "--version check", "--version torture")
    assert (done.returncode, done.stderr) == (0, "")
    *versions, loaded = done.stdout.splitlines()
    assert versions == [f"raftproof {__version__}"] * 3
    assert loaded.split() == ["catalogue", "control_characters", "exit_codes", "help", "main", "option_records"]


def test_a_mistyped_command_is_one_line() -> None:
    done = run("chekc")
    assert done.returncode == 2
    assert done.stderr.startswith("raftproof: unknown command 'chekc': did you mean 'check'?")
    assert done.stderr.count("\n") == 1


@pytest.mark.slow
def test_commands_that_need_the_extra_say_how_to_install_it() -> None:
    done = run("torture", "torture --simulated", "serve", "cluster", "snapshot status backup.db", "data inspect a")
    assert done.returncode == 2
    errors = done.stderr.splitlines()
    assert len(errors) == 6
    for error in errors:
        assert error.startswith("raftproof: a running server needs the extra 'server'")
        assert error.endswith(": in your clone of raftproof, run pip install '.[server]'")


@pytest.mark.slow
def test_help_of_a_command_needs_no_extra() -> None:
    done = run("torture --help", "serve --help", "cluster --help")
    assert (done.returncode, done.stderr) == (0, "")
    usages = [line.split()[2] for line in done.stdout.splitlines() if line.startswith("Usage: raftproof ")]
    assert usages == ["torture", "serve", "cluster"]


@pytest.mark.slow
def test_a_command_is_loaded_alone() -> None:
    done = run("spec")
    assert done.returncode == 0
    loaded = done.stdout.splitlines()[-1].split()
    modules = {command.function.rpartition(".")[0] for command in COMMANDS.values()}
    assert modules.intersection(loaded) == {"prove.spec"}


@pytest.mark.slow
def test_commands_that_use_the_code_of_the_library_need_no_extra() -> None:
    done = run("prove --help", "fault-tolerance --servers 3 --down 2 --pre-vote --runs 1")
    assert done.returncode == 0, done.stderr
