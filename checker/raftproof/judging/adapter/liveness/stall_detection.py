"""Run a liveness test, and describe the stall if the cluster fails it."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from raftproof.common.wording import counted, listed
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.duties.leader_state import READ_ROUNDS
from raftproof.judging.adapter.duties.monitor import Neglect
from raftproof.judging.adapter.duties.timers import QUORUM_CHECK_TIMEOUTS
from raftproof.judging.adapter.liveness.fair_schedule import fair_schedule
from raftproof.judging.adapter.liveness.goals import PROBLEMS, Goal, LivenessGoals, UnmetGoal, closing_request
from raftproof.judging.adapter.liveness.leader_stability import Tenure, needless_end, undisputed_tenure
from raftproof.judging.adapter.liveness.loops import repeating_events
from raftproof.judging.adapter.liveness.neglected_duties import find_cause
from raftproof.judging.adapter.liveness.quorums import lasting_voters
from raftproof.judging.adapter.liveness.stall_causes import StalledCluster
from raftproof.judging.adapter.liveness.stall_evidence import find_evidence
from raftproof.judging.adapter.protocol import AdapterError
from raftproof.judging.adapter.schedules.macro_steps import (
    await_votes,
    campaign,
    commits_write,
    complete,
    request_change,
    step_down,
)
from raftproof.judging.findings.symptoms import VALID_RESPONSES
from raftproof.judging.judgement import Violation
from raftspec import properties

FULL_PATIENCE = 8
"""The default *patience*: the factor by which a liveness test multiplies its limits on rounds and messages.

To save time, searching and shrinking use a factor of 1. Their results are then confirmed with this factor.
"""

LEADER_TEST_CHANCE = 0.2
"""The share of liveness tests that also check the goals in GOALS_OF_A_LEADER, which are slow to check."""

BASE_ROUNDS = 12
ROUNDS_PER_SERVER = 4
"""The heartbeat rounds that a liveness test is allowed for each server, in addition to BASE_ROUNDS.

It also gets a round for each entry of the longest log, because a leader may search for a conflict entry by entry. The
test waits that long even if nothing changes, because a library may retry a lost call only after several timeouts.
"""

MAX_MESSAGES = 1_000
"""The message limit of a liveness test, per unit of patience. Without it, a library that floods would run for hours."""

MAX_LEADERS = 5
"""How many successive leaders a liveness test allows before it reports a stall, per unit of patience."""

INSISTING_ROUNDS = 2
"""How often a membership change is sent to a leader that ignores it. The test's patience multiplies this number."""

SETTLING_ROUNDS = READ_ROUNDS + 3
"""The maximum number of rounds that a liveness test waits for earlier requests. The leader may first have to commit."""

HEARTBEAT_ROUNDS = range(1, 5)
"""The rounds of an idle period in which we count any message from the leader as a heartbeat.

Earlier messages may still announce the last commit, and later ones may be caused by timeouts.
"""

PROPERTY_OF_GOAL = {
    "election": properties.AVAILABILITY,
    "commit": properties.AVAILABILITY,
    "stability": properties.LEADER_STABILITY,
}
"""The property that each missed goal violates. A goal that is not listed violates Liveness Under Synchrony."""


class Stall(NamedTuple):
    """A liveness violation: the cluster did not make the required progress after all faults had ended.

    `start` is the index of the event with which the liveness test began, and `down` lists the servers that stayed down.
    """

    goal: Goal
    down: tuple[str, ...]
    start: int
    loop: range
    """The range of events that repeats once the cluster is stuck."""
    unmet_goal: str
    """What failed to happen, such as "server 2 does not catch up"."""
    obstacle: str
    """What keeps the cluster from the goal, such as "a learner refuses the leader's snapshot". Baselines store it."""
    evidence: str
    """What a report shows in place of an `obstacle` that says too little, or ""."""
    cause: Neglect | None = None


