"""The faults of the sweep. Each is injected in place of one event, and followed by a client's read and write.

A fault is tried only at the steps where it can matter. For example, a restart after a step that has changed nothing is
the same as a restart after the server's previous step.

These are the faults, each with what a step must do for the fault to be tried there:

- A restart: the step changes the server's state, leaves a write pending, or refuses a vote.
- A crash within the step, after each of its first writes and messages: the step writes.
- A failed write, and a hanging disk: the step leaves a write pending.
- A failure of each of the next three blocking writes: the step writes.
- A hanging state machine: the step commits.
- Lost messages from then on, and a failed connection: the step sends or receives.
- A late or repeated message, and a timeout just before it: the step receives.
- A client's requests, delayed until after the election or change that is under way: the step changes the server's
  state.
- A transfer or a removal that an operator asks for: the step changes a role, the members, or a leader's state.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.judging.adapter.capabilities import ANY_CHANGE, has_all
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.duties.run_history import VOTE_REQUESTS
from raftproof.judging.adapter.protocol import ClusterEvent
from raftproof.judging.adapter.record import Executed
from raftproof.judging.adapter.schedules.macro_steps import request_change
from raftproof.judging.adapter.searches.sweep.ordinary_runs import ask_as_client, followers_of
from raftproof.model import Network
from raftproof.oracle.trace_format import InstallSnapshot, Message

CRASH_POINTS = 3
"""How many crash points the sweep tries within a step: after 0, 1 or 2 of the step's disk writes and messages."""


# What a step has done


def sent_in(executed: Executed) -> list[Message]:
    return [message for step in executed.steps for message in step.sends]


def changed_in(executed: Executed) -> frozenset[str]:
    """Return the names of what an event has changed at its server, such as "term" and "log"."""
    before, after = executed.before, executed.steps[-1].state
    names = {name for name in ("term", "vote", "role", "commit") if getattr(before, name) != getattr(after, name)}
    for step in executed.steps:
        if step.log:
            names.add("log" if step.log.keep == before.last else "truncated log")
            names.update("members" for entry in step.log.entries if entry.configuration)
        if step.disk:
            names.add("disk")
    if executed.event.do == "compact" or isinstance(executed.message, InstallSnapshot):
        names.add("snapshot")
    return frozenset(names)


def changes_state(executed: Executed) -> bool:
    return bool(changed_in(executed))


def can_be_cut_short(executed: Executed, effects: int) -> bool:
    """Return whether a crash after `effects` disk writes and messages is worth trying in a step that writes to disk.

    A crash before any effect is like a lost input, unless the step commits an entry and so may have answered a client.
    """
    writes = len(changed_in(executed) - {"role", "commit", "members"})
    if not writes or executed.event.do == "restart":  # the protocol has no crash within a restart
        return False
    return effects < writes + len(sent_in(executed)) and (effects > 0 or commits(executed))


def waits_for_disk(executed: Executed) -> bool:
    return executed.event.do != "complete" and not changed_in(executed).isdisjoint({"disk", "snapshot"})


def leaves_pending_write(executed: Executed) -> bool:
    return executed.steps[-1].pending > 0


def commits(executed: Executed) -> bool:
    return "commit" in changed_in(executed)


def sends(executed: Executed) -> bool:
    return bool(sent_in(executed))


def sends_as_leader(executed: Executed) -> bool:
    return sends(executed) and executed.steps[-1].state.role == "leader"


def changes_members_or_role(executed: Executed) -> bool:
    return not changed_in(executed).isdisjoint({"members", "role"})


def changes_state_of_leader(executed: Executed) -> bool:
    """Return whether an event changes a leader's state. A transfer request counts, although that is not reported."""
    return executed.steps[-1].state.role == "leader" and (changes_state(executed) or executed.event.do == "transfer")


def receives(executed: Executed) -> bool:
    return executed.message is not None


def withholds_vote(executed: Executed) -> bool:
    is_granted = any(getattr(response, "granted", False) for response in sent_in(executed))
    return isinstance(executed.message, VOTE_REQUESTS) and not is_granted


# Faults of a server


def go_on_with(cluster: AdapterCluster, event: ClusterEvent) -> None:
    """Execute the event at which the fault was injected, renumbered because the fault may have added events."""
    cluster.execute(replace(event, number=cluster.next_number))


def restart(cluster: AdapterCluster, event: ClusterEvent) -> None:
    go_on_with(cluster, event)
    cluster.reboot(event.server)


def restart_before(cluster: AdapterCluster, event: ClusterEvent) -> None:
    """Restart the server just before the event, so that it may forget why it would refuse a vote."""
    cluster.reboot(event.server)
    go_on_with(cluster, event)


def crash_within(cluster: AdapterCluster, event: ClusterEvent, effects: int) -> None:
    go_on_with(cluster, replace(event, crash_after=effects))
    cluster.execute_at("restart", event.server)


def time_out(cluster: AdapterCluster, event: ClusterEvent) -> None:
    """Fire the election timer just before a message arrives, so that the message finds its receiver in another role."""
    if cluster.record.states[event.server].role == "leader":
        cluster.execute_at("check_quorum", event.server)
    cluster.execute_at("timeout", event.server)
    go_on_with(cluster, event)


def fail_pending_write(cluster: AdapterCluster, event: ClusterEvent) -> None:
    go_on_with(cluster, event)
    cluster.execute_at("fail", event.server)


def fail_blocking_write(cluster: AdapterCluster, event: ClusterEvent) -> None:
    """Fail one of the server's next three blocking writes. The adapter chooses it by the run's seed."""
    cluster.execute_at("fail", event.server)
    go_on_with(cluster, event)


