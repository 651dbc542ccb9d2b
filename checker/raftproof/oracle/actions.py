"""Evaluate one action of the specification on the known state of one server.

The guards and updates are those of `raftspec.raft` itself, not a copy, so a step that is accepted here is covered by
the proof. One server and the message that it receives are enough, because an action reads no other state: see
`raftproof.raft.properties.refinement`.

The specification has a function for each variable, such as `current_term[n]`; `SpecServer` is a record.
`ActionEvaluator` presents the record as such functions, and `changed` turns the action's assignments into a record.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace as with_fields
from operator import attrgetter
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.server import SpecServer
from raftproof.oracle.steps import TraceConfiguration
from raftspec import raft
from raftspec.logic import Action, FunctionKind, Sort
from raftspec.logic.evaluator import Change, FormulaEvaluator, Universe
from raftspec.proof import RAFT


class Fact(NamedTuple):
    """A message in the specification: the name of a function, and the arguments for which it is true."""

    name: str
    arguments: tuple[Any, ...]

    def __str__(self) -> str:
        return f"{self.name}{self.arguments}"


class Append(NamedTuple):
    """AppendEntries as in the specification. `entries.start` is its prevLogIndex; a snapshot has all entries."""

    term: int
    leader: str
    prev_term: int
    entries: SpecLog
    commit: int

    def without_known_entries(self, log: SpecLog) -> "Append":
        """Return a snapshot without the entries that a log already has."""
        common = log.first_difference(self.entries) - 1
        return self._replace(entries=self.entries.part(common, self.entries.last), prev_term=log.term_at(common))


class PlacedEntry(LogEntry):
    """An entry of a log: the index of the last configuration change up to it, and the configuration after it.

    The configuration is None as long as no server has applied the change: etcd's entries do not contain it.
    """

    changed_at: int
    configuration: TraceConfiguration | None


class StepViolation(Exception):  # noqa: N818 - a result of the judgement, not an error
    """Raised when an action is not possible, or a property is violated.

    Attributes:
        action: The name of the action or the property.
        reason: The false guard, with the values of this step.
        guard: A key that is the same for all refusals of this kind; by default the reason.
    """

    def __init__(self, action: str, reason: str, guard: str = "") -> None:
        super().__init__(f"{action} is violated: {reason}")
        self.action = action
        self.reason = reason
        self.guard = guard or reason


OnDeviation = Callable[[StepViolation], None]
"""Receives each false guard. If it returns, the action is taken all the same."""


def raise_violation(violation: StepViolation) -> None:
    raise violation


class PartialDomain(Sequence[Any]):
    """The values of an unbounded sort, such as all indexes.

    Every value of the right type is a member, but quantifiers only range over the values `at_hand`: those that can make
    a difference to the action. `default` is the sort's first value.
    """

    def __init__(self, default: Any, kinds: type | tuple[type, ...], at_hand: Sequence[Any] = ()) -> None:
        self.default = default
        self._kinds = kinds
        self.at_hand = at_hand

    def __contains__(self, value: object) -> bool:
        return isinstance(value, self._kinds)

    def __len__(self) -> int:
        return len(self.at_hand)

    def __getitem__(self, position: Any) -> Any:
        return self.default if position == 0 else self.at_hand[position]

    def __iter__(self) -> Iterator[Any]:
        return iter(self.at_hand)


class StateFunction:
    """A function of the specification's state, computed from the known state of the server."""

    # The evaluator expects a dict, of which it only calls `get`.
    __slots__ = ("get",)

    def __init__(self, value: Callable[[tuple[Any, ...]], Any]) -> None:
        self.get = lambda arguments, default: value(arguments)


LeadsTo = Callable[[Any, TraceConfiguration, TraceConfiguration], bool]
"""Given the change in an entry, the members before and the members after: whether the change has this result."""


def names_the_members(change: Any, before: TraceConfiguration, after: TraceConfiguration) -> bool:
    """The `LeadsTo` for entries that contain the whole new configuration."""
    return bool(change == after)