def run_liveness_test(
    cluster: AdapterCluster, down: Sequence[str] = (), patience: int = FULL_PATIENCE, *, tests_leader: bool = True
) -> Stall | None:
    """End all faults, and check that the cluster makes progress without the servers in `down`.

    With `tests_leader`, the leader must also stay in office while the cluster is idle, and accept a membership change
    or a transfer. `patience` multiplies the time that the cluster gets.

    If the cluster stalls, the stall is returned and also recorded as the run's `violation`. The result is None if the
    cluster recovers, if Raft does not require it to, or if a step violates a safety property. Raises AdapterError
    instead of returning a stall if the kit fires the library's timers without knowing how long they are.
    """
    return LivenessTest(cluster, tuple(down), patience).run(tests_leader)


class LivenessTest:
    """Ends all faults in a cluster, and checks that it then elects a leader and serves clients in time."""

    def __init__(self, cluster: AdapterCluster, down: tuple[str, ...], patience: int) -> None:
        self._cluster = cluster
        self._record = cluster.record
        self._schedule = fair_schedule(cluster, down)
        self._goals = LivenessGoals(self._schedule)
        self._patience = patience
        self._start = len(self._record.executed)
        longest_log = max(state.last for state in self._record.states.values())
        timeout = self._schedule.timeout_rounds
        self._idle_rounds = QUORUM_CHECK_TIMEOUTS * timeout + 1
        self._max_rounds = patience * (BASE_ROUNDS + ROUNDS_PER_SERVER * len(cluster.servers) + longest_log + timeout)
        self._round_starts: list[int] = []
        self._has_heartbeats = False
        self._obstacles: dict[UnmetGoal, tuple[str, str]] = {}
        self._tenure: Tenure | None = None
        self._deposed: tuple[UnmetGoal, int] | None = None
        """The first violation of Leader Stability, and the position after the event that deposed the leader."""

    def run(self, tests_leader: bool) -> Stall | None:
        self._schedule.end_faults()
        self._settle()
        if unmet := self._pursue_goals():
            return self._stall(unmet)
        if not (tests_leader or self._deposed):
            return None
        # The faults may still depose the first leader, but not its successor.
        if not self._stays_in_office():
            if unmet := self._pursue_goals():
                return self._stall(unmet)
            self._stays_in_office()
        if self._deposed:
            unmet, end = self._deposed
            last = self._record.executed[end - 1]
            has_resigned = last.message is None or last.message.term <= last.before.term
            # Without any heartbeats, a library has another failure detector, and the judge's timeouts prove nothing.
            if self._has_heartbeats or has_resigned or self._cluster.support.has_ticks:
                return self._stall(unmet, end)
        return self._test_closing_request()

    def _run_round(self) -> None:
        self._schedule.run_round()
        self._watch_leader()

    def _watch_leader(self) -> None:
        tenure = self._tenure
        if tenure and not tenure.lasts(self._record):
            self._tenure = None
            if not self._deposed and (end := needless_end(self._record, tenure, self._schedule.live, self._start)):
                self._deposed = UnmetGoal("stability", tenure.leader), end
        self._tenure = self._tenure or undisputed_tenure(self._schedule)

    def _settle(self) -> None:
        """Give the leader a few heartbeat intervals to finish the client requests from before the liveness test.

        A buggy leader may leave a request stuck until the next one arrives. If the test sent its own write at once, it
        would hide that bug.
        """
        for _ in range(SETTLING_ROUNDS):
            leader = self._schedule.established_leader() if self._schedule.is_progress_required() else None
            self._watch_leader()
            if leader is None or not self._cluster.checker.duties.has_open_requests(leader):
                return
            self._run_round()

    def _pursue_goals(self) -> UnmetGoal | None:
        """Run the cluster until it has a leader and has served a write and reads. Return what it fails to do, or None.

        An unanswered read can mean that reads are broken, or that all replication has stopped since the write. To find
        out which, we send a second write. If that gets stuck too, we report the write instead of the read.
        """
        unmet = self._run_rounds()
        # In a flood of messages, a second write would say nothing, because it could drown.
        is_quiet = not any(message.to in self._schedule.live for message in self._cluster.messages.waiting)
        if unmet and unmet.goal == "read" and is_quiet and self._schedule.is_progress_required():
            rounds_of_reads = self._round_starts
            self._goals.write_instead_of_reading()
            if more_basic := self._run_rounds():
                return more_basic
            self._round_starts = rounds_of_reads
        return unmet

    def _run_rounds(self) -> UnmetGoal | None:
        """Run the cluster until it has made all required progress, or has used up its allowance of time or messages.

        Returns what it has failed to achieve, such as an election or a commit, or None.
        """
        cluster = self._cluster
        max_messages = len(cluster.messages.delivered) + self._patience * MAX_MESSAGES
        self._round_starts = []
        while self._schedule.is_progress_required():
            self._round_starts.append(len(self._record.executed))
            unmet = self._goals.request_next()
            messages = len(cluster.messages.delivered) + len(cluster.messages.waiting)
            is_flooded = messages > max_messages + self._schedule.backlog
            if unmet is None or is_flooded or self._goals.writes > self._patience * MAX_LEADERS:
                return unmet
            if len(self._round_starts) > self._max_rounds:
                self._obstacles[unmet] = self._find_obstacle(unmet)  # the timeouts may depose the leader
                return None if self._recovers_at_timeouts(unmet) else unmet
            self._run_round()
        return None

    def _recovers_at_timeouts(self, unmet: UnmetGoal) -> bool:
        """Give a stuck cluster a last chance by firing two election timers, and return whether it recovers.

        Some libraries retry a lost request only at an election timeout. The judge's simulated timers never expire while
        heartbeats arrive, so such a library would look stuck. We therefore give one timeout to the leader and one to
        the stuck server. Progress counts only if the leader stays in office.
        """
        cluster, leader = self._cluster, self._schedule.established_leader()
        if cluster.support.has_ticks or leader is None or self._patience < FULL_PATIENCE:
            return False
        tenure = Tenure(leader, self._record.states[leader].term)
        for server in (leader, unmet.server):
            cluster.execute_at("timeout", server)
            for _ in range(self._schedule.timeout_rounds):
                self._schedule.run_round()
                if not tenure.lasts(self._record):
                    return False
                if self._goals.request_next() is None:
                    return True
        return False

    def _stays_in_office(self) -> bool:
        """Leave the cluster idle for longer than any timer runs, and return whether its leader keeps its term."""
        self._watch_leader()
        self._schedule.expiries.clear()  # an election timeout that has grown would outlast the test
        tenure = self._tenure
        for idle_round in range(self._idle_rounds):
            if tenure is None or not self._schedule.is_progress_required():
                return False
            first = len(self._record.executed)
            self._run_round()
            if not tenure.lasts(self._record):
                return False
            if idle_round in HEARTBEAT_ROUNDS:
                reached = {event.server for event in self._record.events[first:] if event.sender == tenure.leader}
                voters = lasting_voters(self._record, tenure.leader)
                self._has_heartbeats |= not voters.isdisjoint(reached)
        return True

    def _test_closing_request(self) -> Stall | None:
        schedule = self._schedule
        leader = schedule.established_leader() if schedule.is_progress_required() else None
        if leader is None or self._cluster.setup.options.ticks or not (request := closing_request(schedule, leader)):
            return None
        if request["do"] == "transfer":
            return self._test_transfer(leader, request["member"])
        return self._test_change(leader, request)

    def _test_transfer(self, leader: str, successor: str) -> Stall | None:
        self._cluster.execute_at("transfer", leader, member=successor)
        self._schedule.deliver_all()
        end = len(self._record.executed)
        complete(await_votes(self._cluster, successor, self._schedule.live, self._schedule.deliver))
        if self._record.states[successor].role in ("candidate", "pre-candidate"):
            return self._stall(UnmetGoal("transfer", successor), end)
        return None

    def _test_change(self, leader: str, request: Mapping[str, Any]) -> Stall | None:
        """Check that the leader still accepts a membership change, and return a stall if it is stuck.

        A library may refuse this kind of change by design. A refusal therefore counts as a stall only if the same
        server accepts the same change after being elected again.
        """
        cluster, live = self._cluster, self._schedule.live
        tenure = Tenure(leader, self._record.states[leader].term)
        self._round_starts = [len(self._record.executed)]
        for _ in range(self._patience * INSISTING_ROUNDS):
            if self._accepts_change(leader, request) or not tenure.lasts(self._record):
                return None
            self._round_starts.append(len(self._record.executed))
        step_down(cluster, leader)
        is_back = campaign(cluster, leader, live) and commits_write(cluster, leader, live)
        if is_back and any(self._accepts_change(leader, request) for _ in range(INSISTING_ROUNDS)):
            return self._stall(UnmetGoal("change", leader))
        return None

    def _accepts_change(self, leader: str, request: Mapping[str, Any]) -> bool:
        cluster = self._cluster
        last = self._record.states[leader].last
        request_change(cluster, leader, request["member"], request["to"])
        self._schedule.run_round()
        return any(entry.configuration for entry in self._record.logs[leader][last:])

    def _find_obstacle(self, unmet: UnmetGoal, end: int | None = None) -> tuple[str, str]:
        """Return the obstacle and the evidence of a stall."""
        events = self._record.executed[self._start : end]
        obstacle = StalledCluster(self._record, self._schedule.live, events).find_obstacle(unmet)
        return obstacle, find_evidence(self._record, unmet, events)

    def _requirement_of(self, goal: Goal) -> str | None:
        """Return the name of the property that a missed goal violates, or None if the design waives it."""
        required = [PROPERTY_OF_GOAL.get(goal, properties.LIVENESS)]
        if required == [properties.AVAILABILITY]:  # with that waiver, all servers are up, so liveness applies too
            required.append(properties.LIVENESS)
        waived = self._record.support.contract.waived
        return next((checked.name for checked in required if checked.name not in waived), None)

    def _stall(self, unmet: UnmetGoal, end: int | None = None) -> Stall | None:
        """Report that the cluster is stuck: set the run's `violation`, and return the details.

        If a single event is to blame, such as one that deposed the leader, `end` is the index just after it. If Raft
        does not guarantee progress with the servers that are up, nothing is reported, and the result is None.
        """
        cluster, schedule = self._cluster, self._schedule
        requirement = self._requirement_of(unmet.goal)
        if requirement is None or not schedule.is_progress_required():
            return None
        reason = unmet_goal = PROBLEMS[unmet.goal].format(unmet.server)
        if advice := cluster.support.cannot.get("own_timers"):  # timers fired at the wrong pace can stall any library
            reason = f"{unmet_goal}, but that proves nothing, because {advice}"
            self._record.violation = Violation("the liveness test", "no more faults", VALID_RESPONSES, reason)
            raise AdapterError(reason)
        if end is None:
            end = self._round_starts[-1]
            loop = repeating_events(self._record.executed, self._round_starts)
            reason += f" in {counted(len(self._round_starts) - 1, 'round')} without faults"
        else:
            loop = range(end, end)
        cause = find_cause(self._record, unmet, set(cluster.servers) - set(schedule.down), range(self._start - 1, end))
        reason += f": {cause}" if cause and cause.is_promised else ""
        reason += ", until it has been elected again" if unmet.goal == "change" else ""
        without = f" without {listed(schedule.down)}" if schedule.down else ""
        self._record.violation = Violation(f"the liveness test{without}", "no more faults", requirement, reason)
        obstacle, evidence = self._obstacles.get(unmet) or self._find_obstacle(unmet, end)
        return Stall(unmet.goal, schedule.down, self._start, loop, unmet_goal, obstacle, evidence, cause)
