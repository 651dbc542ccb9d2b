"""Generate short test scripts that check what a server must do (its duties) in rare situations.

Random runs seldom interrupt a client's request with an election or a membership change, so these scripts try every
combination of a request and a disturbance. If the library's own timers can run, further scripts start each kind of
outage at several moments within an election timeout.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import product
from typing import Any, Literal, NamedTuple

from msgspec.structs import replace

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.duties.leader_state import TRANSFER_TIMEOUTS
from raftproof.judging.adapter.duties.timers import QUORUM_CHECK_TIMEOUTS
from raftproof.judging.adapter.protocol import ClusterOptions, EventKind
from raftproof.judging.adapter.schedules.macro_steps import (
    campaign,
    complete,
    complete_writes,
    deliver_until_quiet,
    replicate,
    step_down,
)

LEADER, FOLLOWER = "1", "2"

PENDING_WRITES_CHANCE = 0.2

PHASES = 5
"""The number of moments within an election timeout at which each outage is tried."""


def spread(cluster: AdapterCluster, group: Collection[str] = ()) -> None:
    """Deliver messages within `group` until it is quiet, and drop all others. By default, all servers take part."""
    complete(deliver_until_quiet(cluster, [server for server in cluster.running if server in group or not group]))
    cluster.messages.set_all_aside()


def deliver_waiting(cluster: AdapterCluster) -> None:
    """Deliver the messages that are waiting now, but not those that they cause."""
    for message in list(cluster.messages.waiting):
        cluster.deliver(message)
        complete(complete_writes(cluster, [message.to]))


# Changes


def elect(cluster: AdapterCluster, server: str) -> None:
    campaign(cluster, server, cluster.running)
    spread(cluster)


def elect_twice(cluster: AdapterCluster) -> None:
    elect(cluster, FOLLOWER)
    cluster.execute_at("propose", FOLLOWER)
    spread(cluster)
    elect(cluster, LEADER)


def lose_quorum(cluster: AdapterCluster) -> None:
    cluster.execute_at("check_quorum", LEADER)
    cluster.messages.set_all_aside()
    elect(cluster, LEADER)


def disrupt(cluster: AdapterCluster) -> None:
    """Let the follower start an election while the other servers still hear from their leader."""
    cluster.execute_at("timeout", FOLLOWER)
    for message in list(cluster.messages.waiting):
        cluster.execute(replace(cluster.messages.delivery(message, cluster.next_number), hears_leader=True))


def miss_elections(cluster: AdapterCluster) -> None:
    """Cut the leader off while the others hold two elections, and then make it campaign with its outdated term."""
    others = [server for server in cluster.setup.members if server != LEADER]
    for server in (others[0], others[-1]):
        campaign(cluster, server, others, attempts=2)
        spread(cluster, others)
    step_down(cluster, LEADER)
    cluster.execute_at("timeout", LEADER)


def miss_promotion(cluster: AdapterCluster) -> None:
    """Promote a learner without telling it, and then let the follower ask for its vote."""
    for to, group in (("learner", cluster.servers), ("voter", cluster.setup.members)):
        cluster.execute_at("change", LEADER, member=cluster.servers[-1], to=to)
        complete(replicate(cluster, LEADER, group, max_quiet_heartbeats=1))
        cluster.messages.set_all_aside()
    cluster.execute_at("timeout", FOLLOWER)


def miss_addition(cluster: AdapterCluster) -> None:
    """Add a server and elect it, before the follower has learned that this server is a member."""
    spare = cluster.servers[-1]
    for to in ("learner", "voter"):
        cluster.execute_at("change", LEADER, member=spare, to=to)
        complete(
            replicate(
                cluster, LEADER, [server for server in cluster.servers if server != FOLLOWER], max_quiet_heartbeats=1
            )
        )
        cluster.messages.set_all_aside()
    elect(cluster, spare)


def remove_before_write(cluster: AdapterCluster) -> None:
    """Commit the follower's removal while a later entry is uncommitted, so that the quorum for that entry changes."""
    cluster.execute_at("change", LEADER, member=FOLLOWER, to="removed")
    complete(complete_writes(cluster, [LEADER]))
    removal = list(cluster.messages.waiting)
    cluster.execute_at("propose", LEADER)
    complete(complete_writes(cluster, [LEADER]))
    cluster.messages.set_all_aside()
    for message in removal:
        cluster.deliver(message)
    deliver_waiting(cluster)
    cluster.messages.set_all_aside()
    cluster.execute_at("heartbeat", LEADER)


