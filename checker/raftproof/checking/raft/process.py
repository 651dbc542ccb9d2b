"""Run the implementation in the checker: the real server's `step` function, its disk and its state machine.

The disk changes only by the step's Persist outputs, and a restarted server knows only its disk. So the checker also
verifies that the core persists the right data in the right order. The same holds for a variant's own durable fields.

A driver can give any input in any role, so the model skips an input only after it has executed the step, and only if
the step has no effect, or is Raft's own step for a feature that the bounds leave out.

`state_machine` defines what a server has applied, and `requests` chooses and judges the requests that it must refuse.
"""

from collections.abc import Iterable, Iterator
from itertools import islice, product
from operator import attrgetter
from types import UnionType
from typing import Literal, get_args

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import describe
from raftimpl.description.omissions import serves, still_served_text
from raftimpl.design import DesignDisk, disk_after_write, named_values, own_on_disk, with_own
from raftimpl.features import Feature
from raftimpl.timed_design import TimerExpired
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.forgotten_reads import NO_READS, OpenReads, unlisted_reads_after
from raftproof.checking.raft.membership import KINDS_OF_CHANGE, changed, joint_changes_within, members_rule
from raftproof.checking.raft.omissions import without_features
from raftproof.checking.raft.own_timers import LateExpiry, TimerStarted, has_new_timer, possible_expiries, without_ages
from raftproof.checking.raft.own_values import own_names, require_types
from raftproof.checking.raft.requests import Request, answer_faults, extra_requests, has_other_leader
from raftproof.checking.raft.state_machine import applied_after, command, saved, whole
from raftproof.common.errors import ModelError
from raftproof.model import DEFER, START, Deferral, Deliver, Send, Step
from raftproof.model.system import DeclaredTypes


class ModelNode(core.Value, frozen=True):
    """A server, its disk, and the entries that its state machine has applied."""

    server: core.ServerState
    disk: core.DurableState
    crash_after: int | None = None
    """The number of outputs after which the server crashes in its next step, or None. See `CrashWithin`."""
    applied: core.Entries = ()
    hears_leader: bool = False
    """Whether the server has recently heard from a leader when it takes its next step. See `HearsLeader`."""
    held: tuple[core.Send, ...] | None = None
    """The messages that a paused server will send when it resumes, or None if it is running. See `LateExpiry`."""
    unlisted_reads: OpenReads = NO_READS
    """The reads that a leader has accepted and not answered, although its state does not list them."""


class PartlyDeferredDisk(DesignDisk, frozen=True):
    """A disk with own fields, in a model in which a crash may lose the last entries.

    A write that changes an own field is never deferred. Since it is atomic, no crash can lose the entries in it.
    """

    written_index: int = 0
    """The last index of the log at the latest change of an own field."""


class Crash(core.Value, frozen=True, tag=True, omit_defaults=True):
    """The server crashes between two steps, and restarts from its disk with the `commit_index` that was saved.

    A leader may also lose its last `lost_entries` entries. This models a driver that executes the other outputs of one
    or more steps before their disk writes, where the rule `may_write_last` allows that.
    """

    commit_index: int = 0
    lost_entries: int = 0


class HearsLeader(core.Value, frozen=True, tag=True):
    """The server takes its next step as if it had recently heard from a leader.

    This can happen in any role, because an input may wait in a queue while the server's role changes.
    """


class CrashWithin(core.Value, frozen=True, tag=True):
    """The server will crash in its next step, after the first `outputs` outputs, or at `BEFORE_LAST_WRITE`."""

    outputs: int


BEFORE_LAST_WRITE = -1
"""The crash point just before a step's last disk write, for rules that may put any number of outputs before it."""


class Resume(core.Value, frozen=True, tag=True):
    """A paused server runs again. It sends the messages and starts the timers of each `LateExpiry` in its pause."""


class Lost(core.Value, frozen=True, tag=True):
    """The last output of a step that ends at a crash point: the state that the server had in memory when it crashed."""

    server: core.ServerState


class ExtraRequest(core.Value, frozen=True, tag=True):
    """A request beyond the bounds, which the server must refuse, forward, or find redundant.

    The input exists only in states in which the answer is wrong. Its step only outputs a `WrongAnswer` for the property
    Requests Are Executed Faithfully. The ordinary requests, which the bounds count, show what such an answer leads to.
    """

    request: Request


