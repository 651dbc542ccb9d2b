"""Short scripts for bugs in reads, duties, snapshots and quorums that need an exact order of events.

An exhaustive search finds such an order, but random runs seldom do. These scripts assert nothing themselves: if a
request is refused, or the network cannot reorder messages, they carry on. The suite checks each step, and ends each
script with a liveness test.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from raftproof.judging.adapter.capabilities import ANY_CHANGE
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import ClusterOptions, ClusterSetup
from raftproof.judging.adapter.replay import END_OF_RUN
from raftproof.judging.adapter.schedules.macro_steps import (
    QUIET_HEARTBEATS,
    campaign,
    commits_write,
    complete,
    cut_off_committed_entries,
    deliver_until_quiet,
    deliver_waiting,
    pass_interval,
    replicate,
    request_change,
    split,
)
from raftproof.judging.adapter.suite.batches import Batch
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.search import AdapterSearch
from raftproof.oracle.trace_format import InstallSnapshot, Message

LEADER, FOLLOWER, THIRD = "1", "2", "3"


def catch_up(cluster: AdapterCluster, leader: str, group: Sequence[str]) -> None:
    """Let a leader bring a group up to date. All other messages are lost."""
    complete(replicate(cluster, leader, group))
    cluster.messages.set_all_aside()


def hold_messages(cluster: AdapterCluster, to: str) -> list[Message]:
    """Take the waiting messages for a server out of the network, so that they can arrive later."""
    held = [message for message in cluster.messages.waiting if message.to == to]
    for message in held:
        cluster.messages.set_aside(message)
    return held


def deliver_all(cluster: AdapterCluster, messages: Sequence[Message]) -> None:
    for message in messages:
        cluster.deliver(message)


def add_voter(cluster: AdapterCluster, group: Sequence[str]) -> None:
    """Add a new voter to the cluster. It joins as a learner first if possible, because some libraries require that."""
    for to in ("learner", "voter"):
        request_change(cluster, LEADER, cluster.servers[-1], to)
        catch_up(cluster, LEADER, group)


def reelect_with_pending_read(cluster: AdapterCluster) -> None:
    """Elect a leader again that was sent a read after its successor's commit, and does not know of that commit."""
    campaign(cluster, FOLLOWER, [FOLLOWER, THIRD])
    cluster.execute_at("propose", FOLLOWER)
    before_the_commit = hold_messages(cluster, LEADER)
    catch_up(cluster, FOLLOWER, [FOLLOWER, THIRD])
    cluster.execute_at("read", LEADER)
    deliver_all(cluster, before_the_commit)
    cluster.messages.set_all_aside()
    campaign(cluster, LEADER, [LEADER, THIRD])
    catch_up(cluster, LEADER, cluster.servers)


# Duties that the sweep rarely makes due. The final liveness test gives the leader a few rounds to meet them.


def forward_read_into_next_term(cluster: AdapterCluster) -> None:
    """Deliver a follower's forwarded read only after the same server has become the leader of a later term."""
    cluster.execute_at("read", FOLLOWER)
    forwarded = hold_messages(cluster, LEADER)
    for leader in (THIRD, LEADER):
        campaign(cluster, leader, cluster.servers)
        commits_write(cluster, leader, cluster.servers)
        catch_up(cluster, leader, cluster.servers)
    deliver_all(cluster, forwarded)
    catch_up(cluster, LEADER, cluster.servers)


def lose_transfer(cluster: AdapterCluster) -> None:
    """Ask for a transfer whose messages are lost, and send a write after the leader's election timeout."""
    cluster.execute_at("transfer", LEADER, member=FOLLOWER)
    cluster.messages.set_all_aside()
    cluster.execute_at("timeout", LEADER)
    for do in ("heartbeat", "propose"):
        cluster.execute_at(do, LEADER)
        complete(deliver_until_quiet(cluster, [LEADER, THIRD]))


