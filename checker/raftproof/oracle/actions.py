"""Evaluate one action of the specification on the known state of one server.

The guards and updates are those of `raftspec.raft` itself, not a copy, so a step that is accepted here is covered by
the proof. One server and the message that it receives are enough, because an action reads no other state: see
`raftproof.checking.raft.properties.refinement`.

`raftproof.oracle.action_compiler` translates each action into a Python function, once for each process.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace as with_fields
from typing import Any

import msgspec
from msgspec.structs import replace

from raftproof.common.wording import listed, requirement_text
from raftproof.oracle.action_compiler import source_of
from raftproof.oracle.guard_reasons import reason_of
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.server_state import SpecServer
from raftproof.oracle.trace_format import TraceConfiguration
from raftspec import raft
from raftspec.logic import Action, FunctionKind
from raftspec.proof import RAFT

FIELD_NAMES = {
    "request_vote": ("candidate", "term", "last index", "last term"),
    "pre_vote_request": ("candidate", "term", "last index", "last term"),
    "vote": ("voter", "term", "candidate"),
    "pre_vote": ("voter", "term", "candidate"),
    "acknowledgement": ("follower", "term", "index"),
    "told": ("commit index", "commit term", "term"),
}
"""The names that reports use for the fields of each kind of message (`Fact`) in the specification."""

NOUNS = {
    "request_vote": "a vote request",
    "pre_vote_request": "a pre-vote request",
    "vote": "a vote",
    "pre_vote": "a pre-vote",
    "acknowledgement": "an acknowledgement",
    "told": "news of a commit",
}
"""The noun that reports use for each kind of message (`Fact`) in the specification."""

FIELDS_OF_A_REQUEST = {
    "append_term": "the term",
    "append_leader": "leaderId",
    "append_prev": "prevLogIndex",
    "append_prev_term": "prevLogTerm",
    "append_last": "the last index",
    "append_commit": "leaderCommit",
}
"""Maps the specification's functions for the fields of AppendEntries to their names in the Raft paper."""


class Fact(msgspec.Struct, frozen=True, gc=False):
    """A message in the specification: the name of a function, and the arguments for which it is true."""

    name: str
    arguments: tuple[Any, ...]

    def __str__(self) -> str:
        fields = zip(FIELD_NAMES[self.name], self.arguments, strict=True)
        return f"{self.name}({', '.join(f'{name} {value}' for name, value in fields)})"

    def difference_from(self, allowed: Fact | None) -> str:
        """Explain why the server may not send this message, by comparing it with the `allowed` one of its type."""
        noun, names = NOUNS[self.name], FIELD_NAMES[self.name]
        if allowed is None:
            values = ", ".join(f"{name} {value}" for name, value in zip(names, self.arguments, strict=True))
            return f"it sends {noun} ({values}), although nothing in this step gives it a reason to"
        fields = zip(names, self.arguments, allowed.arguments, strict=True)
        wrong = [f"the {name} {sent} instead of {right}" for name, sent, right in fields if sent != right]
        return f"it sends {noun} with {listed(wrong)}"


class Append(msgspec.Struct, frozen=True, gc=False):
    """An AppendEntries message as the specification sees it.

    `entries.start` is prevLogIndex. A snapshot is represented as a message with all entries from the start of the log.
    """

    term: int
    leader: str
    prev_term: int
    entries: SpecLog
    commit: int

    def up_to(self, last: int) -> Append:
        """Return the shorter request that ends at index `last`. The leader could have sent it instead of this one."""
        return replace(self, entries=self.entries.cut(last))

    def matched_by(self, log: SpecLog) -> int | None:
        """Return the last index up to which this request shows that `log` equals the leader's log.

        The result is None if `log` lacks the entry before the request's entries.
        """
        return log.first_difference(self.entries) - 1 if log.contains(self.entries.start, self.prev_term) else None

    def without_known_entries(self, log: SpecLog) -> Append:
        """Return this snapshot without the leading entries that `log` already contains."""
        common = log.first_difference(self.entries) - 1
        return replace(self, entries=self.entries.part(common, self.entries.last), prev_term=log.term_at(common))


