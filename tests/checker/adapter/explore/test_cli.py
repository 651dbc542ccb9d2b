"""One exploration with `raftproof judge adapter`: its options, its report and its files."""

import json
import shlex
from pathlib import Path

import pytest

from raftproof.adapter.capabilities import Capabilities
from raftproof.adapter.explore.bounds import explorations_for, require_capable
from raftproof.cli.main import main
from raftproof.errors import UsageError
from raftproof.model import Network
from raftproof.raft import Bounds
from raftproof.raft.suite import BY_HAND
from tests.checker.adapter.adapters import REFERENCE

TINY = ("--servers", "2", "--terms", "1", "--writes", "0", "--crashes", "0")
PLAIN = Capabilities("plain", Network.UNORDERED, frozenset({"run"}))


@pytest.mark.thorough
def test_an_exploration_of_the_suite_runs_by_its_name(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["judge", "adapter", REFERENCE, "--exploration", "one server", "--json", "-"]) == 0
    (summary,) = json.loads(capsys.readouterr().out)["details"]["explorations"]
    assert (summary["name"], summary["ending"]) == ("one server", "complete")
    assert summary["audited_steps"] >= summary["library_steps"] > 0


@pytest.mark.thorough
def test_a_violation_names_its_guard_and_is_replayed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    buggy = f"{REFERENCE} --mutant half-rounded-up"
    assert main(["judge", "adapter", buggy, *TINY, "--save", str(tmp_path)]) == 1
    out = capsys.readouterr().out
    assert out.startswith("REJECT")
    assert "Raft forbids this (lead-without-a-quorum)" in out
    assert (tmp_path / "report.html").is_file()
    assert main(shlex.split(out.partition("To repeat finding 1: raftproof")[2].splitlines()[0])) == 1
    assert "Raft forbids this (lead-without-a-quorum)" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (["--exploration", "one servr"], "did you mean 'one server'?"),
        (["--terms", "1", "--allow", "nonsense"], "unknown guard, action or duty"),
    ],
)
def test_invalid_options(options: list[str], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["judge", "adapter", REFERENCE, *options]) == 2
    assert said in capsys.readouterr().err


def test_an_adapter_without_hashes(capsys: pytest.CaptureFixture[str]) -> None:
    without_run = shlex.join(["sh", "-c", f"""{REFERENCE} | sed -u 's/"run", *//'"""])
    assert main(["judge", "adapter", without_run, *TINY]) == 2
    assert "cannot be explored without hashes" in capsys.readouterr().err


def test_the_suite_is_fitted_to_the_capabilities() -> None:
    fitted = {each.name: each for each in explorations_for(PLAIN, None)}
    assert {"reads", "snapshots", "members", "PreVote"} <= {each.name for each in BY_HAND} - fitted.keys()
    assert {"one server", "Figure 8"} <= fitted.keys()
    for each in fitted.values():
        require_capable(PLAIN, each.bounds)


@pytest.mark.parametrize(
    ("bounds", "said"),
    [(Bounds(reads=1, network=Network.FIFO), 'expected "read"'), (Bounds(), "give --network unordered")],
)
def test_bounds_beyond_the_capabilities_are_refused(bounds: Bounds, said: str) -> None:
    with pytest.raises(UsageError, match=said):
        require_capable(PLAIN, bounds)
