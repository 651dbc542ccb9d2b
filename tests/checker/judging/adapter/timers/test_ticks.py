"""Runs with ticks reveal faulty timers and leases, and accept correct ones."""

import re
from collections.abc import Mapping
from functools import partial
from typing import Any, ClassVar

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import AdapterJudgement
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.liveness import run_liveness_test
from raftproof.judging.adapter.protocol import Adapter, AdapterError, ClusterOptions, ClusterSetup
from raftproof.judging.adapter.reference import ReferenceAdapter, ReferenceServer
from raftproof.judging.adapter.reference.timers import CLOCK, MAX_ELECTION_TICKS, ReferenceTimers
from raftproof.judging.adapter.replay import FinishedRun, Schedule, replay
from raftproof.judging.adapter.reproductions.reproduction import violation_symptom
from raftproof.judging.adapter.schedules.macro_steps import leaders_in_turn
from raftproof.judging.adapter.suite.batches import Batch
from raftproof.judging.adapter.suite.escalation import search_after_unsafe_deviations
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.campaign.limits import Limits
from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.text import report_text
from raftproof.kit import Cluster
from tests.checker.judging.adapter.adapters import Ask, Changed, is_rejected, mutant, replayed, reproduce, sampled
from tests.checker.judging.adapter.test_liveness import IgnoresRejections
from tests.checker.judging.adapter.test_self_check import checked
from tests.support.seeds import discover
from tests.support.sizes import sized

SETUP = ClusterSetup(options=ClusterOptions(ticks=True))
IDLE = Schedule(SETUP, (), down=())


def adapter_of(server: type[ReferenceServer] = ReferenceServer, **attributes: object) -> Adapter:
    return Cluster(server.__name__, partial(type(server.__name__, (server,), attributes), Raft))


def with_ticks(adapter: Adapter, requests: int, seed: int = 0) -> AdapterJudgement:
    return sampled(adapter, requests, only=["ticks"], seed=seed, fail_fast=True)


def working_cluster(adapter: Adapter) -> AdapterCluster:
    cluster = AdapterCluster(adapter, SETUP)
    assert run_liveness_test(cluster, tests_leader=False) is None
    return cluster


def pass_time_without_messages(cluster: AdapterCluster, ticks: int) -> None:
    for server in cluster.clocks.order * ticks:
        assert cluster.execute_at("tick", server)


def test_a_run_has_either_ticks_or_requests_for_timers() -> None:
    assert not AdapterCluster(ReferenceAdapter(), ClusterSetup()).execute_at("tick", "1")
    cluster = AdapterCluster(ReferenceAdapter(), SETUP)
    assert not any(cluster.execute_at(do, "1") for do in ("timeout", "heartbeat", "check_quorum"))


def test_only_running_servers_hold_back_a_clock() -> None:
    cluster = AdapterCluster(ReferenceAdapter(), SETUP.resized(2))
    assert [cluster.execute_at("tick", "1") for _ in range(3)] == [True, True, False]
    cluster.execute_at("crash", "2")
    assert cluster.execute_at("tick", "1")


def test_the_step_of_a_tick_names_its_timer() -> None:
    cluster = working_cluster(ReferenceAdapter())
    first = len(cluster.record.steps)
    pass_time_without_messages(cluster, MAX_ELECTION_TICKS)
    assert {step.event for step in cluster.record.steps[first:]} == {"heartbeat", "timeout", "check_quorum"}


@pytest.mark.slow
@pytest.mark.parametrize("ticks", range(MAX_ELECTION_TICKS + 1))
def test_a_timer_that_was_about_to_expire_before_the_liveness_test_is_no_disturbance(ticks: int) -> None:
    cluster = working_cluster(ReferenceAdapter())
    pass_time_without_messages(cluster, ticks)
    assert (run_liveness_test(cluster), cluster.record.violation) == (None, None)


@pytest.mark.slow
def test_the_reference_is_accepted() -> None:
    assert with_ticks(ReferenceAdapter(), 2_000).is_accepted