def transfer_to_lagging_follower(cluster: AdapterCluster) -> None:
    commits_write(cluster, LEADER, [LEADER, THIRD])
    cluster.messages.set_all_aside()
    cluster.execute_at("transfer", LEADER, member=FOLLOWER)
    catch_up(cluster, LEADER, cluster.servers)


# Snapshots


def hold_snapshot(cluster: AdapterCluster) -> list[Message]:
    """Make the leader send a snapshot to the follower, and return the snapshot message without delivering it."""
    held: list[Message] = []

    def deliver(message: Message) -> None:
        if isinstance(message, InstallSnapshot):
            held.append(message)
        elif not held:
            cluster.deliver(message)

    cluster.messages.set_all_aside()
    cluster.execute_at("compact", LEADER)
    for _ in range(QUIET_HEARTBEATS):
        pass_interval(cluster, LEADER, [LEADER, FOLLOWER])
        complete(deliver_until_quiet(cluster, [LEADER, FOLLOWER], deliver))
        if held:
            break
    return held


def overtake_snapshot(cluster: AdapterCluster) -> None:
    """Deliver a snapshot to a follower that has already acknowledged a later entry, which it must not discard."""
    cluster.execute_at("propose", LEADER)
    first_write = hold_messages(cluster, THIRD)
    cluster.execute_at("propose", LEADER)
    both_writes = hold_messages(cluster, FOLLOWER)
    cluster.messages.set_all_aside()
    deliver_all(cluster, first_write)
    deliver_waiting(cluster)
    deliver_all(cluster, [*both_writes, *hold_snapshot(cluster)])


def compact_unacknowledged(cluster: AdapterCluster) -> None:
    """Let the follower receive an entry and compact its log, but lose its acknowledgement to the leader."""
    commits_write(cluster, LEADER, [LEADER, THIRD])
    cluster.messages.set_all_aside()
    for _ in replicate(cluster, LEADER, [LEADER, FOLLOWER]):
        if cluster.record.states[FOLLOWER].last == cluster.record.states[LEADER].last:
            break
    cluster.messages.set_all_aside()
    cluster.execute_at("compact", FOLLOWER)


def install_over_conflict(cluster: AdapterCluster) -> None:
    """Send a snapshot to a deposed leader whose log conflicts with the snapshot and extends beyond it."""
    for _ in range(3):
        cluster.execute_at("propose", LEADER)
    catch_up(cluster, LEADER, [LEADER, cluster.servers[-1]])
    majority = cluster.servers[1:-1]
    campaign(cluster, FOLLOWER, majority)
    commits_write(cluster, FOLLOWER, majority)
    cluster.messages.set_all_aside()
    cluster.execute_at("compact", FOLLOWER)
    catch_up(cluster, FOLLOWER, [LEADER, FOLLOWER])


def learn_members_from_snapshot(cluster: AdapterCluster) -> None:
    """Check that the follower adopts the membership in a snapshot.

    A server is replaced, and the follower learns of that only from a snapshot. It is then partitioned off with the
    removed server. Together, they are a majority only in the old configuration.
    """
    spare = cluster.servers[-1]
    add_voter(cluster, [LEADER, THIRD, spare])
    request_change(cluster, LEADER, THIRD, "removed")
    catch_up(cluster, LEADER, [LEADER, THIRD, spare])
    deliver_all(cluster, hold_snapshot(cluster))
    split(cluster, [LEADER, spare])


# Quorums


def write_to_minorities(cluster: AdapterCluster) -> None:
    """Check that a leader of seven servers does not commit a write that reaches only two followers.

    If it does, the other servers elect a new leader, which exposes the lost write.
    """
    for pair in pairwise(cluster.servers[1:]):
        cluster.messages.set_all_aside()
        if commits_write(cluster, LEADER, [LEADER, *pair]):
            cut_off_committed_entries(cluster)
            return


