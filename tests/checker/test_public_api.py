"""The public API and the pytest fixture offer every judge, and no internal parameters."""

import inspect
import os
import runpy
import sys
from pathlib import Path
from typing import Any

import pytest

import raftimpl
import raftproof
import raftspec
from raftproof.checking.raft.rules_loader import design_of
from raftproof.cli.catalogue import RAFTPROOF
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.pytest_plugin import Judge
from tests.checker.judging.threads.lab.bugs import LAB
from tests.conftest import ROOT
from tests.support.toolchains import supported_go


@pytest.mark.parametrize("name", [command.name.split()[1] for command in RAFTPROOF.commands_in("judge")])
def test_every_judge_command_is_a_function_and_a_fixture_method(name: str, judge: Judge, tmp_path: Path) -> None:
    missing = str(tmp_path / "missing")
    with pytest.raises(raftproof.RaftproofError) as error:
        getattr(raftproof, f"judge_{name}")(missing)
    with pytest.raises(pytest.fail.Exception) as failure:
        getattr(judge, name)(missing)
    assert str(failure.value) == str(error.value)


def test_a_rejected_adapter_fails_the_test(judge: Judge) -> None:
    buggy = ReferenceAdapter(design_of("half-rounded-up").rules, "buggy")
    with pytest.raises(pytest.fail.Exception, match="REJECT"):
        judge.adapter(buggy, only=["scripts"], servers=4, fail_fast=True, workers=1)


@pytest.mark.slow
def test_the_fixture_accepts_correct_go_programs(judge: Judge) -> None:
    supported_go()
    assert judge.threads(ROOT / "checker/raftproof/kit/templates/go_threads", runs=3, workers=1).checked == 3
    assert "snapshots: excluded by the options" in map(str, judge.lab(LAB, part="C", runs=3, workers=1).skipped)
    assert judge.course(LAB, runs=1, workers=1).checked


def test_check_has_no_internal_parameters() -> None:
    internal = {"tour", "fingerprints", "measure_coverage", "first_attempt", "falls_back"}
    assert internal.isdisjoint(inspect.signature(raftproof.check).parameters)


@pytest.mark.slow
def test_the_reference_is_public() -> None:
    assert raftproof.Raft is raftimpl.Raft is raftimpl.core.Raft
    assert (raftproof.majority(6), raftproof.fault_tolerance(6)) == (raftspec.majority(6), raftspec.fault_tolerance(6))
    assert raftproof.check_quorum_rule(raftproof.majority)
    assert raftproof.check_raft(servers=2, terms=1).bounds == raftproof.Bounds(servers=2, terms=1).to_dict()
    page = (ROOT / "docs/reference/python.md").read_text(encoding="utf-8")
    for name in ("Raft", "check_raft", "Bounds", "raft_system", "majority", "fault_tolerance"):
        assert f"`raftproof.{name}`" in page


# Records

STALE_READ: list[dict[str, Any]] = [
    {"type": "invoke", "process": 1, "f": "put", "key": "a", "value": 1},
    {"type": "ok", "process": 1, "f": "put"},
    {"type": "invoke", "process": 2, "f": "get", "key": "a"},
    {"type": "ok", "process": 2, "f": "get", "result": None},
]
NEW_STATE = {"term": 0, "vote": None, "role": "follower", "commit": 0, "last": 0}
STARTS: list[dict[str, Any]] = [
    {"format": "raftproof/trace/1", "servers": ["a", "b"]},
    *({"server": name, "event": "start", "state": NEW_STATE} for name in "ab"),
]


@pytest.mark.parametrize("options", [{}, {"format": "json", "model": "keyvalue"}])
def test_a_history_may_be_records(options: dict[str, Any], judge: Judge) -> None:
    with pytest.raises(pytest.fail.Exception, match="REJECT"):
        judge.history(STALE_READ, **options)
    assert judge.history(iter([*STALE_READ[:3], STALE_READ[3] | {"result": 1}]), **options).checked == 2


def test_a_trace_may_be_records(judge: Judge) -> None:
    assert raftproof.judge_trace(iter(STARTS)).checked == 2
    ask = {"type": "RequestVote", "from": "a", "to": "b", "term": 1, "last_index": 0, "last_term": 0}
    campaign = {"server": "a", "event": "timeout", "state": NEW_STATE | {"term": 1, "vote": "a", "role": "candidate"}}
    with pytest.raises(pytest.fail.Exception, match="Terms Never Go Back"):
        judge.trace([*STARTS, campaign | {"sends": [ask]}, STARTS[1]])


@pytest.mark.parametrize("wrong", [{"tpye": "ok"}, {"value": b"bytes"}, {"value": float("nan")}, "a line", None])
def test_an_invalid_record_is_named(wrong: Any) -> None:
    with pytest.raises(raftproof.FormatError, match=r"^record 5: "):
        raftproof.judge_history(iter([*STALE_READ, wrong]))
    with pytest.raises(raftproof.FormatError, match=r"^record 4: "):
        raftproof.judge_trace(iter([*STARTS, wrong]))


def test_records_need_a_json_format() -> None:
    with pytest.raises(raftproof.UsageError, match="invalid format 'edn' for records: expected json or jepsen-json"):
        raftproof.judge_history(STALE_READ, format="edn")


# Server classes

SCRIPTS: dict[str, Any] = {"only": ["scripts"], "servers": 3}


@pytest.fixture
def template(monkeypatch: pytest.MonkeyPatch) -> Any:
    """The server class of the Python template. No other process can import it."""
    folder = ROOT / "checker/raftproof/kit/templates/python"
    monkeypatch.syspath_prepend(folder)
    monkeypatch.delitem(sys.modules, "raft", raising=False)  # each template has a module of that name
    server_class = runpy.run_path(str(folder / "adapter.py"))["Adapter"]
    del sys.modules["raft"]
    return server_class


def test_a_server_class_is_judged_in_this_process(template: Any, judge: Judge) -> None:
    writes = []

    def propose(_: object, value: str) -> None:
        writes.append(value)
        raise ValueError("no writes today")

    broken = type("Broken", (template,), {"propose": propose})
    with pytest.raises(pytest.fail.Exception, match=r"(?s)^REJECT: Broken.*\n +1\. .*Traceback.*\nREJECT") as failure:
        judge.adapter(broken, fail_fast=True, **SCRIPTS)
    assert writes
    assert "--verbose" not in str(failure.value)

    saved = raftproof.judge_adapter(broken, fail_fast=True, **SCRIPTS).findings[0].main.saved
    assert raftproof.replay_schedule(broken, saved).verdict == "reject"
    assert raftproof.replay_schedule(template, saved, baseline=os.devnull).violation is None


def test_a_script_takes_a_server_factory(template: Any) -> None:
    with raftproof.scripted(lambda host: template(host)) as cluster:
        cluster.elect("1", "12")
    assert cluster.states["1"].role == "leader"


def test_a_local_class_cannot_run_on_workers(template: Any) -> None:
    with pytest.raises(raftproof.UsageError, match="other processes cannot import Local: omit `workers`"):
        raftproof.judge_adapter(type("Local", (template,), {}), workers=2, **SCRIPTS)