# Faulty timers


class NotResetByHeartbeats(ReferenceServer):
    def receive(self, sender: str, message: core.Message) -> None:
        if not (isinstance(message, core.AppendEntries) and not message.entries and self.timers):
            super().receive(sender, message)
            return
        timers, self.timers = self.timers, None
        super().receive(sender, message)
        self.timers = timers


class CountsNoResponses(ReferenceTimers):
    def note_message(self, state: core.ServerState, sender: int, message: core.Message) -> None:
        if state.role is not core.Role.LEADER:
            super().note_message(state, sender, message)


class ResetByRefusedVotes(ReferenceTimers):
    """A server with a stale log and a short timeout keeps the only server that can win from campaigning."""

    def note_message(self, state: core.ServerState, sender: int, message: core.Message) -> None:
        super().note_message(state, sender, message)
        if isinstance(message, core.VoteRequest):
            self.reset_election()


@pytest.mark.parametrize(
    ("adapter", "reason"),
    [
        (adapter_of(NotResetByHeartbeats), "after hearing its leader"),
        (adapter_of(timers_class=CountsNoResponses), "steps down, although a quorum has just answered it"),
    ],
)
def test_a_timer_must_not_disturb_a_working_leader(adapter: Adapter, reason: str) -> None:
    violation = replay(adapter, IDLE).record.violation
    assert violation.requirement == "Leader Stability"
    assert reason in violation.reason


@pytest.mark.slow
def test_a_timer_that_refused_votes_reset_is_found() -> None:
    judgement = discover(partial(with_ticks, adapter_of(timers_class=ResetByRefusedVotes), 90_000), is_rejected, of=3)
    assert judgement.findings[0].main.unmet_goal == "no leader is elected"


# Leases


class NeverChecksQuorum(ReferenceTimers):
    def hears_quorum(self, *_: object) -> bool:
        return True


class ReadsByLease(ReferenceServer):
    """Each heartbeat is a read of the leader's own. Once it is confirmed, a lease counts from the time of sending."""

    OWN_READS = 1_000_000
    lease_ticks = 3  # floor((5 - 1) / 1.25)
    timers_class = NeverChecksQuorum
    unsupported: ClassVar[Mapping[str, str]] = dict.fromkeys(("transfer", "change", "change_voters"), "ends a lease")
    can = ("pre_vote", "tick")

    def start(self) -> None:
        super().start()
        self.lease = (0, 0)

    def heartbeat(self) -> None:
        super().heartbeat()
        if self.timers:
            self._step(core.ReadRequest(self.OWN_READS + self.timers.now))

    def _run_state_machine(self, output: Any) -> None:
        if isinstance(output, core.ReadReady) and output.request_id >= self.OWN_READS:
            self.lease = (self.server.current_term, output.request_id - self.OWN_READS + self.lease_ticks)
        super()._run_state_machine(output)

    def read(self, name: str) -> None:
        leads = self.server.role is core.Role.LEADER
        if self.timers and leads and (self.server.current_term, self.timers.now) < self.lease:
            self.host.answer(name, len(self.machine))
        else:
            super().read(name)


@pytest.mark.slow
def test_the_documented_lease_is_accepted() -> None:
    judgement = with_ticks(adapter_of(ReadsByLease), sized(4_000, 30_000))
    # Without quorum checks, only the lease keeps a deposed leader from answering.
    assert {finding.requirement for finding in judgement.findings} <= {"step-down-without-a-quorum"}, str(judgement)


@pytest.mark.slow
def test_a_lease_that_ignores_the_drift_gives_a_stale_read() -> None:
    judgement = discover(partial(with_ticks, adapter_of(ReadsByLease, lease_ticks=5), 90_000), is_rejected, of=3)
    found = judgement.findings[0].main
    assert (found.symptom.kind, found.saved.events[-1].do, found.saved.options.ticks) == ("safety", "read", True)


# Reports


def test_a_narration_folds_idle_ticks() -> None:
    text = report_text(adapter_report(replayed(adapter_of(NotResetByHeartbeats), IDLE)))
    assert re.search(r"  1\. server \d starts an election for term 1, after \d+ ticks", text)