def lag_behind_change(cluster: AdapterCluster) -> None:
    """Prompt the follower to campaign before it has applied a committed membership change."""
    cluster.lagging = {FOLLOWER}
    cluster.execute_at("change", LEADER, member=cluster.servers[-1], to="voter")
    complete(replicate(cluster, LEADER, cluster.servers, max_quiet_heartbeats=1))
    cluster.execute_at("transfer", LEADER, member=FOLLOWER)
    deliver_waiting(cluster)
    cluster.execute_at("timeout", FOLLOWER)
    cluster.lagging = set()


def compact_unacknowledged(cluster: AdapterCluster) -> None:
    """Let the follower receive an entry and compact its log, but lose its acknowledgement to the leader."""
    others = [server for server in cluster.servers if server != FOLLOWER]
    for group in (cluster.servers, others):
        cluster.execute_at("propose", LEADER)
        complete(replicate(cluster, LEADER, group, max_quiet_heartbeats=1))
        cluster.messages.set_all_aside()
    for _ in replicate(cluster, LEADER, [LEADER, FOLLOWER]):
        if cluster.states[FOLLOWER].last == cluster.states[LEADER].last:
            break
    cluster.messages.set_all_aside()
    cluster.execute_at("compact", FOLLOWER)


def fail_transfer(cluster: AdapterCluster) -> None:
    cluster.execute_at("transfer", LEADER, member=FOLLOWER)
    cluster.execute_at("propose", LEADER)
    cluster.messages.set_all_aside()
    cluster.execute_at("timeout", LEADER)


def ask_leader(do: EventKind, **fields: Any) -> Callable[[AdapterCluster], object]:
    """Return a script action that sends the leader a request of the kind `do`, such as "propose" or "change".

    `fields` are the request's arguments. By default, a membership change adds the server that is not yet a member.
    """

    def ask(cluster: AdapterCluster) -> None:
        spare = cluster.servers[-1]
        defaults: dict[str, dict[str, Any]] = {"change": {"member": spare}, "change_voters": {"add": (spare,)}}
        cluster.execute_at(do, LEADER, **defaults.get(do, {}) | fields)

    return ask


class ClusterChange(NamedTuple):
    """Something that a script does to disturb a client's request, such as an election or a restart.

    `happen` carries it out, and `needs` lists the optional features that the adapter must support for it.
    """

    happen: Callable[[AdapterCluster], object]
    needs: tuple[str, ...] = ()


CHANGES: Mapping[str, ClusterChange] = {
    "nothing": ClusterChange(lambda _: None),
    "a write": ClusterChange(ask_leader("propose")),
    "an election": ClusterChange(lambda cluster: elect(cluster, FOLLOWER)),
    "two elections": ClusterChange(elect_twice),
    "a lost quorum": ClusterChange(lose_quorum, ("check_quorum",)),
    "a disruptive campaign": ClusterChange(disrupt, ("hears_leader",)),
    "two missed elections": ClusterChange(miss_elections),
    "a restart of the follower": ClusterChange(lambda cluster: cluster.reboot(FOLLOWER)),
    "a compaction": ClusterChange(ask_leader("compact"), ("compact",)),
    "a compaction of unacknowledged entries": ClusterChange(compact_unacknowledged, ("compact",)),
    "a transfer": ClusterChange(ask_leader("transfer", member=FOLLOWER), ("transfer",)),
    "a failed transfer": ClusterChange(fail_transfer, ("transfer",)),
    "the removal of the follower": ClusterChange(ask_leader("change", member=FOLLOWER, to="removed"), ("change",)),
    "the removal of the leader": ClusterChange(ask_leader("change", member=LEADER, to="removed"), ("change",)),
    "a new voter": ClusterChange(ask_leader("change", to="voter"), ("change",)),
    "a new learner": ClusterChange(ask_leader("change", to="learner"), ("change", "learners")),
    "a missed promotion": ClusterChange(miss_promotion, ("change", "learners")),
    "a missed addition": ClusterChange(miss_addition, ("change",)),
    "a removal before a write": ClusterChange(remove_before_write, ("change",)),
    "an unapplied change": ClusterChange(lag_behind_change, ("change", "apply")),
    "a demotion": ClusterChange(ask_leader("change", member=FOLLOWER, to="learner"), ("change", "learners")),
    "a replacement": ClusterChange(ask_leader("change_voters", remove=(FOLLOWER,)), ("change_voters",)),
}

