"""A *macro step* is one line of a test: a server is elected within a group, or a leader replicates within a group.

Figure 8 of the Raft paper has about 30 events in an exact order, which random events rarely hit. But it has only six
macro steps. Many bugs appear only when a macro step stops halfway, so the long macro steps are generators, which yield
after each visible change: a caller that stops the iteration gets a prefix.

A *group* is a sequence of servers. When one step sends several messages, the first server in the group receives its
message first.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import EventKind
from raftproof.oracle.steps import Fetch, Message, TracedEntry

ELECTION_ATTEMPTS = 4
"""One timeout may not be enough: the server may first have to step down, or learn the current term."""

QUICK_ATTEMPTS = 2
VOTING_INTERVALS = 6
"""The first attempts take no time. In the later ones, a candidate waits for this many heartbeat intervals."""

QUIET_HEARTBEATS = 3
"""Replication ends after this many heartbeats without a visible change. Some libraries resend only now and then."""

MAX_HEARTBEATS = 12

QUIET_DELIVERIES = 15
"""A group is quiet after this many deliveries for each server without a visible change. In some libraries, each
response causes a new request."""

MAX_DELIVERIES = 1_000

MAX_OLD_MESSAGES = 12


def complete(macro_step: Iterator[object]) -> None:
    """Execute a macro step to its end."""
    deque(macro_step, maxlen=0)


def deliver_until_quiet(
    cluster: AdapterCluster, group: Sequence[str], deliver: Callable[[Message], object] | None = None
) -> Iterator[None]:
    """Deliver the waiting messages within a group, the oldest first; yield after each. All others keep waiting.

    Before each delivery, the group completes its writes and applies its entries, unless the schedule holds them back.
    `deliver` replaces the delivery of a message. If it does nothing, the message is set aside.
    """
    messages = cluster.messages
    order = {server: position for position, server in enumerate(group)}
    quiet = 0
    for _ in range(MAX_DELIVERIES):
        if cluster.has_pending_writes:
            yield from complete_writes(cluster, group)
        if cluster.setup.options.lagging_apply:
            yield from apply_entries(cluster, group)
        inside = [message for message in messages.waiting if message.to in order and message.sender in order]
        if not inside or cluster.is_stopped or quiet >= QUIET_DELIVERIES * len(group):
            return
        first = inside[0]
        if len(inside) > 1:
            first = min(inside, key=lambda message: (messages.origin_of(message).source, order[message.to]))
        changes = cluster.changes
        messages.set_aside(first)
        (deliver or cluster.deliver)(first)
        quiet = quiet + 1 if cluster.changes == changes else 0
        yield


def complete_writes(cluster: AdapterCluster, group: Sequence[str]) -> Iterator[None]:
    """Complete the writes of all disks in a group that are not stalled, also those that follow; yield after each."""
    for server in group:
        for _ in range(MAX_DELIVERIES):
            if server in cluster.stalled or not (cluster.pending[server] and cluster.execute_at("complete", server)):
                break
            yield


def apply_entries(cluster: AdapterCluster, group: Sequence[str]) -> Iterator[None]:
    """Let the state machines of a group catch up, except the lagging ones; yield after each request."""
    for server in group:
        for _ in range(MAX_DELIVERIES):
            before = cluster.applied[server]
            if server in cluster.lagging or not cluster.has_unapplied_entries(server):
                break
            cluster.execute_at("apply", server)
            if cluster.applied[server] == before:  # the entry may be waiting for a stalled disk
                break
            yield
            yield from complete_writes(cluster, [server])


def step_down(cluster: AdapterCluster, server: str) -> None:
    """Let a server stop leading: by its election timeout, or else by a crash."""
    if cluster.states[server].role == "leader":
        cluster.execute_at("timeout", server)
    if cluster.states[server].role == "leader":
        cluster.reboot(server)


def campaign(cluster: AdapterCluster, server: str, group: Sequence[str], attempts: int = ELECTION_ATTEMPTS) -> bool:
    """Let a server start elections within a group; return whether it wins one.

    Deliveries stop at the moment when it wins, so its first entries are still waiting.
    """
    before = cluster.states[server]

    def has_won() -> bool:
        state = cluster.states[server]
        return state.role == "leader" and (before.role != "leader" or state.term > before.term)

    for attempt in range(attempts):
        for follower in loyal_followers(cluster, server, group) if attempt else ():
            waiting = len(cluster.messages.waiting)
            cluster.execute_at("timeout", follower)
            del cluster.messages.waiting[waiting:]
        sent = len(cluster.messages.sent)
        cluster.execute_at("timeout", server)
        if has_won() or any(has_won() for _ in deliver_until_quiet(cluster, group)):
            return True
        is_refused = any(getattr(message, "granted", None) is False for message in cluster.messages.sent[sent:])
        is_patient = attempt >= QUICK_ATTEMPTS and not is_refused
        if is_patient and any(has_won() for _ in await_votes(cluster, server, group)):
            return True
    return False


def await_votes(
    cluster: AdapterCluster, candidate: str, group: Sequence[str], deliver: Callable[[Message], object] | None = None
) -> Iterator[None]:
    """Let time pass during a campaign, because requests and votes may leave late. Yield after each event.

    An old leader gets no time, because its heartbeats would end the campaign.
    """
    for server in VOTING_INTERVALS * list(group):
        if cluster.states[candidate].role not in ("candidate", "pre-candidate"):
            return
        if server not in cluster.crashed and cluster.states[server].role != "leader":
            cluster.execute_at("heartbeat", server)
            yield
            yield from deliver_until_quiet(cluster, group, deliver)


def loyal_followers(cluster: AdapterCluster, candidate: str, group: Sequence[str]) -> list[str]:
    """Return the followers that may refuse a candidate only because their clocks have stood still (thesis 4.2.3)."""
    if not cluster.made_of_ticks:
        return []
    others = (server for server in group if server != candidate and server not in cluster.crashed)
    return [server for server in others if cluster.states[server].role == "follower"]


def pass_interval(cluster: AdapterCluster, leader: str, group: Sequence[str]) -> None:
    """Let a heartbeat interval pass for a leader. Followers that fetch need the time too, to repeat a lost request."""
    cluster.execute_at("heartbeat", leader)
    if any(isinstance(message, Fetch) for message in cluster.messages.sent):
        for server in group:
            if server != leader and server not in cluster.crashed:
                cluster.execute_at("heartbeat", server)


def replicate(
    cluster: AdapterCluster, leader: str, group: Sequence[str], max_quiet_heartbeats: int = QUIET_HEARTBEATS
) -> Iterator[None]:
    """Let a leader bring a group up to date. Yield whenever a log changes, or the leader's role or commit index."""
    states = cluster.states

    def visible() -> object:
        return states[leader].role, states[leader].commit, [cluster.logs[server][-1:] for server in group], lengths()

    def lengths() -> list[int]:
        return [states[server].last for server in group]

    seen = visible()
    quiet_heartbeats = 0
    for heartbeats in range(MAX_HEARTBEATS + 1):
        if heartbeats:
            pass_interval(cluster, leader, group)
            quiet_heartbeats += 1
        for _ in deliver_until_quiet(cluster, group):
            if (now := visible()) != seen:
                seen = now
                quiet_heartbeats = 0
                yield
        is_finished = all(states[server].commit == states[leader].last for server in group)
        if is_finished or quiet_heartbeats == max_quiet_heartbeats or states[leader].role != "leader":
            return


