"""Run a recovery, and describe it if it fails."""

from collections.abc import Hashable, Sequence
from itertools import pairwise
from typing import NamedTuple

from raftproof.adapter.cluster import AdapterCluster, Executed
from raftproof.adapter.recovery.fairness import FiredTimers
from raftproof.adapter.recovery.goals import (
    PROBLEMS,
    Goal,
    HeartbeatTrial,
    LeaderTrial,
    RecoveryGoals,
    UnmetGoal,
    choose_change_trial,
)
from raftproof.adapter.recovery.resignations import find_needless_resignation
from raftproof.adapter.recovery.ticking import RunningTimers
from raftproof.adapter.schedules.macro_steps import campaign, commits_write, step_down
from raftproof.judgement import Violation
from raftproof.wording import counted, listed
from raftspec import properties

FULL_PATIENCE = 8
"""The factor for the rounds of a recovery, before it is a standstill. Shrinking uses 1, and confirms with this."""

BASE_ROUNDS = 12
ROUNDS_PER_SERVER = 4
"""One more round is added for each entry of the longest log: a leader may search for a conflict one by one."""

MIN_UNCHANGED_ROUNDS = 4
"""With little patience, a recovery also ends after this many rounds without a change, plus one for each server."""

TRIAL_ROUNDS = 2
"""Multiplied by the patience: the rounds for which a recovered leader may fail a `LeaderTrial`."""

MAX_LOOP_EVENTS = 30

RULES = {
    "election": properties.AVAILABILITY,
    "commit": properties.AVAILABILITY,
    "stability": properties.LEADER_STABILITY,
}
"""The property that a missed goal violates, unless it is Liveness Under Synchrony."""


class Standstill(NamedTuple):
    """A liveness violation: the cluster failed to recover. `start` and `loop` index the cluster's events."""

    goal: Goal
    down: tuple[str, ...]
    start: int
    loop: range
    """The range of events that repeats once the cluster is stuck."""
    unmet_goal: str
    """What failed to happen, such as "server 2 does not catch up"."""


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
        self._schedule = (RunningTimers if cluster.setup.options.ticks else FiredTimers)(cluster, down)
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
        unmet = self._pursue_goals()
        if unmet is None and tests_leader and schedule.is_recovery_owed():
            unmet = self._test_leader()
        executed = self._cluster.executed
        end = len(executed) if schedule.disturbance or (unmet and unmet.goal == "transfer") else None
        if schedule.disturbance:
            unmet = UnmetGoal("stability", *schedule.disturbance)
        elif unmet is None and (position := find_needless_resignation(self._cluster, self._start)) is not None:
            leader = executed[position].event.server
            unmet = UnmetGoal("stability", leader, "it steps down although a quorum has answered it")
            end = position + 1
        return self._standstill(unmet, end) if unmet and schedule.is_recovery_owed() else None

    def _pursue_goals(self) -> UnmetGoal | None:
        """Run rounds until all goals are reached or the patience ends; return the goal that is still unmet."""
        cluster = self._cluster
        schedule = self._schedule
        changed_in_round = 0
        while schedule.is_recovery_owed():
            self._round_starts.append(len(cluster.executed))
            unmet = self._goals.request_next()
            if unmet is None:
                return None
            rounds = len(self._round_starts)
            is_over = rounds > min(self._max_rounds, changed_in_round + self._max_unchanged_rounds)
            is_late = 2 * rounds >= self._max_rounds
            if is_over or is_late:
                unmet = self._blame_silence(unmet)
            changes = cluster.changes
            if is_over or not schedule.run_round(is_late):
                return unmet
            if cluster.changes != changes:
                changed_in_round = rounds
        return None

    def _blame_silence(self, unmet: UnmetGoal) -> UnmetGoal:
        """Replace an unmet goal by its cause if the leader has neglected voters for the second half of the rounds."""
        halfway = self._cluster.executed[self._round_starts[len(self._round_starts) // 2] - 1]
        neglected = self._schedule.neglected_voters(halfway.event.number + 1)
        leader = self._schedule.established_leader()
        if leader and neglected and unmet.server in (leader, *neglected):
            return UnmetGoal("stability", leader, f"it sends nothing to {listed(neglected)}")
        return unmet

    def _test_leader(self) -> UnmetGoal | None:
        if self._cluster.setup.options.ticks:  # the schedule itself notices a disturbance
            for _ in range(self._schedule.slow_timer_rounds):
                if not (self._schedule.is_recovery_owed() and self._schedule.run_round(is_late=False)):
                    break
            return None
        if unmet := self._run_trial(HeartbeatTrial()):
            return unmet
        change = choose_change_trial(self._schedule)
        return self._run_trial(change) if change else self._goals.try_transfer()

    def _run_trial(self, trial: LeaderTrial) -> UnmetGoal | None:
        """Return the goal of a trial if the leader keeps failing it, but succeeds once it has been elected again."""
        cluster = self._cluster
        schedule = self._schedule
        leader = schedule.established_leader()
        if leader is None:
            return None
        term = cluster.states[leader].term
        since = cluster.next_number
        self._round_starts = [len(cluster.executed)]
        for _ in range(self._patience * TRIAL_ROUNDS):
            if trial.succeeds(schedule, leader, since):
                return None
            schedule.run_round(is_late=False)
            self._round_starts.append(len(cluster.executed))
            if schedule.established_leader() != leader or cluster.states[leader].term != term:
                return None
        step_down(cluster, leader)
        if not (campaign(cluster, leader, schedule.live) and commits_write(cluster, leader, schedule.live)):
            return None
        schedule.run_round(is_late=False)  # the leader must be as idle as before
        is_mended = schedule.established_leader() == leader and trial.succeeds(schedule, leader, cluster.next_number)
        return UnmetGoal(trial.goal, leader, trial.evidence) if is_mended else None

    def _standstill(self, unmet: UnmetGoal, end: int | None) -> Standstill:
        """Record the violation. If it is a single event and nothing repeats, `end` is the position after that event."""
        cluster = self._cluster
        rule = RULES.get(unmet.goal, properties.LIVENESS)
        unmet_goal = PROBLEMS[unmet.goal].format(unmet.server)
        reason = unmet_goal
        if end is not None:
            loop = range(end, end)
        else:
            loop = repeating_events(cluster.executed, self._round_starts)
            reason += f" in {counted(len(self._round_starts) - 1, 'round')} without faults"
        reason += f": {unmet.evidence}" if unmet.evidence else ""
        without = f" without {listed(self._schedule.down)}" if self._schedule.down else ""
        cluster.violation = Violation(f"the recovery{without}", "no more faults", rule.name, reason)
        return Standstill(unmet.goal, self._schedule.down, self._start, loop, unmet_goal)


def repeating_events(executed: Sequence[Executed], round_starts: Sequence[int]) -> range:
    """Return the first rounds that have only the kinds of events that still occur late in a recovery, and all of them.

    Terms and counters may grow, so only the kinds are compared. Timers without an effect do not count.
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
    return event.do, event.server, event.sender, type(message).__name__, is_positive, is_progress
