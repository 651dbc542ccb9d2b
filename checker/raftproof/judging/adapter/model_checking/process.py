"""Let the model checker run a library's server, and validate each transition against the Raft specification.

Timeouts, crashes and client requests are represented as `ClusterEvent`s. Their server name is empty, so that the same
event can be given to any server. Their `number` distinguishes one client write or read from another.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from msgspec.structs import replace

from raftimpl.core import types as core
from raftproof.checking.engine.interface import SearchAborted
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.process import CrashWithin, ModelNode, changed, command, joint_changes_within, members_in
from raftproof.checking.raft.property_views import is_leader
from raftproof.checking.raft.system import NOTHING, ActionLabel, AppliedAt, Committed, ModelReadAnswer
from raftproof.judging.adapter.cluster import mismatch
from raftproof.judging.adapter.model_checking.library_states import (
    Library,
    LibraryInput,
    LibraryState,
    ReportedSteps,
    UnsoundHashError,
)
from raftproof.judging.adapter.model_checking.reported_state import ReportedView
from raftproof.judging.adapter.protocol import AdapterError, ClusterEvent, EventKind, Membership
from raftproof.judging.trace.single_server_validator import MonitorState, ServerValidator
from raftproof.model import DEFER, Deferral, Deliver, Network, Send, Step
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import PRE_VOTES, Content
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.errors import MalformedStepError, UnknownStateError
from raftspec import properties

ModelInput = ClusterEvent | CrashWithin | Deliver

CLIENT_REQUESTS = ("propose", "read")

FIRST_WRITES = 10_000
"""The base for numbering the extra write (`FIRST_WRITES + term`) that a new leader gets if it appends no no-op."""

ENDLESS_HASH_ONLY_STEPS = 12

MAX_WRITES = 4
"""The assumed maximum of disk writes in one step. With one message for each peer, it bounds a step's crash points."""


def event(do: EventKind, number: int = 0, member: str | None = None, to: Membership | None = None) -> ClusterEvent:
    return ClusterEvent(number, do, "", member=member, to=to)


START = event("restart")
DELIVERY = event("deliver")
NO_MONITOR_STATE = MonitorState()


class ParentPointer(NamedTuple):
    """How a state or a message was first produced: server `pid` received `input` in the state `before`.

    Symmetry reduction uses this to produce the value again with renamed servers. For a server's first start, `before`
    and `input` are None.
    """

    pid: int
    before: "LibraryNode | None"
    input: ModelInput | None


@dataclass(eq=False, slots=True, repr=False)
class LibraryNode:
    """A server's state in the model checker: the library's state, and what the validator remembers about the server.

    Nodes are interned, so they compare by identity.

    Some transitions change only the library's internals, such as a message counter. `hash_only_steps` counts them, so
    that the search can limit them. Without such a limit, nodes that differ only in this count are treated as one.

    `owes_heartbeat` is true for a leader that may have entries to send, if its library waits for a heartbeat to do so.
    """

    state: LibraryState
    monitor: MonitorState
    crash_after: int | None
    parent: ParentPointer
    hash_only_steps: int = 0
    owes_heartbeat: bool = False

    def __repr__(self) -> str:
        return f"server {self.state.server} with the hash {self.state.hash[:8]}"


@dataclass(eq=False, slots=True, repr=False)
class LibraryMessage:
    """A message in the model checker's network. Messages are interned, so they compare by identity.

    A server may ignore a vote request if it has recently heard from a leader, but the model has no clock. To cover both
    cases, each vote request is sent in two versions, with and without `hears_leader`, if the adapter supports that.
    """

    shown: msg.Message
    content: Content
    hears_leader: bool
    forwards: EventKind | None
    """"propose" or "read" if the message forwards a client's request to the leader, and otherwise None."""
    parent: ParentPointer
    position: int
    """The index of this message among those that the step `parent` sent to the same receiver."""

    def __repr__(self) -> str:
        return str(self.shown)


class StepContext(NamedTuple):
    """Facts that help to decide whether an input counts towards a bound, such as the maximum number of writes.

    The adapter does not report these facts, so the model supplies them.
    """

    forwarded: EventKind | None = None
    """ "propose" or "read" if the delivered message forwards a client's request to the leader, and otherwise None."""
    leaves_a_trace: bool = True
    """Whether repeating the input can lead to a new state, because the server changed or the network counts copies."""
    is_owed: bool = False
    """Whether the input is an extra heartbeat that lets a leader send new entries, and is exempt from the bounds."""


