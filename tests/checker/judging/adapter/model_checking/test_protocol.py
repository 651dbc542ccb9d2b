"""An adapter that breaks the protocol of the request "run" gets a clear error, never a verdict."""

import shlex
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from raftproof import check_adapter
from raftproof.cli.main import main
from raftproof.judging.adapter.protocol import AdapterError
from tests.checker.judging.adapter.adapters import Ask, Changed
from tests.checker.judging.adapter.model_checking.support import explored, without_self_check

Result = dict[str, Any]


def same_ids(result: Result) -> None:
    for step in result["steps"]:
        for message in step["sends"]:
            message["id"] = 0


def other_event(result: Result) -> None:
    for step in result["steps"]:
        step["event"] = "propose" if step["event"] == "timeout" else step["event"]


def unknown_vote(result: Result) -> None:
    for step in result["steps"]:
        step["state"] = step["state"] | {"vote": "x"}


@pytest.mark.parametrize(
    ("spoil", "said"),
    [
        (lambda result: result.pop("hash"), 'expected a "hash"'),
        (lambda result: result.pop("steps"), "expected exactly one of"),
        (lambda result: result.update(steps=[{"server": "1"}]), "invalid steps"),
        (lambda result: result.update(hash=7), "Expected `str"),
        (same_ids, "expected the same id for equal messages, and only for them"),
        (other_event, 'unexpected step "propose"'),
        (unknown_vote, "unknown server 'x'"),
    ],
)
def test_an_invalid_result(spoil: Callable[[Result], object], said: str) -> None:
    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        response = ask(request)
        for result in response.get("results", ()):
            spoil(result)
        return response

    with pytest.raises(AdapterError, match=said):
        explored(Changed(change))


def test_a_counterexample_that_a_whole_cluster_does_not_repeat_is_no_verdict() -> None:
    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        fails = request["do"] == "run" and request["inputs"][0]["do"] == "deliver"
        return {"results": [{"error": "only in run"}]} if fails else ask(request)

    result = explored(Changed(change))
    assert (result.ending, result.reason) == ("unsound hash", "a counterexample cannot be reproduced")


PROGRAM = """
import json, os, sys, time
from raftproof.judging.adapter.reference import ReferenceAdapter
adapter = ReferenceAdapter()
for line in sys.stdin:
    if json.loads(line)["do"] == "run":
        {misdeed}
    print(json.dumps(adapter.ask(json.loads(line))), flush=True)
"""


def misbehaving(misdeed: str, directory: Path) -> str:
    program = directory / "adapter.py"
    program.write_text(PROGRAM.format(misdeed=misdeed))
    return shlex.join([sys.executable, str(program)])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("misdeed", "said"),
    [
        ("os._exit(7)", "ended with exit code 7"),
        ("print('hello', flush=True); time.sleep(600)", "sent invalid JSON 'hello'"),
    ],
)
def test_an_adapter_that_crashes_or_babbles(
    misdeed: str, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with without_self_check():
        assert main(["check", "--adapter", misbehaving(misdeed, tmp_path), "--terms", "1"]) == 2
    assert said in capsys.readouterr().err


@pytest.mark.slow
def test_an_adapter_that_hangs(tmp_path: Path) -> None:
    result = check_adapter(misbehaving("time.sleep(600)", tmp_path), timeout=5)
    assert result.verdict == "inconclusive"
    assert "has not responded" in result.headline
