"""The exact notation of Raft's states, inputs and messages, in the terms of the paper.

A log is `[1:no-op 2:w1]`: the term and the command of each entry. The entries of a snapshot come before a `|`.
Properties use this notation in their explanations, so it cannot live in `raftproof.checking.report`. A narrated step
starts with its text from INPUT_TEXTS; `raftproof.narration.english_sentences` replaces that for messages and election
timeouts.
"""

import enum
from collections.abc import Iterator
from typing import Any

import msgspec

from raftimpl.core import types as core
from raftimpl.design import own_on_disk, with_own
from raftimpl.timed_design import TimePassed, Timer, TimerExpired
from raftproof.checking.raft.own_timers import LateExpiry
from raftproof.checking.raft.own_values import defaults_of, own_names, renamed_field
from raftproof.checking.raft.process import (
    BEFORE_LAST_WRITE,
    Crash,
    CrashWithin,
    ExtraRequest,
    HearsLeader,
    ModelNode,
    Resume,
)
from raftproof.checking.raft.state_machine import entries_in, whole
from raftproof.common.wording import counted
from raftproof.model import Deliver

INPUT_TEXTS: dict[type, str] = {
    core.ElectionTimeout: "has an election timeout",
    core.HeartbeatTimeout: "has a heartbeat timeout",
    core.ReadRequest: "is asked by a client for linearizable read {0.request_id}",
    core.CheckQuorum: "has not heard from a quorum for an election timeout",
    core.Compact: "compacts its log up to index {0.last_included_index}",
    core.TransferLeadership: "is asked to transfer leadership to s{0.target}",
    Crash: "crashes and restarts from its disk",
    CrashWithin: "will crash in its next step, after its first {0.outputs} outputs",
    HearsLeader: "has recently heard from a leader",
    TimerExpired: "sees its timer {} expire",
    LateExpiry: "is paused when its timer {} runs out, and will handle that when it resumes",
    Resume: "resumes after its pause",
    TimePassed: "notices that time has passed",
}
"""The sentence for each input, without its subject. `{0}` is the input, and `{}` the name of a timer."""

CHANGE_TEXTS = {
    core.Membership.VOTER: "is asked to make {} a voter",
    core.Membership.LEARNER: "is asked to make {} a learner",
    core.Membership.REMOVED: "is asked to remove {}",
}

PER_SERVER_FIELDS = {"next_index", "match_index", "flow"}
"""The state fields that have one item per server. They are printed with names, so they do not look like logs."""

SERVER_FIELDS = ("voted_for", "leader_id")

BOOKKEEPING = ("votes_granted", "next_index", "match_index", "flow", "acked_round")
"""The state fields that are reset whenever the role changes. Reports show them only if they are not empty."""


def is_worth_showing(value: frozenset[int] | tuple[int, ...]) -> bool:
    return any(value) or (isinstance(value, frozenset) and len(value) > 0)


def changed_fields(before: core.ServerState, after: core.ServerState) -> Iterator[tuple[str, Any, Any]]:
    for name in after.__struct_fields__:  # own rules may have more
        old = getattr(before, name, defaults_of(type(after)).get(name))
        new = getattr(after, name)
        if old != new:
            yield name, old, new


def command_text(command: bytes | None) -> str:
    return "no-op" if command is None else command.decode(errors="backslashreplace")


