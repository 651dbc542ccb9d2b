"""Refinement: each step of the implementation is a sequence of specified actions, or invisible to the specification.

A step is recorded as in a trace (`raftimpl.trace_encoding`), and explained like a step of any other
implementation (`raftproof.oracle`). A trace shows only the answers to reads; `raftproof.checking.raft.properties.reads`
validates the rounds of heartbeats that confirm them.

Each step is validated alone, for one server. That is enough: the guard and the effect of an action of server n depend
only on the state of server n and on sent messages, never on the absence of a message (except that a new message has a
new number). A received message was sent in an earlier step, which was validated too.

A variant's own fields and messages are invisible to the specification, except that such a message may announce a term.
Whatever else its receiver does to the specified state must be possible without the message.

The specification's term, vote and log are the values in the server's memory. A crash is the action Restart, which keeps
them, while the implementation restarts from its disk. This reveals data that was not persisted. The action LoseEntries
precedes Restart only if the rule `may_write_last` has allowed the crash to lose entries.
"""

from collections.abc import Callable, Collection, Iterator
from functools import cache, lru_cache, partial
from typing import Any, NamedTuple

import msgspec

from raftimpl import trace_encoding
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftimpl.description.quorums import FlexibleQuorums
from raftimpl.design import term_of, with_own
from raftproof.checking.engine import Counterexample
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.process import Crash, Lost, ModelInput, ModelNode, NondeterministicChoice
from raftproof.checking.raft.properties.reads import ReadValidator, involves_reads
from raftproof.checking.raft.properties.waivers import guard_name, is_waived, waived_names
from raftproof.checking.raft.state_machine import entries_in, whole
from raftproof.checking.raft.symmetry import permute_message, permute_server
from raftproof.common.errors import ModelError
from raftproof.model import Deliver, Property, Step, always_step
from raftproof.oracle.action_inference import (
    change_term,
    check_sent,
    content_of,
    infer_actions,
    is_term_received,
    unexplained_counts,
    unexplained_values,
)
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import ActionEvaluator, OnDeviation, StepViolation, raise_violation
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.server_state import AppliedConfiguration, SpecServer
from raftproof.oracle.trace_format import RequestVote, TraceConfiguration, TraceState, TraceStep
from raftspec import properties

REFINEMENT_NAME = properties.REFINES_THE_SPECIFICATION.name

REMEMBERED = 100_000
"""The maximum number of steps whose refinement verdicts are cached."""

LEADER = core.Role.LEADER
CANDIDATE = core.Role.CANDIDATE

RESPONSES = core.PreVoteResponse | core.RequestVoteResponse | core.AppendEntriesResponse
"""The messages whose receiver matters to the specification. The cache of verdicts ignores all other receivers."""


class Observed(NamedTuple):
    """A step as others can observe it: a server before and after, the received message, and the sent ones."""

    before: core.ServerState
    received: core.Receive | None
    after: core.ServerState
    sends: tuple[core.Send, ...]
    restarted: core.ServerState | None
    """The server after a crash at the end of the step, or None."""
    voters: frozenset[int] = frozenset()
    """The voters of the initial configuration."""
    lost_entries: int = 0
    """The number of entries at the end of the log that the server had not yet written when it crashed."""


class Validation(NamedTuple):
    """The first violation in a step that is not waived, if any, and the names of the waived guards before it."""

    violation: StepViolation | None = None
    waived: frozenset[str] = frozenset()


ALLOWED = Validation()


