"""Liveness: after the last fault, a connected majority must elect a leader, commit, and bring its members up to date.

A *recovery* begins in any state. All messages in flight are lost, some servers stay down, and the others restart. From
then on the schedule is fair. It has rounds, in which all messages between live servers arrive in order, all their
writes complete, and every timer of every live server keeps firing:

- Each leader has a heartbeat timeout in each round, also a leader of an old term.
- Without a leader, the servers have election timeouts in turns, and now and then all at once. The turns grow, since
  a server may need several.
- After some rounds without a change, all other timers fire. A follower's election timer does not, as long as the
  messages of a leader reset it (Figure 2): a leader that sends only heartbeats is not replaced in a real cluster.

A recovery that does not reach its goals in far more rounds than a correct library needs is a *standstill*.
"""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator, Sequence
from itertools import count, pairwise
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftproof.adapter.cluster import AdapterCluster, Executed
from raftproof.adapter.schedules.macro_steps import complete, deliver_until_quiet
from raftproof.judgement import Violation
from raftproof.oracle import steps as msg
from raftproof.wording import counted, listed
from raftspec import properties

Goal = Literal["election", "commit", "catch-up", "apply", "joint consensus", "read", "transfer"]

FULL_PATIENCE = 8
"""The factor for the rounds of a recovery, before it is a standstill. Shrinking uses 1, and confirms with this."""

BASE_ROUNDS = 12
ROUNDS_PER_SERVER = 4
"""One more round is added for each entry of the longest log: a leader may search for a conflict one by one."""

MIN_UNCHANGED_ROUNDS = 4
"""With little patience, a recovery also ends after this many rounds without a change, plus one for each server."""

FIRST_QUIET_ROUNDS = 3
MAX_QUIET_ROUNDS = 24
"""The slow timers fire after this many rounds without a change. The number doubles, so that a server that disturbs the
leader again and again leaves it enough time in between."""

MAX_LOOP_EVENTS = 30

NEEDED_REQUESTS = ("timeout", "heartbeat", "propose")

FROM_LEADER = (msg.AppendEntries, msg.Heartbeat, msg.InstallSnapshot)

PROBLEMS: dict[Goal, str] = {
    "election": "no leader is elected",
    "commit": "the leader {} commits no write",
    "catch-up": "server {} does not catch up",
    "apply": "server {} does not apply a committed write",
    "joint consensus": "the leader {} does not leave joint consensus",
    "read": "server {} answers no read",
    "transfer": "server {} campaigns at the request of its leader, but is not elected",
}


class UnmetGoal(NamedTuple):
    """A goal of a recovery, and the server that has not reached it."""

    goal: Goal
    server: str = ""


class Standstill(NamedTuple):
    """A recovery that has failed. `start` and `loop` are positions among the events of its cluster."""

    goal: Goal
    down: tuple[str, ...]
    start: int
    loop: range
    """The events that repeat from then on."""
    unmet_goal: str
    """What failed to happen, such as "server 2 does not catch up"."""


class PendingWrite(NamedTuple):
    """The write of a recovery: the term of its leader, and the index at which it is expected."""

    term: int
    at: int


# Who must recover


def removed_servers(cluster: AdapterCluster) -> set[str]:
    """Return the servers whose removal is committed. An operator shuts them down, so they count as down."""
    *earlier, now = cluster.configurations(cluster.committed_log)
    return {server for each in earlier for server in members_of(each)} - members_of(now)


def members_of(configuration: msg.TraceConfiguration) -> frozenset[str]:
    return configuration.voters | configuration.outgoing | configuration.learners


def configurations_in_use(cluster: AdapterCluster, server: str) -> set[msg.TraceConfiguration]:
    """Return the configurations that a server may use now or later: the last that it knows as committed, and on."""
    state = cluster.states[server]
    used = set(cluster.configurations(cluster.logs[server], since=state.commit))
    return used | {state.configuration} if state.configuration and state.configuration.voters else used