def holders_of(cluster: AdapterCluster, entries: list[TracedEntry]) -> list[str]:
    return [server for server in cluster.servers if cluster.logs[server][: len(entries)] == entries]


def split(cluster: AdapterCluster, side: Sequence[str], change: EventKind | None = None) -> Iterator[None]:
    """Partition the cluster, and let each side try to elect, commit and read. Yield after each side.

    If a library miscounts a quorum, both may succeed. With `change`, which is "change" or "change_voters", a leader
    that cannot commit is asked to make its side the whole cluster, as an operator in a hurry would.
    """
    for server in sorted(cluster.crashed):
        cluster.execute_at("restart", server)
    sides = (list(side), [server for server in cluster.servers if server not in side])
    for group in sides:
        cluster.messages.set_all_aside()
        for server in sorted(group, key=lambda server: cluster.states[server].role != "leader"):
            leads = cluster.states[server].role == "leader" or campaign(cluster, server, group, attempts=2)
            if leads and (commits_write(cluster, server, group) or takes_over(cluster, server, group, change)):
                break
        yield
    for leader in cluster.running_leaders():
        cluster.messages.set_all_aside()
        cluster.execute_at("read", leader)
        complete(deliver_until_quiet(cluster, sides[leader not in side]))


def cut_off_committed_entries(cluster: AdapterCluster) -> None:
    """Split the cluster around the holders of the committed log. An entry that was committed too early is then lost."""
    complete(split(cluster, holders_of(cluster, cluster.committed_log)))


def read_after_takeover(cluster: AdapterCluster, reader: str, side: Sequence[str]) -> None:
    """Let the servers outside a reader's side elect a leader and commit a write, and then read on the reader's side.

    The side gets everything that it could mistake for a confirmation: its own responses, old and repeated messages, and
    at last the refusals of the other servers.
    """
    others = [server for server in cluster.servers if server not in side]
    for server in sorted(cluster.crashed):
        cluster.execute_at("restart", server)
    old = [message for message in cluster.messages.sent if message.to in side][-MAX_OLD_MESSAGES:]
    cluster.messages.set_all_aside()
    if not any(campaign(cluster, server, others, 2) and commits_write(cluster, server, others) for server in others):
        return
    cluster.messages.set_all_aside()
    cluster.execute_at("read", reader)
    complete(deliver_until_quiet(cluster, side))
    for message in old:
        cluster.deliver(message)
    complete(deliver_until_quiet(cluster, side))
    complete(deliver_until_quiet(cluster, cluster.servers))


def commits_write(cluster: AdapterCluster, leader: str, group: Sequence[str]) -> bool:
    cluster.execute_at("propose", leader)
    complete(replicate(cluster, leader, group, max_quiet_heartbeats=1))
    state = cluster.states[leader]
    return state.role == "leader" and state.commit == state.last


def takes_over(cluster: AdapterCluster, leader: str, group: Sequence[str], change: EventKind | None) -> bool:
    """Ask a leader to remove the voters outside its group; return whether it then commits a write."""
    outside = tuple(sorted(cluster.configurations(cluster.logs[leader])[-1].voters.difference(group)))
    if change is None or cluster.states[leader].role != "leader":
        return False
    if change == "change_voters":
        cluster.execute_at(change, leader, remove=outside)
        return commits_write(cluster, leader, group)
    for server in outside:
        cluster.execute_at(change, leader, member=server, to="removed")
        if commits_write(cluster, leader, group):
            return True
    return False
