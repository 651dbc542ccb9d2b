"""A library that stops is a stall. One that is only slow, or that has no quorum, is not."""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import ScriptedCluster, replay_schedule
from raftproof.checking.raft import MUTANTS
from raftproof.judging.adapter.capabilities import capabilities_of
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.liveness.loops import MAX_LOOP_EVENTS
from raftproof.judging.adapter.liveness.stall_detection import run_liveness_test
from raftproof.judging.adapter.protocol import Adapter, ClusterOptions, ClusterSetup
from raftproof.judging.adapter.reference import ReferenceAdapter, ReferenceServer
from raftproof.judging.adapter.reference.write_queue import queued_adapter
from raftproof.judging.adapter.replay import FinishedRun, Schedule, replay
from raftproof.judging.adapter.reproductions.reproduction import reproduction_of, violation_symptom
from raftproof.judging.adapter.reproductions.saved_schedules import write_schedule
from raftproof.judging.adapter.suite.plan import SuitePlan
from raftproof.judging.adapter.suite.tally import SHORT_STALL_EVENTS, SuiteTally
from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.narrators.schedules import narrate_schedule
from raftproof.judging.report.text import report_text
from raftproof.kit import Cluster, Host
from tests.checker.judging.adapter.adapters import (
    Ask,
    Changed,
    mutant,
    replayed,
    reproduce,
    responding,
    sampled,
    schedule_of,
)
from tests.support.sizes import sized

Script = Callable[[ScriptedCluster], object]

IDLE = Schedule(ClusterSetup(), (), down=())


def after(script: Script, adapter: Adapter, down: str = "", servers: str = "123") -> FinishedRun:
    """Return the liveness test after a script."""
    return replay(adapter, schedule_of(script, adapter, servers)._replace(down=tuple(down)))


def leave_one_behind(cluster: ScriptedCluster) -> None:
    cluster.elect("1", "123")
    cluster.replicate("1", "123", "a")
    cluster.replicate("1", "12", "b", "c", "d")


def leave_two_leaders(cluster: ScriptedCluster) -> None:
    leave_one_behind(cluster)
    cluster.ask("propose", "1", value="lost")
    cluster.take_over("2", "23")


def test_a_liveness_test_restarts_servers_and_ends_when_all_have_a_new_entry() -> None:
    cluster = AdapterCluster(ReferenceAdapter(), ClusterSetup())
    cluster.execute_at("timeout", "1")
    cluster.execute_at("crash", "3")
    assert run_liveness_test(cluster) is None
    assert not cluster.record.crashed
    assert {state.commit for state in cluster.record.states.values()} == {2}


def test_a_server_that_is_down_gets_no_event() -> None:
    cluster, stall = replay(ReferenceAdapter(), IDLE._replace(down=("1",)))
    assert stall is None
    assert {event.server for event in cluster.record.events} == {"2", "3"}


# Stalls


class IgnoresRejections(Raft):
    """A follower that has missed an entry never gets it."""

    def handle_rejection(self, state: core.ServerState, *_: Any) -> core.Step:
        return core.Step(state)


class NeverLeavesJointConsensus(Raft):
    def may_change(self, state: core.ServerState) -> bool:
        return super().may_change(state) and not self.configuration(state).outgoing


def in_joint_consensus() -> FinishedRun:
    def script(cluster: ScriptedCluster) -> None:
        leave_one_behind(cluster)
        cluster.ask("change_voters", "1", add=[], remove=["3"])

    return after(script, ReferenceAdapter(NeverLeavesJointConsensus))


