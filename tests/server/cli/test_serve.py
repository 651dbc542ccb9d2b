"""`raftserver serve` as a process."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from raftserver.cli.main import main
from raftserver.etcd.server import process


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_server_that_is_still_loading_ends_as_asked(number: signal.Signals, tmp_path: Path) -> None:
    """The signal arrives before any module of the server is loaded."""
    program = (
        "import os, sys; from raftserver.cli.main import main; sys.argv = ['raftserver', 'serve'];"
        f"main.__globals__['has_extra'] = lambda: os.kill(os.getpid(), {int(number)}); sys.exit(main())"
    )
    assert subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=False).returncode == 0


@pytest.mark.parametrize("prefix", ["", "peer-"])
@pytest.mark.parametrize("is_in_file", [False, True])
def test_a_file_does_not_silently_drop_the_authority_of_a_variable(
    prefix: str, is_in_file: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(process, "run", lambda _: 0)
    monkeypatch.setenv(f"ETCD_{prefix}trusted-ca-file".upper().replace("-", "_"), "ca.crt")
    file = tmp_path / "config"
    kinds = ["cert", "key", "trusted-ca"] if is_in_file else ["cert", "key"]
    lines = [f"{prefix}{kind}-file: {file}" for kind in kinds]
    file.write_text("\n".join([*lines, f"listen-{prefix or 'client-'}urls: https://localhost:1"]))
    assert main(["serve", "--config-file", str(file)]) == (0 if is_in_file else 2)
    assert (f"set {prefix}trusted-ca-file in the file" in capsys.readouterr().err) != is_in_file


@pytest.mark.parametrize("source", ["argument", "variable", "file"])
def test_the_option_rules_selects_the_design(source: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rules = "tests.server.node.test_designs:Own"
    started = []
    monkeypatch.setattr(process, "run", lambda configuration: started.append(configuration.of_node.design.title) or 0)
    monkeypatch.setenv("ETCD_RULES", rules if source == "variable" else "")
    file = tmp_path / "config"
    file.write_text(f"rules: {rules}")
    arguments = {"argument": ["--rules", rules], "variable": [], "file": ["--config-file", str(file)]}
    assert (main(["serve", *arguments[source]]), started) == (0, ["Own"])


@pytest.mark.parametrize("command", ["serve", "cluster", "torture"])
@pytest.mark.parametrize(
    ("rules", "problem"),
    [("missing.py:Rules", "there is no file"), ("examples.designs.witness:Witness", "applies no commands")],
)
def test_unusable_rules_get_one_line(
    command: str, rules: str, problem: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([command, "--rules", rules]) == 2
    [line] = capsys.readouterr().err.splitlines()
    assert problem in line
