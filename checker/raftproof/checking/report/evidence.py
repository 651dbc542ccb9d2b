"""Finds the servers and entries that show why a state of the Raft model breaks a property.

The properties only say true or false, because the search evaluates them millions of times. These functions run once.
"""

from collections.abc import Callable, Sequence
from itertools import combinations
from typing import NamedTuple, cast

from raftimpl.core import types as core
from raftimpl.design import own_on_disk
from raftproof.checking.engine import GlobalState
from raftproof.checking.raft.notation import RaftLabels, command_text
from raftproof.checking.raft.own_values import own_names
from raftproof.checking.raft.process import ModelNode
from raftproof.checking.raft.properties.invariants import log_matching
from raftproof.checking.raft.property_views import entries_on_disk, is_leader, log_of
from raftproof.checking.raft.system import HistoryVariables
from raftproof.narration.records import COMMITTED_LANE, WHOLE_SERVER, NarratedStep, Note, Place
from raftspec import properties


class FaultContext(NamedTuple):
    """The servers and the history after the faulty step, and the steps before it."""

    nodes: Sequence[ModelNode]
    history: HistoryVariables
    earlier: Sequence[NarratedStep]

    @classmethod
    def after(cls, state: GlobalState, earlier: Sequence[NarratedStep]) -> FaultContext:
        return cls(cast(Sequence[ModelNode], state.processes), cast(HistoryVariables, state.ghost), earlier)

    def commit_step(self, index: int) -> int:
        """Return the number of the step that committed an entry first."""
        return 1 + sum(len(step.committed or ()) < index for step in self.earlier)

    def committed_text(self, index: int) -> str:
        entry = self.history.committed[index - 1].entry
        return f"Entry {index}, {entry_name(entry)}, was committed in step {self.commit_step(index)}."


class Evidence(NamedTuple):
    """Why a state breaks a property, and the places that show it."""

    text: str
    places: list[Place]


def entry_name(entry: core.Entry) -> str:
    if entry.configuration:
        return f"the membership change of term {entry.term}"
    command = f"write {command_text(entry.command)}" if entry.command else "no-op"
    return f"the {command} of term {entry.term}"


def two_leaders(context: FaultContext) -> Evidence | None:
    for (term, one), (other_term, other) in combinations(context.history.elected, 2):
        if term == other_term:
            return Evidence(f"s{one} and s{other} were both elected in term {term}.", [Place(one), Place(other)])
    return None


def changed_vote(context: FaultContext) -> Evidence:
    """The check does not wait for the second vote, so the property's own words could be false of the run."""
    return Evidence("The server changes or clears its vote within a term, so it can vote for two candidates.", [])


def missing_entry(context: FaultContext) -> Evidence | None:
    """Find the last committed entry that a later leader lacks: the earlier ones are often only no-ops."""
    for index in range(len(context.history.committed), 0, -1):
        committed = context.history.committed[index - 1]
        for node in filter(is_leader, context.nodes):
            leader = node.server
            log = log_of(node)
            own = log[index - 1] if index <= len(log) else None
            if leader.current_term >= committed.term and own != committed.entry:
                instead = f": it has {entry_name(own)} at that index" if own else ""
                text = (
                    f"{context.committed_text(index)} But s{leader.id}, the leader of term {leader.current_term}, "
                    f"is missing that entry{instead}."
                )
                return Evidence(text, [Place(COMMITTED_LANE, index), Place(leader.id, index if own else WHOLE_SERVER)])
    return None


def entry_on_too_few_disks(context: FaultContext) -> Evidence | None:
    disks = [entries_on_disk(node) for node in context.nodes]
    holders = {
        index: [pid for pid, disk in enumerate(disks) if disk[index - 1 : index] == (committed.entry,)]
        for index, committed in enumerate(context.history.committed, 1)
    }
    index = min(holders, key=lambda index: len(holders[index]))
    names = " and ".join(f"s{pid}" for pid in holders[index])
    where = f"It is on the disk of {names} only." if names else "No server has it on disk."
    return Evidence(f"{context.committed_text(index)} {where}", [Place(COMMITTED_LANE, index)])


def other_entry_applied(context: FaultContext) -> Evidence | None:
    for node in context.nodes:
        pid = node.server.id
        for index, (own, committed) in enumerate(zip(node.applied, context.history.committed, strict=False), 1):
            if own != committed.entry:
                text = f"{context.committed_text(index)} But s{pid} applies {entry_name(own)} at that index."
                return Evidence(text, [Place(COMMITTED_LANE, index), Place(pid, index)])
    return None


def different_logs(context: FaultContext) -> Evidence | None:
    logs = [log_of(node) for node in context.nodes]
    for one, other in combinations(range(len(logs)), 2):
        if not log_matching(logs[one], logs[other]):
            pairs = zip(logs[one], logs[other], strict=False)
            index = next(index for index, (a, b) in enumerate(pairs, 1) if a != b)
            text = f"s{one} and s{other} differ in entry {index}, although that entry or a later one has the same term."
            return Evidence(text, [Place(one, index), Place(other, index)])
    return None


def stale_read(context: FaultContext) -> Evidence | None:
    for read in context.history.reads:
        index = read.committed_before
        if read.answered_from is not None and read.answered_from < index:
            text = (
                f"Entry {index} was committed in step {context.commit_step(index)}, before read {read.number} began. "
                "The answer does not include it."
            )
            return Evidence(text, [Place(COMMITTED_LANE, index)])
    return None


def unwritten_own_field(context: FaultContext) -> Evidence | None:
    for node in context.nodes:
        server = node.server
        for name, stored in own_on_disk(node.disk):
            if name in own_names(type(server)) and stored != getattr(server, name):
                in_memory = RaftLabels().field(name, getattr(server, name), type(server))
                on_disk = RaftLabels().field(name, stored, type(server))
                text = f"The durable field {name} of s{server.id} is {in_memory}, but on its disk it is {on_disk}."
                return Evidence(text, [Place(server.id)])
    return None


EVIDENCE: dict[str, Callable[[FaultContext], Evidence | None]] = {
    properties.ELECTION_SAFETY.name: two_leaders,
    properties.ONE_VOTE_PER_TERM.name: changed_vote,
    properties.LEADER_COMPLETENESS.name: missing_entry,
    properties.STATE_MACHINE_SAFETY.name: other_entry_applied,
    properties.LOG_MATCHING.name: different_logs,
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name: entry_on_too_few_disks,
    properties.LINEARIZABLE_READS.name: stale_read,
    properties.DISK_HOLDS_DURABLE_STATE.name: unwritten_own_field,
    properties.PERSIST_FIRST.name: unwritten_own_field,
}
"""For some properties, by name, the function that picks out the entries or servers that show a violation."""


def add_evidence_to(note: Note, context: FaultContext) -> None:
    """Give a note the text and the places of the evidence, if its property has any."""
    if note.property in EVIDENCE and (evidence := EVIDENCE[note.property](context)):
        note.text, note.places = evidence
