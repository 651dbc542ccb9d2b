"""The fair schedule of a recovery.

The schedule consists of rounds. In each round, all messages between live servers arrive in order, all their writes
complete, their state machines catch up, and timers fire.

A new election hides almost any bug in a leader, at the price of an outage. For that reason, the schedule never deposes
an *established* leader (see `is_established`): that leader must reach the goals itself.
"""

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import count

from msgspec.structs import replace

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.duties.history import FROM_LEADER
from raftproof.adapter.recovery.quorums import (
    is_established,
    last_position,
    lasting_voters,
    may_be_transferring,
    must_recover,
    once_removed_servers,
    removed_servers,
)
from raftproof.adapter.schedules.macro_steps import QUIET_DELIVERIES, complete, deliver_until_quiet
from raftproof.oracle import steps as msg

NEEDED_REQUESTS = ("timeout", "heartbeat", "propose")

FIRST_QUIET_ROUNDS = 3
MAX_QUIET_ROUNDS = 24
"""The slow timers (all but a leader's heartbeat) first fire after FIRST_QUIET_ROUNDS rounds without a change. The wait
doubles up to MAX_QUIET_ROUNDS, so that a leader can make progress even if some server keeps disturbing it."""

MAX_IGNORED_MESSAGES = 6
"""A server that was once removed counts as shut down after it has ignored this many messages in a row."""

BACKLOG_HOPS = 4
"""A message that has waited for a disk may cause this many deliveries: its own, a response, and one more exchange."""