class WrongAnswer(core.Value, frozen=True, tag=True):
    """A mistake in the answer to an `ExtraRequest`. The text names no server, so symmetry need not rename it."""

    fault: str


NondeterministicChoice = CrashWithin | HearsLeader
"""Inputs that the core never sees, because they only set a condition for the server's next step.

They are separate steps because that next step may be a delivery, whose input is only a message and cannot carry them.
"""

ModelInput = core.Input | TimerExpired | LateExpiry | Resume | Crash | NondeterministicChoice | ExtraRequest

NOT_OF_THE_CORE = Crash | Resume | NondeterministicChoice | ExtraRequest

RAFT_TYPES = DeclaredTypes(
    state=ModelNode,
    # A step property of any model may test for START, although no server of Raft sends anything at its start.
    input=(Deliver, *(kind for kind in get_args(ModelInput) if kind is not core.Receive), Literal[START]),
    message=core.Message,
    output=core.Output | Lost | WrongAnswer | TimerStarted,
    pid_fields=frozenset({"id", "voted_for", "leader_id", "sender", "to", "target", "votes_granted", "voters"}),
)
"""What a predicate can see of a server. `require_types` ensures that the rules return nothing else."""


OUTPUTS = get_args(core.Output)  # a tuple is much faster to hash than the union

MAX_SKIPPED = 8
"""After so many skipped writes or reads, a server gets no further ones in that state. Only simulations have more."""

DISPATCH = ("step", "handle", "handle_message")
"""The rules that see every received message, together with `hears_leader`."""

MAX_LOST = 16
"""The maximum number of entries that one crash may lose. Only simulations have longer logs."""


