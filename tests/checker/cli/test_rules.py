"""--rules: the commands use a subclass of Raft from the current directory."""

import shlex
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from raftproof.checking.raft.rules_loader import code_of, design_of
from tests.checker.cli.test_cli import run
from tests.support.sizes import sized

Capture = pytest.CaptureFixture[str]

MODULE = """
from raftimpl.core.raft import Raft

class Alone(Raft):
    def quorum(self, voters):
        return 1

class Same(Raft):
    pass

class Exits(Raft):
    def quorum(self, voters):
        raise SystemExit(0)
"""
SMALL = "--terms 1 --writes 0 --crashes 0"


@pytest.fixture(autouse=True)
def own_module(write_module: Callable[[str, str], None]) -> None:
    write_module("mine", MODULE)


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    sized(
        [f"check {SMALL}", "simulate --seed 1 --walks 1 --steps 100"],
        plus=[
            "fault-tolerance --max-servers 2",
            "judge adapter --only random --effort 0.001 --fail-fast --workers 1",
            "mutants vote-only-once",
            "torture --simulated --seed 1 --runs 1 --keep kept",
        ],
    ),
)
def test_the_rules_decide_the_verdict(command: str, capsys: Capture) -> None:
    is_vacuous_without_effect = command.split()[0] in ("check", "fault-tolerance")
    for rules, expected in (("mine:Same", 4 if is_vacuous_without_effect else 0), ("mine:Alone", 1)):
        code, out, _ = run([*command.split(), "--rules", rules], capsys)
        assert code == expected
        assert rules in out


@pytest.mark.parametrize("command", [f"check {SMALL}", "simulate --seed 1 --walks 1 --steps 100"])
def test_a_rule_that_exits_is_not_a_pass(command: str, capsys: Capture) -> None:
    code, out, err = run([*command.split(), "--rules", "mine:Exits"], capsys)
    assert (code, "HOLDS" in out, "VIOLATED" in out) == (2, False, False)
    assert "raised SystemExit(0) at" in err
    assert "mine.py:13" in err


@pytest.mark.slow
@pytest.mark.parametrize("variant", ["--rules mine:Alone", "--rules mine:Same --mutant half-rounded-down"])
def test_a_saved_counterexample_runs_own_code_only_on_request(variant: str, capsys: Capture) -> None:
    _, out, _ = run(f"check {SMALL} {variant} --save found".split(), capsys)
    replay = shlex.split(out.split("To repeat it: raftproof ")[1].splitlines()[0])
    del sys.modules["mine"]
    code, _, err = run(replay[:2], capsys)
    assert (code, "give --rules mine:" in err, "mine" in sys.modules) == (2, True, False)
    assert run(replay, capsys)[0] == 1


@pytest.mark.parametrize("rules", ["", "mine", "other.py:Same", "other:Same", "mine:Other", "os:path", ".mine:Same"])
def test_invalid_rules_get_one_line(rules: str, capsys: Capture) -> None:
    code, out, err = run(["check", "--rules", rules], capsys)
    assert (code, out, err.count("\n"), "--rules" in err) == (2, "", 1, True)


def test_a_missing_class_is_named(capsys: Capture) -> None:
    _, _, err = run(["check", "--rules", "mine:Other"], capsys)
    assert "mine has no class Other" in err


def test_the_hash_of_rules_in_a_package_does_not_depend_on_earlier_imports(tmp_path: Path) -> None:
    """Otherwise a worker, which imports everything anew, would refuse the rules as another version."""
    (tmp_path / "our_package").mkdir()
    (tmp_path / "our_package/__init__.py").touch()
    (tmp_path / "our_package/rules.py").write_text(MODULE)
    in_new_process = code_of(design_of("our_package.rules:Same"))
    del sys.modules["our_package.rules"]
    assert code_of(design_of("our_package.rules:Same")) == in_new_process
    del sys.modules["our_package.rules"], sys.modules["our_package"]
