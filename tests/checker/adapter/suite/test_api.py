"""The suite as a whole: its verdicts, its distinct findings, its files and its options."""

import shlex
import sys
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from raftproof.adapter import judge_lockstep_suite
from raftproof.adapter import reference as reference_adapter
from raftproof.adapter.api import replay_adapter
from raftproof.adapter.driver import LockstepPlan
from raftproof.adapter.process import AdapterProcess
from raftproof.adapter.protocol import Adapter, AdapterError
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.shrinking import read_schedule
from raftproof.adapter.suite.api import judge_suite_on
from raftproof.cli.main import main
from raftproof.judgement import Judgement
from raftproof.oracle.errors import NoResponseError
from raftproof.raft import MUTANTS
from tests.checker.adapter.lockstep.adapters import COMMAND, Ask, Changed


def judged(adapter: Adapter, effort: float = 0.02, sizes: tuple[int, ...] = (3,), **more: Any) -> Judgement:
    return judge_suite_on(adapter, LockstepPlan(servers=sizes[0], seed=1), sizes, effort, **more)


@pytest.mark.thorough
@pytest.mark.parametrize(("sizes", "effort"), [((3,), 0.01), ((1,), 0.02), ((2,), 0.1), ((3, 4, 5), 0.2)])
def test_the_reference_is_accepted(sizes: tuple[int, ...], effort: float) -> None:
    judgement = judged(ReferenceAdapter(), effort, sizes)
    assert judgement.is_accepted, str(judgement)
    assert not any("cannot follow" in line for line in judgement.details.parts)


class TwoBugs(MUTANTS["forget-log"].variant, MUTANTS["read-locally-without-leader"].variant):  # type: ignore[misc]
    pass


@pytest.mark.thorough
def test_two_bugs_are_both_listed_and_saved(tmp_path: Path) -> None:
    judgement = judged(ReferenceAdapter(TwoBugs), save=tmp_path / "found.json")
    schedules = [read_schedule(file) for file in tmp_path.iterdir()]
    assert {"Linearizable Reads", "Applied Entries Stay"} <= {schedule.rule for schedule in schedules}
    assert f"finding 2 of {len(schedules)}:" in str(judgement)
    for schedule in schedules:
        assert f"breaks {schedule.rule}" in str(judgement)
        assert replay_adapter(ReferenceAdapter(TwoBugs), schedule, "").violation.rule == schedule.rule


def plain(request: Mapping[str, Any], ask: Ask) -> Any:
    """An adapter with no capability, which fails on a field that it does not know."""
    assert not request.keys() & {"batch", "pre_vote", "hears_leader", "crash_after"}
    assert request["do"] in ("begin", "timeout", "heartbeat", "propose", "deliver", "crash", "restart")
    if "spares" in request:
        return {"error": "what are spares?"}
    return ask(request) | ({"can": []} if request["do"] == "begin" else {})


def test_the_report_names_missing_capabilities() -> None:
    judgement = judged(Changed(plain))
    assert judgement.is_accepted, str(judgement)
    assert judgement.details.lacking[:4] == ("change", "learners", "compact", "read")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("ignored", "figure"),
    [("read", "reads answered"), ("change", "membership changes"), ("propose", "did not recover")],
)
def test_an_adapter_that_ignores_a_request_is_not_accepted(ignored: str, figure: str) -> None:
    adapter = Changed(lambda request, ask: {"steps": []} if request["do"].startswith(ignored) else ask(request))
    judgement = judged(adapter, 0.015)
    assert judgement.verdict == "inconclusive"
    assert figure in judgement.inconclusive_reason


def failing_once(do: str, failure: Any) -> Changed:
    """Return the reference, but the first such request gets this response, or raises it."""
    failures = [failure]

    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        if request["do"] != do or not failures:
            return ask(request)
        if isinstance(failure, Exception):
            raise failures.pop()
        return failures.pop()

    return Changed(change)