Fate = Literal["lost", "late", "answered late", "early", "next"]
"""How a client's request is timed relative to the disturbance.

- "lost": the messages that the request causes are dropped.
- "late": these messages arrive after the disturbance.
- "answered late": they arrive at once, but their responses arrive after the disturbance.
- "early": like "late", but the request is sent right after the leader's election.
- "next": the request is sent only after the disturbance.
"""


class HeldRequestScript(NamedTuple):
    """A script that tests how a client's request is handled around a disturbance, such as an election or a restart.

    `change` names the disturbance. `fate` sets the timing: for example, the request's messages may be held back until
    the disturbance is over.
    """

    members: int
    spares: int
    request: EventKind
    server: str
    change: str
    fate: Fate

    def adjust(self, options: ClusterOptions, can: Collection[str], rng: Rng) -> ClusterOptions:
        has_queue = "pending_writes" in can and rng.chance(PENDING_WRITES_CHANCE)
        is_lagging = options.lagging_apply or "apply" in CHANGES[self.change].needs
        return replace(options, pending_writes=has_queue, lagging_apply=is_lagging)

    def run(self, cluster: AdapterCluster) -> None:
        campaign(cluster, LEADER, cluster.setup.members)
        if self.fate != "early":
            complete(replicate(cluster, LEADER, cluster.setup.members))
            spread(cluster)
        if self.fate == "next":
            CHANGES[self.change].happen(cluster)
            complete(replicate(cluster, LEADER, cluster.running, max_quiet_heartbeats=1))
            self._ask(cluster)
        else:
            self._hold_request(cluster)
        spread(cluster)

    def _ask(self, cluster: AdapterCluster) -> None:
        fields = {"transfer": {"member": FOLLOWER}, "change": {"member": cluster.servers[-1], "to": "voter"}}
        cluster.execute_at(self.request, self.server, **fields.get(self.request, {}))

    def _hold_request(self, cluster: AdapterCluster) -> None:
        self._ask(cluster)
        if self.fate == "answered late":
            deliver_waiting(cluster)
        held = list(cluster.messages.waiting)
        cluster.messages.set_all_aside()
        CHANGES[self.change].happen(cluster)
        spread(cluster)
        for message in held if self.fate != "lost" else ():
            cluster.deliver(message)


# Outages, in runs with ticks


def pass_time(cluster: AdapterCluster, ticks: int, group: Collection[str] = ()) -> None:
    """Advance all clocks by `ticks`, delivering messages at once. If `group` is given, the others are cut off."""
    for server in ticks * list(cluster.clocks.order):
        cluster.execute_at("tick", server)
        spread(cluster, group)


def delay_messages(cluster: AdapterCluster, leader: str, follower: str, timeout: int) -> None:
    """Delay all messages for a whole election timeout, so that several servers campaign at once."""
    for server in timeout * list(cluster.clocks.order):
        cluster.execute_at("tick", server)
    spread(cluster)


def crash_leader(cluster: AdapterCluster, leader: str, follower: str, timeout: int) -> None:
    cluster.execute_at("crash", leader)
    delay_messages(cluster, leader, follower, timeout)


