"""Evaluates the actions of the specification on the known state of one server.

The guards and updates are those of `raftspec.raft`. One server and the message that it receives are enough, because
an action reads no other state: see `raftproof.raft.refinement`.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace as with_fields
from operator import attrgetter
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftproof.refinement.log import Log, LogEntry
from raftproof.refinement.server import Server
from raftproof.refinement.steps import TraceConfiguration
from raftspec import raft
from raftspec.logic import Kind, Sort
from raftspec.logic.evaluator import Change, Evaluator, Universe
from raftspec.proof import RAFT

Fact = tuple[str, tuple[Hashable, ...]]
"""A message in the specification: the name of a function, and the arguments for which it is true."""


class Append(NamedTuple):
    """AppendEntries as in the specification; a snapshot contains all entries. `entries.start` is its prev."""

    term: int
    leader: str
    prev_term: int
    entries: Log
    commit: int

    def without_known_entries(self, log: Log) -> "Append":
        """Return a snapshot without the entries that a log already has."""
        common = log.first_difference(self.entries) - 1
        return self._replace(entries=self.entries.part(common, self.entries.last), prev_term=log.term_at(common))


class PlacedEntry(LogEntry):
    """An entry of a log: the index of the last configuration change up to it, and the configuration after it.

    The configuration is None as long as no server has applied the change: etcd's entries do not contain it.
    """

    changed_at: int
    configuration: TraceConfiguration | None


class Refused(Exception):  # noqa: N818 - a result of the judgement, not an error
    """Raised when an action is not possible: its name, and the guard that is false.

    `guard` is the same for refusals of the same kind; by default it is the reason.
    """

    def __init__(self, action: str, reason: str, guard: str = "") -> None:
        super().__init__(f"{action} is refused: {reason}")
        self.action, self.reason, self.guard = action, reason, guard or reason


Differ = Callable[[Refused], None]
"""Receives each false condition. If it returns, the action is taken all the same."""


def refuse(refusal: Refused) -> None:
    raise refusal


class PartialDomain(Sequence[Any]):
    """A sort whose quantifiers only need the values `at_hand`. `default` is its first value."""

    def __init__(self, default: Any, kinds: type | tuple[type, ...], at_hand: Sequence[Any] = ()) -> None:
        self.default, self._kinds, self.at_hand = default, kinds, at_hand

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

    __slots__ = ("get",)

    def __init__(self, value: Callable[[tuple[Any, ...]], Any]) -> None:
        self.get = lambda arguments, default: value(arguments)


class Actions:
    """Evaluates actions. `servers` has the names of all known servers, `reached` the terms with an election.

    `leads_to` says whether a change of one configuration can result in another. `when_appended` is that of the
    specification.
    """

    def __init__(
        self, leads_to: Callable[[Any, TraceConfiguration, TraceConfiguration], bool], when_appended: bool = False
    ) -> None:
        self.leads_to, self.when_appended = leads_to, when_appended
        self.servers: list[str] = []
        self.reached: set[int] = set()
        self._server, self._append = Server(), NO_APPEND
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
            "may_follow": lambda one, other: other is None or one.may_lead_to(other),
            "first_configuration": lambda: self._server.configurations[0][1],
            "configuration_of": attrgetter("configuration"),
            "changed_at": attrgetter("changed_at"),
            "when_appended": lambda: when_appended,
        }
        self._concrete = Evaluator(WITHOUT_GHOSTS, Universe(domains, constants))
        self._state: Any = self._state_functions()

    def add_server(self, server: str) -> None:
        if server not in self.servers:
            self.servers.append(server)

    def take(
        self,
        name: str,
        n: str,
        server: Server,
        received: Fact | None,
        append: Append | None,
        arguments: dict[str, Any],
        differ: Differ = refuse,
    ) -> tuple[Server, list[Fact]]:
        action = ACTIONS[name]
        is_sending = name == raft.APPEND_ENTRIES.name
        self._server, self._received = server, received
        self._append = NO_APPEND if is_sending else append or NO_APPEND
        self._indexes.at_hand = self._at_hand(name, server, arguments)
        bindings = {"n": n, **({"m": append} if append else {}), **arguments}
        if self._concrete.refusal(action, self._state, bindings) is not None:
            for guard, formula in action.guard.items():
                if not self._concrete.value(formula, self._state, **bindings):
                    differ(Refused(name, f'the condition "{guard}" is false', guard))
        changes = list(self._concrete.changes(action, self._state, bindings))
        if is_sending:
            self._require_contents(changes, differ)
        after, facts = changed(server, changes, self.reached)
        return (after if after.log is server.log else self.configured(after)), facts

    def configured(self, server: Server) -> Server:
        """Return a server with the last configuration in its log, if that counts."""
        if not self.when_appended:
            return server
        members = server.configuration_at(server.log.last_change(server.log.last))
        return replace(server, configuration=members or server.configuration)

    def _require_contents(self, changes: Iterable[Change], differ: Differ) -> None:
        """Check that a sent message has the contents that the action gives it."""
        for function, at, value in changes:
            contained = value if function.name == "append_sent" else self._state[function.name].get(at, None)
            if contained != value:
                where = f" at {at[1]}" if len(at) > 1 else ""
                field = function.name.removeprefix("append_").replace("_", " ") + where
                reason = f"its {field} is {contained}, but the leader's is {value}"
                differ(Refused(raft.APPEND_ENTRIES.name, reason, function.name))

    def placed(self, server: Server, index: int) -> PlacedEntry:
        changed_at = server.log.last_change(index)
        entry = PlacedEntry(*server.log.entry(index))
        entry.changed_at = changed_at
        entry.configuration = server.configuration_at(changed_at)
        return entry

    def _at_hand(self, name: str, server: Server, arguments: Mapping[str, Any]) -> Sequence[int]:
        """Return the indexes that matter to an action: those of new entries, or of configuration changes.

        For all others, its guards only ask whether there is a configuration change.
        """
        if name == raft.TIMEOUT.name:
            return [index for index, _ in server.log.changes if index > server.applied]
        if name == raft.APPEND_ENTRIES.name:
            return range(arguments["prev"] + 1, arguments["last"] + 1)
        return range(self._append.entries.start + 1, self._append.entries.last + 1)

    def _state_functions(self) -> Mapping[str, StateFunction]:
        def is_received(name: str) -> StateFunction:
            return StateFunction(lambda at: (name, at) == self._received)

        return {
            **{function.name: is_received(function.name) for function in RAFT.state if function.kind is Kind.MESSAGE},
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


NO_APPEND = Append(0, "", 0, Log(), 0)

WITHOUT_GHOSTS = with_fields(
    RAFT,
    functions=tuple(f for f in RAFT.functions if f.kind is not Kind.GHOST),
    actions=tuple(
        with_fields(action, update=tuple(a for a in action.update if a.function.kind is not Kind.GHOST))
        for action in RAFT.actions
    ),
)

ACTIONS = {action.name: action for action in WITHOUT_GHOSTS.actions}

SINGLE_VALUES = {"current_term", "candidate", "leader", "commit_index", "applied"}
"""Variables with one value for each server: fields of `Server` with the same name."""


def changed(server: Server, changes: Iterable[Change], reached: set[int]) -> tuple[Server, list[Fact]]:
    """Return a server after the changes of an action, and the facts that the action sends."""
    fields: dict[str, Any] = {}
    sets = defaultdict[str, dict[Any, Any]](dict)
    sent_facts: list[Fact] = []
    for function, at, value in changes:
        name = function.name
        if name in SINGLE_VALUES:
            fields[name] = value
        elif name == "reached":
            reached.add(at[0])  # type: ignore[arg-type]
        elif function.kind is Kind.MESSAGE:
            sent_facts.append((name, (*at, value) if name.startswith("append_") else at))
        else:
            sets[name][at[1:]] = value
    if sets:
        fields |= combined_fields(server, sets)
    return (replace(server, **fields) if fields else server), sent_facts


def combined_fields(server: Server, sets: Mapping[str, Mapping[Any, Any]]) -> dict[str, Any]:
    """Return the fields of `Server` that combine several variables, or the values of a function."""
    fields: dict[str, Any] = {}
    if "voted" in sets:
        fields["voted_for"] = sets["voted_for"][()] if sets["voted"][()] else None
        fields["is_vote_kept"] = False
    if "votes_granted" in sets:
        new = sets["votes_granted"]
        kept = {p for p in server.votes_granted if (p,) not in new}
        fields["votes_granted"] = frozenset(kept | {p for (p,), granted in new.items() if granted})
    if "match_index" in sets:
        known = {**dict(server.match_index), **{p: index for (p,), index in sets["match_index"].items()}}
        fields["match_index"] = tuple([(p, index) for p, index in known.items() if index])
    if "last_index" in sets:
        last, entries = sets["last_index"][()], sets.get("log", {})
        first = min(entries)[0] if entries else last + 1
        fields["log"] = server.log.cut(first - 1).followed_by(entries[index,] for index in range(first, last + 1))
    return fields


CHANGED_BY: dict[str, tuple[str, ...]] = {
    "Timeout": ("term", "vote", "role"),
    "UpdateTerm": ("term", "vote", "role"),
    "HandleRequestVote": ("vote",),
    "BecomeLeader": ("role",),
    "StepDown": ("role",),
    "StepAside": ("role",),
    "ClientRequest": ("last index", "log"),
    "ChangeConfiguration": ("last index", "log"),
    "HandleAppendEntries": ("last index", "log", "commit index"),
    "AdvanceCommitIndex": ("commit index",),
    "Apply": ("configuration",),
    "RefuseAppendEntries": ("last index", "log"),
    "Restart": ("term", "vote", "role", "last index", "log", "commit index", "configuration"),
}
"""The values that actions change, as named in reports."""

RULE_OF: dict[str, str] = {
    "term": "UpdateTerm",
    "vote": "HandleRequestVote",
    "role": "BecomeLeader",
    "last index": "HandleAppendEntries",
    "log": "HandleAppendEntries",
    "commit index": "AdvanceCommitIndex",
    "configuration": "Apply",
}
"""The action that should have changed a value if none did."""


class ActionSequence:
    """The actions of server n during one step, and the facts that they send.

    `led` is its last state as a leader if it has stepped down. Methods pass each false condition to `differ`, which
    by default raises it.
    """

    def __init__(self, actions: Actions, n: str, server: Server, differ: Differ = refuse) -> None:
        self.n, self.now = n, server
        self.differ = differ
        self.led: Server | None = None
        self.sent_facts: set[Fact] = set()
        self.taken: list[str] = []
        self._actions = actions

    def take(self, name: str, received: Fact | None = None, append: Append | None = None, **arguments: Any) -> None:
        before = self.now
        self.now, sent_facts = self._actions.take(name, self.n, before, received, append, arguments, self.differ)
        if before.leader and not self.now.leader and name != raft.RESTART.name:
            self.led = before
        self.sent_facts.update(sent_facts)
        for fact, at in sent_facts:
            if fact == "acknowledgement" and at[0] == self.n:
                self.now = replace(self.now, acknowledged=max(self.now.acknowledged, at[1:]))
        self.taken.append(name)

    def while_leading(self) -> "ActionSequence":
        """Return a sequence that begins before the server stepped down, this one if it did not."""
        return self if self.led is None else ActionSequence(self._actions, self.n, self.led, self.differ)

    def allows(self, action: Callable[["ActionSequence"], None]) -> bool:
        """Return whether an action is possible now, without taking it."""
        try:
            action(ActionSequence(self._actions, self.n, self.now))
        except Refused:
            return False
        return True

    def mismatch(self, name: str, known: Any, reported: Any) -> Refused:
        """Return the refusal of a reported value: of the last action that has changed it, or should have."""
        action = next((action for action in reversed(self.taken) if name in CHANGED_BY.get(action, ())), RULE_OF[name])
        by = f"after {', '.join(self.taken)}" if self.taken else "without any action"
        known, reported = ("none" if value is None else value for value in (known, reported))
        return Refused(action, f"{by} the {name} is {known}, but {reported} is reported", name)

    def require_sent(self, action: str, fact: Fact) -> None:
        """Check that an action of this step sends this message."""
        if fact not in self.sent_facts:
            allowed = ", ".join(f"{name}{at}" for name, at in self.sent_facts if name == fact[0])
            reason = f"it sends {fact[0]}{fact[1]}, but its actions allow {allowed or 'none'}"
            self.differ(Refused(action, reason, f"sent {fact[0]}"))

    # Elections

    def time_out(self) -> None:
        self.take("Timeout")

    def vote(self, candidate: str, term: int, index: int, last_term: int) -> None:
        """Vote for a candidate whose log ends at `index`."""
        request = ("request_vote", (candidate, term, index, last_term))
        self.take("HandleRequestVote", request, c=candidate, i=index, u=last_term)

    def count_vote(self, voter: str, term: int) -> None:
        """Count a vote if possible. More known votes only permit more, so no legal step is excluded."""
        if self.now.candidate and term == self.now.current_term:
            self.take("HandleVote", ("vote", (voter, term, self.n)), v=voter, t=term)

    def become_leader(self) -> None:
        self.take("BecomeLeader", q=self.now.votes_granted)

    # Log replication

    def append_entry(self, entry: LogEntry) -> None:
        log = self.now.log.followed_by([entry])
        placed = self._actions.placed(replace(self.now, log=log), log.last)
        self.take("ClientRequest" if entry.change is None else "ChangeConfiguration", e=placed)

    def follow_leader(self, append: Append) -> None:
        """Follow the leader of the term, if the server is a candidate."""
        if self.now.candidate:
            self.take("StepDown", append=append)

    def handle(self, append: Append) -> None:
        """Append the missing entries and update the commit index."""
        self.take("HandleAppendEntries", append=append, k=self.now.log.first_difference(append.entries))

    def refuse_entries(self, append: Append, last: int) -> None:
        """Refuse entries, and keep the log up to `last`."""
        self.take("RefuseAppendEntries", append=append, i=last)

    def count_acknowledgement(self, follower: str, term: int, index: int) -> None:
        """Count an acknowledgement if it has new information. More knowledge only permits more."""
        now = self.now
        if now.leader and term == now.current_term and index > dict(now.match_index).get(follower, 0):
            acknowledgement = ("acknowledgement", (follower, term, index))
            self.take("HandleAcknowledgement", acknowledgement, p=follower, i=index, u=term)

    def acknowledged_in(self, term: int) -> int:
        """Return the last index that the server has acknowledged in a term, 0 if none is known."""
        latest, index = self.now.acknowledged
        return index if latest == term else 0

    def commit(self, index: int) -> None:
        """Advance the commit index as leader, with all servers that are known to have the entry."""
        self.take("AdvanceCommitIndex", i=index, q=self.now.matching(index) | {self.n})

    def next_change(self) -> int:
        """Return the index of the first change that counts once it is applied, 0 if there is none."""
        if self._actions.when_appended:
            return 0
        return next((at for at, _ in self.now.log.changes if at > self.now.applied), 0)

    def apply_change(self, index: int, members: TraceConfiguration) -> None:
        """Apply a configuration change that results in these members."""
        known, change = self.now.configuration, self.now.log.change_at(index)
        self.take("Apply", i=index)
        if not self._actions.leads_to(change, known, members):
            raise Refused("Apply", f"the change at {index} of {known} does not result in {members}", "result")
        past = (*self.now.configurations, (index, members))
        self.now = replace(self.now, configuration=members, configurations=past)

    def restart(self, commit: int, index: int, members: TraceConfiguration) -> None:
        """Restart with the configuration after the change at an index; later ones will be applied again."""
        self.take("Restart", commit=commit, i=index)
        past = tuple(one for one in self.now.configurations if one[0] <= index)
        self.now = self._actions.configured(replace(self.now, configuration=members, configurations=past))

    # Sent entries

    def send(self, append: Append) -> Append:
        """Send AppendEntries with the contents in the trace."""
        entries = append.entries
        self.take("AppendEntries", append=append, prev=entries.start, last=entries.last, commit=append.commit)
        return append

    def send_heartbeat(self, to: str, term: int, commit: int) -> Append:
        """Send no entries, after the last one that is committed and known to be on the receiver.

        The message has no prevLogTerm, so the receiver cannot check whether it has this entry.
        """
        log, match = self.now.log, dict(self.now.match_index).get(to, 0)
        if commit > match:
            reason = f"a heartbeat says that {commit} entries are committed, but {to} is known to have {match}"
            self.differ(Refused("AppendEntries", reason, "heartbeat"))
        return self.send(Append(term, self.n, log.term_at(commit), log.part(commit, commit), commit))

    def send_snapshot(self, term: int, index: int) -> Append:
        """Send all entries up to an index, as committed."""
        log = self.now.log
        self.send(Append(term, self.n, log.term_at(index), log.part(index, index), index))
        return Append(term, self.n, 0, log.part(0, index), index)
