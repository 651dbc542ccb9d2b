"""Writes must resume and continue while links stay cut."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import describe
from raftimpl.timers import Timers, TimerState
from raftproof.cli.options import parse_directed_cut
from raftproof.server_support.checker import draw_cut
from raftserver.report.torture import TortureSeries, torture_text
from raftserver.torture.lasting_cuts import cut_text, find_outage
from raftserver.torture.runs import STEADY_UNDER_CUT, TorturePlan, torture_servers
from raftserver.torture.simulated.host import NAMES
from raftserver.torture.simulated.virtual_time import run
from tests.support.seeds import discover
from tests.support.sizes import sized


class NeverLosesQuorum(Timers):
    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        return True


class LeadsWhileDeaf(Raft):
    timers = NeverLosesQuorum


class NeedsAllServers(Raft):
    def is_quorum(self, state: core.ServerState, servers: set[int]) -> bool:
        return self.configuration(state).voters <= set(servers)


def test_a_random_cut_spares_its_quorum_and_can_be_given_as_an_option() -> None:
    for seed in range(50):
        cut = draw_cut(Random(seed), 5, (0, 2, 4))
        assert all({1, 3} & set(link) for link in cut)
        assert TorturePlan(seed, 5, cut=cut).must_survive_cut
        assert parse_directed_cut(cut_text(cut, NAMES), NAMES) == cut


@pytest.mark.parametrize(
    ("works_at", "problem"),
    [
        (lambda time: time > 90, ""),
        (lambda _: False, "no write succeeds within 100 election timeouts"),
        (lambda time: time < 10, "writes resume, but never continue for 20 election timeouts"),
        (lambda time: time % 15 < 10, "writes resume, but never continue for 20 election timeouts"),
    ],
)
def test_writes_must_resume_and_continue(works_at: Callable[[float], bool], problem: str) -> None:
    async def fails_to_write(server: int) -> bool:
        return server != 1 or not works_at(asyncio.get_running_loop().time())

    assert run(find_outage(fails_to_write, 3, 1.0)) == problem


@pytest.mark.slow
@pytest.mark.parametrize("seconds", sized([None], plus=[4.0]))
def test_a_connected_majority_keeps_writing(tmp_path: Path, seconds: float | None) -> None:
    result = torture_servers(TorturePlan(1, seconds=seconds, cut=parse_directed_cut("0-2,1>0", NAMES)), tmp_path)
    assert (result.violations, result.counts[STEADY_UNDER_CUT]) == ([], 1)
    assert result.repeat[-2:] == ("--cut", "s0-s2,s1>s0")


@pytest.mark.slow
def test_no_other_fault_heals_a_cut_and_an_expected_outage_is_reported(tmp_path: Path) -> None:
    plan = TorturePlan(1, cut=parse_directed_cut("0>1,1>2,2>0", NAMES))
    report = torture_text(TortureSeries(plan, [torture_servers(plan, tmp_path)], 0), verbose=False)
    verdict, summary, *_ = (" ".join(paragraph.split()) for paragraph in report.split("\n\n"))
    assert verdict.startswith("NOT VIOLATED: 3 servers, simulated, cut s0>s1,s1>s2,s2>s0")
    assert "progress under the cut was not required" in verdict
    assert "in 0 of 1 run; this was not required" in summary


def test_an_outage_of_a_connected_majority_is_a_violation(tmp_path: Path) -> None:
    plan = TorturePlan(1, 3, design=describe(NeedsAllServers), faults=0, cut=parse_directed_cut("0-1,0-2", NAMES))
    [violation] = torture_servers(plan, tmp_path, max_violations=1).violations
    assert violation.text.startswith("while the cut s0-s1,s0-s2 lasts, no write succeeds")


@pytest.mark.slow
def test_random_cuts_find_a_leader_that_never_steps_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftserver.torture.runs.VIRTUAL_SECONDS", 1.0)

    def failed_checks(seed: int) -> set[str]:
        plan = TorturePlan(seed, 3, design=describe(LeadsWhileDeaf), faults=0)
        return {violation.check for violation in torture_servers(plan, tmp_path).violations}

    discover(failed_checks, lambda checks: "lasting cuts" in checks, of=60)
