"""Let a leader that was cut off hear of its successor's term, in every way in which that can happen.

A server must step down at any message with a newer term. But libraries check that separately for each kind of message,
and often again in each special state of a leader, such as a transfer. So there is one run for each pair of an
operation that the leader has begun, and a kind of message that is the first to reach it.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random
from typing import Any, NamedTuple

from raftproof.judging.adapter.capabilities import ANY_CHANGE
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.duties.leader_state import TRANSFER_TIMEOUTS
from raftproof.judging.adapter.duties.run_history import VOTE_REQUESTS
from raftproof.judging.adapter.protocol import ClusterOptions, ClusterSetup, EventKind
from raftproof.judging.adapter.replay import END_OF_RUN
from raftproof.judging.adapter.schedules.macro_steps import (
    campaign,
    commits_write,
    complete,
    deliver_until_quiet,
    deliver_waiting,
    leaders_in_turn,
    pass_interval,
    request_change,
)
from raftproof.judging.adapter.searches.exact_order import FOLLOWER, LEADER, THIRD, hold_snapshot
from raftproof.judging.adapter.suite.batches import Batch, BatchResult
from raftproof.judging.adapter.suite.plan import QUICK_EFFORT
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.search import AdapterSearch
from raftproof.oracle.trace_format import Message

MEMBERS = LEADER, FOLLOWER, THIRD
OTHERS = FOLLOWER, THIRD
SPARE = "4"

LIVENESS_CHANCE = 0.1
"""The share of the runs that end in a liveness test, which doubles their cost."""


def ask_leader(do: EventKind, cluster: AdapterCluster, **fields: Any) -> None:
    cluster.execute_at(do, LEADER, **fields)


def add_server(cluster: AdapterCluster) -> None:
    """Ask for a new voter, and also for a learner, because some libraries add only those."""
    for to in ("voter", "learner"):
        request_change(cluster, LEADER, SPARE, to)


def remove_leader(cluster: AdapterCluster) -> None:
    request_change(cluster, LEADER, LEADER, "removed")


def send_snapshot(cluster: AdapterCluster) -> None:
    for _ in range(2):  # some libraries discard entries only at their second snapshot
        commits_write(cluster, LEADER, [LEADER, THIRD])
        cluster.execute_at("compact", LEADER)
    hold_snapshot(cluster)


def write_to_hanging_disk(cluster: AdapterCluster) -> None:
    cluster.faults.hanging_disks.add(LEADER)
    commits_write(cluster, LEADER, MEMBERS)


def commit_without_applying(cluster: AdapterCluster) -> None:
    cluster.faults.lagging.add(LEADER)
    commits_write(cluster, LEADER, MEMBERS)


class Operation(NamedTuple):
    """How to begin something that the leader does not finish, and the capabilities that the adapter needs for it."""

    begin: Callable[[AdapterCluster], None]
    needs: tuple[str, ...] = ()
    spares: int = 0

    def setup(self, base: ClusterSetup, has_pre_vote: bool) -> ClusterSetup:
        """Return the setup of the operation's runs. They use PreVote if they can, because it adds kinds of messages."""
        options = ClusterOptions(
            pre_vote=has_pre_vote, pending_writes="pending_writes" in self.needs, lagging_apply="apply" in self.needs
        )
        return base.resized(len(MEMBERS), self.spares)._replace(options=options)


OPERATIONS = (
    Operation(partial(ask_leader, "heartbeat")),
    Operation(partial(ask_leader, "propose")),
    Operation(partial(ask_leader, "read"), ("read",)),
    Operation(partial(ask_leader, "transfer", member=FOLLOWER), ("transfer",)),
    Operation(add_server, (ANY_CHANGE,), spares=1),
    Operation(remove_leader, (ANY_CHANGE,)),
    Operation(partial(ask_leader, "change_voters", remove=(THIRD,)), ("change_voters",)),
    Operation(send_snapshot, ("compact",)),
    Operation(write_to_hanging_disk, ("pending_writes",)),
    Operation(commit_without_applying, ("apply",)),
)