STALLS: dict[str, tuple[Callable[[], FinishedRun], str, str]] = {
    "election": (lambda: replay(responding("timeout", {"steps": []}), IDLE), "Availability", "no leader is elected"),
    "commit": (lambda: replay(responding("propose", {"steps": []}), IDLE), "Availability", "leader 1 commits no write"),
    "catch-up": (
        lambda: after(leave_one_behind, ReferenceAdapter(IgnoresRejections)),
        "Liveness Under Synchrony",
        "server 3 does not catch up",
    ),
    "joint consensus": (in_joint_consensus, "Liveness Under Synchrony", "leader 1 does not leave joint consensus"),
    "read": (lambda: replay(responding("read", {"steps": []}), IDLE), "Liveness Under Synchrony", "1 answers no read"),
    "transfer": (
        lambda: replay(
            mutant("stickiness-blocks-transfer"), Schedule(ClusterSetup(options=ClusterOptions(True)), (), ())
        ),
        "Liveness Under Synchrony",
        "server 2 campaigns at the request of its leader, but is not elected",
    ),
}

OBSTACLES = {
    "election": "a server that could win asks for no votes",
    "commit": "the leader ignores each write, although all its entries are committed",
    "catch-up": "a voter refuses the leader's entries",
    "joint consensus": "the leader has committed its joint configuration, but does not append the next one",
    "read": "the leader ignores each read, although it hears from a quorum",
    "transfer": "a voter ignores the vote requests of a candidate whose log is good enough",
}


@pytest.mark.slow
@pytest.mark.parametrize("goal", STALLS)
def test_each_goal_can_be_missed(goal: str) -> None:
    run, rule, reason = STALLS[goal]
    cluster, stall = run()
    assert stall is not None
    assert (stall.goal, cluster.record.violation.requirement) == (goal, rule)
    assert reason in cluster.record.violation.reason
    assert stall.start <= stall.loop.start
    assert len(stall.loop) <= MAX_LOOP_EVENTS
    assert (stall.evidence or stall.obstacle) == OBSTACLES[goal]


class StopsAfterOneWrite(ReferenceServer):
    """Reads go through the log, but no entry gets through after the no-op and one write, as if a window were full."""

    def read(self, name: str) -> None:
        self.propose(name)

    def receive(self, sender: str, message: core.Message) -> None:
        if isinstance(message, core.AppendEntries) and self.state()["last"] >= 2:
            message = replace(message, prev_log_index=2, entries=())
        super().receive(sender, message)


def test_a_stall_of_replication_is_not_taken_for_a_stall_of_reads() -> None:
    assert replay(Cluster("", partial(StopsAfterOneWrite, Raft)), IDLE, patience=1).stall.goal == "catch-up"


class WaitsForAll(Raft):
    def quorum(self, voters: int) -> int:
        return voters


def test_a_stall_may_need_a_server_that_is_down() -> None:
    assert replay(ReferenceAdapter(WaitsForAll), IDLE).stall is None
    assert replay(ReferenceAdapter(WaitsForAll), IDLE._replace(down=("2",))).stall.down == ("2",)


class StopsApplying(ReferenceServer):
    def applied(self) -> list[dict[str, Any]]:
        return list(super().applied())[:1]


class ReadsWaitForAll(Raft):
    def is_read_confirmed(self, state: core.ServerState, read: core.PendingRead) -> bool:
        return all(state.acked_round[peer] >= read.read_round for peer in self.peers(state))


@pytest.mark.slow
def test_a_state_machine_that_gets_no_entries_is_a_stall() -> None:
    stall = replay(Cluster("", partial(StopsApplying, Raft)), IDLE).stall
    assert (stall.goal, stall.obstacle) == ("apply", "the server is the leader")  # as the baselines of 0.4.0 name it
    assert stall.evidence == "the server has applied 1 of the 2 entries that it knows to be committed"


class NeverCommits(Raft):
    def leader_commit_index(self, state: core.ServerState) -> int:
        return state.commit_index


class NeverAcknowledges(ReferenceServer):
    def receive(self, sender: str, message: core.Message) -> None:
        super().receive(sender, message)
        self.host.sent[:] = (sent for sent in self.host.sent if type(sent.message) is not core.AppendEntriesResponse)