def observed(before: ModelNode, input: ModelInput | Deliver, step: Step) -> Observed:
    """Return the observable part of a step in the model.

    If the server crashes within the step, the result depends on how far it got. If it had sent a message or finished
    its disk writes, the whole step is observable. Otherwise only the changes that reached the disk are observable.
    """
    after: ModelNode = step.state  # type: ignore[assignment]
    sends: Any = tuple([core.Send(sent.to, sent.message) for sent in step.sends])  # type: ignore[arg-type]
    if before.held is not None or after.held is not None:  # a held message belongs to the step that has produced it
        sends = tuple(output for output in step.outputs if isinstance(output, core.Send))
    if isinstance(input, Crash):
        return Observed(before.server, None, before.server, (), after.server, lost_entries=input.lost_entries)
    received = core.Receive(input.sender, input.message) if isinstance(input, Deliver) else None  # type: ignore[arg-type]
    if before.crash_after is None or isinstance(input, NondeterministicChoice):
        return Observed(before.server, received, after.server, sends, None)
    *done, lost = step.outputs
    assert isinstance(lost, Lost)
    disk = with_own(after.disk, ())
    known = trace_encoding.known_at_crash_point(before.server, lost.server, disk, done)  # type: ignore[arg-type]
    return Observed(before.server, received if known is lost.server else None, known, sends, after.server)


@lru_cache(REMEMBERED)
def visible(server: core.ServerState, servers: int) -> core.ServerState:
    """Return a server with only the fields that the specification has, and with its snapshot expanded into entries.

    A leader's match_index is padded to the length `servers`, so that it also covers servers that have not joined yet.
    """
    leads = server.role is LEADER
    match_index = server.match_index + (0,) * (servers - len(server.match_index))
    return core.ServerState(
        server.id,
        server.current_term,
        server.voted_for,
        core.EMPTY_LOG.extended(whole(server.log)),
        role=server.role,
        commit_index=server.commit_index,
        votes_granted=server.votes_granted if server.role is CANDIDATE else frozenset(),
        match_index=tuple([0 if p == server.id else i for p, i in enumerate(match_index)]) if leads else (),
    )