def cut_off_leader(cluster: AdapterCluster, leader: str, follower: str, timeout: int) -> None:
    pass_time(cluster, QUORUM_CHECK_TIMEOUTS * timeout + 1, set(cluster.servers) - {leader})


def cut_off_follower(cluster: AdapterCluster, leader: str, follower: str, timeout: int) -> None:
    """Drop the heartbeats to one follower until it campaigns, while the other servers still hear from the leader."""
    for server in (timeout + 1) * list(cluster.clocks.order):
        cluster.execute_at("tick", server)
        spread(cluster, set(cluster.servers) - {follower} if server != follower else ())


def keep_losing_entries(cluster: AdapterCluster, leader: str, follower: str, timeout: int) -> None:
    """Drop the AppendEntries of every second proposal, so that followers keep rejecting for an election timeout."""
    for _ in range(timeout):
        for _ in ("lost", "rejected"):
            cluster.messages.set_all_aside()
            cluster.execute_at("propose", leader)
        deliver_waiting(cluster)
        deliver_waiting(cluster)
        cluster.messages.set_all_aside()
        pass_time(cluster, 1)


def lose_transfer(cluster: AdapterCluster, leader: str, follower: str, timeout: int) -> None:
    cluster.execute_at("crash", follower)
    cluster.execute_at("transfer", leader, member=follower)
    pass_time(cluster, TRANSFER_TIMEOUTS * timeout + 2)
    cluster.execute_at("propose", leader)


OUTAGES = (delay_messages, crash_leader, cut_off_leader, cut_off_follower, keep_losing_entries, lose_transfer)


class OutageScript(NamedTuple):
    """A script that waits until a leader is elected, and then injects a fault, such as cutting the leader off.

    `phase` delays the fault by a fraction of an election timeout, so that it hits the timers at different points.
    """

    outage: Callable[[AdapterCluster, str, str, int], None]
    phase: int
    pre_vote: bool
    members: int = 3
    spares: int = 0

    def adjust(self, options: ClusterOptions, can: Collection[str], rng: Rng) -> ClusterOptions:
        has_queue = "pending_writes" in can and rng.chance(PENDING_WRITES_CHANCE)
        return replace(options, ticks=True, pre_vote=self.pre_vote, pending_writes=has_queue)

    def run(self, cluster: AdapterCluster) -> None:
        assert cluster.declared_clock is not None
        timeout = cluster.declared_clock.max_election_ticks
        for _ in range(3 * timeout):
            if not cluster.running_leaders():
                pass_time(cluster, 1)
        pass_time(cluster, cluster.declared_clock.heartbeat_ticks + self.phase * timeout // PHASES)
        for leader in cluster.running_leaders()[:1]:
            self.outage(cluster, leader, min(set(cluster.servers) - {leader}), timeout)


DutyScript = HeldRequestScript | OutageScript


def duty_scripts_for(can: Collection[str]) -> Iterator[DutyScript]:
    """Yield all of this module's scripts that an adapter can run, given the optional features (`can`) it supports."""
    requests: list[tuple[EventKind, str]] = [("propose", LEADER), ("propose", FOLLOWER)]
    requests += [(do, server) for do in ("read", "transfer") if do in can for server in (LEADER, FOLLOWER)]
    requests += [("change", LEADER)] if "change" in can else []
    changes = [name for name, change in CHANGES.items() if set(change.needs) <= set(can)]
    for members, (request, server), change in product((2, 3), requests, changes):
        # A request that is lost on its way to the leader leaves nothing behind.
        fates: tuple[Fate, ...] = ("lost", "late", "early", "next") if server == LEADER else ("late", "answered late")
        for fate in fates:
            yield HeldRequestScript(members, int("change" in can), request, server, change, fate)
    for outage, phase, pre_vote in product(OUTAGES, range(PHASES), (False, True)) if "tick" in can else ():
        if (outage is not lose_transfer or "transfer" in can) and (not pre_vote or "pre_vote" in can):
            yield OutageScript(outage, phase, pre_vote)