class RaftLabels:
    """Formats the states, inputs and messages of the Raft model as text for reports."""

    def process(self, pid: int) -> str:
        """Return a server's name."""
        return f"s{pid}"

    def value(self, value: Any) -> str:  # noqa: C901 - one case for each type
        """Format a value as short text. If the value is a message, omit the fields that equal their defaults."""
        match value:
            case core.Entry():
                return f"{value.term}:{self.entry_content(value)}"
            case core.Configuration():
                return self._members(value)
            case core.Change(server, to):
                return f"{self.process(server)} is {to.value}"
            case core.JointChange():
                return self._joint_change(value)
            case core.Snapshot():
                return f"[{self._stands_for(value)}]"
            case core.Log():
                kept = map(self.value, value.entries)
                before = () if value.snapshot == core.Snapshot() else (self._stands_for(value.snapshot), "|")
                return f"[{' '.join((*before, *kept))}]"
            case Timer(name, key) | TimerExpired(name, key):
                return name if key is None else f"{name}({key})"
            case enum.Enum():
                return str(value.value)
            case msgspec.Struct():
                return f"{type(value).__name__}({', '.join(self._arguments(value))})"
            case tuple():
                return f"[{' '.join(map(self.value, value))}]"
            case frozenset():
                items = sorted(value) if all(type(item) is int for item in value) else sorted(value, key=self.value)
                return "{" + ", ".join(map(self.value, items)) + "}"
            case None:
                return "none"
            case _:
                return str(value)

    def entry_content(self, entry: core.Entry) -> str:
        """Format the content of a log entry as short text: the command, and the cluster configuration if it has one."""
        if entry.configuration is None:
            return command_text(entry.command)
        command = f"{command_text(entry.command)} " if entry.command else ""
        return f"{command}{self._members(entry.configuration)}"

    def _members(self, configuration: core.Configuration) -> str:
        """Return the members as short text, such as {0, 1, 3; outgoing 0, 1, 2; learners 4}."""
        groups = {"": configuration.voters, "outgoing ": configuration.outgoing, "learners ": configuration.learners}
        return "{" + "; ".join(name + ", ".join(map(str, sorted(ids))) for name, ids in groups.items() if ids) + "}"

    def _joint_change(self, change: core.JointChange) -> str:
        groups = {"add": change.added, "remove": change.removed}
        texts = (f"{verb} {', '.join(map(self.process, sorted(ids)))}" for verb, ids in groups.items() if ids)
        return " and ".join(texts) or "change nothing"

    def _stands_for(self, snapshot: core.Snapshot) -> str:
        """Format the entries that a snapshot replaces, adding its last index, term or members if they do not match."""
        entries = entries_in(snapshot.content)
        text = " ".join(map(self.value, entries))
        members = next((entry.configuration for entry in reversed(entries) if entry.configuration), None)
        if snapshot.configuration != members:
            text += f" with members {self.value(snapshot.configuration)}"
        last_term = entries[-1].term if entries else 0
        if (snapshot.last_included_index, snapshot.last_included_term) == (len(entries), last_term):
            return text
        return f"{text} as index {snapshot.last_included_index} of term {snapshot.last_included_term}"

    def _arguments(self, value: msgspec.Struct) -> list[str]:
        defaults = defaults_of(type(value))
        return [
            f"{name}={self._with_names(type(value), name, item)}"
            for name, item in msgspec.structs.asdict(value).items()
            if name not in defaults or item != defaults[name]
        ]

    def _with_names(self, owner: type, name: str, value: Any) -> str:
        """Format the value of a field. In an own field, a `ServerId` is shown as the server's name."""
        if name in own_names(owner):
            value = renamed_field(owner, name, value, lambda item: self.process(item) if type(item) is int else item)
        return self.value(value)

    def own_fields(self, record: Any) -> dict[str, str]:
        """Return the text of each field that a variant has added to a state or a message."""
        return {name: self._with_names(type(record), name, getattr(record, name)) for name in own_names(type(record))}

    def input(self, input: Any) -> str:  # noqa: C901 - one case for each type
        """Describe an input as a phrase that follows the server's name, such as "is asked by a client to write x"."""
        if isinstance(input, ExtraRequest):
            return self.input(input.request)
        if isinstance(input, Deliver):
            message: core.Message = input.message  # type: ignore[assignment]
            return f"receives {self.value(message)} from {self.process(input.sender)}"
        if isinstance(input, TimerExpired):
            return INPUT_TEXTS[type(input)].format(self.value(input))
        if isinstance(input, core.ClientRequest):
            if input.change is None:
                return f"is asked by a client to write {command_text(input.command)}"
            if isinstance(input.change, core.JointChange):
                return f"is asked to {self._joint_change(input.change)}, by joint consensus"
            return CHANGE_TEXTS[input.change.to].format(self.process(input.change.server))
        if isinstance(input, core.HeartbeatTimeout) and input.snapshots_under_way:
            receivers = " and ".join(map(self.process, input.snapshots_under_way))
            return f"{INPUT_TEXTS[core.HeartbeatTimeout]} while it sends a snapshot to {receivers}"
        if isinstance(input, Crash) and type(input) is not Crash:  # a user-defined kind of crash describes itself
            return str(input)
        if isinstance(input, Crash):
            lost = f", without {counted(input.lost_entries, 'entry', 'entries')} that it has not written yet"
            saved = f", with the saved commit index {input.commit_index}"
            return INPUT_TEXTS[Crash] + (lost if input.lost_entries else "") + (saved if input.commit_index else "")
        if input == CrashWithin(BEFORE_LAST_WRITE):
            return "will crash in its next step, just before it writes to disk"
        text = next((text for kind, text in INPUT_TEXTS.items() if isinstance(input, kind)), None)
        return text.format(input) if text else f"gets the input {self.value(input)}"

    def sends(self, sends: Any) -> list[str]:
        """Return an empty list, because reports show the messages that a server receives, not those that it sends."""
        return []

    def state(self, state: ModelNode) -> str:
        """Return a server's state as text: its role, and the fields that differ from their initial values."""
        server = state.server
        changed = changed_fields(core.ServerState(server.id, role=server.role), server)
        texts = [self.value(server.role)]
        texts += [f"{name} {self.field(name, now, type(server))}" for name, _, now in changed]
        if state.crash_after is not None:
            is_counted = state.crash_after != BEFORE_LAST_WRITE
            texts.append(f"will crash after {counted(state.crash_after, 'output')}" if is_counted else "will crash")
        if state.hears_leader:
            texts.append("hears a leader")
        if state.held is not None:
            texts.append("paused")
        return ", ".join([*texts, *self._deviations(state)])

    def changes(self, before: ModelNode, after: ModelNode) -> list[str]:
        """Describe the differences between two states of a server, with one string for each difference.

        If the server's disk or state machine is inconsistent with its in-memory state in `after`, the list also shows
        the contents of that disk or state machine.
        """
        owner = type(after.server)
        texts = []
        for name, old, new in changed_fields(before.server, after.server):
            was, now = self.field(name, old, owner), self.field(name, new, owner)
            is_only_age = name == "timers" and was == now
            if not is_only_age and (name not in BOOKKEEPING or is_worth_showing(new)):
                texts.append(f"{name}: {was} → {now}")
        return [*texts, *self._deviations(after)]

    def _deviations(self, node: ModelNode) -> Iterator[str]:
        disk = node.disk
        if with_own(disk, ()) != core.durable(node.server):
            yield f"on disk: {self.value(with_own(disk, ()))}"
        for name, stored in own_on_disk(disk):
            if name in own_names(type(node.server)) and stored != getattr(node.server, name):
                yield f"{name} on disk: {self.field(name, stored, type(node.server))}"
        if node.applied != whole(node.server.log)[: node.server.commit_index]:
            yield f"applied: {self.value(node.applied)}"

    def field(self, name: str, value: Any, owner: type = core.ServerState) -> str:
        """Format the value of one field of a server's state as text. `owner` is the class of that state."""
        if name in PER_SERVER_FIELDS and isinstance(value, tuple):
            return f"[{' '.join(f'{self.process(pid)}={self.value(item)}' for pid, item in enumerate(value))}]"
        if name == "votes_granted" and isinstance(value, frozenset):
            return "{" + ", ".join(map(self.process, sorted(value))) + "}"
        if name in SERVER_FIELDS and value is not None:
            return self.process(value)
        return self._with_names(owner, name, value)
