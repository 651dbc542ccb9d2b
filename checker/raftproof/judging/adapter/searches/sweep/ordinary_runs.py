"""The ordinary runs into which the sweep injects its faults.

A run is a short list of *stages*, such as "write" or "add a voter". A fault may have deposed the leader before a stage,
so each stage finds or elects its own. Stages assert nothing: if a request is refused or unsupported, the run goes on.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple

from raftproof.judging.adapter.capabilities import ANY_CHANGE
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.duties.leader_state import TRANSFER_TIMEOUTS
from raftproof.judging.adapter.duties.run_history import VOTE_REQUESTS
from raftproof.judging.adapter.duties.timers import QUORUM_CHECK_TIMEOUTS
from raftproof.judging.adapter.protocol import EventKind, Membership
from raftproof.judging.adapter.schedules.macro_steps import (
    campaign,
    complete,
    deliver_until_quiet,
    leaders_in_turn,
    pass_time,
    replicate,
    request_change,
)

Stage = Callable[[AdapterCluster, str], None]
"""A function that executes one stage of an ordinary run, such as a write, given the cluster and its leader."""


def ask_as_client(cluster: AdapterCluster, server: str) -> None:
    """Send a server a client's read and write, without delivering the messages that they cause."""
    cluster.execute_at("read", server)
    cluster.execute_at("propose", server)


def followers_of(cluster: AdapterCluster, leader: str) -> list[str]:
    """Return the voters of the leader's latest configuration, except the leader itself."""
    return sorted(cluster.record.configurations(cluster.record.logs[leader])[-1].voters - {leader})


def all_but(cluster: AdapterCluster, *absent: str) -> list[str]:
    return [server for server in cluster.servers if server not in absent]


def settle(cluster: AdapterCluster, leader: str, group: Sequence[str] = ()) -> None:
    """Let the leader bring a group up to date, by default all servers. All other messages are lost."""
    group = group or cluster.servers
    complete(deliver_until_quiet(cluster, group))
    members = [server for server in (leader, *followers_of(cluster, leader)) if server in group]
    if any(cluster.record.states[server].commit < cluster.record.states[leader].last for server in members):
        complete(replicate(cluster, leader, group, max_quiet_heartbeats=1))
    cluster.messages.set_all_aside()


def ask(cluster: AdapterCluster, do: EventKind, leader: str, **fields: Any) -> None:
    if cluster.execute_at(do, leader, **fields):
        settle(cluster, leader)


# Writes, reads and snapshots


def write(cluster: AdapterCluster, leader: str) -> None:
    ask(cluster, "propose", leader)


def write_burst(cluster: AdapterCluster, leader: str) -> None:
    """Send three writes at once, so that a library that pipelines has several messages in flight on each link."""
    for _ in range(3):
        cluster.execute_at("propose", leader)
    settle(cluster, leader)


def read(cluster: AdapterCluster, leader: str) -> None:
    ask(cluster, "read", leader)


def ask_follower(cluster: AdapterCluster, leader: str) -> None:
    for follower in followers_of(cluster, leader)[:1]:
        ask_as_client(cluster, follower)
        settle(cluster, leader)


def compact(cluster: AdapterCluster, leader: str) -> None:
    for server in (leader, *followers_of(cluster, leader)[:1]):
        cluster.execute_at("compact", server)
    settle(cluster, leader)


def leave_follower_behind(cluster: AdapterCluster, leader: str) -> None:
    """Write and compact without the last server. Some libraries discard entries only at their second snapshot."""
    follower = cluster.setup.members[-1]
    for do in 2 * ("propose", "compact"):
        cluster.execute_at(do, leader)
        settle(cluster, leader, all_but(cluster, follower))
    cluster.execute_at("unreachable", leader, member=follower)


def transfer_snapshot(cluster: AdapterCluster, leader: str) -> None:
    complete(replicate(cluster, leader, cluster.servers))


# Changes of the leader


def write_unannounced(cluster: AdapterCluster, leader: str) -> None:
    """Commit an entry without telling the followers, so that the next leader begins with too low a commit index."""
    cluster.execute_at("propose", leader)
    for _ in deliver_until_quiet(cluster, [leader, *reversed(all_but(cluster, leader))]):
        if cluster.record.states[leader].commit == cluster.record.states[leader].last:
            break
    cluster.messages.set_all_aside()


def write_alone(cluster: AdapterCluster, leader: str) -> None:
    """Append an entry that reaches no follower, so that the next leader must overwrite it."""
    cluster.execute_at("propose", leader)
    settle(cluster, leader, [leader])


def elect_follower(cluster: AdapterCluster, leader: str) -> None:
    for follower in followers_of(cluster, leader)[-1:]:
        campaign(cluster, follower, cluster.servers)
        settle(cluster, follower)


def restart_leader(cluster: AdapterCluster, leader: str) -> None:
    cluster.reboot(leader)


def transfer_leadership(cluster: AdapterCluster, leader: str) -> None:
    for follower in followers_of(cluster, leader)[:1]:
        ask(cluster, "transfer", leader, member=follower)


# Membership changes


def change(cluster: AdapterCluster, leader: str, member: str, to: Membership) -> None:
    if request_change(cluster, leader, member, to):
        settle(cluster, leader)


def add_learner(cluster: AdapterCluster, leader: str) -> None:
    change(cluster, leader, cluster.servers[-1], "learner")


def add_voter(cluster: AdapterCluster, leader: str) -> None:
    change(cluster, leader, cluster.servers[-1], "voter")


