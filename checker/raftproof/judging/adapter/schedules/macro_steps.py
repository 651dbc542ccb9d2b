"""Building blocks for tests, such as "elect this server" or "replicate the leader's log to these servers".

Each of these *macro steps* executes many events. Figure 8 of the Raft paper needs about 30 events in an exact order,
but only six macro steps. Many bugs appear only when an election or a replication stops halfway, so the long macro steps
are generators: the caller can interrupt one by no longer iterating.

The argument `group` lists the servers that can reach each other. If a step sends several messages, they are delivered
in the order of this list.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import Membership
from raftproof.oracle.trace_format import Fetch, Message, TracedEntry

ELECTION_ATTEMPTS = 4
"""How many timeouts a server gets to win an election. It may first have to step down, or learn the current term."""

QUICK_ATTEMPTS = 2
VOTING_INTERVALS = 6
"""The heartbeat intervals for which a candidate waits for late votes, once its QUICK_ATTEMPTS have failed."""

QUIET_HEARTBEATS = 3
"""How many heartbeats without a visible change end `replicate`. Some libraries resend entries only now and then."""

MAX_HEARTBEATS = 12

QUIET_DELIVERIES = 15
"""Delivery stops after this many messages per server have changed nothing.

Without a limit it might never stop, because some libraries answer every response with a new request.
"""

MAX_DELIVERIES = 1_000


def complete(macro_step: Iterator[object]) -> None:
    """Run a generator such as `replicate(...)` to its end, so that all of its events are executed."""
    deque(macro_step, maxlen=0)


def deliver_until_quiet(
    cluster: AdapterCluster, group: Sequence[str], deliver: Callable[[Message], object] | None = None
) -> Iterator[None]:
    """Deliver messages between the servers in `group`, oldest first, until nothing changes any more.

    Yields after each event. Messages from or to other servers keep waiting. Before each delivery, the servers complete
    their disk writes and apply their committed entries, unless the test holds those back.

    If `deliver` is given, it is called instead of `cluster.deliver`. It can drop a message by doing nothing.
    """
    messages = cluster.messages
    order = {server: position for position, server in enumerate(group)}
    quiet = 0
    for _ in range(MAX_DELIVERIES):
        if cluster.setup.options.pending_writes:
            yield from complete_writes(cluster, group)
        if cluster.setup.options.lagging_apply:
            yield from apply_entries(cluster, group)
        inside = [message for message in messages.waiting if message.to in order and message.sender in order]
        if not inside or cluster.is_stopped or quiet >= QUIET_DELIVERIES * len(group):
            return
        first = inside[0]
        if len(inside) > 1:
            first = min(inside, key=lambda message: (messages.origin_of(message).source, order[message.to]))
        changes = cluster.record.changes
        messages.set_aside(first)
        (deliver or cluster.deliver)(first)
        quiet = quiet + 1 if cluster.record.changes == changes else 0
        yield


def complete_writes(cluster: AdapterCluster, group: Sequence[str]) -> Iterator[None]:
    """Complete disk writes until the group has none left, and yield after each write. Hanging disks are skipped."""
    for server in group:
        for _ in range(MAX_DELIVERIES):
            may_complete = cluster.record.pending[server] and server not in cluster.faults.hanging_disks
            if not (may_complete and cluster.execute_at("complete", server)):
                break
            yield


def apply_entries(cluster: AdapterCluster, group: Sequence[str]) -> Iterator[None]:
    """Let the group's servers apply their committed entries, and yield after each request.

    Servers in `cluster.faults.lagging` are skipped.
    """
    for server in group:
        for _ in range(MAX_DELIVERIES):
            before = cluster.record.applied[server]
            if server in cluster.faults.lagging or not cluster.record.has_unapplied_entries(server):
                break
            cluster.execute_at("apply", server)
            if cluster.record.applied[server] == before:  # the entry may be waiting for a hanging disk
                break
            yield
            yield from complete_writes(cluster, [server])


def deliver_waiting(cluster: AdapterCluster) -> None:
    """Deliver the messages that are waiting now, but not those that they cause."""
    for message in list(cluster.messages.waiting):
        cluster.deliver(message)
        complete(complete_writes(cluster, [message.to]))


def pass_time(cluster: AdapterCluster, ticks: int, group: Sequence[str]) -> Iterator[None]:
    """Advance all clocks by `ticks`, and deliver the messages within `group` at once. Yields after each event."""
    for server in ticks * list(cluster.clocks.order):
        cluster.execute_at("tick", server)
        yield
        yield from deliver_until_quiet(cluster, group)


def step_down(cluster: AdapterCluster, server: str) -> None:
    """Make a leader step down. If an election timeout does not achieve that, the server is rebooted."""
    if cluster.record.states[server].role == "leader":
        cluster.execute_at("timeout", server)
    if cluster.record.states[server].role == "leader":
        cluster.reboot(server)


def campaign(cluster: AdapterCluster, server: str, group: Sequence[str], attempts: int = ELECTION_ATTEMPTS) -> bool:
    """Make `server` run for election among the servers in `group`, and return whether it wins.

    Delivery stops as soon as it wins, so the caller can decide who receives its first AppendEntries.
    """
    before = cluster.record.states[server]

    def has_won() -> bool:
        state = cluster.record.states[server]
        return state.role == "leader" and (before.role != "leader" or state.term > before.term)

    for attempt in range(attempts):
        for follower in sticky_followers(cluster, server, group) if attempt else ():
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


def leaders_in_turn(cluster: AdapterCluster, group: Sequence[str]) -> Iterator[str]:
    """Yield the leaders within `group`, and then each further server that can be elected by the group.

    In a run with ticks, the library's own timers decide who campaigns, so only the first winner is yielded.
    """
    in_office = [server for server in cluster.record.running_leaders() if server in group]
    yield from in_office
    if not cluster.setup.options.ticks:
        others = (server for server in group if server not in in_office)
        yield from (server for server in others if campaign(cluster, server, group, QUICK_ATTEMPTS))
        return
    newest_term = max((cluster.record.states[server].term for server in in_office), default=0)
    for _ in pass_time(cluster, ELECTION_ATTEMPTS * cluster.support.clock.max_election_ticks, group):
        for server in cluster.record.running_leaders():
            if server in group and cluster.record.states[server].term > newest_term:
                yield server
                return


def await_votes(
    cluster: AdapterCluster, candidate: str, group: Sequence[str], deliver: Callable[[Message], object] | None = None
) -> Iterator[None]:
    """Give a candidate a few heartbeat intervals to collect its votes, and yield after each event.

    Some libraries send vote requests and votes only after a delay. If an old leader is still in office, its clock is
    not advanced, because its heartbeats would end the campaign.
    """
    for server in VOTING_INTERVALS * list(group):
        if cluster.record.states[candidate].role not in ("candidate", "pre-candidate"):
            return
        if server not in cluster.record.crashed and cluster.record.states[server].role != "leader":
            cluster.execute_at("heartbeat", server)
            yield
            yield from deliver_until_quiet(cluster, group, deliver)


def sticky_followers(cluster: AdapterCluster, candidate: str, group: Sequence[str]) -> list[str]:
    """Return the followers that may ignore `candidate` because they still believe in the old leader (thesis 4.2.3).

    If a library owns its timers, an election starts when only the candidate's clock advances. No time passes for the
    followers, so they think that they have just heard from the leader, and the caller must time them out too. With all
    other libraries, the list is empty.
    """
    if "own_timers" not in cluster.support.can:
        return []
    others = (server for server in group if server != candidate and server not in cluster.record.crashed)
    return [server for server in others if cluster.record.states[server].role == "follower"]


def pass_interval(cluster: AdapterCluster, leader: str, group: Sequence[str]) -> None:
    """Let one heartbeat interval pass on the leader.

    If followers pull entries from the leader, the interval passes for them too, so that they can retry a lost request.
    In a run with ticks, it passes for everyone.
    """
    if cluster.setup.options.ticks:
        complete(pass_time(cluster, cluster.support.clock.heartbeat_ticks, group=()))
        return
    cluster.execute_at("heartbeat", leader)
    if any(isinstance(message, Fetch) for message in cluster.messages.sent):
        for server in group:
            if server != leader and server not in cluster.record.crashed:
                cluster.execute_at("heartbeat", server)


def replicate(
    cluster: AdapterCluster, leader: str, group: Sequence[str], max_quiet_heartbeats: int = QUIET_HEARTBEATS
) -> Iterator[None]:
    """Replicate the leader's log to the servers in `group`.

    Yields whenever a log, the leader's role or its commit index changes, so that the caller can stop halfway.
    """
    states = cluster.record.states

    def visible() -> object:
        ends = [(states[server].last, cluster.record.logs[server][-1:]) for server in group]
        return states[leader].role, states[leader].commit, ends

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


def request_change(cluster: AdapterCluster, server: str, member: str, to: Membership) -> bool:
    """Ask a server to change the status of one member, and return whether the adapter has taken the request.

    A library whose changes are all joint is asked for a joint change of that one voter.
    """
    if cluster.execute_at("change", server, member=member, to=to):
        return True
    if to == "learner" or cluster.support.allows("change"):
        return False
    voters = cluster.record.latest_configuration(server).voters
    if to == "voter":
        return member not in voters and cluster.execute_at("change_voters", server, add=(member,))
    return voters > {member} and cluster.execute_at("change_voters", server, remove=(member,))


def last_position(log: Sequence[TracedEntry]) -> tuple[int, int]:
    """Return the term and the index of the last entry, by which Raft compares logs (section 5.4.1)."""
    return log[-1].term if log else 0, len(log)


def holders_of(cluster: AdapterCluster, entries: list[TracedEntry]) -> list[str]:
    return [server for server in cluster.servers if cluster.record.logs[server][: len(entries)] == entries]


def split(cluster: AdapterCluster, side: Sequence[str]) -> None:
    """Try to cause a split brain: partition `side` from the rest, and let both sides elect, commit and read."""
    cluster.restart_crashed()
    sides = (list(side), [server for server in cluster.servers if server not in side])
    for group in sides:
        cluster.messages.set_all_aside()
        for leader in leaders_in_turn(cluster, group):
            if commits_write(cluster, leader, group):
                break
    for leader in cluster.record.running_leaders():
        cluster.messages.set_all_aside()
        cluster.execute_at("read", leader)
        complete(deliver_until_quiet(cluster, sides[leader not in side]))


def cut_off_committed_entries(cluster: AdapterCluster) -> None:
    """Try to make the cluster lose an entry that was committed too early.

    The servers that store the committed log are cut off, and the others try to elect a leader without them.
    """
    split(cluster, holders_of(cluster, cluster.record.committed_log))


def commits_write(cluster: AdapterCluster, leader: str, group: Sequence[str]) -> bool:
    cluster.execute_at("propose", leader)
    complete(replicate(cluster, leader, group, max_quiet_heartbeats=1))
    state = cluster.record.states[leader]
    return state.role == "leader" and state.commit == state.last
