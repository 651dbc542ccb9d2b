"""A torture run that exercised nothing is not a pass."""

from collections import Counter
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from raftserver.report.torture import TortureSeries, torture_document, verdict_line
from raftserver.torture import requests
from raftserver.torture.checks import HISTORY_FILE, TRACE_FILE, judge_files
from raftserver.torture.runs import TorturePlan, TortureRun
from raftserver.torture.state_machine import MachineResult
from raftserver.torture.workload import HEADER, HistoryRecorder


def test_a_torture_in_which_nothing_succeeded_is_inconclusive() -> None:
    run = TortureRun(1, (), Path(), [], Counter(put=5))
    series = TortureSeries(TorturePlan(1), [run], 0)
    assert torture_document(series)["verdict"] == "inconclusive"
    assert "no request succeeded" in verdict_line(series)
    assert replace(series, runs=[replace(run, successes=Counter(put=1))]).verdict == "not violated"


def test_a_state_machine_that_applied_nothing_is_inconclusive() -> None:
    assert str(MachineResult(None, 1, (), Counter(runs=1))).startswith("INCONCLUSIVE")


def test_a_torture_run_without_operations_is_inconclusive(tmp_path: Path) -> None:
    (tmp_path / HISTORY_FILE).write_bytes(HEADER)
    (tmp_path / TRACE_FILE).write_text("")
    assert [each.is_inconclusive for each in judge_files(tmp_path) if each.check == "history"] == [True]


def test_a_leased_key_may_vanish_only_by_an_expiry_that_the_torture_has_recorded(tmp_path: Path) -> None:
    history = HistoryRecorder(lambda: 0)
    for operation, revision in ((requests.put("a", "v1", lease=7), 2), (requests.get("a"), 3)):
        history.invoked(0, operation)
        history.completed(0, operation, SimpleNamespace(revision=revision, prev_kv=None, kvs=()))
    (tmp_path / HISTORY_FILE).write_bytes(b"".join(history.lines))
    (tmp_path / TRACE_FILE).write_text("")
    assert [each.is_inconclusive for each in judge_files(tmp_path) if each.check == "history"] == [False]