def isolate_removed_leader(cluster: AdapterCluster) -> None:
    """Try to get a stale read from a leader that has been removed from the cluster but has not stepped down.

    The removed leader is cut off, its successor commits a write, and then the removed leader is sent a read.
    """
    request_change(cluster, LEADER, LEADER, "removed")
    catch_up(cluster, LEADER, cluster.servers)
    split(cluster, [LEADER])


def remove_followers_jointly(cluster: AdapterCluster, round_trips: int) -> None:
    """Start a joint change that removes all followers, and isolate the leader after `round_trips` exchanges."""
    cluster.execute_at("change_voters", LEADER, remove=tuple(cluster.servers[1:]))
    for _ in range(2 * round_trips):
        deliver_waiting(cluster)
    split(cluster, [LEADER])


def restart_during_own_removal(cluster: AdapterCluster, is_joint: bool) -> None:
    """Restart the leader of two servers just after it has appended its own removal.

    The other server cannot win an election with its shorter log. So the old leader must campaign, although it is not a
    voter in its latest configuration.
    """
    spare = cluster.servers[-1]
    add_voter(cluster, cluster.servers)
    campaign(cluster, spare, cluster.servers)
    commits_write(cluster, spare, cluster.servers)
    if is_joint:
        cluster.execute_at("change_voters", spare, remove=(spare,))
    else:
        cluster.execute_at("change", spare, member=spare, to="removed")
    cluster.reboot(spare)


class ExactOrderScript(NamedTuple):
    """A script that elects a leader, commits a write, and then runs the scenario in the function `happen`.

    `needs` lists the capabilities that the adapter must have.
    """

    happen: Callable[[AdapterCluster], None]
    needs: tuple[str, ...] = ()
    members: int = 3
    spares: int = 0

    def run(self, cluster: AdapterCluster) -> None:
        campaign(cluster, LEADER, cluster.setup.members)
        commits_write(cluster, LEADER, cluster.setup.members)
        catch_up(cluster, LEADER, cluster.setup.members)
        self.happen(cluster)


EXACT_ORDER_SCRIPTS = (
    ExactOrderScript(reelect_with_pending_read, ("read",)),
    ExactOrderScript(forward_read_into_next_term, ("read",)),
    ExactOrderScript(lose_transfer, ("transfer",)),
    ExactOrderScript(transfer_to_lagging_follower, ("transfer",)),
    ExactOrderScript(overtake_snapshot, ("compact",)),
    ExactOrderScript(compact_unacknowledged, ("compact",)),
    ExactOrderScript(install_over_conflict, ("compact",), members=5),
    ExactOrderScript(learn_members_from_snapshot, ("compact", ANY_CHANGE), spares=1),
    ExactOrderScript(write_to_minorities, members=7),
    ExactOrderScript(isolate_removed_leader, (ANY_CHANGE,), members=2),
    *(ExactOrderScript(partial(remove_followers_jointly, round_trips=trips), ("change_voters",)) for trips in range(2)),
    ExactOrderScript(partial(restart_during_own_removal, is_joint=False), ("change",), members=1, spares=1),
    ExactOrderScript(partial(restart_during_own_removal, is_joint=True), ("change_voters",), members=1, spares=1),
)


class ExactOrderSearch(AdapterSearch):
    """Runs all scripts that the adapter supports, in one batch."""

    name = "short scripts"
    methods = ("scripts",)

    def rounds(self) -> Iterator[list[Batch]]:
        plan = self.plan
        if scripts := [script for script in EXACT_ORDER_SCRIPTS if plan.allows(script.members, script.needs)]:
            yield [self.batch(partial(run_scripts, scripts, plan.setup))]


def run_scripts(scripts: Sequence[ExactOrderScript], base: ClusterSetup, runs: RunCollector) -> None:
    for script in scripts:
        if not runs.may_go_on():
            return
        setup = base._replace(seed=runs.rng.below(2**31), options=ClusterOptions())
        if cluster := runs.begin(setup.resized(script.members, script.spares)):
            with suppress(*END_OF_RUN):
                script.run(cluster)
            runs.end(cluster)
