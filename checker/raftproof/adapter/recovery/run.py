"""Run a recovery, and describe it if it fails."""

from collections.abc import Hashable, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from raftproof.adapter.cluster import AdapterCluster, Executed
from raftproof.adapter.duties import timers
from raftproof.adapter.duties.leadership import READ_ROUNDS
from raftproof.adapter.duties.monitor import Neglect
from raftproof.adapter.recovery.fairness import FiredTimers
from raftproof.adapter.recovery.goals import PROBLEMS, Goal, RecoveryGoals, UnmetGoal, closing_request
from raftproof.adapter.recovery.neglects import GOALS_OF_A_LEADER, find_cause, find_disturbance
from raftproof.adapter.recovery.ticking import RunningTimers
from raftproof.adapter.schedules.macro_steps import campaign, commits_write, complete, complete_writes, step_down
from raftproof.judgement import Violation
from raftproof.wording import counted, listed
from raftspec import properties

FULL_PATIENCE = 8
"""The default *patience*, which multiplies the number of rounds that a recovery may take before it counts as stalled.
Shrinking uses a patience of 1, and then confirms its result with the full patience."""

BASE_ROUNDS = 12
ROUNDS_PER_SERVER = 4
"""A recovery gets BASE_ROUNDS, this many rounds for each server, and one round for each entry of the longest log,
because a leader may search for a conflict one entry at a time."""

MIN_UNCHANGED_ROUNDS = 4
"""With a patience of 1, a recovery also ends after this many rounds without a change, plus one for each server."""

MAX_MESSAGES = 1_000
"""The message limit of a recovery, per unit of patience. Without it, a library that floods would run for hours."""

INSISTING_ROUNDS = 2
"""The number of rounds, per unit of patience, in which a request is repeated to a recovered leader that neglects it."""

SETTLING_ROUNDS = READ_ROUNDS + 3
"""The maximum number of rounds that a recovery waits for earlier requests. The leader may first have to commit."""

MAX_LOOP_EVENTS = 30

RULES = {
    "election": properties.AVAILABILITY,
    "commit": properties.AVAILABILITY,
    "stability": properties.LEADER_STABILITY,
}
"""The property that each missed goal violates. A goal that is not listed violates Liveness Under Synchrony."""


class Standstill(NamedTuple):
    """A liveness violation: the cluster failed to recover. `start` and `loop` are positions in the list of events."""

    goal: Goal
    down: tuple[str, ...]
    start: int
    loop: range
    """The range of events that repeats once the cluster is stuck."""
    unmet_goal: str
    """What failed to happen, such as "server 2 does not catch up"."""
    cause: Neglect | None = None


def recover(
    cluster: AdapterCluster, down: Sequence[str] = (), patience: int = FULL_PATIENCE, *, tests_leader: bool = True
) -> Standstill | None:
    """Let the cluster recover without the servers in `down`. A stall is also recorded as the cluster's `violation`.

    With `tests_leader`, the leader of the recovered cluster must also keep its followers while it is idle, and accept
    a membership change or a transfer.

    Returns None if the cluster recovers, if Raft does not require it to, or if a step violates a safety property.
    """
    return Recovery(cluster, tuple(down), patience).run(tests_leader)