def hang_disk(cluster: AdapterCluster, event: ClusterEvent) -> None:
    cluster.faults.hanging_disks.add(event.server)
    go_on_with(cluster, event)


def hang_state_machine(cluster: AdapterCluster, event: ClusterEvent) -> None:
    cluster.faults.lagging.add(event.server)
    go_on_with(cluster, event)


# Faults of the network


def mute(cluster: AdapterCluster, event: ClusterEvent) -> None:
    go_on_with(cluster, event)
    cluster.faults.muted.add(event.server)


def deafen(cluster: AdapterCluster, event: ClusterEvent) -> None:
    cluster.faults.deaf.add(event.server)


def isolate(cluster: AdapterCluster, event: ClusterEvent) -> None:
    mute(cluster, event)
    deafen(cluster, event)


def delay(cluster: AdapterCluster, event: ClusterEvent) -> None:
    cluster.faults.late += filter(None, [cluster.messages.find(event)])


def delay_to_the_end(cluster: AdapterCluster, event: ClusterEvent) -> None:
    cluster.faults.very_late += filter(None, [cluster.messages.find(event)])


def repeat(cluster: AdapterCluster, event: ClusterEvent) -> None:
    delay(cluster, event)
    go_on_with(cluster, event)


def delay_requests(cluster: AdapterCluster, event: ClusterEvent) -> None:
    """Send a read and a write after the event, and delay their messages until the current stage of the run is over."""
    go_on_with(cluster, event)
    known = len(cluster.messages.sent)
    ask_as_client(cluster, event.server)
    cluster.faults.late += cluster.messages.sent[known:]
    for message in cluster.faults.late:
        cluster.messages.set_aside(message)


def fail_connection(cluster: AdapterCluster, event: ClusterEvent) -> None:
    """Execute the event, and then break the connection on which it sent its last message, but no other connection."""
    go_on_with(cluster, event)
    for last in sent_in(cluster.record.executed[-1])[-1:]:
        waiting = cluster.messages.waiting
        waiting[:] = (message for message in waiting if (message.sender, message.to) != (last.sender, last.to))
        cluster.execute_at("unreachable", event.server, member=last.to)


# Requests of an operator, which are no faults, but can come at an awkward moment


def hand_over(cluster: AdapterCluster, event: ClusterEvent) -> None:
    go_on_with(cluster, event)
    cluster.execute_at("transfer", event.server, member=cluster.setup.members[-1])


def remove_first_follower(cluster: AdapterCluster, event: ClusterEvent) -> None:
    go_on_with(cluster, event)
    for follower in followers_of(cluster, event.server)[:1]:
        request_change(cluster, event.server, follower, "removed")


def may_repeat(cluster: AdapterCluster) -> bool:
    return cluster.support.network is Network.DUPLICATING


class Fault(NamedTuple):
    """How to inject a fault, at which steps it can matter, and in which runs it is possible."""

    inject: Callable[[AdapterCluster, ClusterEvent], None]
    matters_at: Callable[[Executed], bool]
    is_possible: Callable[[AdapterCluster], bool] = lambda _: True
    asks_as_client: bool = True
    """Whether the faulty server gets a read and a write right after the fault, and not only at the end of the run."""


BLOCKING_WRITE = "a failed blocking write"

FAULTS_OF_THE_DISK: Mapping[str, Fault] = {
    "a restart with pending writes": Fault(restart, leaves_pending_write),
    "a hanging disk": Fault(hang_disk, leaves_pending_write),
    "a failed write": Fault(fail_pending_write, leaves_pending_write),
    BLOCKING_WRITE: Fault(
        fail_blocking_write, waits_for_disk, lambda cluster: "blocking_writes" in cluster.support.can
    ),
}
"""The faults that the sweep injects into runs with asynchronous disk writes."""

OTHER_FAULTS: Mapping[str, Fault] = {
    "a restart": Fault(restart, changes_state),
    "a restart before a vote": Fault(restart_before, withholds_vote),
    **{
        f"a crash after {effects} effects": Fault(
            partial(crash_within, effects=effects),
            partial(can_be_cut_short, effects=effects),
            lambda cluster: "crash_after" in cluster.support.can,
        )
        for effects in range(CRASH_POINTS)
    },
    "a timeout": Fault(time_out, receives, lambda cluster: cluster.support.allows("timeout")),
    "a hanging state machine": Fault(hang_state_machine, commits, lambda cluster: cluster.setup.options.lagging_apply),
    "lost messages from a server": Fault(mute, lambda executed: sends(executed) and not sends_as_leader(executed)),
    "lost messages to a server": Fault(deafen, receives),
    "an isolated leader": Fault(isolate, sends_as_leader),
    "a late message": Fault(delay, receives, asks_as_client=False),
    "a very late message": Fault(delay_to_the_end, receives, lambda cluster: not may_repeat(cluster)),
    "a repeated message": Fault(repeat, receives, may_repeat),
    "late requests": Fault(delay_requests, changes_state, lambda cluster: len(cluster.servers) > 1, False),
    "a failed connection": Fault(fail_connection, sends, lambda cluster: cluster.support.allows("unreachable")),
    "a transfer": Fault(hand_over, changes_members_or_role, lambda cluster: "transfer" in cluster.support.can),
    "a removal": Fault(
        remove_first_follower, changes_state_of_leader, lambda cluster: has_all(cluster.support.can, [ANY_CHANGE])
    ),
}

FAULTS = {**FAULTS_OF_THE_DISK, **OTHER_FAULTS}