class ActionEvaluator:
    """Evaluates the actions of the servers of one cluster.

    Attributes:
        when_appended: Whether a configuration counts as soon as it is in the log, not only once it is applied.
        servers: The names of all known servers.
        reached: The terms in which some server has started an election.
    """

    def __init__(
        self,
        leads_to: LeadsTo = names_the_members,
        when_appended: bool = False,
        quorums: Mapping[str, Callable[..., bool]] | None = None,
    ) -> None:
        """`quorums` replaces constants of the specification. Without it, majorities elect and commit."""
        self.leads_to = leads_to
        self.when_appended = when_appended
        self.servers: list[str] = []
        self.reached: set[int] = set()
        # The evaluator's functions are built once and read these fields; `take` sets them for each action.
        self._server = SpecServer()
        self._append = NO_APPEND
        self._received: Fact | None = None
        self._indexes = PartialDomain(0, int)
        domains: Mapping[Sort, Sequence[Any]] = {
            raft.SERVER: PartialDomain("", str, self.servers),
            raft.QUORUM: PartialDomain(frozenset(), frozenset),
            raft.ENTRY: PartialDomain(LogEntry(0), LogEntry),
            raft.MESSAGE: PartialDomain(NO_APPEND, Append),
            raft.TERM: PartialDomain(0, int),
            raft.INDEX: self._indexes,
            raft.CONFIGURATION: PartialDomain(TraceConfiguration(), TraceConfiguration),
        }
        constants: dict[str, Callable[..., Any]] = {
            "member": lambda server, quorum: server in quorum,
            "term_of": lambda entry: entry.term,
            "is_voter": lambda server, members: members.is_voter(server),
            "is_quorum": lambda quorum, members: members.is_quorum(quorum),
            "is_commit_quorum": lambda quorum, members: members.is_quorum(quorum),
            "may_follow": lambda one, other: other is None or one.may_lead_to(other),
            "first_configuration": lambda: self._server.first_configuration,
            "configuration_of": attrgetter("configuration"),
            "changed_at": attrgetter("changed_at"),
            "when_appended": lambda: when_appended,
            **(quorums or {}),
        }
        self._concrete = FormulaEvaluator(WITHOUT_GHOSTS, Universe(domains, constants))
        self._state: Any = self._state_functions()

    def add_server(self, server: str) -> None:
        if server not in self.servers:
            self.servers.append(server)

    def take(
        self,
        name: str,
        n: str,
        server: SpecServer,
        received: Fact | None,
        append: Append | None,
        arguments: dict[str, Any],
        deviate: OnDeviation = raise_violation,
    ) -> tuple[SpecServer, list[Fact]]:
        """Take the action `name` as server `n`; return its next state and the facts that it sends.

        `received` or `append` is the message that it receives; for the action AppendEntries, `append` is the sent one.
        `arguments` are the action's other parameters. Each false guard is passed to `deviate`.
        """
        action = ACTIONS[name]
        is_sending = name == raft.APPEND_ENTRIES.name
        self._server = server
        self._received = received
        self._append = NO_APPEND if is_sending else append or NO_APPEND
        self._indexes.at_hand = self._at_hand(name, server, arguments)
        bindings = {"n": n, **arguments}
        if append:
            bindings["m"] = append
        # Most steps pass. Otherwise every false guard is reported, so that one that is waived hides no other.
        if self._concrete.false_guard(action, self._state, bindings) is not None:
            for guard, formula in action.guard.items():
                if not self._concrete.value(formula, self._state, **bindings):
                    deviate(StepViolation(name, f'the guard "{guard}" is false', guard))
        changes = list(self._concrete.changes(action, self._state, bindings))
        if is_sending:
            self._require_contents(changes, deviate)
        after, facts = changed(server, changes, self.reached)
        if after.log is not server.log:
            after = self.configured(after)
        return after, facts

    def configured(self, server: SpecServer) -> SpecServer:
        """Return a server with the last configuration in its log, if that counts."""
        if not self.when_appended:
            return server
        members = server.configuration_at(server.log.last_change(server.log.last))
        return replace(server, configuration=members or server.configuration)

    def _require_contents(self, changes: Iterable[Change], deviate: OnDeviation) -> None:
        """Check that a sent message has the contents that the action gives it."""
        for function, at, value in changes:
            contained = value if function.name == "append_sent" else self._state[function.name].get(at, None)
            if contained != value:
                where = f" at {at[1]}" if len(at) > 1 else ""
                field = function.name.removeprefix("append_").replace("_", " ") + where
                reason = f"its {field} is {contained}, but the leader's is {value}"
                deviate(StepViolation(raft.APPEND_ENTRIES.name, reason, function.name))

    def placed(self, server: SpecServer, index: int) -> PlacedEntry:
        """Return an entry of a server's log with the facts that the specification attaches to it."""
        changed_at = server.log.last_change(index)
        entry = PlacedEntry(*server.log.entry(index))
        entry.changed_at = changed_at
        entry.configuration = server.configuration_at(changed_at)
        return entry

    def _at_hand(self, name: str, server: SpecServer, arguments: Mapping[str, Any]) -> Sequence[int]:
        """Return the indexes that matter to an action: those of new entries, or of configuration changes.

        For all others, its guards only ask whether there is a configuration change.
        """
        if name == raft.TIMEOUT.name:
            return [index for index, _ in server.log.changes if index > server.applied]
        if name == raft.APPEND_ENTRIES.name:
            return range(arguments["prev"] + 1, arguments["last"] + 1)
        return range(self._append.entries.start + 1, self._append.entries.last + 1)

    def _state_functions(self) -> Mapping[str, StateFunction]:
        """Return the variables of the specification. `at` has their arguments, such as (n, i) for `log[n, i]`."""

        def is_received(name: str) -> StateFunction:
            return StateFunction(lambda at: (name, at) == self._received)

        return {
            **{
                function.name: is_received(function.name)
                for function in RAFT.state
                if function.kind is FunctionKind.MESSAGE
            },
            "current_term": StateFunction(lambda at: self._server.current_term),
            "voted": StateFunction(lambda at: self._server.voted_for is not None),
            "voted_for": StateFunction(lambda at: self._server.voted_for or ""),
            "last_index": StateFunction(lambda at: self._server.log.last),
            "log": StateFunction(lambda at: self.placed(self._server, at[1])),
            "applied": StateFunction(lambda at: self._server.applied),
            "candidate": StateFunction(lambda at: self._server.candidate),
            "leader": StateFunction(lambda at: self._server.leader),
            "commit_index": StateFunction(lambda at: self._server.commit_index),
            "votes_granted": StateFunction(lambda at: at[1] in self._server.votes_granted),
            "match_index": StateFunction(lambda at: dict(self._server.match_index).get(at[1], 0)),
            "reached": StateFunction(lambda at: at[0] in self.reached),
            "append_sent": StateFunction(lambda at: at[0] is self._append),
            "append_term": StateFunction(lambda at: at[0].term),
            "append_leader": StateFunction(lambda at: at[0].leader),
            "append_prev": StateFunction(lambda at: at[0].entries.start),
            "append_prev_term": StateFunction(lambda at: at[0].prev_term),
            "append_last": StateFunction(lambda at: at[0].entries.last),
            "append_entry": StateFunction(lambda at: at[0].entries.entry(at[1])),
            "append_commit": StateFunction(lambda at: at[0].commit),
        }