def required_quorums(cluster: AdapterCluster, live: Collection[str]) -> set[msg.TraceConfiguration]:
    """Return the configurations of which some servers must be a quorum, or Raft does not promise that they recover."""
    committed = cluster.configurations(cluster.committed_log)[-1]
    if not cluster.setup.spares and not any(entry.configuration for log in cluster.logs.values() for entry in log):
        return {committed}
    used = {server: configurations_in_use(cluster, server) for server in live}
    members = {member for each in (committed, *set().union(*used.values())) for member in members_of(each)}
    return {committed}.union(*(each for server, each in used.items() if server in members))


def must_recover(cluster: AdapterCluster, live: frozenset[str]) -> bool:
    return all(configuration.is_quorum(live) for configuration in required_quorums(cluster, live))


# The recovery


def recover(cluster: AdapterCluster, down: Sequence[str] = (), patience: int = FULL_PATIENCE) -> Standstill | None:
    """Run a recovery without the servers that are `down`. A standstill also becomes the cluster's `violation`.

    Returns None if the cluster recovers, if it need not, or if a step violates a safety property.
    """
    return Recovery(cluster, tuple(down), patience).run()


class Recovery:
    """The state of one recovery."""

    def __init__(self, cluster: AdapterCluster, down: tuple[str, ...], patience: int) -> None:
        self._cluster = cluster
        self._down = down
        self._start = len(cluster.executed)
        longest_log = max(state.last for state in cluster.states.values())
        self._max_rounds = patience * (BASE_ROUNDS + ROUNDS_PER_SERVER * len(cluster.servers) + longest_log)
        self._max_unchanged_rounds = patience**2 * (MIN_UNCHANGED_ROUNDS + len(cluster.servers))
        self._changed_in_round = 0
        self._round_starts: list[int] = []
        self._live: list[str] = []
        self._turns = self._election_turns()
        self._quiet_rounds = 0
        self._period = FIRST_QUIET_ROUNDS
        self._heard: dict[str, set[str]] = defaultdict(set)
        """Since the slow timers have last fired: the leaders that a server has heard, or the followers of a leader."""
        self._write: PendingWrite | None = None
        self._readers: list[str] | None = None

    def run(self) -> Standstill | None:
        cluster = self._cluster
        cluster.messages.set_all_aside()
        cluster.stalled.clear()
        cluster.lagging.clear()
        for server in sorted(cluster.failed.difference(self._down)):  # it may have stopped without saying so
            cluster.execute_at("crash", server)
        for server in sorted(cluster.crashed.difference(self._down)):
            cluster.execute_at("restart", server)
        unmet = None
        while self._is_owed():
            self._round_starts.append(len(cluster.executed))
            unmet = self._request_next_goal()
            if unmet is None:
                unmet = self._try_transfer()
                break
            rounds = len(self._round_starts)
            is_late = rounds > min(self._max_rounds, self._changed_in_round + self._max_unchanged_rounds)
            if is_late or not self._run_round(unmet.goal):
                break
        return self._standstill(unmet) if unmet and self._is_owed() else None

    def _is_owed(self) -> bool:
        cluster = self._cluster
        gone = {*self._down, *cluster.crashed, *removed_servers(cluster)}
        self._live = [server for server in cluster.servers if server not in gone]
        is_possible = cluster.violation is None and all(map(cluster.supports, NEEDED_REQUESTS))
        return is_possible and must_recover(cluster, frozenset(self._live))

    def _leaders(self) -> list[str]:
        return [server for server in self._cluster.running_leaders() if server in self._live]

    # Goals

    def _request_next_goal(self) -> UnmetGoal | None:
        """Return the first goal that is not reached, and send the requests of clients that it needs."""
        cluster = self._cluster
        leader = next(iter(self._leaders()), None)
        if leader is None:
            return UnmetGoal("election")
        state = cluster.states[leader]
        configuration = cluster.configurations(cluster.logs[leader])[-1]
        members = [server for server in self._live if server in members_of(configuration)]
        if self._write is None:  # a follower must not depend on new writes to get the old ones
            committed = cluster.logs[leader][: state.commit]
            if behind := [server for server in members if cluster.logs[server][: state.commit] != committed]:
                return UnmetGoal("catch-up", behind[0])
        if unmet := self._request_write(leader, members):
            return unmet
        if configuration.outgoing and "change_voters" in cluster.can:
            return UnmetGoal("joint consensus", leader)
        return self._request_reads(leader, members) if "read" in cluster.can else None

    def _request_write(self, leader: str, members: Sequence[str]) -> UnmetGoal | None:
        """All members must store, commit and apply a new write. A follower that is stuck is named before its leader."""
        cluster = self._cluster
        states = cluster.states
        if self._write is None or self._write.term != states[leader].term:
            self._write = PendingWrite(states[leader].term, states[leader].last + 1)
        term, index = self._write
        if states[leader].last < index:
            cluster.execute_at("propose", leader)
        if states[leader].last < index:
            return UnmetGoal("commit", leader)
        stages: list[tuple[Goal, list[str]]] = [
            ("catch-up", [each for each in members if last_position(cluster.logs[each][:index]) != (term, index)]),
            ("commit", [leader] if states[leader].commit < index else []),
            ("catch-up", [each for each in members if states[each].commit < index]),
            ("apply", [each for each in members if "applied" in cluster.can and cluster.applied[each] < index]),
        ]
        return next((UnmetGoal(goal, behind[0]) for goal, behind in stages if behind), None)

    def _request_reads(self, leader: str, members: Sequence[str]) -> UnmetGoal | None:
        """Read at the leader and at one more member. That one may refuse; but if it asks the leader, it must answer."""
        cluster = self._cluster
        if self._readers is None:
            self._readers = [leader, *[server for server in members if server != leader][-1:]]
        while self._readers:
            reader = self._readers[0]
            first = len(cluster.steps)
            cluster.execute_at("read", reader)
            is_accepted = reader == leader or any(step.sends for step in cluster.steps[first:])
            self._deliver_all()
            if is_accepted and reader in members and not self._has_answered(reader):
                return UnmetGoal("read", reader)
            self._readers.pop(0)
        return None

    def _has_answered(self, server: str) -> bool:
        since = self._cluster.executed[self._start :]
        return any(step.answers for executed in since for step in executed.steps if step.server == server)

    def _try_transfer(self) -> UnmetGoal | None:
        """Followers that ignore candidates while they hear a leader must not ignore its successor (thesis, 4.2.3)."""
        cluster = self._cluster
        if self._down or not self._tells_hearing or "transfer" not in cluster.can:
            return None
        leader = self._leaders()[0]
        voters = cluster.configurations(cluster.logs[leader])[-1].voters
        successor = next((server for server in self._live if server in voters and server != leader), None)
        if successor is None or len(voters) < 3:  # with two, it needs the leader's own vote, which may come later
            return None
        self._round_starts = [len(cluster.executed)]
        cluster.execute_at("transfer", leader, member=successor)
        self._deliver_all()
        is_waiting = cluster.states[successor].role in ("candidate", "pre-candidate")
        return UnmetGoal("transfer", successor) if is_waiting else None

    # Timers and messages

    def _run_round(self, goal: Goal) -> bool:
        """Return False if the fair schedule cannot be continued."""
        cluster = self._cluster
        changes = cluster.changes
        self._deliver_all()
        leaders = self._leaders()
        for leader in leaders:
            cluster.execute_at("heartbeat", leader)
        if not leaders:
            self._heard.clear()
            for server in next(self._turns):
                cluster.execute_at("timeout", server)
        self._deliver_all()
        self._quiet_rounds += 1
        if cluster.changes != changes:
            self._quiet_rounds = 0
            self._changed_in_round = len(self._round_starts)
        if self._quiet_rounds < self._period:
            return True
        self._quiet_rounds = 0
        self._period = min(2 * self._period, MAX_QUIET_ROUNDS)
        is_fair = all(self._fire_slow_timers(server, goal) for server in self._live)
        self._heard.clear()
        return is_fair

    def _election_turns(self) -> Iterator[Sequence[str]]:
        """Yield the servers whose election timers fire in a round.

        Each has a turn, the best log first; then all at once; then each has two turns in a row, and so on.
        """
        logs = self._cluster.logs
        for turns in count(1):
            for server in sorted(self._live, key=lambda server: last_position(logs[server]), reverse=True):
                yield from ([server] for _ in range(turns) if server in self._live)
            yield self._live

    def _fire_slow_timers(self, server: str, goal: Goal) -> bool:
        """Return False if a leader that commits has stepped down. That would end any standstill of a follower.

        Many adapters let a whole election timeout pass without messages, which a leader takes for a lost quorum. So
        this timer of a leader that hears a quorum and takes writes fires only as a last resort.
        """
        cluster = self._cluster
        works = False
        if cluster.states[server].role != "leader":
            cluster.execute_at("heartbeat", server)
            if not self._heard[server]:
                cluster.execute_at("timeout", server)
        else:
            if not self._hears_quorum(server):
                cluster.execute_at("check_quorum", server)
            works = self._hears_quorum(server) and goal != "commit"
            if not works or 2 * len(self._round_starts) >= self._max_rounds:
                cluster.execute_at("timeout", server)
        has_committed = self._write is None or cluster.states[server].commit >= self._write.at
        if works and has_committed and cluster.states[server].role != "leader":
            return False
        self._deliver_all()
        return True

    def _hears_quorum(self, leader: str) -> bool:
        configuration = self._cluster.configurations(self._cluster.logs[leader])[-1]
        return configuration.is_quorum(frozenset({leader, *self._heard[leader]}))

    @property
    def _tells_hearing(self) -> bool:
        return self._cluster.setup.options.pre_vote and "hears_leader" in self._cluster.can

    def _deliver_all(self) -> None:
        messages = self._cluster.messages
        for message in [each for each in messages.waiting if each.to not in self._live]:
            messages.set_aside(message)
        complete(deliver_until_quiet(self._cluster, self._live, self._deliver))

    def _deliver(self, message: msg.Message) -> None:
        cluster = self._cluster
        receiver = message.to
        event = cluster.messages.delivery(message, cluster.next_number)
        leads = cluster.states[receiver].role == "leader"
        is_vote_request = isinstance(message, msg.RequestVote | msg.PreVote)
        if is_vote_request and self._tells_hearing:
            event = replace(event, hears_leader=self._hears_quorum(receiver) if leads else bool(self._heard[receiver]))
        cluster.execute(event)
        after = cluster.states[receiver]
        if leads != (after.role == "leader"):
            self._heard[receiver].clear()
        if message.term == after.term and (isinstance(message, FROM_LEADER) or (leads and not is_vote_request)):
            self._heard[receiver].add(message.sender)

    # The result

    def _standstill(self, unmet: UnmetGoal) -> Standstill:
        cluster = self._cluster
        rule = properties.AVAILABILITY if unmet.goal in ("election", "commit") else properties.LIVENESS
        unmet_goal = PROBLEMS[unmet.goal].format(unmet.server)
        reason = unmet_goal
        if unmet.goal == "transfer":
            loop = range(len(cluster.executed), len(cluster.executed))
        else:
            loop = repeating_events(cluster.executed, self._round_starts)
            reason += f" in {counted(len(self._round_starts) - 1, 'round')} without faults"
        without = f" without {listed(self._down)}" if self._down else ""
        cluster.violation = Violation(f"the recovery{without}", "no more faults", rule.name, reason)
        return Standstill(unmet.goal, self._down, self._start, loop, unmet_goal)


def last_position(log: Sequence[msg.TracedEntry]) -> tuple[int, int]:
    """Return the term and the index of the last entry, by which Raft compares logs (section 5.4.1)."""
    return log[-1].term if log else 0, len(log)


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
    return executed.event.do, executed.event.server, executed.event.sender, type(message).__name__, is_positive
