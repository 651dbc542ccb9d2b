"""A bound of `any` asks for any number of events, and is refused wherever no search can cover that."""

import json
import shlex
from pathlib import Path
from typing import Any

import pytest

from raftproof import Bounds, always, check_raft, raft_system
from raftproof.checking.raft import raft_properties
from raftproof.common.errors import UsageError
from tests.checker.cli.test_cli import run

Capture = pytest.CaptureFixture[str]

NAMES = ["crashes", "heartbeats", "compactions", "transfers", "quorum_timeouts"]
TINY = "check --servers 1 --terms 1 --writes 0 --crashes 0 --workers 1"


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_any_costs_no_more_states_than_a_number(name: str, capsys: Capture) -> None:
    command = shlex.split(f"{TINY} --json - --{name.replace('_', '-')}")
    one = json.loads(run([*command, "1"], capsys)[1])
    unlimited = json.loads(run([*command, "any"], capsys)[1])
    assert (unlimited["verdict"], unlimited["levels"][0]["states"]) == ("holds", one["levels"][0]["states"])
    for key in ("bounds", "requested_bounds", "largest_bounds_that_hold"):
        assert (one[key][name], unlimited[key][name]) == (1, "any")


@pytest.mark.slow
def test_the_report_and_its_suggestion_keep_what_was_asked_for(capsys: Capture) -> None:
    _, out, _ = run(shlex.split("check --servers 1 --terms 1 --crashes any --heartbeats 2 --workers 1"), capsys)
    text = " ".join(out.split())
    assert "any number of crashes, 0 reads, 2 heartbeats" in text
    assert "the verdict also covers any number of heartbeats" in text
    assert "--crashes any --heartbeats 2" in text


@pytest.mark.parametrize(
    ("options", "obstacle"),
    [
        ("--reads 1", "the option 'reads'"),
        ("--candidates 1:0", "the option 'candidates'"),
        ("--cut s0-s1", "the option 'cut'"),
        ("--network fifo", "the option 'network'"),
        ("--mode abstraction", "abstraction mode"),
        ("--property recovery", "the property 'Recovery'"),
    ],
)
def test_any_is_refused_with_options_that_count_events(options: str, obstacle: str, capsys: Capture) -> None:
    code, out, err = run(shlex.split(f"check --crashes any {options}"), capsys)
    assert (code, out) == (2, "")
    assert f"cannot check any number of crashes with {obstacle}," in err


def test_any_is_refused_with_a_graph(capsys: Capture) -> None:
    code, out, err = run(shlex.split("check --crashes any --graph states.dot"), capsys)
    assert (code, out, "--graph needs a search that counts events" in err) == (2, "", True)


@pytest.mark.slow
def test_the_file_of_a_counterexample_needs_numbers(tmp_path: Path, capsys: Capture) -> None:
    options = "--mutant vote-for-whoever-asks-first --servers 3 --terms 2 --writes 0 --crashes 0"
    assert run(["check", *options.split(), "--save", str(tmp_path)], capsys)[0] == 1

    (file,) = set(tmp_path.glob("*.json")) - set(tmp_path.glob("*.itf.json"))
    saved = json.loads(file.read_text())
    saved["bounds"]["crashes"] = "any"
    file.write_text(json.dumps(saved))
    for command in ("replay", "explorer"):
        code, _, err = run([command, str(file)], capsys)
        assert (code, "the bound crashes is 'any', expected a number" in err) == (2, True)


@pytest.mark.parametrize(
    "command", ["check --writes any", "check --crashes many", "simulate --crashes any", "explorer --crashes any"]
)
def test_other_bounds_words_and_commands_are_refused(command: str, capsys: Capture) -> None:
    assert run(command.split(), capsys)[:2] == (2, "")


@pytest.mark.parametrize("name", NAMES)
def test_bounds_with_any_survive_json_but_make_no_system(name: str) -> None:
    values: dict[str, Any] = {name: "any"}
    bounds = Bounds(**values)
    assert Bounds.from_dict(bounds.to_dict()) == bounds
    assert len(raft_properties(bounds)) == len(raft_properties(bounds.with_numbers()))
    with pytest.raises(UsageError, match=f"invalid {name} 'any'"):
        raft_system(bounds)


@pytest.mark.slow
def test_python_asks_for_any_number() -> None:
    bounds = Bounds(servers=1, terms=1, crashes="any", crash_points=True)
    result = check_raft(bounds, heartbeats="any")
    assert result.verdict == "holds"
    assert "any number of heartbeats" in " ".join(str(result).split())
    with pytest.raises(UsageError, match="with a user-defined property"):
        check_raft(bounds, properties=[always("True", lambda _: True)])