class ValidatedInput(NamedTuple):
    """The cached result of validating a server's reaction to one input against the specification.

    `monitor` is the validator's new state, and `contents` is what it needs to remember about each sent message.
    `outputs` says what to count towards the search's bounds, such as one write.
    """

    monitor: MonitorState
    contents: tuple[Content, ...]
    outputs: tuple[ActionLabel, ...]


class ViolationError(Exception):
    """Raised when a single transition of a server is wrong, for example because it panics or votes twice."""

    def __init__(self, violated: str, reason: str) -> None:
        super().__init__(f"{violated}: {reason}")
        self.violated = violated
        self.reason = reason


class EndlessStateError(Exception):
    """Raised when a server's state hash keeps changing while its Raft state does not, so the search would never end.

    A message counter is a typical cause. `states` contains the states before and after the last such change.
    """

    def __init__(self, *states: LibraryState) -> None:
        super().__init__("a server's state grows without bound")
        self.states = states


class LibrarySteps:
    """The model checker's transition function for a library: lists a server's inputs, runs them and validates them.

    Some transitions change only the library's internals, such as a message counter, and could produce new states
    forever. `max_hash_only_steps` limits how many of them each server may take. If it is None, the search is aborted
    with EndlessStateError once a server has taken suspiciously many.

    If the library `sends_at_heartbeats`, a leader gets a heartbeat beyond the bounds whenever another input has changed
    its state. That heartbeat sends what other libraries send at once.

    `failure` stores the exception that aborted a search. `remembers_past` is passed on to `ServerValidator`.
    """

    def __init__(
        self,
        library: Library,
        bounds: Bounds,
        allow: Collection[str],
        max_hash_only_steps: int | None = None,
        remembers_past: bool = False,
        sends_at_heartbeats: bool = False,
    ) -> None:
        self._sends_at_heartbeats = sends_at_heartbeats
        self._max_hash_only_steps = max_hash_only_steps
        self.library = library
        self.bounds = bounds
        self.remembers_past = remembers_past
        self.validator = ServerValidator(library.header, library.names[bounds.servers :], allow, remembers_past)
        self.failure: Exception | None = None
        self._nodes: dict[tuple[LibraryState, int, int | None, int, bool], LibraryNode] = {}
        self._messages: dict[tuple[str | int | None, Content, bool, EventKind | None], LibraryMessage] = {}
        self._monitors: dict[MonitorState, MonitorState] = {}
        # Views, monitor states and contents are one object for each value, so their ids serve as keys.
        self._validated: dict[tuple[int, int, LibraryInput, ReportedSteps, int, StepContext], ValidatedInput] = {}
        self._counts_copies = bounds.network is not Network.DUPLICATING
        self._tells_hearing = bounds.pre_vote and "hears_leader" in library.can

    def start(self, pid: int) -> Step:
        before = LibraryNode(self.library.empty_disk(pid), NO_MONITOR_STATE, None, ParentPointer(pid, None, None))
        try:
            step = self._step(before, START, before.parent)
        except ViolationError as error:
            raise AdapterError(f"server {before.state.server} cannot start with an empty disk: {error}") from error
        except UnsoundHashError as error:
            self.failure = error
            raise SearchAborted(error) from error
        if not isinstance(step, Step):
            raise AdapterError('the adapter does not support "restart", which is needed to start a server')
        return step

    # Inputs

    def inputs(self, node: LibraryNode) -> Iterator[ModelInput]:
        """Yield the timeouts, requests and crashes that a server may get. `LibraryConstraint` limits how often."""
        bounds = self.bounds
        server = node.state.view.node.server
        if self._may_campaign(server.id, server.current_term + 1):
            yield event("timeout")
        yield from (event("read", number) for number in range(1, bounds.reads + 1))
        yield from (event("propose", number) for number in range(1, bounds.writes + 1))
        if server.role is core.Role.LEADER:
            yield from self._inputs_of_leader(server)
        if bounds.heartbeats or node.owes_heartbeat:
            yield event("heartbeat")
        if bounds.quorum_timeouts:
            yield event("check_quorum")
        if bounds.compactions and server.commit_index:
            yield event("compact")
        if bounds.crashes:
            yield event("crash")
        if bounds.crash_points and node.crash_after is None:
            yield from map(CrashWithin, range(1, MAX_WRITES + bounds.all_servers))

    def _may_campaign(self, pid: int, term: int) -> bool:
        return term <= self.bounds.terms and self.bounds.candidates.get(term, pid) == pid

    def _inputs_of_leader(self, leader: core.ServerState) -> Iterator[ClusterEvent]:
        bounds = self.bounds
        members = members_in(leader.log.entries, bounds)
        # The bounds count on a no-op in each term. Where the library appends none, a free write stands in for it.
        if leader.log.last_term != leader.current_term:
            yield event("propose", FIRST_WRITES + leader.current_term)
        for pid, name in enumerate(self.library.names):
            if bounds.transfers and pid in members.voters and pid != leader.id:
                yield event("transfer", member=name)
            if bounds.changes and pid not in members.removed:
                yield from (event("change", member=name, to=to) for to in self._changes(members, pid))
        if bounds.joint:
            yield from self._joint_changes(members)

    def _joint_changes(self, members: core.Configuration) -> Iterator[ClusterEvent]:
        """Yield the membership changes by joint consensus that a leader may be asked for.

        If the configuration is already joint, no change can begin. A library may need a heartbeat to leave that
        configuration, so one is offered even if the bounds allow no other heartbeats.
        """
        if members.outgoing:
            yield from () if self.bounds.heartbeats else [event("heartbeat")]
            return
        for change in joint_changes_within(self.bounds):
            if (
                changed(members, change).voters not in (members.voters, frozenset())
                and not change.added & members.removed
            ):
                add, remove = (tuple(self.library.names[pid] for pid in sorted(pids)) for pids in change)
                yield replace(event("change_voters"), add=add, remove=remove)

    def _changes(self, members: core.Configuration, pid: int) -> Iterator[Membership]:
        """Yield what a membership change may turn server `pid` into: "voter", "learner" or "removed".

        A voter is never demoted to a learner, and the last voter is never removed.
        """
        if self.bounds.replacements_only:
            return
        if self.bounds.promotions_only:
            if pid not in members.voters:
                yield "voter" if pid in members.learners else "learner"
            return
        if pid not in members.voters:
            yield "voter"
        if pid not in members.members and self.bounds.learners:
            yield "learner"
        if pid in members.members and members.voters != {pid}:
            yield "removed"

    # Steps

    def step(self, node: LibraryNode, input: ModelInput) -> Step | Deferral:
        """Give a server one input, and return its new state and sent messages, or DEFER if the search should skip it.

        Raises ViolationError if the server misbehaves, and SearchAborted after any other error.
        """
        parent = ParentPointer(node.parent.pid, node, input)
        if isinstance(input, CrashWithin):
            return Step(
                self._node(node.state, node.monitor, parent, node.hash_only_steps, node.owes_heartbeat, input.outputs),
                (),
                (ActionLabel(crashes=1),),
            )
        try:
            return self._step(node, input, parent)
        except ViolationError:
            raise
        except Exception as error:
            self.failure = error
            raise SearchAborted(error) from error

    def library_input_of(self, node: LibraryNode, input: ClusterEvent | Deliver) -> LibraryInput:
        if not isinstance(input, Deliver):
            crash_after = None if input.do == "crash" else node.crash_after
            return self.library.input_for(input if crash_after is None else replace(input, crash_after=crash_after))
        message: LibraryMessage = input.message  # type: ignore[assignment]
        delivery = DELIVERY
        if message.hears_leader or node.crash_after is not None:
            delivery = replace(DELIVERY, hears_leader=message.hears_leader, crash_after=node.crash_after)
        return self.library.input_for(delivery, message.shown.id)

    def _step(self, node: LibraryNode, input: ClusterEvent | Deliver, parent: ParentPointer) -> Step | Deferral:
        library_input = self.library_input_of(node, input)
        outcome = self.library.outcome(node.state, library_input)
        if outcome is None:
            return DEFER
        state, report, error = outcome
        if state is None or report is None:
            raise ViolationError(properties.NO_PANIC.name, str(error))
        was = node.state.view.node
        if self._is_beyond_terms(was.server, report) or (
            not self.bounds.forwarding and only_forwards(library_input, was, report)
        ):
            return DEFER
        if state is node.state and len(library_input.requests) == 1 and not has_output(report):
            return Step(node) if library_input.message else DEFER
        received: LibraryMessage | None = input.message if isinstance(input, Deliver) else None  # type: ignore[assignment]
        content = received.content if received else None
        forwarded = received.forwards if received else None
        is_heartbeat = library_input.event.do == "heartbeat"
        context = StepContext(
            forwarded, state is not node.state or self._counts_copies, is_heartbeat and node.owes_heartbeat
        )
        key = (id(node.monitor), id(node.state.view), library_input, report, id(content), context)
        if key not in self._validated:
            self._validated[key] = self._judge(node, library_input, report, content, context)
        monitor, contents, outputs = self._validated[key]
        is_hash_only = state is not node.state and state.view is node.state.view and monitor is node.monitor
        hash_only_steps = node.hash_only_steps + (is_hash_only and not outputs and not context.is_owed)
        if self._max_hash_only_steps is None and hash_only_steps > ENDLESS_HASH_ONLY_STEPS:
            raise EndlessStateError(node.state, state)
        if self._max_hash_only_steps is not None and hash_only_steps > self._max_hash_only_steps:
            return DEFER
        sends = self._sends(report.sends, contents, parent, forwarded_request(was, library_input, forwarded))
        has_news = not is_heartbeat and (node.owes_heartbeat or state is not node.state)
        owes_heartbeat = self._sends_at_heartbeats and has_news and is_leader(state.view.node)
        return Step(self._node(state, monitor, parent, hash_only_steps, owes_heartbeat), sends, outputs)

    def _is_beyond_terms(self, before: core.ServerState, report: ReportedSteps) -> bool:
        for step in report.steps:
            state = step.state
            term = self.library.viewer.model_term(state.term)
            if term > self.bounds.terms:
                return True
            # A server that has the new term from a message has started no election, in any role and with any vote.
            message = step.message
            is_heard = message is not None and message.term == state.term and not isinstance(message, PRE_VOTES)
            campaigns = term > before.current_term and state.vote == step.server and not is_heard
            if campaigns and not self._may_campaign(before.id, term):
                return True
        return False

    def _judge(
        self,
        node: LibraryNode,
        library_input: LibraryInput,
        report: ReportedSteps,
        content: Content,
        context: StepContext,
    ) -> ValidatedInput:
        view = node.state.view
        require_matching(node.state.server, library_input, report)
        try:
            monitor, contents = self.validator.judge(
                node.monitor, view.log, report.steps, library_input.message, content
            )
        except StepViolation as refusal:
            is_property = refusal.action in properties.CATALOGUE
            name = refusal.action if is_property else properties.REFINES_THE_SPECIFICATION.name
            raise ViolationError(name, refusal.reason) from None
        except UnknownStateError as error:
            raise ViolationError(properties.REFINES_THE_SPECIFICATION.name, str(error)) from None
        label = label_of(library_input, report.steps, self.library.views_after(view, report), context)
        return ValidatedInput(
            self._monitors.setdefault(monitor, monitor), contents, () if label == NOTHING else (label,)
        )

    def _node(
        self,
        state: LibraryState,
        monitor: MonitorState,
        parent: ParentPointer,
        hash_only_steps: int,
        owes_heartbeat: bool,
        crash_after: int | None = None,
    ) -> LibraryNode:
        counted_steps = 0 if self._max_hash_only_steps is None else hash_only_steps
        key = (state, id(monitor), crash_after, counted_steps, owes_heartbeat)
        if key not in self._nodes:
            self._nodes[key] = LibraryNode(state, monitor, crash_after, parent, hash_only_steps, owes_heartbeat)
        return self._nodes[key]

    def _sends(
        self,
        messages: Sequence[msg.Message],
        contents: Sequence[Content],
        parent: ParentPointer,
        request: EventKind | None,
    ) -> tuple[Send, ...]:
        sends: list[Send] = []
        for shown, content in zip(messages, contents, strict=True):
            to = self.library.viewer.pid(shown.to)
            if self._is_cut(parent.pid, to, shown):
                continue
            is_twice = self._tells_hearing and isinstance(shown, msg.RequestVote | msg.PreVote)
            forwards = request if isinstance(shown, msg.Other) else None
            for hears_leader in (False, True) if is_twice else (False,):
                key = (shown.id, content, hears_leader, forwards)
                if key not in self._messages:
                    position = sum(sent.to == to for sent in sends)
                    self._messages[key] = LibraryMessage(shown, content, hears_leader, forwards, parent, position)
                sends.append(Send(to, self._messages[key]))
        return tuple(sends)

    def _is_cut(self, sender: int, to: int, message: msg.Message) -> bool:
        """Return whether a message is lost because `bounds.cut` disconnects its sender from its receiver.

        There is one exception. The bounds may choose a disconnected server as the candidate of term T + 1. That server
        can only campaign for T + 1 after it has learned of term T, so the vote requests of term T still reach it.
        """
        if (sender, to) not in self.bounds.cut and (to, sender) not in self.bounds.cut:
            return False
        next_term = self.library.viewer.model_term(message.term) + 1
        return not (isinstance(message, msg.RequestVote) and self.bounds.candidates.get(next_term) == to)