@pytest.mark.parametrize("failure", [{"error": "boom"}, NoResponseError("boom")])
def test_a_failure_in_a_script_is_not_lost(failure: Any) -> None:
    judgement = judged(failing_once("propose", failure), 0.001, (5,))
    assert judgement.inconclusive_reason.startswith("script figure-8")
    assert "boom" in judgement.inconclusive_reason


def test_a_script_that_the_library_cannot_follow_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reference_adapter, "BATCH", 64)
    details = judged(Changed(plain), 0.001, (5,)).details
    assert details.unfollowed == ("script figure-8, 5 servers",)


@pytest.mark.thorough
def test_a_panic_in_an_undeclared_change_is_rejected() -> None:
    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        assert request.get("to") != "learner"
        if request["do"] == "change":
            return {"error": "boom"}
        return ask(request) | ({"can": []} if request["do"] == "begin" else {})

    assert judged(Changed(change), 0.005).violation.reason == "boom"


@pytest.mark.parametrize("has_bug", [True, False])
def test_a_finding_counts_more_than_a_size_that_cannot_begin(has_bug: bool) -> None:
    def only_three(request: Mapping[str, Any], ask: Ask) -> Any:
        if len(request.get("servers", "")) > 3:
            return {"unsupported": "only 3"}
        return {"error": "boom"} if has_bug and request["do"] == "heartbeat" else ask(request)

    if has_bug:
        assert judged(Changed(only_three), 0.002, (3, 4)).verdict == "reject"
    else:
        with pytest.raises(AdapterError, match=r"only 3 .*4 servers; --servers N"):
            judged(Changed(only_three), 0.002, (3, 4))


ENDS_AFTER_AN_ERROR = """
import json, sys
from raftproof.adapter.reference import ReferenceAdapter
adapter = ReferenceAdapter()
for request in map(json.loads, sys.stdin):
    if request["do"] == "timeout":
        sys.exit(print(json.dumps({"error": "boom"})))
    print(json.dumps(adapter.ask(request)), flush=True)
"""


def test_an_adapter_that_ends_after_an_error_is_started_again() -> None:
    with closing(AdapterProcess([sys.executable, "-c", ENDS_AFTER_AN_ERROR])) as adapter:
        for _ in range(2):
            run = LockstepPlan().begin(adapter, 0)
            run.execute_at("timeout", "1")
            assert run.rejection.reason == "boom"


def test_no_time_is_no_accept() -> None:
    judgement = judge_suite_on(ReferenceAdapter(), LockstepPlan(max_seconds=0))
    assert judgement.verdict == "inconclusive"
    assert "time limit" in judgement.inconclusive_reason


@pytest.mark.thorough
def test_workers_change_no_result() -> None:
    buggy = [*COMMAND, "--mutant", "compare-term-only"]
    one, two = (judge_lockstep_suite(buggy, 1, servers=3, effort=0.02, workers=workers) for workers in (1, 2))
    assert one.violation is not None
    assert (one.violation, one.details, one.checked) == (two.violation, two.details, two.checked)


def test_the_command_runs_the_suite_and_draws_each_finding(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    adapter = shlex.join([*COMMAND, "--mutant", "change-before-own-commit"])
    options = ["--servers", "4", "--effort", "0.001", "--workers", "1", "--save", str(tmp_path / "found.json")]
    assert main(["judge", "lockstep", "--adapter", adapter, *options]) == 1
    out, err = capsys.readouterr()
    assert "script competing-changes" in out.splitlines()[0]
    assert "1 finding" in err
    assert (tmp_path / "found.json.html").is_file()


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ("--effort 0", "invalid effort 0.0"),
        ("--effort nan", "invalid effort nan"),
        ("--workers 0", "invalid --workers 0"),
        ("--effort 2 --steps 100", "--effort is for the suite: it cannot be combined with --steps"),
    ],
)
def test_bad_options(options: str, complaint: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["judge", "lockstep", "--adapter", "never-started", *options.split()]) == 2
    assert complaint in capsys.readouterr().err
