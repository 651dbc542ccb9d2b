"""A public result keeps its class and its report, wherever it comes from and however it is copied."""

import pickle
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from raftproof import AdapterJudgement, Judgement, judge_adapter, judge_history, judge_trace, replay_schedule
from raftproof.checking.raft.mutants import mutant_named
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.history import ClientEvent, HistoryJudgement, Register
from raftproof.judging.judgement import JudgeInterrupt

NEW = {"term": 0, "vote": None, "role": "follower", "commit": 0, "last": 0}
TRACE = [{"format": "raftproof/trace/1", "servers": ["a", "b", "c"]}, {"server": "a", "event": "start", "state": NEW}]
HISTORY = [ClientEvent("invoke", 0, "read"), ClientEvent("ok", 0, "read", result=7)]


class InterruptedRegister(Register):
    def anomalies(self, *_: Any) -> Iterator[Any]:
        raise KeyboardInterrupt


def interrupt(*_: object) -> None:
    raise KeyboardInterrupt


def judgement_so_far(judge: Callable[[], Judgement]) -> Any:
    with pytest.raises(JudgeInterrupt) as raised:
        judge()
    return raised.value.judgement


def expect_public(judgement: Judgement, kind: type, text: str) -> None:
    assert isinstance(judgement, Judgement)
    for copy in (judgement, replace(judgement), pickle.loads(pickle.dumps(judgement))):
        assert type(copy) is kind
        assert (str(copy), repr(copy)) == (str(judgement), repr(judgement))
    assert str(judgement).startswith(f"{judgement.verdict.upper()}: {judgement.subject}: {judgement.summary} (")
    assert text in str(judgement)
    assert "Attributes:" in (kind.__doc__ or "")


def test_the_result_of_a_trace() -> None:
    expect_public(judge_trace(TRACE), Judgement, "Servers: 1")
    expect_public(judgement_so_far(lambda: judge_trace(TRACE, observe=interrupt)), Judgement, "interrupted")


def test_the_result_of_a_history() -> None:
    expect_public(judge_history(HISTORY, model="register"), HistoryJudgement, "Minimal counterexample")
    unfinished = judgement_so_far(lambda: judge_history(HISTORY, model=InterruptedRegister()))
    expect_public(unfinished, HistoryJudgement, "Operations: 1")


@pytest.mark.slow
def test_the_result_of_an_adapter_and_of_its_replay() -> None:
    adapter = ReferenceAdapter(mutant_named("half-rounded-up").variant)
    judgement = judge_adapter(adapter, only=["scripts"], servers=4, fail_fast=True)
    expect_public(judgement, AdapterJudgement, "found by")
    expect_public(replay_schedule(adapter, judgement.findings[0].main.saved), AdapterJudgement, "found by")