class PlacedEntry(LogEntry):
    """A log entry, together with the configuration that the log defines at this entry.

    `changed_at` is the index of the last configuration change at or before the entry, and `configuration` is the result
    of that change. `configuration` is None until some server has applied the change, because etcd's entries do not
    contain the resulting configuration.
    """

    changed_at: int
    configuration: TraceConfiguration | None


ACTIONS_THAT_SEND = frozenset(
    ["RequestVote", "RequestPreVote", "HandleRequestPreVote", "AppendEntries", "AcknowledgeCommitted", "TellCommitted"]
)
"""The actions of the specification that only send a message, so that the message is wrong if they are violated."""


class StepViolation(Exception):  # noqa: N818 - a result of the judgement, not an error
    """Raised when an action is not possible, or a property is violated.

    Attributes:
        action: The name of the action or the property.
        reason: The false guard, with the values of this step.
        guard: The name of the false guard, or else of the wrong value; by default the reason.
        precondition: The meaning of the false guard, if it is one of the specification's.
    """

    precondition = ""

    def __init__(self, action: str, reason: str, guard: str = "") -> None:
        super().__init__(f"{action} is violated: {reason}")
        self.action = action
        self.reason = reason
        self.guard = guard or reason


OnDeviation = Callable[[StepViolation], None]
"""A callback that receives each false guard. If the callback returns, the action is taken anyway."""


def raise_violation(violation: StepViolation) -> None:
    raise violation


LeadsTo = Callable[[Any, TraceConfiguration, TraceConfiguration], bool]
"""A function that says whether a change (first argument) turns the old members (second) into the new ones (third)."""


def names_the_members(change: Any, before: TraceConfiguration, after: TraceConfiguration) -> bool:
    """Return whether `change` equals `after`. This is the `LeadsTo` for entries that contain a whole configuration."""
    return bool(change == after)


def is_majority(servers: frozenset[str], members: TraceConfiguration) -> bool:
    return members.is_quorum(servers)


def is_one_step(before: TraceConfiguration, after: TraceConfiguration | None) -> bool:
    return after is None or before.may_lead_to(after)


def last_change(server: SpecServer, index: int) -> int:
    return server.log.last_change(index)


class ActionEvaluator:
    """The cluster-wide settings and variables that the compiled actions of the specification read.

    Attributes:
        when_appended: Whether a configuration takes effect when it is appended, rather than when it is applied.
        servers: The names of all known servers.
        reached: The terms in which some server has started an election.
        changed_at: Returns the index of the last configuration change in the log of a server, up to an index.
    """

    def __init__(
        self,
        leads_to: LeadsTo = names_the_members,
        when_appended: bool = False,
        quorums: Mapping[str, Callable[..., bool]] | None = None,
        changed_at: Callable[[SpecServer, int], int] = last_change,
    ) -> None:
        """Use `quorums` to override the specification's quorum predicates, which are majorities by default."""
        quorums = quorums or {}
        self.leads_to = leads_to
        self.when_appended = when_appended
        self.changed_at = changed_at
        self.is_quorum = quorums.get("is_quorum", is_majority)
        self.is_commit_quorum = quorums.get("is_commit_quorum", is_majority)
        self.may_follow = quorums.get("may_follow", is_one_step)
        self.servers: list[str] = []
        self.reached: set[int] = set()

    def add_server(self, server: str) -> None:
        if server not in self.servers:
            self.servers.append(server)

    def configured(self, server: SpecServer) -> SpecServer:
        """Return `server` with its configuration set to the last configuration in its log.

        If configurations take effect only when they are applied, return `server` unchanged.
        """
        if not self.when_appended:
            return server
        members = server.configuration_at(server.log.last_change(server.log.last))
        return server if members is None or members is server.configuration else replace(server, configuration=members)

    def placed(self, server: SpecServer, entry: LogEntry) -> PlacedEntry:
        """Return `entry` with the configuration fields that it would have if it were appended to `server`'s log."""
        if entry.change is not None:
            server = replace(server, log=server.log.followed_by([entry]))
        placed = PlacedEntry(*entry)
        placed.changed_at = self.changed_at(server, server.log.last)
        placed.configuration = server.configuration_at(placed.changed_at)
        return placed


