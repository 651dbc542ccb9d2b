"""Random successions of leaders, in which every quorum is reached one server at a time.

These runs look for state that outlives its term, such as votes, match indexes or a cached last term. With three
servers, one answer completes a quorum, so it does no harm to count a stale answer as well. These runs therefore have
five. Most reigns end when only a minority has the leader's entries, earlier leaders return, and old messages arrive.

Unlike a tape, a run looks at the logs. So it knows who can win an election, and who must lose it.

The chances in this module are compromises: a rare event keeps the runs short, and a frequent one finds its own bugs
sooner. After you change one, measure the effect with `python -m benchmarks.textbook`.
"""

from collections.abc import Collection, Iterable, Sequence
from itertools import islice

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.schedules.macro_steps import (
    ELECTION_ATTEMPTS,
    campaign,
    complete,
    deliver_until_quiet,
    deliver_waiting,
    holders_of,
    last_position,
    replicate,
    step_down,
)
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

SERVERS = 5

SHORT_REIGNS = (2, 2, 3)
"""How many short reigns a run may have. State goes stale in one reign, and does harm two later."""

FOLLOWERS_REACHED = (0, 1, 1, 1, 1, 1, 1, 1, 2, 2)
"""How many followers may get the entries of a short reign. Most often it is one, which is too few to commit them."""

MANY_WRITES = 3
"""A leader usually writes more than a newcomer, so that its log becomes shorter when the newcomer overwrites it."""

PREFERENCE = 0.9
"""The chance that a random choice follows a preference, such as that for an earlier leader."""

ELECTION_MESSAGES = (PreVote, PreVoteResponse, RequestVote, RequestVoteResponse)


def repeats(later: Message, earlier: Message) -> bool:
    if not (isinstance(later, AppendEntries) and isinstance(earlier, AppendEntries)):
        return False
    return later.prev_index == earlier.prev_index and len(later.entries) >= len(earlier.entries) > 0


