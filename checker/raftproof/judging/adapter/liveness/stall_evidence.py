"""Say what a stuck server has and lacks, for the goals whose obstacle names only the server or its role.

Baselines store the phrases of `stall_causes`, so those cannot grow. These sentences are only shown, and may change.
"""

from collections.abc import Sequence

from raftproof.judging.adapter.liveness.goals import UnmetGoal
from raftproof.judging.adapter.record import Executed, RunRecord
from raftproof.oracle.trace_format import acknowledged_index

ALL_COMMITTED = ", although all its entries are committed"


def find_evidence(record: RunRecord, unmet: UnmetGoal, events: Sequence[Executed]) -> str:
    """Describe the obstacle from the `events` of a liveness test, or return "" if its phrase says enough."""
    own = [executed for executed in events if executed.event.server == unmet.server]
    match unmet.goal:
        case "commit":
            return evidence_for_commit(record, unmet.server, own)
        case "read":
            return evidence_for_read(record, unmet.server, own)
        case "apply":
            applied, commit = record.applied[unmet.server], record.states[unmet.server].commit
            return f"the server has applied {applied} of the {commit} entries that it knows to be committed"
        case "joint consensus":
            uncommitted = record.logs[unmet.server][record.states[unmet.server].commit :]
            if any(entry.configuration for entry in uncommitted):
                return "the leader does not commit its joint configuration"
            return "the leader has committed its joint configuration, but does not append the next one"
        case "change":
            is_idle = all(one.before.commit == one.before.last for one in own[-1:])
            reaction = reaction_to(own, "change", "change_voters")
            return f"the leader {reaction} the request{ALL_COMMITTED if is_idle else ''}"
    return ""


def evidence_for_commit(record: RunRecord, leader: str, own: Sequence[Executed]) -> str:
    state = record.states[leader]
    if state.commit == state.last:
        return f"the leader {reaction_to(own, 'propose')} each write{ALL_COMMITTED}"
    received = (one.message for one in record.executed if one.message and one.message.to == leader)
    current = (message for message in received if message.term == state.term)
    holders = {message.sender for message in current if (acknowledged_index(message) or 0) >= state.last}
    if record.latest_configuration(leader).is_quorum(frozenset({leader, *holders})):
        return f"the leader does not commit entry {state.last}, although a quorum has acknowledged it"
    return f"the leader does not commit entry {state.last}, because no quorum acknowledges it"


def evidence_for_read(record: RunRecord, reader: str, own: Sequence[Executed]) -> str:
    state = record.states[reader]
    reaction = reaction_to(own, "read")
    if state.role != "leader":
        return f"the server passes each read on, and then {'refuses' if reaction == 'refuses' else 'never answers'} it"
    first = next((position for position, executed in enumerate(own) if executed.event.do == "read"), 0)
    heard = {one.message.sender for one in own[first:] if one.message and one.message.term == state.term}
    if record.latest_configuration(reader).is_quorum(frozenset({reader, *heard})):
        return f"the leader {reaction} each read, although it hears from a quorum"
    return f"the leader {reaction} each read, and hears from no quorum"


def reaction_to(own: Sequence[Executed], *requests: str) -> str:
    """Return "refuses" if the server has reported its refusal of one of these requests, and otherwise "ignores"."""
    asked = (executed.event for executed in own if executed.event.do in requests)
    names = {"change" if event.do.startswith("change") else event.value for event in asked}
    is_refused = any(names.intersection(step.refused) for executed in own for step in executed.steps)
    return "refuses" if is_refused else "ignores"