def without_ghost_updates(action: Action) -> Action:
    return with_fields(
        action, update=tuple(update for update in action.update if update.function.kind is not FunctionKind.GHOST)
    )


WITHOUT_GHOSTS = with_fields(
    RAFT,
    functions=tuple(function for function in RAFT.functions if function.kind is not FunctionKind.GHOST),
    actions=tuple(map(without_ghost_updates, RAFT.actions)),
)
"""The specification without the variables that only the proof needs."""

ACTIONS = {action.name: action for action in WITHOUT_GHOSTS.actions}

MEANINGS = {guard.name: guard.meaning for action in raft.ACTIONS for guard in action.guards}


# The functions that compiled actions call


class GuardViolation(StepViolation):
    """Raised when one of an action's guards in the specification is false.

    The further arguments are the server's state and the action's inputs, from which the reason takes its values.
    """

    def __init__(
        self,
        action: str,
        guard: str,
        server: SpecServer | None = None,
        arguments: Mapping[str, Any] | None = None,
        append: Append | None = None,
        received: Fact | None = None,
    ) -> None:
        self.precondition = MEANINGS[guard]
        reason = server and reason_of(guard, server, dict(arguments or {}, m=append, received=received))
        super().__init__(action, reason or requirement_text("Raft", self.precondition), guard)


def wrong_content(function: str, contained: Any, expected: Any, index: int | None = None) -> StepViolation:
    field = FIELDS_OF_A_REQUEST.get(function, f"entry {index}")
    reason = f"in its request, {field} is {contained}, but by its own state it must be {expected}"
    return StepViolation(raft.APPEND_ENTRIES.name, reason, function)


def with_votes(votes: frozenset[str], assigned: Mapping[str, bool]) -> frozenset[str]:
    return votes.difference(assigned).union(filter(assigned.get, assigned))


def with_matches(matches: tuple[tuple[str, int], ...], assigned: Mapping[str, int]) -> tuple[tuple[str, int], ...]:
    return tuple([match for match in dict(matches, **assigned).items() if match[1]])


def with_entries(log: SpecLog, last: int, assigned: Mapping[int, LogEntry]) -> SpecLog:
    """Return a copy of `log` that ends at index `last`. The `assigned` entries must be consecutive, and come last."""
    return log.cut(last - len(assigned)).followed_by(assigned.values()) if assigned else log.cut(last)


CompiledAction = Callable[
    [ActionEvaluator, str, SpecServer, Fact | None, Append | None, Mapping[str, Any], OnDeviation],
    tuple[SpecServer, tuple[Fact, ...]],
]
"""A function that takes one action, and returns the server's next state and the facts that the server sends.

Its arguments are the cluster, the server's name, the server's state, the received fact, the received AppendEntries (or
the sent message, for the action AppendEntries), the action's other parameters, and the callback for false guards.
"""


class CompiledActions(dict[str, CompiledAction]):
    """The actions by name. Each is compiled on first use."""

    def __missing__(self, name: str) -> CompiledAction:
        helpers = (Fact, replace, GuardViolation, wrong_content, with_votes, with_matches, with_entries)
        names: dict[str, Any] = {helper.__name__: helper for helper in helpers}
        exec(compile(source_of(ACTIONS[name]), f"<action {name}>", "exec"), names)
        self[name] = names[name]
        return self[name]


COMPILED = CompiledActions()