class Recovery:
    """The state of one recovery."""

    def __init__(self, cluster: AdapterCluster, down: tuple[str, ...], patience: int) -> None:
        self._cluster = cluster
        self._schedule = (RunningTimers if cluster.has_ticks else FiredTimers)(cluster, down)
        self._goals = RecoveryGoals(self._schedule)
        self._patience = patience
        self._start = len(cluster.executed)
        longest_log = max(state.last for state in cluster.states.values())
        self._max_rounds = patience * (BASE_ROUNDS + ROUNDS_PER_SERVER * len(cluster.servers) + longest_log)
        self._max_unchanged_rounds = patience**2 * (MIN_UNCHANGED_ROUNDS + len(cluster.servers))
        self._max_rounds += patience * self._schedule.slow_timer_rounds
        self._max_unchanged_rounds += patience * self._schedule.slow_timer_rounds
        self._round_starts: list[int] = []

    def run(self, tests_leader: bool) -> Standstill | None:
        schedule = self._schedule
        schedule.end_faults()
        self._settle()
        unmet = self._pursue_goals()
        if unmet is None and tests_leader and self._may_go_on():
            unmet = self._test_leader()
        end = None
        if disturbance := find_disturbance(self._cluster, self._start):
            unmet, end = disturbance
        elif unmet and not unmet.cause:
            unmet = unmet._replace(cause=find_cause(self._cluster, unmet, schedule.live, self._start))
        return self._standstill(unmet, end) if unmet and schedule.is_recovery_owed() else None

    def _may_go_on(self) -> bool:
        return self._schedule.is_recovery_owed() and not find_disturbance(self._cluster, self._start)

    def _settle(self) -> None:
        """Run rounds until the leader's open requests are served or overdue.

        This must happen before the next request is sent, because a new request could hide that an earlier one was lost.
        """
        for _ in range(SETTLING_ROUNDS):
            leader = self._schedule.established_leader() if self._may_go_on() else None
            if leader is None or not self._cluster.duties.has_open_requests(leader):
                return
            self._schedule.run_round(is_late=False)

    def _pursue_goals(self) -> UnmetGoal | None:
        """Run rounds until all goals are reached or the patience ends; return the goal that is still unmet."""
        cluster = self._cluster
        changed_in_round = 0
        max_messages = len(cluster.messages.delivered) + self._patience * MAX_MESSAGES
        while self._may_go_on():
            self._round_starts.append(len(cluster.executed))
            unmet = self._goals.request_next()
            if unmet is None:
                return None
            rounds = len(self._round_starts)
            is_over = rounds > min(self._max_rounds, changed_in_round + self._max_unchanged_rounds)
            backlog = self._schedule.backlog
            is_over |= len(cluster.messages.delivered) + len(cluster.messages.waiting) > max_messages + backlog
            changes = cluster.changes
            if is_over or not self._schedule.run_round(is_late=2 * rounds >= self._max_rounds):
                return unmet
            if cluster.changes != changes:
                changed_in_round = rounds
        return None

    def _test_leader(self) -> UnmetGoal | None:
        """Test an idle leader's duties with a heartbeat and a final request, and return the goal that it misses."""
        schedule = self._schedule
        for _ in range(schedule.slow_timer_rounds):
            if self._may_go_on():
                schedule.run_round(is_late=False)
        leader = schedule.established_leader()
        if leader is None or self._cluster.setup.options.ticks:
            return None
        since = self._cluster.next_number
        self._cluster.execute_at("heartbeat", leader)
        if schedule.neglected_voters(since) and (unmet := self._insist(leader, {"do": "heartbeat"})):
            return unmet
        request = closing_request(schedule, leader) if schedule.established_leader() == leader else None
        if request is None:
            return None
        schedule.deliver_all()
        unmet = self._insist(leader, request)
        if request["do"] == "transfer":
            schedule.deliver_all()
        return unmet

    def _insist(self, leader: str, request: Mapping[str, Any]) -> UnmetGoal | None:
        """Repeat a request to test whether the leader is stuck, and return the unmet goal if it is.

        The leader counts as stuck if it neglects the request every time, but serves it after being elected again.
        """
        cluster, schedule = self._cluster, self._schedule
        term = cluster.states[leader].term
        self._round_starts = [len(cluster.executed)]
        first = self._neglect_of(leader, request)
        for _ in range(self._patience * INSISTING_ROUNDS if first else 0):
            schedule.run_round(is_late=False)
            self._round_starts.append(len(cluster.executed))
            is_in_office = schedule.established_leader() == leader and cluster.states[leader].term == term
            if not (is_in_office and self._neglect_of(leader, request)):
                return None
        if first is None:
            return None
        step_down(cluster, leader)
        if not (campaign(cluster, leader, schedule.live) and commits_write(cluster, leader, schedule.live)):
            return None
        new_term = cluster.states[leader].term
        for _ in range(INSISTING_ROUNDS):  # the leader must be as idle as before
            schedule.run_round(is_late=False)
        times_met = cluster.duties.counts[first.duty.name, True, True]
        is_in_office = schedule.established_leader() == leader and cluster.states[leader].term == new_term
        is_mended = is_in_office and not self._neglect_of(leader, request)
        if is_mended and cluster.duties.counts[first.duty.name, True, True] > times_met:
            return UnmetGoal(GOALS_OF_A_LEADER[first.duty], leader, first)
        return None

    def _neglect_of(self, leader: str, request: Mapping[str, Any]) -> Neglect | None:
        """Send a request to a leader. Return the first duty towards a live server that it then neglects, or None."""
        cluster = self._cluster
        known = len(cluster.duties.neglects)
        cluster.execute_at(server=leader, **request)
        complete(complete_writes(cluster, [leader]))
        self._settle()
        neglects = (neglect for neglect in cluster.duties.neglects[known:] if neglect.duty in GOALS_OF_A_LEADER)
        return next((neglect for neglect in neglects if neglect.peer in self._schedule.live), None)

    def _holds_back_timer(self, unmet: UnmetGoal) -> bool:
        """Return whether a goal was missed because a voter gets no heartbeats, while the schedule holds back its timer.

        If that voter's election timer fired, an election might end the stall. So the stall shows only that the
        established leader is faulty, and not that the cluster can never recover.
        """
        cause = unmet.cause
        if cause is None or cause.duty is not timers.send_heartbeats or self._cluster.setup.options.ticks:
            return False
        return cause.peer in self._schedule.neglected_voters(cause.event.number)

    def _standstill(self, unmet: UnmetGoal, end: int | None) -> Standstill:
        """Record the violation in the cluster, and return it as a `Standstill`.

        If a single event caused the violation, `end` is the position after that event. If the cluster is stuck in a
        loop, `end` is None.
        """
        cluster = self._cluster
        is_held_back = end is None and self._holds_back_timer(unmet)
        rule = properties.LEADER_STABILITY if is_held_back else RULES.get(unmet.goal, properties.LIVENESS)
        unmet_goal = PROBLEMS[unmet.goal].format(unmet.server)
        reason = unmet_goal
        if end is not None:
            loop = range(end, end)
        else:
            loop = repeating_events(cluster.executed, self._round_starts)
            reason += f" in {counted(len(self._round_starts) - 1, 'round')} without faults"
        reason += f": {unmet.cause}" if unmet.cause else ""
        if unmet.goal in GOALS_OF_A_LEADER.values() and end is None:
            reason += ", until it has been elected again"
        without = f" without {listed(self._schedule.down)}" if self._schedule.down else ""
        cluster.violation = Violation(f"the recovery{without}", "no more faults", rule.name, reason)
        return Standstill(unmet.goal, self._schedule.down, self._start, loop, unmet_goal, unmet.cause)