class RaftProcess:
    """The behaviour of a server within the bounds.

    This object stores no server state, so several servers can share it. It never handles a message that arrives over a
    link in `cut`. That is only an optimisation, so the system's constraint must also forbid these deliveries.
    """

    declared_types = RAFT_TYPES

    _idle_outputs: tuple[tuple[core.Output, ...], ...] = ((), (core.RefuseNoLeader(),))
    """The outputs that do not count as an effect. No built-in property needs refusals, and they would add states."""

    def __init__(self, raft: Raft, bounds: Bounds, cut: Iterable[tuple[int, int]] = ()) -> None:
        self._cut = {link for pair in cut for link in (pair, pair[::-1])}
        self.raft = raft
        self.design = describe(type(raft))
        # The spares stay, because they are part of the system.
        self.bounds = bounds = without_features(bounds, self.design.omits - {Feature.CHANGES})
        self.members_of = members_rule(bounds, self.design)
        self._standard = bounds.raft()
        # For Raft's own rules, a forwarded write is like a direct one, and an ignored candidate is like a lost message.
        self._offers_forwarding = bounds.forwarding or self.design.changes(*DISPATCH, "handle_client_request")
        self._offers_stickiness = bounds.pre_vote or self.design.changes(*DISPATCH, "ignores_candidate")

    def initial(self, pid: int) -> ModelNode:
        server = self.raft.start(pid)
        require_types(server, core.ServerState)
        server, _ = without_ages(self.raft, server)
        # To find the cause of a violation, a report also tries the rules with a `start` that adds no fields.
        declared = (name for name in self.design.durable_fields if hasattr(server, name))
        return ModelNode(server, with_own(core.EMPTY_DISK, named_values(server, declared)))

    def inputs(self, node: ModelNode) -> Iterable[ModelInput]:
        """Yield the possible timeouts, requests and crashes. The constraint limits how often they occur.

        An input that the server's role does not expect is executed here as a trial, and is skipped if it adds nothing.
        """
        self.require_refusals(node.server)
        offered = self._core_inputs(node)
        yield from (input for input, is_expected in offered if is_expected or self._matters(node, input))
        yield from self._choices(node)
        if node is at_rest(node):  # the choices do not affect the answers
            for request in extra_requests(self.raft, node.server, self.bounds):
                if self._wrong_answers(node.server, request):
                    yield ExtraRequest(request)

    def require_refusals(self, server: core.ServerState) -> None:
        """Raise ModelError if a server does not refuse an omitted feature, whose inputs the bounds leave out."""
        for feature in sorted(self.design.omits):
            try:
                is_served = serves(feature, self.raft, server)
            except Exception:  # no client can get an answer from a step that raises
                continue
            if is_served:
                raise ModelError(still_served_text(self.design.title, feature))

    def _choices(self, node: ModelNode) -> Iterator[ModelInput]:
        """Yield the inputs that the model handles instead of the core: crashes, `HearsLeader` and pauses."""
        if node.held is not None:
            yield from (LateExpiry(expiry.name, expiry.key) for expiry in possible_expiries(self.raft, node.server))
            yield Resume()
            return
        if self.bounds.crashes:
            yield from self._crashes(node)
        if self._offers_stickiness and not node.hears_leader:
            yield HearsLeader()
        for expiry in possible_expiries(self.raft, node.server):
            if node is at_rest(node) and self._starts_timer(node.server, expiry):
                yield LateExpiry(expiry.name, expiry.key)

    def _starts_timer(self, server: core.ServerState, expiry: TimerExpired) -> bool:
        try:
            return has_new_timer(self.raft.step(server, expiry).state)  # type: ignore[arg-type]
        except Exception:  # the punctual expiry raises it again
            return False

    def _wrong_answers(self, server: core.ServerState, request: Request) -> tuple[WrongAnswer, ...]:
        """Give the core an `ExtraRequest`, and return the ways in which its answer is wrong."""
        try:
            answer = self.raft.step(server, request)
            return tuple(map(WrongAnswer, answer_faults(server, request, answer, self.bounds)))
        except MemoryError:
            raise
        except Exception as error:
            return () if refuses_target(request, error) else (WrongAnswer(f"it raises {type(error).__name__}"),)

    def ignored_inputs(self, node: ModelNode) -> list[core.Input]:
        """Return the inputs that the method `inputs` skips, except for the requests that a follower forwards."""
        return [
            input
            for input, is_expected in self._core_inputs(node)
            if not (is_expected or is_forwarded(node.server, input) or self._matters(node, input))
        ]

    def _core_inputs(self, node: ModelNode) -> Iterator[tuple[core.Input, bool]]:
        """Yield each input within the bounds, and whether it is expected to have an effect."""
        if node.held is not None:
            return
        server = node.server
        leads = server.role is core.Role.LEADER
        if server.current_term < self.bounds.terms:
            yield core.ElectionTimeout(), not leads
        elif not self._leaves_term_on_timeout(server):
            yield core.ElectionTimeout(), False
        yield from ((timeout, leads) for timeout in self._heartbeat_timeouts(server))
        if self.bounds.quorum_timeouts:
            yield core.CheckQuorum(), leads
        yield from ((expiry, True) for expiry in possible_expiries(self.raft, server))  # type: ignore[misc]
        yield from self._requests_of_operator(server)
        yield from self._requests_of_clients(node)
        if self.bounds.compactions:  # up to any applied index, even a compacted one; `core_input` adds the content
            for index in range(max(1, server.log.first_index - 2), server.commit_index + 1):
                yield core.Compact(index, b""), index >= server.log.first_index

    def _leaves_term_on_timeout(self, server: core.ServerState) -> bool:
        try:
            after, outputs = self.raft.step(server, core.ElectionTimeout())
            return campaign_term(server, server.current_term, after, outputs) not in (None, server.current_term)
        except Exception:  # `step` will raise it again
            return False

    def _heartbeat_timeouts(self, server: core.ServerState) -> Iterator[core.HeartbeatTimeout]:
        """Yield the heartbeat timeouts that a server may get.

        If the leader is sending snapshots, a second timeout reports that they are still in flight. A leader also leaves
        joint consensus on a heartbeat timeout, so a server in a joint configuration gets the timeout even if the bounds
        allow no heartbeats.
        """
        if self.bounds.heartbeats or (self.bounds.joint and self.members_of(server).outgoing):
            yield core.HeartbeatTimeout()
        awaiting = tuple(pid for pid, flow in enumerate(server.flow) if flow is core.Flow.SNAPSHOT)
        if self.bounds.heartbeats and awaiting:
            yield core.HeartbeatTimeout(awaiting)

    def _requests_of_operator(self, server: core.ServerState) -> Iterator[tuple[core.Input, bool]]:
        """Yield each membership change and leadership transfer, and whether it is expected to have an effect."""
        if self.bounds.changes:
            yield from ((core.ClientRequest(None, change), False) for change in self._changes(server))
        if self.bounds.transfers:
            voters = self.raft.configuration(server).voters
            successors = voters - {server.id} if server.role is core.Role.LEADER else ()
            for target in sorted({*voters, *range(self.bounds.all_servers)}):
                yield core.TransferLeadership(target), target in successors

    def _changes(self, server: core.ServerState) -> Iterator[core.Change | core.JointChange]:
        bounds = self.bounds
        if bounds.promotions_only:
            members = self.members_of(server).members
            for spare in range(bounds.servers, bounds.all_servers):
                yield core.Change(spare, core.Membership.VOTER if spare in members else core.Membership.LEARNER)
            return
        kinds = [kind for kind in KINDS_OF_CHANGE if bounds.learners or kind is not core.Membership.LEARNER]
        if not bounds.replacements_only:
            yield from (core.Change(member, kind) for member, kind in product(range(bounds.all_servers), kinds))
        if bounds.joint:
            yield from joint_changes_within(bounds)

    def _requests_of_clients(self, node: ModelNode) -> Iterator[tuple[core.Input, bool]]:
        leads = node.server.role is core.Role.LEADER
        follows = has_other_leader(node.server)
        writes = map(core.ClientRequest, map(command, range(1, self.bounds.writes + 1)))
        yield from self._numbered(node, writes, is_expected=leads or (follows and self._offers_forwarding))
        yield from self._numbered(node, map(core.ReadRequest, range(1, self.bounds.reads + 1)), leads or follows)

    def _numbered(
        self, node: ModelNode, requests: Iterator[core.Input], is_expected: bool
    ) -> Iterator[tuple[core.Input, bool]]:
        first = [*islice(requests, MAX_SKIPPED)]
        yield from ((request, is_expected) for request in first)
        if len(first) == MAX_SKIPPED and (is_expected or any(self._matters(node, request) for request in first)):
            yield from ((request, is_expected) for request in requests)

    def _crashes(self, node: ModelNode) -> Iterator[ModelInput]:
        saved_commits = range(node.disk.log.first_index, len(node.applied) + 1) if self.bounds.saved_commits else ()
        for lost in (0, *self._possible_losses(node)):
            yield from (Crash(commit_index, lost) for commit_index in (0, *saved_commits))
        if self.bounds.crash_points and node.crash_after is None:
            yield from map(CrashWithin, range(1, 2 * self.bounds.servers))
            if self.design.changes("step", "order_outputs"):
                yield CrashWithin(BEFORE_LAST_WRITE)

    def _possible_losses(self, node: ModelNode) -> Iterator[int]:
        """Yield each number of entries at the end of the log that a crash may lose because they are still unwritten."""
        for lost in range(1, min(len(node.disk.log.entries), MAX_LOST) + 1) if self.bounds.lost_entries else ():
            if self._may_lose(node, lost):
                yield lost

    def _may_lose(self, node: ModelNode, entries: int) -> bool:
        shorter = without_last(node.disk, entries)
        if isinstance(shorter, PartlyDeferredDisk) and shorter.log.last_index < shorter.written_index:
            return False
        return self.raft.may_write_last(with_own(shorter, ()), node.server)  # the rule compares with a plain disk

    def _disk_after(self, disk: core.DurableState, outputs: tuple[core.Output, ...]) -> core.DurableState:
        after = disk_after(disk, outputs)
        if after is disk or not (self.bounds.lost_entries and isinstance(after, DesignDisk)):
            return after
        written_index = after.log.last_index
        if after.own == own_on_disk(disk):
            written_index = min(written_index, disk.written_index if isinstance(disk, PartlyDeferredDisk) else 0)
        return PartlyDeferredDisk(after.current_term, after.voted_for, after.log, after.own, written_index)

    def _disk_after_crash(self, node: ModelNode, lost_entries: int) -> core.DurableState:
        """Return the disk without its last `lost_entries` entries, if the rule `may_write_last` allows that loss.

        `_possible_losses` has already called the rule. It is called again because coverage is measured only in steps.
        """
        may_lose = self.bounds.lost_entries and self._may_lose(node, lost_entries)
        return without_last(node.disk, lost_entries) if may_lose else node.disk

    def _matters(self, node: ModelNode, input: core.Input) -> bool:
        """Return whether an input has an effect, other than Raft's own step for a feature outside the bounds."""
        server = node.server
        given = core_input(node, input)
        try:
            step = self.raft.step(server, given)
            if step.state == server and step.outputs in self._idle_outputs:
                return False
            if self._is_outside_bounds(server, given):
                return type(self.raft) is not type(self._standard) and step != self._standard.step(server, given)
        except Exception as error:  # `step` will raise it again, and the checker then reports a counterexample
            return not refuses_target(input, error)
        return True

    def _is_outside_bounds(self, server: core.ServerState, input: core.Input) -> bool:
        """Return whether Raft would forward a request or find it redundant, and the bounds ask for no such request."""
        if not isinstance(input, core.ClientRequest):
            return False
        if has_other_leader(server):  # a forwarded change may arrive twice, and is redundant the second time
            return not (self._offers_forwarding and (self.bounds.redundant_changes or not input.change))
        if input.change is None or self.bounds.redundant_changes:
            return False
        members = self.members_of(server)
        return members == changed(members, input.change) == self._standard.configuration_after(server, input.change)

    def step(self, node: ModelNode, input: ModelInput | Deliver) -> Step | Deferral:
        """Execute one step of the core and its outputs."""
        match input:
            case Deliver():
                if node.held is not None or (node.server.id, input.sender) in self._cut:
                    return DEFER
            case Resume():
                server, started = without_ages(self.raft, node.server)
                return Step(replace(node, server=server, held=None), sends_of(node.held or ()), started)
            case Crash(commit_index, lost_entries):
                return self._restart(node.server.id, self._disk_after_crash(node, lost_entries), commit_index)
            case CrashWithin(outputs):
                return Step(replace(node, crash_after=outputs))
            case HearsLeader():
                return Step(replace(node, hears_leader=True))
            case ExtraRequest(request):
                return Step(node, (), self._wrong_answers(node.server, request))
        return self._run_core(node, input)

    def _run_core(self, node: ModelNode, input: core.Input | TimerExpired | Deliver) -> Step | Deferral:
        given = core_input(node, input)
        server, done = step = core_step(self.raft, node.server, given)
        if server is node.server and not done and node.crash_after is None and type(input) is not core.ReadRequest:
            return Step(node)  # keep `hears_leader`, so that ignoring a candidate changes nothing at all
        if server is not node.server:
            require_types(server, core.ServerState)
        for output in done:
            require_types(output, OUTPUTS)
        if node.crash_after is not None:
            return self._crash_within(node, server, done)
        disk = self._disk_after(node.disk, done)
        applied = applied_after(node.applied, done)
        unlisted = unlisted_reads_after(node.unlisted_reads, node.server, given, step)
        if type(input) is LateExpiry:
            sends = (*(node.held or ()), *(output for output in done if isinstance(output, core.Send)))
            held = tuple(sorted(sends, key=attrgetter("to")))  # only the order on each link matters
            return Step(ModelNode(server, disk, applied=applied, held=held, unlisted_reads=unlisted), (), done)
        server, started = without_ages(self.raft, server)
        after = ModelNode(server, disk, applied=applied, unlisted_reads=unlisted)
        return Step(after, sends_of(done), (*done, *started))

    def _crash_within(
        self, node: ModelNode, server: core.ServerState, outputs: tuple[core.Output, ...]
    ) -> Step | Deferral:
        """Execute only the first `node.crash_after` outputs of a step, and then crash and restart the server.

        Return DEFER if an ordinary crash has the same result. A crash before the step is equivalent if the disk is
        unchanged and nothing was sent or answered. A crash after the step is equivalent if all disk writes are done,
        and the network could have lost the unsent messages.
        """
        count = node.crash_after
        if count == BEFORE_LAST_WRITE:
            count = max((place for place, output in enumerate(outputs) if isinstance(output, core.Persist)), default=0)
        done = outputs[:count]
        rest = outputs[count:]
        disk = self._disk_after(node.disk, done)
        has_answered = any(isinstance(output, core.Apply | core.ReadReady) for output in done)
        is_as_before = disk == node.disk and not sends_of(done) and not has_answered
        is_as_after = disk == self._disk_after(node.disk, outputs) and (self.bounds.lossy or not sends_of(rest))
        if is_as_before or is_as_after:
            return DEFER
        restarted = self._restart(server.id, disk)
        return Step(restarted.state, sends_of(done), (*done, *restarted.outputs, Lost(server)))

    def _restart(self, pid: int, disk: core.DurableState, commit_index: int = 0) -> Step:
        """Load the snapshot, and apply the entries up to the commit index, as `raftserver.node.driver.driver` does."""
        server = self.raft.start(pid, disk)
        require_types(server, core.ServerState)
        server = replace(server, commit_index=max(server.commit_index, commit_index))
        applied = whole(disk.log)[: max(server.commit_index, disk.log.snapshot.last_included_index)]
        server, started = without_ages(self.raft, server)
        return Step(ModelNode(server, disk, applied=applied), (), started)