class Refinement:
    """Validates steps against the specification, for a cluster of `servers` initial voters and `spares` spares.

    A guard that the names in `waived` cover may be false. The rest of such a step is still validated.
    If the rules `own_members` keep their members outside the log, each step is judged by its server's present voters.
    """

    def __init__(
        self,
        servers: int,
        spares: int = 0,
        quorums: FlexibleQuorums | None = None,
        waived: Collection[str] = (),
        own_members: Raft | None = None,
    ) -> None:
        self._own_members = own_members
        self._waived = waived
        self._names = [f"s{server}" for server in range(servers + spares)]
        self._voters = frozenset(range(servers))
        self._quorums = quorums
        self._actions = ActionEvaluator(when_appended=True, quorums=quorums.constants if quorums else None)
        for name in self._names:
            self._actions.add_server(name)
        self._known: dict[Observed, Validation] = {}

    def _first_voters(self, server: core.ServerState) -> frozenset[int]:
        """Return the voters that count as long as a server's log contains no membership change."""
        return self._own_members.configuration(server).voters if self._own_members else self._voters

    def holds(self, before: ModelNode, input: ModelInput | Deliver, step: Step) -> bool:
        """Return whether a step is a sequence of actions of the specification."""
        if self._validate_reads(before, input, step).violation:
            return False
        return self._validate_once(before, input, step).violation is None

    def waived_guards(self, before: ModelNode, input: ModelInput | Deliver, step: Step) -> frozenset[str]:
        """Return the names of the false guards that a step is allowed only because they are waived."""
        return self._validate_reads(before, input, step).waived | self._validate_once(before, input, step).waived

    def violation(self, before: ModelNode, input: ModelInput | Deliver, step: Step) -> StepViolation | None:
        """Return how a step violates the specification; None if it is allowed."""
        violation = self._validate(self._visible(observed(before, input, step))).violation
        return violation or self._validate_reads(before, input, step).violation

    def _validate_once(self, before: ModelNode, input: ModelInput | Deliver, step: Step) -> Validation:
        """Validate a step apart from its reads, or remember the answer.

        Servers are interchangeable, so the server is always renamed to 0, and the sender of its message to 1. Many
        steps then look the same, and are validated only once.
        """
        stays = step.state.server is before.server  # type: ignore[attr-defined]
        if stays and all(is_refusal(sent.message, before.server) for sent in step.sends):
            return ALLOWED
        key = self._renamed(observed(before, input, step))
        if key.before == key.after and not key.restarted and all(is_refusal(s.message, key.after) for s in key.sends):
            return ALLOWED
        if key not in self._known:
            if len(self._known) >= REMEMBERED:
                self._known.clear()
            self._known[key] = self._validate(key)
        return self._known[key]

    def _validate_reads(self, before: ModelNode, input: Any, step: Any) -> Validation:
        """Validate how a step handles reads.

        Steps with a crash are skipped, because a crash discards all reads. Nothing is missed if a crash interrupts a
        step, because the checker also validates the same step without the crash.
        """
        if before.crash_after is not None or isinstance(input, Crash):
            return ALLOWED
        of_core = core.Step(step.state.server, step.outputs)
        if not involves_reads(before.server, of_core):
            return ALLOWED
        given = core.Receive(input.sender, input.message) if isinstance(input, Deliver) else input  # type: ignore[arg-type]
        first = core.Configuration(self._first_voters(before.server))
        return self._outcome_of(ReadValidator(first, before.server, given, of_core, self._quorums).validate)

    def actions(self, before: ModelNode, input: ModelInput | Deliver, step: Step) -> list[str]:
        """Return the distinct names of the actions that a step consists of, or [] if the step is not allowed."""
        try:
            return list(dict.fromkeys(self._explain(self._visible(observed(before, input, step)))))
        except StepViolation:
            return []

    def _visible(self, step: Observed) -> Observed:
        """Return a step reduced to the fields that the specification has, without renaming its servers."""
        servers = len(self._names)
        return step._replace(
            before=visible(step.before, servers),
            after=visible(step.after, servers),
            restarted=step.restarted and visible(step.restarted, servers),
            voters=self._first_voters(step.before),
        )

    def explanation(self, before: ModelNode, input: ModelInput | Deliver, step: Step) -> str | None:
        """Return the violation in words; None if the step is allowed."""
        violation = self.violation(before, input, step)
        return str(violation) if violation else None

    def _renamed(self, step: Observed) -> Observed:
        """Return the step with the server renamed to 0, and the sender of its message to 1."""
        n = step.before.id
        received = step.received
        order = list(dict.fromkeys([n, received.sender if received else n]))  # a server may send itself an own message
        order += [p for p in range(len(self._names)) if p not in order]
        names = tuple([order.index(p) for p in range(len(order))])

        def renamed(server: core.ServerState) -> core.ServerState:
            if server.match_index and len(server.match_index) > len(names):
                raise ModelError(
                    f"{REFINEMENT_NAME!r} is checked for {len(names)} servers; a leader has {len(server.match_index)}"
                )
            return permute_server(visible(server, len(names)), names)

        before = renamed(step.before)
        sends = ((names[s.to] if isinstance(s.message, RESPONSES) else 0, s.message) for s in step.sends)
        voters = frozenset([names[server] for server in self._first_voters(step.before)])
        return Observed(
            before,
            core.Receive(names[received.sender], permute_message(received.message, names)) if received else None,
            before if step.after is step.before else renamed(step.after),
            tuple(core.Send(to, permute_message(message, names)) for to, message in dict.fromkeys(sends)),
            renamed(step.restarted) if step.restarted else None,
            voters,
            step.lost_entries,
        )

    def _validate(self, step: Observed) -> Validation:
        return self._outcome_of(partial(self._explain, step))

    def _outcome_of(self, validate: Callable[[OnDeviation], object]) -> Validation:
        """Call a function that reports each false guard to its argument, and that raises if it cannot go on."""
        waived = set()

        def deviate(violation: StepViolation) -> None:
            if not is_waived(violation, self._waived):
                raise violation
            waived.add(guard_name(violation))

        try:
            validate(deviate)
        except StepViolation as violation:
            if not is_waived(violation, self._waived):
                return Validation(violation.with_traceback(None), frozenset(waived))
            waived.add(guard_name(violation))
        return Validation(None, frozenset(waived)) if waived else ALLOWED

    def _explain(self, observed: Observed, deviate: OnDeviation = raise_violation) -> list[str]:
        """Replay a step as actions of the specification, and return their names. Raises StepViolation if that fails."""
        before, received, after, sends, restarted, voters, lost_entries = observed
        name = self._names[before.id]
        first = members_of(core.Configuration(voters))
        sequence = ActionSequence(self._actions, name, self._server(before, first), deviate)
        step = msgspec.convert(trace_encoding.step_record(self._names, before, received, after, sends), TraceStep)
        self._actions.reached.clear()
        if received:
            self._actions.reached.add(term_of(received.message))
        if restarted:
            self._actions.reached.add(after.current_term)  # the election that it started may be lost with the crash
        carried = carried_by(received.message).entries if received else ()
        content = content_of(step.message, SpecServer(log=log_of(carried))) if step.message else None
        start_election_without_own_vote(sequence, step)
        unchecked = request_votes_before_winning(sequence, step, log_of(after.log.entries))
        infer_actions(sequence, step, content, log_of(after.log.entries))
        for violation in unexplained_values(sequence, step.state, log_of(after.log.entries)):
            deviate(violation)
        for violation in unexplained_counts(sequence, step.state, dict(named_matches(before, self._names))):
            deviate(violation)
        for message in unchecked:
            check_sent(sequence, message)
        for violation in altered_commands(before, received, after, sends):
            deviate(violation)
        if lost_entries:
            sequence.lose_entries(after.log.last_index - lost_entries)
        if restarted:
            sequence.restart(restarted.commit_index, 0, first)
            state = msgspec.convert(trace_encoding.state_record(self._names, restarted), TraceState)
            for violation in unexplained_values(sequence, state, log_of(restarted.log.entries)):
                deviate(violation)
        return sequence.taken

    def _server(self, state: core.ServerState, first: TraceConfiguration) -> SpecServer:
        """Return the server as the specification's actions see it; `first` is the first configuration."""
        server = SpecServer(
            current_term=state.current_term,
            voted_for=None if state.voted_for is None else self._names[state.voted_for],
            log=log_of(state.log.entries),
            candidate=state.role is CANDIDATE,
            leader=state.role is LEADER,
            commit_index=state.commit_index,
            votes_granted=frozenset([self._names[server] for server in state.votes_granted]),
            match_index=tuple(named_matches(state, self._names)),
            configuration=first,
            configurations=(AppliedConfiguration(0, first),),
        )
        return self._actions.configured(server)