@pytest.mark.parametrize(
    ("server", "reason"),
    [
        (partial(ReferenceServer, NeverCommits), "although a quorum has acknowledged it"),
        (partial(NeverAcknowledges, Raft), "because no quorum acknowledges it"),
    ],
)
def test_a_leader_that_commits_nothing_is_told_from_one_that_hears_nothing(server: Any, reason: str) -> None:
    assert replay(Cluster("", server), IDLE, patience=1).stall.evidence.endswith(reason)


class RefusesASecondChange(ReferenceServer):
    """Forgets that its change is complete, until its term ends."""

    change_term = 0

    def change(self, member: str, to: str) -> None:
        if self.change_term == self.server.current_term:
            self.host.refuse("change")
        else:
            self.change_term = self.server.current_term
            super().change(member, to)


def test_a_refused_change_has_an_obstacle_although_baselines_store_none() -> None:
    def remove_one(cluster: ScriptedCluster) -> None:
        cluster.elect("1", "1234")
        cluster.replicate("1", "1234")
        cluster.ask("change", "1", member="4", to="removed")
        cluster.replicate("1", "1234")

    adapter = Cluster("", partial(RefusesASecondChange, Raft))
    judgement = replayed(adapter, after(remove_one, adapter, servers="1234").schedule)
    assert judgement.findings[0].main.pattern.cause <= {"accept-a-change"}
    text = " ".join(report_text(adapter_report(judgement)).split())
    assert "obstacle the leader refuses the request, although all its entries are committed" in text


@pytest.mark.slow
def test_reads_must_be_answered_while_a_minority_is_down() -> None:
    assert replay(ReferenceAdapter(ReadsWaitForAll), IDLE).stall is None
    assert replay(ReferenceAdapter(ReadsWaitForAll), IDLE._replace(down=("3",))).stall.goal == "read"


def test_a_replay_without_heartbeats_is_no_accept() -> None:
    schedule = schedule_of(leave_one_behind, ReferenceAdapter())._replace(down=())
    assert replayed(responding("heartbeat", {"unsupported": "no"}), schedule).verdict == "inconclusive"


@pytest.mark.slow
def test_the_suite_tries_liveness_tests_without_a_minority() -> None:
    judgement = sampled(ReferenceAdapter(WaitsForAll), 20_000, fail_fast=True)
    assert judgement.findings[0].kind == "stall"
    assert len(judgement.findings[0].main.saved.down) == 1
    assert f"1. liveness violation: {judgement.findings[0].main.violation.reason}" in str(judgement)


@pytest.mark.parametrize(("servers", "down"), [(3, "12"), (4, "12"), (2, "1"), (1, "1")])
def test_no_progress_is_required_without_a_quorum(servers: int, down: str) -> None:
    cluster, stall = replay(ReferenceAdapter(), Schedule(ClusterSetup().resized(servers), (), tuple(down)))
    assert (stall, cluster.record.violation) == (None, None)


def test_no_progress_is_required_without_a_quorum_of_an_uncommitted_configuration() -> None:
    def remove_a_follower(cluster: ScriptedCluster) -> None:
        leave_one_behind(cluster)
        cluster.ask("change", "1", member="3", to="removed")

    cluster, stall = after(remove_a_follower, ReferenceAdapter(), down="2")
    assert (stall, cluster.record.violation) == (None, None)


def test_endless_messages_end_the_liveness_test() -> None:
    ids = count()
    state = {"term": 0, "vote": None, "role": "follower", "commit": 0, "last": 0}

    def chatter(request: Mapping[str, Any], ask: Ask) -> Any:
        if request["do"] == "begin":
            return ask(request)
        message = {"type": "Other", "id": next(ids), "from": "1", "to": "1", "term": 0}
        return {"steps": [{"server": "1", "event": "other", "state": state, "sends": [message]}]}

    schedule = Schedule(ClusterSetup().resized(1), (), ())
    assert replay(Changed(chatter), schedule, patience=1).stall.goal == "election"