class DeposedLeaderSearch(AdapterSearch):
    """Tries all operations that the adapter supports. Below the quick job's effort, the seed chooses some."""

    name = "deposed leaders"
    methods = ("scripts",)

    def operations(self) -> list[Operation]:
        operations = [one for one in OPERATIONS if self.plan.allows(len(MEMBERS), one.needs)]
        Random(self.plan.setup.seed).shuffle(operations)
        return operations[: math.ceil(self.plan.effort / QUICK_EFFORT * len(operations))]

    def rounds(self) -> Iterator[list[Batch]]:
        if operations := self.operations():
            has_pre_vote = "pre_vote" in self.plan.capabilities.can
            yield [self.batch(partial(depose_leaders, operations, self.plan.setup, has_pre_vote))]

    def learn(self, result: BatchResult) -> None:
        self.budget.debt += result.totals.cost


def depose_leaders(operations: Sequence[Operation], base: ClusterSetup, has_pre_vote: bool, runs: RunCollector) -> None:
    """Repeat each operation's run, until each kind of message has been the first to reach the old leader."""
    for operation in operations:
        for position in count():
            if not (runs.may_go_on() and (cluster := runs.begin(operation.setup(base, has_pre_vote)))):
                break
            messages = []
            with suppress(*END_OF_RUN):
                messages = depose_leader(cluster, operation)[position:]
                if messages:
                    reach_old_leader(cluster, messages[0])
            runs.end(cluster, LIVENESS_CHANCE)
            if len(messages) <= 1:
                break


def depose_leader(cluster: AdapterCluster, operation: Operation) -> list[Message]:
    """Cut a leader off during an operation, let the others go on, and return the different messages that they send it.

    None of these messages has been delivered. The list is empty if the library elects no leader or no successor.
    """
    messages = cluster.messages
    if not any(campaign(cluster, LEADER, group) for group in ([LEADER, FOLLOWER], MEMBERS)):
        return []
    messages.waiting[:] = (message for message in messages.waiting if not isinstance(message, VOTE_REQUESTS))
    commits_write(cluster, LEADER, MEMBERS)
    operation.begin(cluster)
    pass_interval(cluster, LEADER, ())
    messages.set_all_aside()
    old_term = cluster.record.states[LEADER].term
    successor = next((one for one in leaders_in_turn(cluster, OTHERS) if commits_write(cluster, one, OTHERS)), None)
    if successor is None:
        return []
    provoke_messages(cluster, successor)
    messages.set_all_aside()
    return one_of_each_kind(message for message in messages.sent if message.to == LEADER and message.term > old_term)


def provoke_messages(cluster: AdapterCluster, successor: str) -> None:
    """Give the other servers every reason to write to the old leader: its delayed requests, and their own inputs."""
    late = (message for message in cluster.messages.sent if message.sender == LEADER and message.to in OTHERS)
    for request in one_of_each_kind(filter(cluster.messages.may_arrive, late)):
        cluster.deliver(request)
    cluster.execute_at("compact", successor)
    cluster.execute_at("transfer", successor, member=LEADER)
    pass_interval(cluster, successor, ())
    cluster.execute_at("timeout", FOLLOWER if successor == THIRD else THIRD)
    complete(deliver_until_quiet(cluster, OTHERS))


def one_of_each_kind(messages: Iterable[Message]) -> list[Message]:
    """Return the last message of each type. Vote requests also differ by their log, which decides the answer."""
    kinds = {(type(one), getattr(one, "what", ""), getattr(one, "last_term", 0)): one for one in messages}
    return list(kinds.values())


def reach_old_leader(cluster: AdapterCluster, first: Message) -> None:
    """Deliver one message to the old leader, and then let it act on its own, before and after its timers expire."""
    cluster.deliver(first)
    cluster.faults.hanging_disks.clear()
    cluster.faults.lagging.clear()
    use_as_leader(cluster)
    for _ in range(TRANSFER_TIMEOUTS):
        cluster.execute_at("timeout", LEADER)
    use_as_leader(cluster)
    deliver_waiting(cluster)


def use_as_leader(cluster: AdapterCluster) -> None:
    """Give the old leader the inputs at which a leader acts, in case it still is one without reporting that."""
    complete(deliver_until_quiet(cluster, [LEADER]))  # completes its writes, and applies its entries
    cluster.execute_at("heartbeat", LEADER)
    cluster.execute_at("read", LEADER)
    cluster.execute_at("propose", LEADER)
