"""A design's own timers in the model: lease reads are linearizable exactly if the leases and promises are right."""

from dataclasses import replace
from pathlib import Path

import pytest

from examples.designs.lease_reads import ForgetfulLeaseReads, LeaseReads
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timed_design import TimedDesign, Timer, TimerExpired
from raftproof import check_raft
from raftproof.checking.engine import Event, ResultData
from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.liveness.changed_rules import contrast
from raftproof.checking.raft.liveness.lasting_faults import LastingFault
from raftproof.checking.raft.liveness.recovery_survey import Trial, measure
from raftproof.checking.raft.liveness.stability import first_loss
from raftproof.checking.raft.liveness.synchrony import SynchronousCluster
from raftproof.checking.raft.liveness.timed_cluster import ModelDriver
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.own_timers import TimerStarted
from raftproof.checking.raft.process import Crash
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.raft.stages.waived_steps import needed_waivers
from raftproof.checking.raft.suite.explorations import WITH_OWN_TIMERS
from raftproof.checking.raft.suite.selection import select_explorations
from raftproof.checking.report import counterexample_file
from raftproof.common.errors import UsageError
from tests.checker.cli.test_cli import run
from tests.support.sizes import sized

EXAMPLE = f"{Path(__file__).parents[4]}/examples/designs/lease_reads.py:LeaseReads"
READS = "Linearizable Reads"
TWO_LEADERS = Bounds(writes=0, reads=1, heartbeats=1, crashes=0, candidates={1: 0, 2: 1}, cut=((0, 2),))
ROOMY = replace(TWO_LEADERS, crashes=1, transfers=1)


class WithoutMargin(LeaseReads):
    durations = {"promise": 1.0, "lease": 1.0}


class WithoutMarginInItsInstance(LeaseReads):
    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.durations = WithoutMargin.durations


class KeepsLeaseInTransfer(LeaseReads):
    def handle_transfer_leadership(self, state, request):
        return Raft.handle_transfer_leadership(self, state, request)


class IdleTimer(TimedDesign):
    durations = {"idle": 1.0}

    def recognize_leader(self, state, leader):
        return self.start_timer(super().recognize_leader(state, leader), "idle")


class CampaignsByTimer(IdleTimer):
    def handle_timer(self, state, name, key):
        return self.campaign(state)


def with_lease(rules: type[Raft], bounds: Bounds = ROOMY) -> MacroStepRun:
    """Return a run in which s0 has a lease, which rests on the promise of s1."""
    script = MacroStepRun(Semantics(raft_system(bounds, rules)), bounds)
    script.elect(0, (0, 1))
    script.heartbeat(0, (0, 1))
    return script


def is_read_stale(script: MacroStepRun) -> bool:
    script.read(0)
    history = script.execution.ghost
    assert len(history.committed) == 2  # the second leader has committed its no-op
    return history.reads[0].answered_from == 1


def search(rules: type[Raft], bounds: Bounds) -> ResultData:
    """Search exhaustively, without the random runs that follow waived steps."""
    return new_check(bounds, design_of(rules), [READS]).search(())


def test_a_lease_answers_a_read_without_any_message_until_it_expires() -> None:
    for expires in (False, True):
        script = with_lease(LeaseReads)
        if expires:
            assert script.take(Event(0, TimerExpired("lease", 1)))
        script.read(0)
        assert script.execution.ghost.reads[0].answered_from == (None if expires else 1)


@pytest.mark.parametrize(
    ("rules", "drift", "is_stale"),
    [(LeaseReads, 11, False), (LeaseReads, 12, True), (WithoutMargin, 0, False), (WithoutMargin, None, True)],
)
def test_a_lease_must_leave_a_margin_for_the_drift(rules: type[Raft], drift: float | None, is_stale: bool) -> None:
    script = with_lease(rules, replace(ROOMY, drift=drift))
    script.elect(1, (1, 2))
    assert is_read_stale(script) == is_stale


@pytest.mark.parametrize("rules", [LeaseReads, ForgetfulLeaseReads])
def test_a_promise_must_outlast_a_restart(rules: type[Raft]) -> None:
    script = with_lease(rules)
    script.give(1, Crash())
    script.elect(1, (1, 2))
    assert is_read_stale(script) == (rules is ForgetfulLeaseReads)


@pytest.mark.parametrize("rules", [LeaseReads, KeepsLeaseInTransfer])
def test_a_transfer_must_end_the_lease(rules: type[Raft]) -> None:
    script = with_lease(rules)
    script.give(0, core.TransferLeadership(1), (1, 2))
    assert is_read_stale(script) == (rules is KeepsLeaseInTransfer)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "more"),
    [
        (WithoutMarginInItsInstance, {}),
        (LeaseReads, {"drift": 12}),
        (ForgetfulLeaseReads, {"crashes": 1}),
        (KeepsLeaseInTransfer, {"transfers": 1}),
    ][: sized(1, 4)],
)
def test_the_search_finds_a_stale_lease_read(rules: type[Raft], more: dict) -> None:
    assert search(rules, replace(TWO_LEADERS, **more)).counterexample.violated == READS


@pytest.mark.slow
def test_the_search_accepts_a_right_lease_that_is_really_used() -> None:
    result = search(LeaseReads, replace(TWO_LEADERS, drift=11))
    assert result.verdict == "holds"
    assert "answer-unconfirmed" in [needed.kind for needed in needed_waivers(result, 3)]