def test_shrinking_removes_the_clocks_from_a_fault_that_does_not_need_them() -> None:
    adapter = ReferenceAdapter(IgnoresRejections)
    cluster = working_cluster(adapter)
    cluster.execute_at("propose", cluster.record.running_leaders()[0])
    run = FinishedRun(cluster, run_liveness_test(cluster, patience=1))
    found = reproduce(adapter, run, violation_symptom(run), max_requests=3_000)
    assert found.is_repeated
    assert not found.saved.options.ticks


@pytest.mark.slow
@pytest.mark.parametrize(
    ("declared", "reason"),
    [
        ({"min_election_ticks": 10, "max_election_ticks": 19}, "a follower campaigns only"),
        ({"min_election_ticks": 3, "max_election_ticks": 4}, "has not campaigned 4 ticks after"),
    ],
)
def test_the_self_check_compares_the_timers_with_the_declared_clock(declared: dict[str, int], reason: str) -> None:
    questions = checked(adapter_of(declared_clock=CLOCK | declared)).questions
    (failed,) = [question for question in questions if question.answer == "no"]
    assert reason in failed.reason


@pytest.mark.parametrize(
    ("field", "value"), [("heartbeat_ticks", 5), ("max_election_ticks", 10**9), ("max_drift", 1e308)]
)
def test_an_unusable_clock_is_refused(field: str, value: float) -> None:
    with pytest.raises(AdapterError, match=f"[Ee]xpected .*{field}"):
        AdapterCluster(adapter_of(declared_clock=CLOCK | {field: value}), SETUP)


@pytest.mark.parametrize("values", [[], 3])
def test_an_option_without_a_list_of_values_is_named(values: object) -> None:
    with pytest.raises(AdapterError, match=r"invalid declared_options\['window'\]"):
        AdapterCluster(adapter_of(declared_options={"window": values}), SETUP)


class HasFineClock(ReferenceServer):
    """Its timers advance at every 30th tick, so a timeout of five such steps may end after 121 ticks."""

    declared_clock: ClassVar = {"heartbeat_ticks": 60, "min_election_ticks": 121, "max_election_ticks": 270}
    ticks = 0

    def advance_clock(self) -> None:
        self.ticks += 1
        if self.ticks % 30 == 0:
            super().advance_clock()


@pytest.mark.slow
def test_a_run_outlasts_a_long_election_timeout() -> None:
    judgement = with_ticks(adapter_of(HasFineClock), 1)
    assert not judgement.findings
    assert judgement.statistics["elections won"] > 0


def test_an_unsafe_deviation_is_followed_up_in_a_run_with_ticks() -> None:
    """The leader commits an entry alone. Only a partition then shows the harm, and no timer can be fired for it."""
    adapter = mutant("half-rounded-down")
    cluster = AdapterCluster(adapter, ClusterSetup(options=ClusterOptions(ticks=True)))
    next(leaders_in_turn(cluster, cluster.servers))
    assert cluster.record.violation is None
    runs = RunCollector(adapter, Batch("a test", lambda _: None, requests=500, limits=Limits(fail_fast=True)))
    runs.add_run(FinishedRun(cluster))
    search_after_unsafe_deviations(runs)
    assert runs.has_violation


@pytest.mark.parametrize("is_lease_free", [False, True])
def test_only_a_library_without_a_lease_gets_reads_after_a_pause(is_lease_free: bool) -> None:
    def declare(request: Mapping[str, Any], ask: Ask) -> Any:
        response = ask(request)
        if "can" in response and not is_lease_free:
            response["can"] = [name for name in response["can"] if name != "lease_free_reads"]
        return response

    cluster = AdapterCluster(Changed(declare), ClusterSetup(options=ClusterOptions(ticks=True)))
    assert cluster.execute_at("read", "1")
    cluster.execute_at("pause", "2")
    assert cluster.execute_at("read", "1") == is_lease_free