class ShortReigns:
    """Plays one run on a new cluster of at least three servers.

    Each run has only some kinds of events, because one can undo another: a restart erases what a server wrongly keeps.
    """

    def __init__(self, cluster: AdapterCluster, rng: Rng) -> None:
        self._cluster = cluster
        self._rng = rng
        self._leaders: list[str] = []
        self._rivals: list[str] = []
        self._has_rivals = rng.chance(0.3)
        self._has_restarts = rng.chance(0.25)
        self._has_snapshots = rng.chance(0.15)
        self._has_reads = rng.chance(0.4)
        # Without duplicates, only an answer that was held back can arrive in a later term.
        self._late_answer_chance = 0.2 if cluster.network is Network.DUPLICATING else 0.5

    def play(self) -> None:
        """Play a few short reigns, and a last one that reaches all servers. Raises the errors in END_OF_RUN."""
        for _ in range(self._rng.one_of(SHORT_REIGNS)):
            if leader := self._elect():
                self._reign_briefly(leader)
        if leader := self._elect():
            self._reign_over_all(leader)
        if self._has_rivals:  # only now do voters often have a reason to refuse a rival, before they vote in its term
            self._elect()

    # Elections

    def _elect(self) -> str | None:
        """Let a server win with a bare quorum, and return it. A rival may campaign for the same term."""
        cluster = self._cluster
        needed = len(cluster.servers) // 2
        electable = [server for server in cluster.servers if len(self._possible_voters(server)) >= needed]
        successors = set(electable).difference(self._leaders[-1:]) if self._rng.chance(PREFERENCE) else ()
        leader = self._shuffled(successors or electable, preferred=self._leaders)[0]
        # A vote would refresh what the leader knows of a diverged server, and overtake that server's late answers.
        undiverged = set(cluster.servers).difference(self._diverged_from(leader)) if self._rng.chance(0.7) else ()
        voters = self._shuffled(self._possible_voters(leader), preferred=undiverged)
        minority = self._shuffled(set(cluster.servers) - {leader, *voters[:needed]}, preferred=self._rivals[-1:])
        self._depose(leader)
        requests = self._start_rival(minority, leader, voters[0]) if self._has_rivals else []
        cluster.messages.set_all_aside()
        # Some libraries need more votes than a majority.
        if not any(campaign(cluster, leader, [leader, *group]) for group in (voters[:needed], voters)):
            return None
        self._leaders.append(leader)
        if requests:
            self._continue_rival(requests)
        return leader

    def _start_rival(self, minority: Sequence[str], leader: str, other_voter: str) -> list[Message]:
        """Let the first server of a minority campaign without a chance, and return its undelivered requests.

        It may first campaign for another term with `other_voter`, whose vote must not count in the next term.
        """
        rival, *supporters = minority
        self._rivals.append(rival)
        if self._rng.chance(0.5):
            self._exchange(self._stand(rival), [other_voter], is_answer_late=self._rng.chance(0.3))
        requests = self._stand(rival)
        refusers = set(self._cluster.servers).difference(self._possible_voters(rival), [leader])
        asked = {*supporters, *refusers}
        self._exchange(requests, asked)
        return [request for request in requests if request.to not in asked]

    def _continue_rival(self, requests: Sequence[Message]) -> None:
        """Give the loser of an election every chance to win the same term, too."""
        cluster, rival = self._cluster, requests[0].sender
        self._deliver_old_messages(rival, of_elections=True)
        self._deliver_old_requests(rival)
        if self._rng.chance(0.5):
            self._restart_followers(chance=1)
        elif self._rng.chance(0.5):  # the voters learn of a newer term, in which they have not voted
            hopeless = min(set(cluster.servers) - {rival}, key=lambda one: (last_position(cluster.logs[one]), one))
            self._exchange(self._stand(hopeless), set(cluster.servers) - {rival})
        self._exchange(requests, cluster.servers)

    def _let_outsider_campaign(self) -> None:
        """Let a server that lacks a committed entry ask everyone for a vote. It must lose."""
        cluster = self._cluster
        if outsiders := set(cluster.servers).difference(holders_of(cluster, cluster.committed_log)):
            outsider = self._shuffled(outsiders, preferred=self._leaders)[0]
            self._exchange(self._stand(outsider), cluster.servers)
            if self._has_restarts:  # a voter may not restore all that it knew about its log
                self._restart_followers(chance=1)
                self._exchange(self._stand(outsider), cluster.servers)

    def _stand(self, server: str) -> list[Message]:
        """Make a server a candidate in a term that no other has reached, and return its requests for votes.

        The list is empty if the server cannot get that far, for example because its pre-votes are refused.
        """
        cluster = self._cluster
        newest_term = max(state.term for state in cluster.states.values())
        requests: list[Message] = []

        def deliver(message: Message) -> None:
            if isinstance(message, RequestVote) and message.term > newest_term:
                requests.append(message)
            else:
                cluster.deliver(message)

        self._depose(server)
        for _ in range(ELECTION_ATTEMPTS):
            term = cluster.states[server].term
            cluster.messages.set_all_aside()
            cluster.execute_at("timeout", server)
            complete(deliver_until_quiet(cluster, cluster.servers, deliver))
            if requests or cluster.states[server].term == term:
                break
        return requests

    def _exchange(self, requests: Sequence[Message], asked: Collection[str], is_answer_late: bool = False) -> None:
        """Deliver those requests that go to the servers in `asked`, one by one, each followed by its answer."""
        cluster = self._cluster
        for request in requests:
            known = len(cluster.messages.sent)
            if request.to in asked and cluster.deliver(request):
                for answer in cluster.messages.sent[known:]:
                    cluster.messages.set_aside(answer)
                    if answer.to == request.sender and not is_answer_late:
                        cluster.deliver(answer)

    def _depose(self, server: str, may_restart: bool = True) -> None:
        """End a server's reign, if possible without the restart that would erase its stale state."""
        cluster, states = self._cluster, self._cluster.states
        newest = max(cluster.servers, key=lambda other: (states[other].term, states[other].role != "leader"))
        if states[server].role == "leader" and states[server].term < states[newest].term:
            known = len(cluster.messages.sent)
            cluster.execute_at("heartbeat", server)
            self._exchange(cluster.messages.sent[known:], [newest])
        if states[server].role == "leader":
            cluster.execute_at("check_quorum", server)
        if may_restart:
            step_down(cluster, server)

    def _possible_voters(self, candidate: str) -> list[str]:
        positions = {server: last_position(log) for server, log in self._cluster.logs.items()}
        return [other for other in positions if other != candidate and positions[other] <= positions[candidate]]

    # Reigns

    def _reign_briefly(self, leader: str) -> None:
        """Let a leader reach a few followers. A newcomer begins with one whose entries it must overwrite."""
        cluster, rng = self._cluster, self._rng
        self._serve_clients(leader)
        committed = len(cluster.committed_log)
        overwritten = self._diverged_from(leader) if self._is_newcomer(leader) else []
        first = self._shuffled(overwritten, preferred=self._leaders if rng.chance(0.5) else ())[:1]
        followers = self._shuffled(set(cluster.servers) - {leader}, preferred=first)
        for follower in followers[: rng.one_of(FOLLOWERS_REACHED)]:
            self._update(follower, leader, loses_last_answer=rng.chance(self._late_answer_chance))
        if len(cluster.committed_log) > committed:
            self._let_outsider_campaign()
        self._restart_followers(chance=0.5 * self._has_restarts)

    def _reign_over_all(self, leader: str) -> None:
        """Let a leader reach all followers, so that whatever they have kept from earlier reigns can do harm.

        Those with conflicting entries usually come last, when the leader's messages have a new commit index.
        """
        cluster = self._cluster
        self._serve_clients(leader)
        others = set(cluster.servers) - {leader}
        for follower in self._shuffled(others, preferred=others.difference(self._diverged_from(leader))):
            self._update(follower, leader)
        cluster.messages.set_all_aside()
        if self._has_reads:
            cluster.execute_at("read", leader)
            complete(deliver_until_quiet(cluster, [leader, self._shuffled(others)[0]]))
        if self._has_rivals or self._rng.chance(0.4):
            cluster.messages.set_all_aside()
            cluster.execute_at("propose", leader)
            complete(deliver_until_quiet(cluster, [leader, *self._shuffled(others)[: len(cluster.servers) // 2]]))
            self._let_outsider_campaign()

    def _serve_clients(self, leader: str) -> None:
        """Give a new leader some requests, and then the answers that were meant for its earlier terms."""
        cluster, rng = self._cluster, self._rng
        if len(self._leaders) == 1 and rng.chance(0.4):  # all logs begin alike, but nobody knows that
            cluster.execute_at("propose", leader)
            deliver_waiting(cluster)
            cluster.messages.set_all_aside()
            for follower in self._shuffled(set(cluster.servers) - {leader}):
                cluster.execute_at("unreachable", leader, member=follower)
        has_no_op = last_position(cluster.logs[leader])[0] == cluster.states[leader].term
        usual_writes = int(not has_no_op) if self._is_newcomer(leader) else MANY_WRITES
        for _ in range(usual_writes if rng.chance(PREFERENCE) else rng.below(MANY_WRITES + 1)):
            cluster.execute_at("propose", leader)
        for _ in range(1 + rng.below(3) if self._has_reads else 0):
            cluster.execute_at("read", leader)
        self._deliver_old_messages(leader)
        if rng.chance(0.2):
            self._deliver_old_requests(leader)

    def _update(self, follower: str, leader: str, loses_last_answer: bool = False) -> None:
        """Replicate the leader's log to one follower. Sometimes the link fails after the first change."""
        cluster, rng = self._cluster, self._rng
        if rng.chance(0.3):  # an old leader may learn of the new term from a refusal instead
            self._depose(follower, may_restart=False)
        if self._has_snapshots:
            cluster.execute_at("compact", rng.one_of((leader, follower)))
        self._thin_out(leader, follower)
        changes = replicate(cluster, leader, [leader, follower], max_quiet_heartbeats=2)
        for _ in islice(changes, 1 if rng.chance(0.1) else None):
            if cluster.logs[follower] == cluster.logs[leader]:
                complete(deliver_until_quiet(cluster, () if loses_last_answer else [leader, follower]))
                break
        if rng.chance(0.1):
            self._deliver_old_messages(follower)

    def _thin_out(self, leader: str, follower: str) -> None:
        """Lose the waiting AppendEntries that a later one repeats, to save requests. Sometimes lose all of them.

        More losses would stop a library that has only one request in flight, and waits until that call fails.
        """
        messages = self._cluster.messages
        link = [one for one in messages.waiting if (one.sender, one.to) == (leader, follower)]
        is_broken = self._rng.chance(0.2)
        for position, message in enumerate(link, 1):
            if is_broken or any(repeats(later, message) for later in link[position:]):
                messages.set_aside(message)
        if is_broken:
            self._cluster.execute_at("unreachable", leader, member=follower)

    def _is_newcomer(self, leader: str) -> bool:
        """Return whether the present leader has predecessors, and is not one of them."""
        return len(self._leaders) > 1 and leader not in self._leaders[:-1]

    def _diverged_from(self, leader: str) -> list[str]:
        """Return the servers that have an entry which the leader lacks."""
        return [server for server, log in self._cluster.logs.items() if log != self._cluster.logs[leader][: len(log)]]

    def _restart_followers(self, chance: float) -> None:
        for server in self._cluster.servers:
            if self._cluster.states[server].role == "follower" and self._rng.chance(chance):
                self._cluster.reboot(server)

    def _deliver_old_messages(self, to: str, of_elections: bool = False) -> None:
        """Deliver the different messages that were sent to a server, late or again, as far as the network allows that.

        These are either the messages of elections, or all others. Those of newer terms would only depose the server.
        """
        cluster = self._cluster
        different = {
            (message.sender, type(message), message.term, acknowledged_index(message)): message
            for message in cluster.messages.sent
            if message.to == to and message.term <= cluster.states[to].term
            if isinstance(message, ELECTION_MESSAGES) == of_elections
        }
        for message in different.values():
            cluster.deliver(message)

    def _deliver_old_requests(self, sender: str) -> None:
        """Deliver a server's last messages of earlier terms. The refusals may have its current term, and mislead it."""
        cluster = self._cluster
        term = cluster.states[sender].term
        last = {one.to: one for one in cluster.messages.sent if one.sender == sender and one.term < term}
        self._exchange(list(last.values()), cluster.servers)

    def _shuffled(self, servers: Iterable[str], preferred: Collection[str] = ()) -> list[str]:
        """Return the servers in random order, usually beginning with the preferred ones."""
        first = preferred if self._rng.chance(PREFERENCE) else ()
        return sorted(sorted(servers), key=lambda server: (server not in first, self._rng.below(256)))