@pytest.mark.slow
def test_the_suite_has_explorations_for_timers_only_if_the_rules_have_any() -> None:
    assert select_explorations((), design=design_of(EXAMPLE))[: len(WITH_OWN_TIMERS)] == list(WITH_OWN_TIMERS)
    assert WITH_OWN_TIMERS[0] not in select_explorations((), design=design_of("never-persist-vote"))


def test_the_search_by_terms_is_not_used_because_it_reorders_time() -> None:
    assert new_check(Bounds()).route.by_terms
    assert not new_check(Bounds(), design_of(LeaseReads)).route.by_terms
    with pytest.raises(UsageError, match="a design that has timers"):
        new_check(Bounds(crashes="any"), design_of(LeaseReads))


@pytest.mark.parametrize("command", ["check", "simulate"])
def test_a_drift_needs_timers_and_must_be_a_percentage(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    for options, reason in ((["5"], "no effect on Raft"), (["nan", "--rules", EXAMPLE], "expected a percentage")):
        code, _, error = run([command, "--drift", *options], capsys)
        assert code == 2
        assert reason in error


def test_an_election_that_a_timer_starts_keeps_to_the_bounds() -> None:
    for terms in (1, 2):
        script = with_lease(CampaignsByTimer, Bounds(terms=terms))
        script.take(Event(1, TimerExpired("idle")))
        assert script.server(1).current_term == terms


@pytest.mark.slow
def test_the_verdict_names_the_drift_and_a_timer_without_effect_is_vacuous() -> None:
    result = check_raft(Bounds(servers=2, terms=2, writes=0, crashes=0, drift=2.5), CampaignsByTimer)
    assert result.verdict == "holds"
    assert result.conclusion.claim.endswith("if clock rates differ by at most 2.5%")
    assert result.symmetry
    assert check_raft(Bounds(servers=2, terms=1, writes=0, crashes=0), IdleTimer).verdict == "vacuous"


def test_a_report_shows_the_timers() -> None:
    script = with_lease(LeaseReads)
    script.elect(1, (1, 2))
    found = counterexample(script.execution.semantics, READS, script.events)
    steps = counterexample_file.narrated(found, ROOMY, design_of(EXAMPLE)).steps
    texts = " ".join(step.text for step in steps)
    assert "it starts its timer lease(1)" in texts
    assert "sees its timer promise expire" in texts
    assert "[promise]" in [step.state.own["timers"] for step in steps]


def test_the_explorer_offers_an_expiry_only_when_the_clocks_allow_it() -> None:
    explorer = RaftExplorer(ROOMY, design_of(EXAMPLE))
    page = explorer.page(explorer.address(with_lease(LeaseReads).events))
    expiries = [step.text for step in page.options.values() if "expire" in step.text]
    assert expiries == ["sees its timer lease(1) expire"]  # and not the promise of s1, which is running too


@pytest.mark.slow
def test_a_simulation_names_the_drift(capsys: pytest.CaptureFixture[str]) -> None:
    code, report, _ = run(["simulate", "--rules", EXAMPLE, "--walks", "1", "--steps", "50", "--workers", "1"], capsys)
    assert code == 0
    assert "if clock rates differ by at most 5%" in " ".join(report.split()).partition("NOT VIOLATED")[2]


def test_the_table_of_failures_refuses_timers_that_it_would_not_run(capsys: pytest.CaptureFixture[str]) -> None:
    code, _, error = run(["fault-tolerance", "--rules", EXAMPLE], capsys)
    assert code == 2
    assert "fault tolerance of LeaseReads, because it has its own timers" in error


def test_the_liveness_checks_let_the_timers_expire() -> None:
    script = with_lease(LeaseReads)
    script.give(0, Crash())
    rules = ROOMY.raft(LeaseReads)
    assert SynchronousCluster(ROOMY, rules).stuck_reason(tuple(script.execution.processes)) is None
    servers = tuple(map(script.server, range(3)))
    assert measure(Trial(servers, LastingFault(down=frozenset({2}))), ModelDriver(rules), runs=2).expected < 20


@pytest.mark.slow
def test_leases_keep_the_leader_in_office() -> None:
    rules = LeaseReads(3)
    assert first_loss(ModelDriver(rules), tuple(map(rules.start, range(3)))) is None


BARE_LEASE = """
from raftimpl.core.types import Step
from raftimpl.timed_design import TimedDesign

class Lease(TimedDesign):
    durations = {"lease": 1.0}

    def become_leader(self, state):
        return super().become_leader(self.start_timer(state, "lease"))

    def is_read_confirmed(self, state, read):
        return self.is_running(state, "lease") or super().is_read_confirmed(state, read)
"""


@pytest.mark.slow
def test_a_step_with_a_running_timer_is_compared_with_rules_that_lack_the_timer(tmp_path, capsys) -> None:
    (tmp_path / "lease.py").write_text(BARE_LEASE, encoding="utf-8")
    bounds = ["--terms", "1", "--writes", "0", "--reads", "1", "--crashes", "0", "--workers", "1"]
    code, report, _ = run(["check", "--rules", f"{tmp_path}/lease.py:Lease", *bounds], capsys)
    assert code == 5
    assert "Lease.is_read_confirmed" in report


def test_two_steps_that_differ_only_in_a_renewed_timer_are_told_apart() -> None:
    plain = core.Step(LeaseReads(3).start(0))
    renewing = plain._replace(outputs=(TimerStarted(Timer("lease", 1), 0.9),))
    assert contrast(renewing, plain) == "starts its timer lease(1)"
    assert contrast(plain, renewing) == "does not start its timer lease(1)"