NO_APPEND = Append(0, "", 0, SpecLog(), 0)


def without_ghost_updates(action: Action) -> Action:
    return with_fields(
        action, update=tuple(each for each in action.update if each.function.kind is not FunctionKind.GHOST)
    )


WITHOUT_GHOSTS = with_fields(
    RAFT,
    functions=tuple(function for function in RAFT.functions if function.kind is not FunctionKind.GHOST),
    actions=tuple(map(without_ghost_updates, RAFT.actions)),
)
"""The specification without the variables that only the proof needs."""

ACTIONS = {action.name: action for action in WITHOUT_GHOSTS.actions}

SINGLE_VALUES = {"current_term", "candidate", "leader", "commit_index", "applied"}
"""Variables with one value for each server: fields of `SpecServer` with the same name."""


def changed(server: SpecServer, changes: Iterable[Change], reached: set[int]) -> tuple[SpecServer, list[Fact]]:
    """Return a server after the changes of an action, and the facts that the action sends."""
    fields: dict[str, Any] = {}
    assigned = defaultdict[str, dict[Any, Any]](dict)
    sent_facts: list[Fact] = []
    for function, at, value in changes:
        name = function.name
        if name in SINGLE_VALUES:
            fields[name] = value
        elif name == "reached":
            reached.add(at[0])  # type: ignore[arg-type]
        elif function.kind is FunctionKind.MESSAGE:
            sent_facts.append(Fact(name, (*at, value) if name.startswith("append_") else at))
        else:
            assigned[name][at[1:]] = value  # the first argument is always the server itself
    if assigned:
        fields |= combined_fields(server, assigned)
    return (replace(server, **fields) if fields else server), sent_facts


def combined_fields(server: SpecServer, assigned: Mapping[str, Mapping[Any, Any]]) -> dict[str, Any]:
    """Return the fields of `SpecServer` that combine several variables, or the values of a function.

    `assigned` has the new values of each variable, by its arguments without the server: () if it has no others.
    """
    fields: dict[str, Any] = {}
    if "voted" in assigned:
        fields["voted_for"] = assigned["voted_for"][()] if assigned["voted"][()] else None
        fields["is_vote_kept"] = False
    if "votes_granted" in assigned:
        new = assigned["votes_granted"]
        kept = {p for p in server.votes_granted if (p,) not in new}
        fields["votes_granted"] = frozenset(kept | {p for (p,), granted in new.items() if granted})
    if "match_index" in assigned:
        known = dict(server.match_index)
        known.update({p: index for (p,), index in assigned["match_index"].items()})
        fields["match_index"] = tuple([(p, index) for p, index in known.items() if index])
    if "last_index" in assigned:
        last = assigned["last_index"][()]
        entries = assigned.get("log", {})
        first = min(entries)[0] if entries else last + 1
        fields["log"] = server.log.cut(first - 1).followed_by(entries[index,] for index in range(first, last + 1))
    return fields