def forwarded_request(before: ModelNode, library_input: LibraryInput, received: EventKind | None) -> EventKind | None:
    if is_leader(before):
        return None  # a leader handles the request itself
    if library_input.event.do in CLIENT_REQUESTS:
        return library_input.event.do
    return received  # it passes on another server's request


def has_output(report: ReportedSteps) -> bool:
    return any(step.sends or step.log or step.applied or step.answers for step in report.steps)


def only_forwards(library_input: LibraryInput, before: ModelNode, report: ReportedSteps) -> bool:
    """Return whether the only effect of an input is that the server forwards a client's request."""
    if library_input.event.do not in CLIENT_REQUESTS or is_leader(before) or not report.sends:
        return False
    is_quiet = not any(step.log or step.applied or step.answers for step in report.steps)
    return is_quiet and all(isinstance(sent, msg.Other) for sent in report.sends)


def require_matching(server: str, library_input: LibraryInput, report: ReportedSteps) -> None:
    """Raise MalformedStepError unless the reported steps match the input that the server was given."""
    steps = report.steps
    asked = replace(
        library_input.event, number=library_input.event.number or 1, server=server
    )  # the number 0 would mean "begin"
    start = len(steps)
    problem = ""
    if len(library_input.requests) > 1:
        start = next((position for position, step in enumerate(steps) if step.event == "start"), start)
        problem = mismatch(ClusterEvent(1, "restart", server), steps[start:], None)
    problem = problem or mismatch(asked, steps[:start], library_input.message)
    if problem:
        raise MalformedStepError(f"invalid steps of server {server}, which {library_input}: {problem}")


