"""What a run of reigns remembers, and the steps that its elections, moves and endings share."""

from collections.abc import Collection, Iterable, Sequence
from itertools import islice

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.schedules.macro_steps import (
    complete,
    complete_writes,
    deliver_until_quiet,
    last_position,
    replicate,
    step_down,
)
from raftproof.judging.adapter.schedules.reigns.theme import Theme
from raftproof.judging.adapter.schedules.reigns.threats import own_configuration
from raftproof.model import Network
from raftproof.oracle.trace_format import (
    AppendEntries,
    Message,
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    acknowledged_index,
)

PREFERENCE = 0.9
"""The chance that a random choice follows a preference, such as that for an earlier leader."""

ELECTION_MESSAGES = (PreVote, PreVoteResponse, RequestVote, RequestVoteResponse)


class ReignRun:
    """A cluster, and the plans that a run has for it. Its methods raise the errors in END_OF_RUN.

    Attributes:
        leaders: The servers that the run has made leaders, in order.
        rivals: The servers that have campaigned without a chance.
        suspects: The servers that are known to have deviated in the events before this run's own.
        held: The messages that are to arrive late.
        places: If the run has sides, where each server stands on a line. A server prefers its neighbours, and leaders
            come from both ends. So successive quorums overlap as little as possible, as in most counterexamples.
    """

    def __init__(self, cluster: AdapterCluster, theme: Theme, rng: Rng) -> None:
        self.cluster = cluster
        self.record = cluster.record
        self.theme = theme
        self.rng = rng
        self.leaders = self.record.running_leaders()[::-1]
        self.rivals: list[str] = []
        self.suspects: set[str] = set()
        self.held: list[Message] = []
        self.places: dict[str, int] = {}
        if theme.has_sides:
            self.places = {server: place for place, server in enumerate(self.shuffled(cluster.setup.members))}
        # Without duplicates, only an answer that was held back can arrive in a later term. It also delays a commit.
        is_repeated = cluster.support.network is Network.DUPLICATING and theme.is_plain
        self.late_answer_chance = 0.2 if is_repeated else 0.45

    @property
    def leader(self) -> str | None:
        """The running leader with the newest term."""
        return next(iter(self.record.running_leaders()), None)

    @property
    def awaiting(self) -> set[str]:
        """The receivers of held messages that can still have an effect. They should not hear of a newer term first."""
        return {message.to for message in self.held if message.term >= self.record.states[message.to].term}

    def shuffled(self, servers: Iterable[str], preferred: Collection[str] = (), near: str = "") -> list[str]:
        """Return the servers in random order. Usually the preferred ones come first, and then those close to `near`."""
        first = preferred if self.rng.chance(PREFERENCE) else ()
        has_sides = near in self.places and self.rng.chance(PREFERENCE)
        distances = {server: abs(place - self.places[near]) for server, place in self.places.items() if has_sides}
        return sorted(
            sorted(servers), key=lambda server: (server not in first, distances.get(server, 0), self.rng.below(256))
        )

    def followers_of(self, leader: str, preferred: Collection[str] = ()) -> list[str]:
        """Return the other members that a leader knows, in the order in which it should reach them."""
        members = own_configuration(self.record, leader)
        known = (members.voters | members.outgoing | members.learners).intersection(self.cluster.servers)
        return self.shuffled(known - {leader}, preferred, near=leader)

    def diverged_from(self, leader: str) -> list[str]:
        """Return the servers that have an entry which the leader lacks."""
        logs = self.record.logs
        return [server for server, log in logs.items() if log != logs[leader][: len(log)]]

    def settle(self, group: Sequence[str]) -> None:
        complete(deliver_until_quiet(self.cluster, group))

    def exchange(self, requests: Sequence[Message], asked: Collection[str], is_answer_late: bool = False) -> None:
        """Deliver those requests that go to the servers in `asked`, one by one, each followed by its answer."""
        cluster = self.cluster
        for request in requests:
            known = len(cluster.messages.sent)
            if request.to in asked and cluster.deliver(request):
                complete(complete_writes(cluster, [request.to]))
                for answer in cluster.messages.sent[known:]:
                    cluster.messages.set_aside(answer)
                    if answer.to == request.sender and not is_answer_late:
                        cluster.deliver(answer)

    def depose(self, server: str, may_restart: bool = True) -> None:
        """End a server's reign, if possible without the restart that would erase its stale state."""
        cluster, states = self.cluster, self.record.states
        newest = max(cluster.servers, key=lambda other: (states[other].term, states[other].role != "leader"))
        if states[server].role == "leader" and states[server].term < states[newest].term:
            known = len(cluster.messages.sent)
            cluster.execute_at("heartbeat", server)
            self.exchange(cluster.messages.sent[known:], [newest])
        if states[server].role == "leader":
            cluster.execute_at("check_quorum", server)
        if may_restart:
            step_down(cluster, server)

    def reach(self, follower: str, leader: str, loses_last_answer: bool = False, may_fail: bool = True) -> None:
        """Replicate the leader's log to one follower. If it `may_fail`, the link sometimes fails after one change."""
        cluster, rng, logs = self.cluster, self.rng, self.record.logs
        if rng.chance(0.3):  # an old leader may learn of the new term from a refusal instead
            self.depose(follower, may_restart=False)
        if self.theme.is_plain and "snapshots" in self.theme.kinds:
            cluster.execute_at("compact", rng.one_of((leader, follower)))
        if "snapshots" in self.theme.kinds:
            self.reboot_if_diverged(follower, leader, chance=0.4)
        for server, chance in ((leader, 0.6), (follower, 0.25)):
            if server in cluster.faults.hanging_disks and rng.chance(chance):
                self._complete_some_writes(server)
        self._thin_out(leader, follower)
        changes = replicate(cluster, leader, [leader, follower], max_quiet_heartbeats=2)
        for _ in islice(changes, 1 if may_fail and rng.chance(0.1) else None):
            if logs[follower] == logs[leader]:
                self.settle(() if loses_last_answer else [leader, follower])
                break
        if rng.chance(0.1):
            self.deliver_old_messages(follower)

    def reboot_if_diverged(self, follower: str, leader: str, chance: float) -> None:
        """Perhaps make a follower forget its commit index, so that it needs a snapshot although its log is longer."""
        if follower in self.diverged_from(leader) and self.rng.chance(chance):
            self.cluster.reboot(follower)

    def commit(self, leader: str, avoided: Collection[str] = ()) -> bool:
        """Let a leader reach as few followers as it needs to commit its log, and return whether it has committed it."""
        states, logs = self.record.states, self.record.logs
        if last_position(logs[leader])[0] != states[leader].term:
            self.cluster.execute_at("propose", leader)
        last = states[leader].last
        followers = self.followers_of(leader)
        self.settle([leader])
        for follower in sorted(followers, key=lambda server: server in avoided):
            if states[leader].commit < last and states[leader].role == "leader":
                self.reach(follower, leader, may_fail=not avoided)
        return states[leader].commit >= last

    def _complete_some_writes(self, server: str) -> None:
        """Let a hanging disk complete its oldest writes, which may be long outdated, but never its newest one."""
        for _ in range(self.rng.below(max(1, self.record.pending[server]))):
            self.cluster.execute_at("complete", server)

    def _thin_out(self, leader: str, follower: str) -> None:
        """Lose the waiting AppendEntries that a later one repeats, to save requests. Sometimes lose all of them.

        More losses would stop a library that has only one request in flight, and waits until that call fails.
        """
        messages = self.cluster.messages
        link = [one for one in messages.waiting if (one.sender, one.to) == (leader, follower)]
        is_broken = self.rng.chance(0.2)
        for position, message in enumerate(link, 1):
            if is_broken or any(repeats(later, message) for later in link[position:]):
                messages.set_aside(message)
        if is_broken:
            self.cluster.execute_at("unreachable", leader, member=follower)

    def restart_followers(self, chance: float) -> None:
        for server in self.cluster.servers:
            if self.record.states[server].role == "follower" and self.rng.chance(chance):
                self.cluster.reboot(server)

    def compact(self, servers: Iterable[str]) -> None:
        for server in servers:
            if self.record.states[server].commit > self.record.snapshots[server]:
                self.cluster.execute_at("compact", server)

    def deliver_old_messages(self, to: str, of_elections: bool = False) -> None:
        """Deliver the different messages that were sent to a server, late or again, as far as the network allows that.

        These are either the messages of elections, or all others. Those of newer terms would only depose the server.
        """
        different = {
            (message.sender, type(message), message.term, acknowledged_index(message)): message
            for message in self.cluster.messages.sent
            if message.to == to and message.term <= self.record.states[to].term
            if isinstance(message, ELECTION_MESSAGES) == of_elections
        }
        for message in different.values():
            self.cluster.deliver(message)

    def deliver_old_requests(self, sender: str) -> None:
        """Deliver a server's last messages of earlier terms. The refusals may have its current term, and mislead it."""
        term = self.record.states[sender].term
        last = {one.to: one for one in self.cluster.messages.sent if one.sender == sender and one.term < term}
        self.exchange(list(last.values()), self.cluster.servers)


def repeats(later: Message, earlier: Message) -> bool:
    if not (isinstance(later, AppendEntries) and isinstance(earlier, AppendEntries)):
        return False
    return later.prev_index == earlier.prev_index and len(later.entries) >= len(earlier.entries) > 0