def test_the_backlog_of_a_hanging_disk_is_no_flood(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.judging.adapter.liveness.stall_detection.MAX_MESSAGES", 200)
    cluster = ScriptedCluster(queued_adapter(), options=ClusterOptions(pending_writes=True), judged=False)
    cluster.elect("1", "123")
    cluster.replicate("1", "123")
    cluster.hanging_disks = {"2"}
    cluster.ask("propose", "1", value="a")
    cluster.settle("123")
    for _ in range(400):
        cluster.ask("heartbeat", "1")
        cluster.settle("12")
    assert run_liveness_test(cluster.adapter_cluster, down=["3"], patience=1) is None


@pytest.mark.slow
def test_a_saved_stall_is_repeated_and_drawn_with_its_loop(tmp_path: Path) -> None:
    adapter = ReferenceAdapter(IgnoresRejections)
    file = tmp_path / "found.json"
    saved = replayed(adapter, after(leave_one_behind, adapter).schedule).findings[0].main.saved
    write_schedule(saved, file)
    judgement = replay_schedule(adapter, file)
    assert judgement.findings[0].main.saved == saved
    assert "gets a refusal from server" in report_text(adapter_report(judgement)).partition("These steps repeat:")[2]
    loop = [step for step in narrate_schedule(saved).steps if step.repeats]
    assert 0 < len(loop) == len(saved.numbered_steps) - saved.loop_start
    assert "These steps repeat" in loop[0].heading
    assert replay_schedule(ReferenceAdapter(), file).is_accepted


@pytest.mark.slow
def test_a_stall_is_shrunk() -> None:
    adapter = ReferenceAdapter(IgnoresRejections)
    run = after(leave_one_behind, adapter)
    found = reproduce(adapter, run, violation_symptom(run))
    assert found.is_repeated
    assert found.length <= 12 < found.original_length


class RepeatsAVoteOnce(ReferenceServer):
    """Server 3 repeats an old vote at its 60th heartbeat, as a random timer might make it do."""

    heartbeats = 0

    def heartbeat(self) -> None:
        self.heartbeats += 1
        if (self.host.name, self.heartbeats) == ("3", 60):
            self.host.send("1", core.RequestVoteResponse(self.server.current_term, True))
        super().heartbeat()


@pytest.mark.slow
def test_a_rare_event_in_a_stalled_cluster_does_not_postpone_the_loop() -> None:
    plain = after(leave_one_behind, ReferenceAdapter(IgnoresRejections))
    disturbed = after(leave_one_behind, Cluster("", partial(RepeatsAVoteOnce, IgnoresRejections)))
    assert "RequestVoteResponse" in [event.message_type for event in disturbed.record.events[disturbed.stall.start :]]
    assert disturbed.stall.loop == plain.stall.loop


class BacksOffSlowly(ReferenceServer):
    """Heeds a rejection only after 45 heartbeats, which is merely slow. With four entries or more, it never does."""

    heartbeats = 0

    def heartbeat(self) -> None:
        self.heartbeats += 1
        super().heartbeat()

    def receive(self, sender: str, message: core.Message) -> None:
        if not is_rejection(message) or (self.heartbeats > 45 and self.server.log.last_index < 4):
            super().receive(sender, message)


@pytest.mark.slow
def test_shrinking_does_not_mistake_a_slow_recovery_for_the_stall() -> None:
    def write_much(cluster: ScriptedCluster) -> None:
        leave_one_behind(cluster)
        cluster.replicate("1", "12", "e", "f")

    adapter = Cluster("", partial(BacksOffSlowly, Raft))
    run = after(write_much, adapter)
    found = reproduce(adapter, run, violation_symptom(run), 200_000)
    assert (found.is_repeated, found.is_minimal) == (True, True)
    assert sum(event.do == "propose" for event in found.saved.events) <= 3


@pytest.mark.slow
def test_a_stall_is_short_although_it_is_not_the_first_finding() -> None:
    class AlsoForgetsItsVote(IgnoresRejections, MUTANTS["never-persist-vote"].variant):
        pass

    def leave_one_behind_for_long(cluster: ScriptedCluster) -> None:
        leave_one_behind(cluster)
        cluster.replicate("1", "12", *map(str, range(10)))

    def vote_twice(cluster: ScriptedCluster) -> None:
        cluster.elect("1", "12")
        cluster.reboot("2")
        cluster.elect("3", "23")

    adapter = ReferenceAdapter(AlsoForgetsItsVote)
    tally = SuiteTally(adapter, SuitePlan(capabilities_of(adapter), ClusterSetup()))
    runs = replay(adapter, schedule_of(vote_twice, adapter)), after(leave_one_behind_for_long, adapter)
    tally.triage.waiting = [reproduction_of(run, violation_symptom(run), "") for run in runs]
    assert tally.findings()[1].main.length > SHORT_STALL_EVENTS
    tally.shrink_first_finding(lambda _: None)
    first, stall = (finding.main for finding in tally.findings())
    assert (first.is_minimal, stall.symptom.kind) == (True, "stall")
    assert len(stall.saved.numbered_steps) <= 40


# Correct libraries with other habits


def is_rejection(message: core.Message) -> bool:
    return isinstance(message, core.AppendEntriesResponse) and not message.success


class ResendsRarely(ReferenceServer):
    """A leader keeps its followers quiet with heartbeats, but resends entries only at every 20th."""

    heartbeats = 1

    def heartbeat(self) -> None:
        self.heartbeats += 1
        super().heartbeat()

    def receive(self, sender: str, message: core.Message) -> None:
        if self.heartbeats % 20 == 0 or not is_rejection(message) or message.term > self.server.current_term:
            super().receive(sender, message)


class StepsDownAtTimeout(Raft):
    def handle_election_timeout(self, state: core.ServerState) -> core.Step:
        is_leader = state.role is core.Role.LEADER
        return self.handle_check_quorum(state) if is_leader else super().handle_election_timeout(state)


class NeverRests(Raft):
    """Each response causes a new request."""

    def handle_append_entries_response(
        self, state: core.ServerState, follower: int, response: core.AppendEntriesResponse
    ) -> core.Step:
        after, outputs = super().handle_append_entries_response(state, follower, response)
        is_sent = any(isinstance(each, core.Send) and each.to == follower for each in outputs)
        if after.role is core.Role.LEADER and follower in self.peers(after) and not is_sent:
            outputs += (self.send_append_or_snapshot(after, follower),)
        return core.Step(after, outputs)


class StickyLeader(ReferenceServer):
    """A leader ignores vote requests (thesis, 4.2.3). Only the responses to its heartbeats tell it a newer term."""

    def receive(self, sender: str, message: core.Message) -> None:
        is_unasked = isinstance(message, core.RequestVote) and not message.is_transfer
        if self.server.role is not core.Role.LEADER or not is_unasked:
            super().receive(sender, message)


HABITS: dict[str, Callable[[Host], ReferenceServer]] = {
    "resends rarely": partial(ResendsRarely, Raft),
    "steps down at a timeout": partial(ReferenceServer, StepsDownAtTimeout),
    "resends rarely and steps down": partial(ResendsRarely, StepsDownAtTimeout),
    "never rests": partial(ReferenceServer, NeverRests),
    "sticky leader": partial(StickyLeader, Raft),
}


@pytest.mark.slow
@pytest.mark.parametrize("down", ["", "1", "2"])
@pytest.mark.parametrize("script", [leave_one_behind, leave_two_leaders])
@pytest.mark.parametrize("habit", HABITS)
def test_a_habit_is_no_stall(habit: str, script: Script, down: str) -> None:
    cluster = after(script, Cluster(habit, HABITS[habit]), down).cluster
    assert cluster.record.violation is None
    live = [server for server in cluster.servers if server not in down]
    assert all(
        cluster.record.committed_log[-1].data.startswith("w") and cluster.record.states[server].commit
        for server in live
    )


class BacksUpAtHeartbeats(StepsDownAtTimeout):
    """After a rejection, it tries the entry before at its next heartbeat."""

    def handle_rejection(
        self, state: core.ServerState, follower: int, response: core.AppendEntriesResponse
    ) -> core.Step:
        if not self.counts_rejection(state, follower, response):
            return core.Step(state)
        return core.Step(self.probing_from(state, follower, response.index))


def test_a_leader_that_needs_long_for_its_only_follower_is_not_deposed() -> None:
    def leave_one_far_behind(cluster: ScriptedCluster) -> None:
        cluster.elect("1", "12")
        for value in range(30):
            cluster.replicate("1", "12", f"v{value}")
        cluster.take_over("2", "12")

    assert after(leave_one_far_behind, ReferenceAdapter(BacksUpAtHeartbeats), down="1").record.violation is None


def test_the_same_time_passes_on_all_servers() -> None:
    schedule = schedule_of(leave_two_leaders, ReferenceAdapter())
    events = replay(ReferenceAdapter(), schedule._replace(down=())).record.events[len(schedule.events) :]
    intervals = [event.server for event in events if event.do == "heartbeat"]
    assert intervals.count("1") == intervals.count("2") == intervals.count("3") > 0


def test_a_removed_server_takes_no_part() -> None:
    def remove_one_and_leave_one_behind(cluster: ScriptedCluster) -> None:
        cluster.elect("1", "1234")
        cluster.replicate("1", "1234")
        cluster.ask("change", "1", member="4", to="removed")
        cluster.replicate("1", "12", "a")

    adapter = Cluster("slow", HABITS["resends rarely"])
    schedule = schedule_of(remove_one_and_leave_one_behind, adapter, "1234")
    cluster = replay(adapter, schedule._replace(down=())).cluster
    assert cluster.record.violation is None
    assert {event.server for event in cluster.record.events[len(schedule.events) :]} == {"1", "2", "3"}


class ResendsOnlyAfterAWrite(ReferenceServer):
    has_new_write = False

    def propose(self, value: str) -> None:
        self.has_new_write = True
        super().propose(value)

    def heartbeat(self) -> None:
        self.has_new_write = False
        super().heartbeat()

    def receive(self, sender: str, message: core.Message) -> None:
        if self.has_new_write or not is_rejection(message):
            super().receive(sender, message)


@pytest.mark.slow
def test_a_follower_must_catch_up_without_a_new_write() -> None:
    assert after(leave_one_behind, Cluster("lazy", partial(ResendsOnlyAfterAWrite, Raft))).stall.goal == "catch-up"


def test_a_sticky_leader_of_an_old_term_gets_heartbeats() -> None:
    def outrun_the_leader(cluster: ScriptedCluster) -> None:
        leave_one_behind(cluster)
        cluster.ask("timeout", "3")

    cluster = after(outrun_the_leader, Cluster("sticky", HABITS["sticky leader"]), down="2").cluster
    assert cluster.record.violation is None
    assert cluster.record.states["1"].term == cluster.record.states["3"].term > 1


@pytest.mark.slow
@pytest.mark.parametrize("habit", sized(["resends rarely"], HABITS))
def test_the_suite_accepts_a_habit(habit: str) -> None:
    slow = ["back-off", "replicate-in-time"] if "resends rarely" in habit else []
    judgement = sampled(Cluster(habit, HABITS[habit]), sized(4_000, 25_000), servers=None, allow=slow)
    assert judgement.is_accepted, report_text(adapter_report(judgement))


class FloodingServer(ReferenceServer):
    """Answers each response with a heartbeat, but never a read."""

    def receive(self, sender: str, message: core.Message) -> None:
        super().receive(sender, message)
        if isinstance(message, core.AppendEntriesResponse):
            self.heartbeat()

    def read(self, name: str) -> None:
        pass


@pytest.mark.slow
def test_a_flood_of_messages_ends_a_liveness_test_early() -> None:
    cluster = AdapterCluster(Cluster("flood", partial(FloodingServer, Raft)), ClusterSetup(), "properties")
    assert run_liveness_test(cluster, patience=2)
    assert len(cluster.record.executed) < 2_000
    assert "answers no read" in cluster.record.violation.reason