def start_election_without_own_vote(sequence: ActionSequence, step: TraceStep) -> None:
    """Take Timeout for a server that campaigns in the next term, but has not recorded its own vote.

    `infer_actions` recognizes an election by that vote, and would blame UpdateTerm. The step is forbidden either way.
    The judges keep that inference, because users' baselines contain the name of its guard.
    """
    state = step.state
    campaigns = state.role in ("candidate", "leader") and not is_term_received(step)
    if campaigns and state.term == sequence.now.current_term + 1 and state.vote != sequence.n:
        sequence.time_out()


def request_votes_before_winning(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> list[Any]:
    """Take Timeout and RequestVote for a server whose own vote elects it at once, and return its other messages.

    Those are compared with the state after the step, in which this server is no longer a candidate.
    """
    requests = [message for message in step.sends if isinstance(message, RequestVote)]
    if not (requests and step.state.role == "leader" and step.state.term > sequence.now.current_term):
        return list(step.sends)
    change_term(sequence, step, log)
    for request in requests:
        check_sent(sequence, request)
    return [message for message in step.sends if message not in requests]


def is_refusal(message: Any, sender: core.ServerState) -> bool:
    """Return whether a message refuses a request, and carries its sender's current term.

    Such a message needs no action of the specification, because a server may refuse any request at any time.
    """
    if term_of(message) != sender.current_term:
        return False
    match message:
        case core.PreVoteResponse(vote_granted=granted) | core.RequestVoteResponse(vote_granted=granted):
            return not granted
        case core.AppendEntriesResponse(success=granted):
            return not granted
    return False


def named_matches(state: core.ServerState, names: list[str]) -> Iterator[tuple[str, int]]:
    """Yield the name and the match index of every other server whose match index is above 0."""
    return ((names[p], index) for p, index in enumerate(state.match_index) if index and p != state.id)


@lru_cache(10_000)
def log_of(entries: core.Entries) -> SpecLog:
    """Convert entries to a log of the specification, which keeps only their terms and configurations."""
    return SpecLog().followed_by(
        LogEntry(entry.term, members_of(entry.configuration) if entry.configuration else None) for entry in entries
    )


def members_of(configuration: core.Configuration) -> TraceConfiguration:
    """Convert a configuration to the form used in traces, with server names in place of ids."""
    voters = frozenset([f"s{server}" for server in configuration.voters])
    learners = frozenset([f"s{server}" for server in configuration.learners])
    outgoing = frozenset([f"s{server}" for server in configuration.outgoing or ()])
    return TraceConfiguration(voters, outgoing, learners)


class Carried(NamedTuple):
    """The entries in a message, and the index before the first of them."""

    prev: int = 0
    entries: core.Entries = ()


def carried_by(message: core.Message) -> Carried:
    if isinstance(message, core.InstallSnapshot):
        return Carried(0, entries_in(message.snapshot.content))
    if isinstance(message, core.AppendEntries):
        return Carried(message.prev_log_index, message.entries)
    return Carried()


def altered_commands(
    before: core.ServerState, received: core.Receive | None, after: core.ServerState, sends: tuple[core.Send, ...]
) -> Iterator[StepViolation]:
    """Yield a violation if a step alters the command of an entry. The actions cannot tell, as they ignore commands.

    Each entry in the new log must come from the old log or from the received message, unless the server has appended it
    as a leader. Each entry that the server sends must be in its log.
    """
    known = before.log.entries
    log = after.log.entries
    leads = after.role is LEADER or (before.role is LEADER and before.current_term == after.current_term)
    prev, entries = carried_by(received.message) if received else Carried()
    given = dict(enumerate(entries, prev + 1))
    for index, entry in enumerate(log, 1):
        is_kept = index <= len(known) and known[index - 1] == entry
        # Without entries in the message, the actions have allowed a longer log only if the server has led in between.
        is_appended = index > len(known) and (leads or not given)
        if not (is_kept or is_appended or given.get(index) == entry):
            action = "HandleAppendEntries" if given else "ClientRequest"
            replaced = given.get(index, known[index - 1] if index <= len(known) else entry)
            part = "command" if replaced.term == entry.term else "term"
            yield StepViolation(action, f"entry {index} has another {part}", "command")
    for sent in sends:
        prev, entries = carried_by(sent.message)
        if log[prev : prev + len(entries)] != entries:
            reason = "it sends entries whose commands differ from those in its log"
            yield StepViolation("AppendEntries", reason, "command")


def last_step(found: Counterexample) -> tuple[Any, Any, Any]:
    """Return the server's state before a behaviour's last event, its input, and its step, which is None for a loss."""
    pid, input, _ = found.events[-1]
    return found.states[found.length - 1].processes[pid], input, found.steps[-1]


def violated_action(found: Counterexample) -> str | None:
    """Return the name of the action that a behaviour's last step violates; None if the step is allowed."""
    servers = len(found.states[0].processes)
    violation = refinement(servers).violation(*last_step(found)) if found.steps[-1] else None
    return violation.action if violation else None


@cache
def refinement(
    servers: int, spares: int = 0, quorums: FlexibleQuorums | None = None, waived: frozenset[str] = frozenset()
) -> Refinement:
    return Refinement(servers, spares, quorums, waived)


def refinement_of(bounds: Bounds, design: Description) -> Refinement:
    """Return the validator for the steps of some rules, which knows their quorums and their waivers."""
    facts = (bounds.servers, bounds.spares, design.quorums, waived_names(design))
    return Refinement(*facts, own_members=bounds.raft(design)) if design.has_own_members else refinement(*facts)


def refines(
    servers: int, spares: int = 0, quorums: FlexibleQuorums | None = None, waived: frozenset[str] = frozenset()
) -> Property:
    """Return the property that every step of a cluster is a sequence of specified actions."""
    return refinement_property(refinement(servers, spares, quorums, waived))


def refinement_property(checker: Refinement) -> Property:
    source = properties.REFINES_THE_SPECIFICATION.description
    return always_step(REFINEMENT_NAME, checker.holds, source=source, symmetric=True, explain=checker.explanation)
