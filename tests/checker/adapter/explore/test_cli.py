"""The command `raftproof check --adapter`: its options, its report and its files."""

import json
import shlex
from pathlib import Path

import pytest

from raftproof.adapter.explore.capabilities import Capabilities, fitted_suite, require_capable
from raftproof.cli.main import main
from raftproof.errors import UsageError
from raftproof.model import Network
from raftproof.raft import Bounds
from raftproof.raft.suite import BY_HAND
from tests.checker.adapter.lockstep.adapters import COMMAND

ADAPTER = shlex.join(COMMAND)
TINY = ("--servers", "2", "--terms", "1", "--writes", "0", "--crashes", "0")
PLAIN = Capabilities("plain", Network.UNORDERED, frozenset({"run"}))


@pytest.mark.thorough
def test_a_suite_that_holds(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("raftproof.cli.check.command.BY_HAND", [each for each in BY_HAND if each.name == "one server"])
    assert main(["check", "--adapter", ADAPTER, "--workers", "1", "--json", "-"]) == 0
    out, err = capsys.readouterr()
    document = json.loads(out)
    assert document["library"]["audited_steps"] >= document["library"]["steps"] > 0
    assert [each["name"] for each in document["explorations"]] == ["one server"]
    assert "✓ one server" in err


def test_a_violation_is_saved_and_replayed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    buggy = f"{ADAPTER} --mutant half-rounded-up"
    assert main(["check", "--adapter", buggy, *TINY, "--property", "election-safety", "--save", str(tmp_path)]) == 1
    out = capsys.readouterr().out
    assert "server 2 becomes leader of term 1" in out
    assert {path.name for path in tmp_path.iterdir()} == {f"election-safety.{end}" for end in ("json", "html", "svg")}
    assert main(shlex.split(out.partition("To repeat it: raftproof")[2])) == 1
    assert "breaks Election Safety" in capsys.readouterr().out


def test_the_suite_ends_at_a_violation(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", "--adapter", f"{ADAPTER} --mutant forget-log", "--workers", "1", "--json", "-"]) == 1
    assert json.loads(capsys.readouterr().out)["counterexample"]["schedule"]["events"]


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (["--adapter", ADAPTER, "--mutant", "forget-log"], "--mutant cannot be combined with --adapter"),
        (
            ["--adapter", ADAPTER, "--property", "Liveness Under Synchrony"],
            "unknown property 'Liveness Under Synchrony'",
        ),
        (["--adapter", ADAPTER, "--allow", "nonsense"], "unknown guard or action"),
        (["--adapter", "./no-such-adapter"], "not found"),
        (["--allow", "vote-twice"], "give --adapter"),
    ],
)
def test_invalid_options(options: list[str], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", *options]) == 2
    assert said in capsys.readouterr().err


def test_an_adapter_without_hashes(capsys: pytest.CaptureFixture[str]) -> None:
    without_run = shlex.join(["sh", "-c", f"""{ADAPTER} | sed -u 's/"run", //'"""])
    assert main(["check", "--adapter", without_run]) == 2
    assert "does not hash its states" in capsys.readouterr().err


def test_the_suite_is_fitted_to_the_capabilities() -> None:
    fitted = fitted_suite(BY_HAND, PLAIN)
    assert len(fitted.explorations) + len(fitted.left_out) == len(BY_HAND)
    assert {"reads", "snapshots", "members", "PreVote"} <= set(fitted.left_out)
    assert {"one server", "Figure 8"} <= {each.name for each in fitted.explorations}
    for each in fitted.explorations:
        require_capable(PLAIN, each.bounds)


@pytest.mark.parametrize(
    ("bounds", "said"),
    [(Bounds(reads=1, network=Network.FIFO), 'expected "read"'), (Bounds(), "give --network unordered")],
)
def test_bounds_beyond_the_capabilities_are_refused(bounds: Bounds, said: str) -> None:
    with pytest.raises(UsageError, match=said):
        require_capable(PLAIN, bounds)