def label_of(
    library_input: LibraryInput, steps: Sequence[msg.TraceStep], views: Sequence[ReportedView], context: StepContext
) -> ActionLabel:
    """Summarize what a server did with an input, such as appending a write, winning an election or applying entries.

    The model checker uses this label to enforce its bounds and to check properties that refer to the past. `views`
    contains the server's state before the first of `steps`, and after each of them.
    """
    do = library_input.event.do
    before = views[0].node
    forwarded, leaves_a_trace, is_owed = context
    is_write = do == "propose" and library_input.event.number < FIRST_WRITES
    appends = any(view.node.server.log.last_index > before.server.log.last_index for view in views)
    members = before.server.log.configuration_at(before.server.log.last_index)
    ends_joint = appends and members is not None and members.outgoing is not None
    elected = None
    applied: list[AppliedAt] = []
    for was, now in pairwise(view.node for view in views):
        term = now.server.current_term
        if is_leader(now) and not (is_leader(was) and was.server.current_term == term):
            elected = (term, now.server.id)
        new = enumerate(now.applied[len(was.applied) :], len(was.applied) + 1)
        applied += [AppliedAt(index, Committed(entry, term)) for index, entry in new]
    answers = [answer for step in steps for answer in step.answers]
    return ActionLabel(
        command=command(library_input.event.number) if is_write else None,
        read=library_input.event.number if do == "read" else None,
        writes=int((is_write or forwarded == "propose") and appends),
        forwards=int(do == "propose" and not appends and leaves_a_trace),
        read_rounds=int(is_leader(before) and "read" in (do, forwarded)),
        heartbeats=int(do == "heartbeat" and not ends_joint and not is_owed),
        crashes=int(do == "crash" and library_input.event.crash_after is None),
        compactions=int(do == "compact"),
        transfers=int(do == "transfer"),
        quorum_timeouts=int(do == "check_quorum"),
        changes=int(do in ("change", "change_voters")),
        elected=elected,
        applied=tuple(applied),
        answered=tuple(ModelReadAnswer(number_of(answer.read), answer.applied) for answer in answers),
    )


def number_of(read: str) -> int:
    digits = read.removeprefix("r")
    if not digits.isdecimal():
        raise MalformedStepError(f"a server answers the read {read!r}, which it has not received")
    return int(digits)
