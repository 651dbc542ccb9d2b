"""Membership in the traces of etcd's raft: the bootstrap, and the application of configuration changes.

An entry of etcd has only the difference, such as "add server 4", and an event has only the voters after it. So the
configurations are learned from the servers that apply the entries, and all servers must agree on them.
"""

from functools import partial
from itertools import product

from msgspec.structs import replace

from raftproof.oracle.actions import StepViolation
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.server import AppliedConfiguration, SpecServer
from raftproof.oracle.steps import TraceConfiguration
from raftproof.oracle.trace.etcd.events import FOLLOWER, NO_VOTE, EtcdEvent, SingleChange
from raftproof.oracle.trace.etcd.node import Alternative, EtcdServer, StartPhase, apply_to_each
from raftproof.oracle.trace.properties import violation
from raftproof.wording import counted
from raftspec import properties


def leads_to(changes: tuple[SingleChange, ...], one: TraceConfiguration, other: TraceConfiguration) -> bool:
    """Return whether a membership change may lead to a configuration: directly, or by joint consensus."""
    if not one.may_lead_to(other):
        return False
    if not changes:  # the end of joint consensus
        return bool(one.outgoing) and other == TraceConfiguration(one.voters)
    voters = one.voters
    for change in changes:  # learners do not vote
        voters = voters | {change.nid} if change.action == "AddNewServer" else voters - {change.nid}
    is_simple = len(changes) == 1 and other == TraceConfiguration(voters)
    return not one.outgoing and (is_simple or other == TraceConfiguration(voters, one.voters))


class Configurations:
    """The configurations that the servers have shown. Methods raise StepViolation if one contradicts them."""

    def __init__(self) -> None:
        self._first_members: list[str] = []
        """The members that the bootstrap adds, in order."""
        self._in_force: dict[int, TraceConfiguration] = {}
        """The members after the change at each index; at 0, the initial members."""

    def apply(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Put a configuration in force: the event shows the state before, and the voters after.

        etcd records this event whenever it sets the members: at the start, for a snapshot, and for a committed change.
        """
        voters = frozenset(event.prop.cc.newconf)
        match node.phase:
            case StartPhase.RESTARTING:
                node.restored = voters
                return node.alternatives
            case StartPhase.NEW:
                return self._start_with(event, node, TraceConfiguration(voters))
            case StartPhase.BOOTSTRAP:
                return [self._bootstrap_member(event, node)]
        pending = [one.pending for one in node.alternatives if one.pending]
        snapshots = [each for each in pending if each.message.type == "MsgSnap"]
        if snapshots and not any(event.conf):  # etcd clears the members before it restores those of a snapshot
            return apply_to_each(
                node.matching(event, with_configuration=False),
                lambda one: one._replace(server=self._of_snapshot(one.server, voters), pending=snapshots[0]),
            )
        found = node.matching(event)
        # The event does not show whether the old voters stay as the outgoing ones of joint consensus.
        joint = [TraceConfiguration(voters, one.server.configuration.voters) for one in found]
        results = dict.fromkeys([TraceConfiguration(voters), *joint])
        return apply_to_each(product(found, results), partial(apply_next_change, node))

    def note_in_force(self, server: SpecServer) -> None:
        """Record the configuration after each change. It must be the same on all servers.

        The initial members are excluded: only servers that join later add them one by one.
        """
        index = server.applied
        if index < max(1, len(self._first_members)):
            return
        known = self._in_force.setdefault(index, server.configuration)
        if known != server.configuration:
            reason = f"the change at {index} leads to {server.configuration}, but led to {known} elsewhere"
            raise violation(properties.STATE_MACHINE_SAFETY, reason)

    def _start_with(self, event: EtcdEvent, node: EtcdServer, members: TraceConfiguration) -> list[Alternative]:
        """Give a new server the members on its empty disk: none if it will be bootstrapped, or joins."""
        found = node.after(event)
        if members.voters:
            self._require_first(members)
        past = (AppliedConfiguration(0, members),)
        return [one._replace(server=replace(one.server, configuration=members, configurations=past)) for one in found]

    def _require_first(self, members: TraceConfiguration) -> None:
        """Raise StepViolation if other servers began with other members."""
        known = self._in_force.setdefault(0, members)
        if known != members:
            raise StepViolation("Bootstrap", f"its initial members are {members}, but others began with {known}")

    def _bootstrap_member(self, event: EtcdEvent, node: EtcdServer) -> Alternative:
        """Bootstrap a server with a log that adds its initial members: one committed entry for each, in term 1."""
        added = bootstrapped_member(event, node)
        count = event.log
        position = len(node.bootstrapped)
        if position == len(self._first_members):
            self._first_members.append(added)
        if self._first_members[position] != added:
            raise StepViolation(
                "Bootstrap", f"member {position + 1} is {added}, but was {self._first_members[position]}"
            )
        node.bootstrapped = (*node.bootstrapped, added)
        members = TraceConfiguration(frozenset(node.bootstrapped))
        if position + 1 == count:
            node.phase = StartPhase.RUNNING
            if len(self._first_members) != count:
                raise StepViolation(
                    "Bootstrap", f"there are {count} initial members, but others have {self._first_members}"
                )
            self._require_first(members)
            self._in_force[count] = members

        entries = [LogEntry(1, (SingleChange(name, "AddNewServer"),)) for name in node.bootstrapped]
        entries += [LogEntry(1)] * (count - len(entries))  # later events show their members
        alternative = node.alternatives[0]
        server = replace(
            alternative.server,
            log=SpecLog().followed_by(entries),
            commit_index=count,
            configuration=members,
            configurations=(AppliedConfiguration(0, TraceConfiguration()), AppliedConfiguration(0, members)),
        )
        return alternative._replace(server=server)

    def _of_snapshot(self, server: SpecServer, voters: frozenset[str]) -> SpecServer:
        """Return a server with the configuration of its snapshot: the one that other servers had at that index."""
        index = server.log.last_change(server.commit_index)
        members = self._in_force.get(index, TraceConfiguration())
        if members.voters != voters:
            raise StepViolation("Apply", f"the members at {index} were {members}, not {sorted(voters)}")
        past = (*server.configurations, AppliedConfiguration(index, members))
        return replace(server, configuration=members, applied=index, configurations=past)


def bootstrapped_member(event: EtcdEvent, node: EtcdServer) -> str:
    """Return the member that an event of the bootstrap adds. Raises StepViolation if the event does anything else."""
    old = frozenset(node.bootstrapped)
    new = frozenset(event.prop.cc.newconf)
    state = event.state
    is_untouched = state.term == 1 and state.vote == NO_VOTE and state.commit == event.log and event.role == FOLLOWER
    adds_one = event.members == TraceConfiguration(old) and old < new and len(new - old) == 1
    if not (is_untouched and adds_one and len(node.bootstrapped) < event.log):
        raise StepViolation(
            "Bootstrap",
            f"{sorted(new)} follow {list(node.bootstrapped)} in a log of {counted(event.log, 'entry', 'entries')}",
        )
    (added,) = new - old
    return added


def apply_next_change(node: EtcdServer, choice: tuple[Alternative, TraceConfiguration]) -> Alternative:
    """Return an alternative after it has applied its next change, with these members as the result."""
    alternative, members = choice
    sequence = node.sequence(alternative)
    index = sequence.next_change()
    if not index:
        raise StepViolation("Apply", f"no change in its log leads to {members}")
    sequence.apply_change(index, members)
    return alternative._replace(server=sequence.now)