class ProcessWithRefusals(RaftProcess):
    """A server whose refusals of requests are steps too, so that a user's step property sees them."""

    declared_types = RAFT_TYPES
    _idle_outputs = ((),)


def campaign_term(
    before: core.ServerState, term: int, after: core.ServerState, outputs: Iterable[object]
) -> int | None:
    """Return the term for which a step campaigns, or None. `term` is the latest that the server knew or has heard."""
    is_pre_candidate = after.role is core.Role.PRE_CANDIDATE and before.role is not core.Role.PRE_CANDIDATE
    if after.current_term > term or is_pre_candidate:  # a crash may come before the requests
        return term + 1
    for output in outputs:
        if isinstance(output, core.Send) and isinstance(output.message, core.VoteRequest):
            is_for_next_term = isinstance(output.message, core.RequestPreVote) or output.message.term > term
            return term + 1 if is_for_next_term else term
    return None


def is_forwarded(server: core.ServerState, input: core.Input) -> bool:
    return isinstance(input, core.ClientRequest) and has_other_leader(server)


def refuses_target(input: core.Input, error: Exception) -> bool:
    """Return whether an exception is the core's way to refuse the target of a leadership transfer."""
    return isinstance(input, core.TransferLeadership) and isinstance(error, core.MalformedInputError)