def repeating_events(executed: Sequence[Executed], round_starts: Sequence[int]) -> range:
    """Return the range of events to show as the loop of a stalled recovery.

    A kind of event counts as repeating if it occurs in the second half of the recovery. The range starts after the last
    round that contains any other kind. It ends when each repeating kind has occurred, or after MAX_LOOP_EVENTS events.
    Events are compared only by kind, because terms and counters may keep growing. Timers that have no effect are
    ignored.
    """
    rounds = [range(start, end) for start, end in pairwise(round_starts)]
    kinds = [{kind_of(executed[at]) for at in each if executed[at].steps} for each in rounds]
    late = set().union(*kinds[len(kinds) // 2 :])
    first = max((number + 1 for number, each in enumerate(kinds) if not each <= late), default=0)
    start = end = round_starts[first]
    for each, its_kinds in zip(rounds[first:], kinds[first:], strict=True):
        if end > start and (not late or each.stop - start > MAX_LOOP_EVENTS):
            break
        if end == start or its_kinds & late:
            end = each.stop
        late -= its_kinds
    return range(start, min(end, start + MAX_LOOP_EVENTS))


def kind_of(executed: Executed) -> Hashable:
    message = executed.message
    is_positive = getattr(message, "success", None) or getattr(message, "granted", None)
    # An entry is stored or committed only once, although the same kind of message keeps arriving.
    is_progress = any(step.log or step.state.commit != executed.before.commit for step in executed.steps)
    event = executed.event
    failed_calls = frozenset(type(step.failed_call) for step in executed.steps if step.failed_call)
    steps_down = executed.before.role != "follower" and any(step.state.role == "follower" for step in executed.steps)
    effects = is_positive, is_progress, failed_calls, steps_down
    return event.do, event.server, event.sender, type(message).__name__, effects