class FairSchedule(ABC):
    """Delivers the messages of a recovery. A subclass decides how timers fire.

    Attributes:
        down: The servers that stay down.
        live: The servers that take part, as of the last call of `is_recovery_owed`.
        backlog: The number of extra deliveries that were needed for the messages that stalled disks had held back.
        slow_timer_rounds: The number of rounds after which every timer of the library has expired by itself.
    """

    needed_requests: tuple[str, ...]

    def __init__(self, cluster: AdapterCluster, down: tuple[str, ...]) -> None:
        self.cluster = cluster
        self.down = down
        self.live: list[str] = []
        self.backlog = 0
        self.slow_timer_rounds = 0
        self._may_have_backlog = cluster.has_pending_writes
        self._ignored_messages = dict.fromkeys(cluster.servers, 0)

    @abstractmethod
    def run_round(self, is_late: bool) -> bool:
        """Run one round; return False if an established leader was lost. `is_late` is true after half the rounds."""

    def end_faults(self) -> None:
        cluster = self.cluster
        cluster.messages.set_all_aside()
        cluster.stalled.clear()
        cluster.lagging.clear()
        for server in sorted(cluster.paused):
            cluster.execute_at("resume", server)
        for server in sorted(cluster.failed.difference(self.down)):  # a failed server may have stopped silently
            cluster.execute_at("crash", server)
        for server in sorted(cluster.crashed.difference(self.down)):
            cluster.execute_at("restart", server)

    def is_recovery_owed(self) -> bool:
        """Update `live`, and return whether Raft promises that these servers recover."""
        cluster = self.cluster
        gone = {*self.down, *cluster.crashed, *removed_servers(cluster)}
        # Some libraries stop for good when they apply their own removal, even if a later entry adds them again.
        if mute := {server for server, ignored in self._ignored_messages.items() if ignored >= MAX_IGNORED_MESSAGES}:
            gone |= mute & once_removed_servers(cluster)
        self.live = [server for server in cluster.servers if server not in gone]
        is_possible = cluster.violation is None and all(map(cluster.supports, self.needed_requests))
        return is_possible and must_recover(cluster, frozenset(self.live))

    def leaders(self) -> list[str]:
        return [server for server in self.cluster.running_leaders() if server in self.live]

    def established_leader(self) -> str | None:
        return next((leader for leader in self.leaders() if is_established(self.cluster, leader, self.live)), None)

    def neglected_voters(self, since: int) -> list[str]:
        """Return the live voters to which an established leader has sent nothing since event number `since`."""
        leader = self.established_leader()
        if leader is None:
            return []
        messages = self.cluster.messages
        voters = lasting_voters(self.cluster, leader) - {leader}
        latest = {server: messages.latest.get((leader, server)) for server in self.live if server in voters}
        return [server for server, sent in latest.items() if sent is None or messages.origin_of(sent).source < since]

    def deliver_all(self) -> None:
        messages = self.cluster.messages
        for message in list(messages.waiting):
            if message.to not in self.live or message.sender not in self.live:
                messages.set_aside(message)
        first = len(self.cluster.executed)
        complete(deliver_until_quiet(self.cluster, self.live, self._deliver))
        if self._may_have_backlog:
            self._may_have_backlog = False
            self._deliver_backlog()
        for executed in self.cluster.executed[first:]:
            if any(step.sends for step in executed.steps):
                self._ignored_messages[executed.event.server] = 0
            elif isinstance(executed.message, (*FROM_LEADER, msg.RequestVote, msg.PreVote)):
                self._ignored_messages[executed.event.server] += 1

    def _deliver_backlog(self) -> None:
        """Deliver the old messages that are released when a long disk stall ends.

        There can be thousands of them, so they do not count towards the recovery's limit on messages.
        """
        messages = self.cluster.messages
        delivered = len(messages.delivered)
        per_pass = QUIET_DELIVERIES * max(1, len(self.live))
        for _ in range(BACKLOG_HOPS * (len(messages.waiting) // per_pass)):
            complete(deliver_until_quiet(self.cluster, self.live, self._deliver))
        self.backlog = len(messages.delivered) - delivered

    @abstractmethod
    def _deliver(self, message: msg.Message) -> None:
        """Deliver a message. A subclass may also record that the receiver has heard the sender."""


class FiredTimers(FairSchedule):
    """Fires the timers with the requests "heartbeat", "timeout" and "check_quorum".

    - Each leader has a heartbeat timeout in each round, even a leader of an old term.
    - Without a leader, the servers take turns to have election timeouts, and sometimes all time out at once. The turns
      get longer, because a server may need several timeouts in a row to win.
    - After some rounds without a change, all other timers fire. A follower's election timer does not fire while the
      messages of a leader reset it (Figure 2), or while an established leader fails to send such messages.
    """

    needed_requests = NEEDED_REQUESTS

    def __init__(self, cluster: AdapterCluster, down: tuple[str, ...]) -> None:
        super().__init__(cluster, down)
        self._turns = self._election_turns()
        self._quiet_rounds = 0
        self._period = FIRST_QUIET_ROUNDS
        self._period_start = cluster.next_number
        self._heard: dict[str, set[str]] = defaultdict(set)
        """For each server, the leaders (or, for a leader, the followers) heard since the slow timers last fired."""

    def run_round(self, is_late: bool) -> bool:
        cluster = self.cluster
        changes = cluster.changes
        self.deliver_all()
        leaders = self.leaders()
        for leader in leaders:
            cluster.execute_at("heartbeat", leader)
        if not leaders:
            self._heard.clear()
            for server in next(self._turns):
                cluster.execute_at("timeout", server)
        self.deliver_all()
        self._quiet_rounds = self._quiet_rounds + 1 if cluster.changes == changes else 0
        if self._quiet_rounds < self._period:
            return True
        self._quiet_rounds = 0
        self._period = min(2 * self._period, MAX_QUIET_ROUNDS)
        keeps_leader = all(self._fire_slow_timers(server, is_late) for server in self.live)
        self._heard.clear()
        self._period_start = cluster.next_number
        return keeps_leader

    def _election_turns(self) -> Iterator[Sequence[str]]:
        """Yield, for each round without a leader, the servers whose election timers fire in that round.

        First each server times out once, starting with the most up-to-date log, and then all time out together. Next,
        each server times out twice in a row, and so on.
        """
        logs = self.cluster.logs
        for turns in count(1):
            for server in sorted(self.live, key=lambda server: last_position(logs[server]), reverse=True):
                yield from ([server] for _ in range(turns) if server in self.live)
            yield self.live

    def _fire_slow_timers(self, server: str, is_late: bool) -> bool:
        """Fire a server's slow timers. Return False if that deposed an established leader, which would hide its bugs.

        To fire a leader's "timeout", many adapters let a whole election timeout pass without messages, so the leader
        concludes that it has lost its quorum. An established leader therefore gets a "timeout" only to give up a
        transfer, or as a last resort.
        """
        cluster = self.cluster
        state = cluster.states[server]
        if state.role != "leader":
            cluster.execute_at("heartbeat", server)
            if not self._heard[server] and server not in self.neglected_voters(self._period_start):
                cluster.execute_at("timeout", server)
        elif server != self.established_leader() and not self._hears_quorum(server):
            cluster.execute_at("check_quorum", server)
            cluster.execute_at("timeout", server)
        elif may_be_transferring(cluster, state.term):
            cluster.execute_at("timeout", server)
        elif is_late:
            cluster.execute_at("timeout", server)
            if cluster.states[server].role != "leader" and server in lasting_voters(cluster, server):
                return False
        self.deliver_all()
        return True

    def _hears_quorum(self, leader: str) -> bool:
        configuration = self.cluster.configurations(self.cluster.logs[leader])[-1]
        return configuration.is_quorum(frozenset({leader, *self._heard[leader]}))

    def _deliver(self, message: msg.Message) -> None:
        cluster = self.cluster
        receiver = message.to
        event = cluster.messages.delivery(message, cluster.next_number)
        leads = cluster.states[receiver].role == "leader"
        is_vote_request = isinstance(message, msg.RequestVote | msg.PreVote)
        if is_vote_request and tells_hearing(cluster):
            event = replace(event, hears_leader=self._hears_quorum(receiver) if leads else bool(self._heard[receiver]))
        cluster.execute(event)
        after = cluster.states[receiver]
        if leads != (after.role == "leader"):
            self._heard[receiver].clear()
        if message.term == after.term and (isinstance(message, FROM_LEADER) or (leads and not is_vote_request)):
            self._heard[receiver].add(message.sender)


def tells_hearing(cluster: AdapterCluster) -> bool:
    """Return whether a recovery sets `hears_leader` when it delivers a vote request.

    That field tells the receiver whether it has recently heard from a leader.
    """
    return cluster.setup.options.pre_vote and "hears_leader" in cluster.can