def at_rest(node: ModelNode) -> ModelNode:
    """Return the node without a pause, and without the choices of `CrashWithin` and `HearsLeader` for its next step."""
    if node.crash_after is None and node.held is None and not node.hears_leader:
        return node
    return replace(node, crash_after=None, hears_leader=False, held=None)


def is_delivery(input: ModelInput | Deliver, message: type | UnionType) -> bool:
    return isinstance(input, Deliver) and isinstance(input.message, message)


def core_input(node: ModelNode, input: core.Input | TimerExpired | Deliver) -> core.Input:
    """Convert an input of the model for the core. A compaction gets a snapshot of the server's state machine."""
    if isinstance(input, Deliver):
        return core.Receive(input.sender, input.message, node.hears_leader)  # type: ignore[arg-type]
    if isinstance(input, core.Compact):
        return core.Compact(input.last_included_index, saved(node.applied[: input.last_included_index]))
    return TimerExpired(input.name, input.key) if type(input) is LateExpiry else input  # type: ignore[return-value]


def core_step(raft: Raft, server: core.ServerState, input: core.Input) -> core.Step:
    """Return a step of the rules. Raises ModelError if they pass an own message to the core, which cannot take it."""
    try:
        return raft.step(server, input)
    except core.MalformedInputError:
        message = input.message if isinstance(input, core.Receive) else None
        is_known = message is None or isinstance(message, (core.Message, *describe(type(raft)).messages))
        if is_known or type(raft) is Raft:  # the standard rules get such a message only for a comparison
            raise
        raise ModelError(
            f"the core does not know the message {type(message).__name__}: derive the rules from "
            "raftimpl.design.Design, and list the message in their attribute `messages`"
        ) from None


def disk_after(disk: core.DurableState, outputs: tuple[core.Output, ...]) -> core.DurableState:
    for output in outputs:
        if isinstance(output, core.Persist):
            disk = disk_after_write(disk, output)
    return disk


def durable_part(server: core.ServerState, disk: core.DurableState) -> core.DurableState:
    """Return what the disk of a server should hold: the term, the vote, the log, and its own durable fields.

    An own field is durable if `disk` has a field of that name. The first disk has all that the rules declare, and a
    subclass of Persist adds its fields with the first write. What else such a write stores is left as it is.
    """
    if not isinstance(disk, DesignDisk):
        return core.durable(server)
    in_memory = own_names(type(server))
    own = tuple((name, getattr(server, name) if name in in_memory else stored) for name, stored in disk.own)
    return replace(disk, current_term=server.current_term, voted_for=server.voted_for, log=server.log, own=own)


def without_last(disk: core.DurableState, entries: int) -> core.DurableState:
    return replace(disk, log=disk.log.up_to(disk.log.last_index - entries)) if entries else disk


def sends_of(outputs: tuple[core.Output, ...]) -> tuple[Send, ...]:
    return tuple(Send(output.to, output.message) for output in outputs if isinstance(output, core.Send))