def add_voter_unnoticed(cluster: AdapterCluster, leader: str) -> None:
    """Add a voter while one follower is away, so that this follower will meet a candidate that it does not know."""
    group = all_but(cluster, *followers_of(cluster, leader)[:1])
    for to in ("learner", "voter"):
        request_change(cluster, leader, cluster.servers[-1], to)
        settle(cluster, leader, group)


def demote_follower(cluster: AdapterCluster, leader: str) -> None:
    for follower in followers_of(cluster, leader)[-1:]:
        change(cluster, leader, follower, "learner")


def remove_follower(cluster: AdapterCluster, leader: str) -> None:
    for follower in followers_of(cluster, leader)[-1:]:
        change(cluster, leader, follower, "removed")


def remove_leader(cluster: AdapterCluster, leader: str) -> None:
    if followers_of(cluster, leader):
        change(cluster, leader, leader, "removed")


def replace_leader(cluster: AdapterCluster, leader: str) -> None:
    if (spare := cluster.servers[-1]) != leader:
        ask(cluster, "change_voters", leader, add=(spare,), remove=(leader,))


# The library's own timers


def send_heartbeats(cluster: AdapterCluster, leader: str) -> None:
    complete(pass_time(cluster, cluster.support.clock.heartbeat_ticks, cluster.servers))


def idle(cluster: AdapterCluster, leader: str) -> None:
    """Let enough time pass for a leader without a quorum to step down, and for a transfer to be given up."""
    timeouts = max(QUORUM_CHECK_TIMEOUTS, TRANSFER_TIMEOUTS)
    complete(pass_time(cluster, timeouts * cluster.support.clock.max_election_ticks + 2, cluster.servers))


def lose_follower(cluster: AdapterCluster, leader: str) -> None:
    """Cut one follower off until it times out and asks for votes. Its vote requests stay in flight."""
    for follower in followers_of(cluster, leader)[-1:]:
        for _ in pass_time(cluster, cluster.support.clock.max_election_ticks + 1, all_but(cluster, follower)):
            if any(isinstance(message, VOTE_REQUESTS) for message in cluster.messages.waiting):
                break
        cluster.messages.waiting[:] = (message for message in cluster.messages.waiting if message.to != follower)


def lose_leader(cluster: AdapterCluster, leader: str) -> None:
    """Cut the leader off. As soon as a successor has committed a write, send the old leader a read."""
    others = all_but(cluster, leader)
    for successor in islice(leaders_in_turn(cluster, others), 1):
        cluster.execute_at("propose", successor)
        complete(deliver_until_quiet(cluster, others))
    cluster.execute_at("read", leader)
    cluster.messages.set_all_aside()


class OrdinaryRun(NamedTuple):
    """A run without faults. Faults are injected into its `stages`, but not into its `preparation` or `ending`.

    `needs` lists the capabilities that the adapter must have. With "tick", the library's own timers run.
    """

    preparation: tuple[Stage, ...]
    stages: tuple[Stage, ...]
    needs: tuple[str, ...] = ()
    members: int = 3
    spares: int = 0
    ending: tuple[Stage, ...] = ()

    def shortened_after(self, position: int) -> OrdinaryRun:
        """Return this run without the stages after `position + 1`, unless one of the later stages is an election."""
        return self if self.elects_after(position) else self._replace(stages=self.stages[: position + 2])

    def elects_after(self, position: int) -> bool:
        return elect_follower in self.stages[position + 1 :]

    def play(self, cluster: AdapterCluster) -> Iterator[None]:
        """Execute the run, and yield after each stage. A stage is skipped if no leader can be elected."""
        for stage in (*self.preparation, *self.stages, *self.ending):
            for leader in islice(leaders_in_turn(cluster, cluster.connected), 1):
                stage(cluster, leader)
            yield


ORDINARY_RUNS: Mapping[str, OrdinaryRun] = {
    "writes and reads": OrdinaryRun((), (settle, write, read, write_burst)),
    "a snapshot": OrdinaryRun((settle, leave_follower_behind), (transfer_snapshot, write, compact), ("compact",)),
    "a new leader": OrdinaryRun(
        (settle,), (ask_follower, write_unannounced, write_alone, elect_follower, write, transfer_leadership)
    ),
    "a new voter": OrdinaryRun((settle, compact), (add_learner, add_voter, elect_follower), (ANY_CHANGE,), spares=1),
    "an unknown voter": OrdinaryRun((settle, add_voter_unnoticed), (elect_follower,), (ANY_CHANGE,), spares=1),
    "a demotion": OrdinaryRun((settle,), (demote_follower, transfer_leadership), ("change", "learners")),
    "removals": OrdinaryRun((settle,), (remove_follower, remove_leader, write), (ANY_CHANGE,)),
    "a joint change": OrdinaryRun((settle,), (replace_leader, write), ("change_voters",), spares=1),
    "a single server": OrdinaryRun(
        (), (settle, write, restart_leader, read, compact, restart_leader, write), members=1
    ),
    "a second server": OrdinaryRun(
        (settle, write), (add_learner, add_voter, remove_follower), (ANY_CHANGE,), members=1, spares=1
    ),
    "timers": OrdinaryRun((), (settle, send_heartbeats, read, transfer_leadership), ("tick",), ending=(idle,)),
    "a failing network": OrdinaryRun((settle,), (lose_follower, lose_leader), ("tick",)),
}
