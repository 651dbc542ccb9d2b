"""The command and the pytest fixture where only the library is installed."""

import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from raftserver import extra
from raftserver.cli.main import main
from tests.conftest import ROOT

ADVICE = "needs the extra 'all': in your clone of raftproof, run pip install './server[all]'"

WITHOUT_THE_TOOLS = (
    "import runpy, sys; sys.modules['raftproof'] = None; runpy.run_module('raftserver', run_name='__main__')"
)


@pytest.mark.parametrize("missing", extra.MODULES)
def test_commands_that_need_the_extra_say_how_to_install_it(
    missing: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(sys.modules, missing, None)
    for command in ("--help", "torture", "serve", "cluster", "snapshot status backup.db", "data inspect a"):
        assert main(command.split()) == 2
        assert capsys.readouterr() == ("", f"raftserver: this command {ADVICE}\n")


def test_python_m_without_the_tools_is_one_line() -> None:
    command = [sys.executable, "-c", WITHOUT_THE_TOOLS, "--help"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (2, f"raftserver: this command {ADVICE}\n")


@pytest.mark.slow
def test_without_the_extra_only_a_test_with_the_fixture_fails(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text("def test_plain(): pass\ndef test_machine(torture_machine): pass\n")
    (tmp_path / "conftest.py").write_text(
        "import sys\nassert 'raftproof' not in sys.modules\nsys.modules['h11'] = None"
    )
    command = [sys.executable, "-m", "pytest", "-p", "no:raftproof"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 passed, 1 error" in done.stdout
    assert f"torture_machine {ADVICE}" in done.stdout


@pytest.mark.slow
def test_the_modules_are_those_of_the_extra() -> None:
    project = tomllib.loads((ROOT / "server/pyproject.toml").read_text(encoding="utf-8"))["project"]
    required = {Requirement(text.partition("@")[0]).name for text in project["optional-dependencies"]["all"]}
    owners = packages_distributions()
    for name in required - {"raftproof"}:
        assert any(name in map(str.lower, owners.get(module.partition(".")[0], ())) for module in extra.MODULES), name
    assert len(required) == len(extra.MODULES)
