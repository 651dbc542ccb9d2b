"""Track which kinds of input the suite has sent, and which kinds it never sent.

The counts come from the events that were executed, not from the scheduler's plans, so they also reveal an input that
the scheduler fails to generate.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Literal, NamedTuple, get_args

from raftproof.judging.adapter.capabilities import ANY_CHANGE, Capabilities
from raftproof.judging.adapter.protocol import MODES, ClusterEvent, EventKind, OptionalKind, PauseKind
from raftproof.judging.adapter.record import Executed, RunRecord
from raftproof.model import Network
from raftproof.oracle.trace_format import InstallSnapshot, TraceConfiguration, TracedEntry, TraceStep, WriteEvent

CHANGES = ("change", "change_voters")

INPUT_KINDS: Mapping[str, tuple[str, ...]] = {
    **{do: (do,) for do in get_args(EventKind)},
    "restart": ("crash", "restart"),
    **dict.fromkeys(get_args(PauseKind), ("tick",)),
    **{do: ("pending_writes", do) for do in get_args(WriteEvent)},
    **{f"runs with {mode.title}": (mode.capability,) for mode in MODES.values()},
    "runs with limited batches": ("batch",),
    "crash within a step": ("crash_after", "crash"),
    "crash with pending writes": ("pending_writes", "crash"),
    "duplicate message": (),
    "reordered message": (),
    "message of an older term": (),
    "snapshot message": ("compact",),
    "vote request during a leader's lease": ("hears_leader",),
    "proposal at a follower": ("propose",),
    "read at a leader": ("read",),
    "read at a deposed leader": ("read",),
    "read at a follower": ("read",),
    "read at a learner": ("read", "change", "learners"),
    "read after a pause": ("read", "tick", "lease_free_reads"),
    "timeout with an unapplied membership change": ("apply", ANY_CHANGE),
    "addition of a voter": (ANY_CHANGE,),
    "addition of a learner": ("change", "learners"),
    "promotion of a learner": ("change", "learners"),
    "demotion of a voter": ("change", "learners"),
    "demotion of the leader": ("change", "learners"),
    "removal of a voter": (ANY_CHANGE,),
    "removal of a learner": ("change", "learners"),
    "removal of the leader": (ANY_CHANGE,),
    "return of a removed server": (ANY_CHANGE,),
}
"""The kinds of input that the coverage report counts, each with the capabilities and requests that it needs."""

BASIC_REQUESTS = frozenset(get_args(EventKind)) - {"change", *get_args(OptionalKind)}
"""The requests that the judge may send to any adapter, without a declared capability."""

NETWORKS_WITHOUT = {"duplicate message": (Network.UNORDERED, Network.FIFO), "reordered message": (Network.FIFO,)}

InputCounts = Counter[tuple[str, bool]]
"""How often each kind of input occurred, keyed by kind and by whether it was accepted (false only for changes)."""

UnseenReason = Literal["not drawn", "always refused", "unsupported", "not declared"]


class UnseenInput(NamedTuple):
    """A kind of input that the library never had to handle. `detail` explains the reason."""

    kind: str
    reason: UnseenReason
    detail: str = ""


def count_inputs(record: RunRecord) -> InputCounts:
    """Count how often each kind of input occurred in a run. Each of the run's settings also counts as one input."""
    classifier = InputClassifier(record)
    inputs = [(kind, True) for kind in setup_kinds(record)] if record.executed else []
    for position, executed in enumerate(record.executed):
        is_accepted = executed.event.do not in CHANGES or classifier.is_appended(position)
        inputs += [(kind, is_accepted) for kind in classifier.classify(executed)]
        if executed.event.crash_after is not None:
            inputs.append(("crash within a step", True))
        classifier.advance(executed)
    return Counter(inputs)


def stored_configurations(steps: Sequence[TraceStep]) -> Iterator[TraceConfiguration]:
    return (entry.configuration for step in steps if step.log for entry in step.log.entries if entry.configuration)


def requested_memberships(event: ClusterEvent) -> dict[str, str]:
    if event.member and event.to:
        return {event.member: event.to}
    return dict.fromkeys(event.add, "voter") | dict.fromkeys(event.remove, "removed")


def membership_of(server: str, members: TraceConfiguration) -> str:
    if server in members.voters:
        return "voter"
    return "learner" if server in members.learners else "removed"


def setup_kinds(record: RunRecord) -> Iterator[str]:
    options = record.setup.options
    yield from (f"runs with {mode.title}" for name, mode in MODES.items() if getattr(options, name))
    if options.batch is not None:
        yield "runs with limited batches"
    drawn = dict(options.library)
    yield from (f"{name}={drawn.get(name, values[0])}" for name, values in record.support.declared_options.items())


class InputClassifier:
    """Classifies the inputs of a finished run, such as "read at a follower", by tracking each server's state."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        self._logs: dict[str, list[TracedEntry]] = {server: [] for server in record.servers}
        self._applied = dict.fromkeys(record.servers, 0)
        self._pending = dict.fromkeys(record.servers, 0)
        self._last_arrived: dict[tuple[str | None, str], tuple[int, int]] = {}
        self._last_leader_term = 0
        self._has_resumed = False
        self.advance(record.start)

    def advance(self, executed: Executed) -> None:
        event = executed.event
        self._has_resumed |= event.do == "resume"
        if event.do == "deliver":
            self._last_arrived[event.sender, event.server] = (event.source, event.position)
        for step in executed.steps:
            self._pending[step.server] = step.pending
            if step.log is not None:
                self._logs[step.server][step.log.keep :] = step.log.entries
            if step.applied is not None or step.event == "start":
                self._applied[step.server] = step.applied.keep + len(step.applied.entries) if step.applied else 0
            if step.state.role == "leader":
                self._last_leader_term = max(self._last_leader_term, step.state.term)

    def is_appended(self, position: int) -> bool:
        """Return whether the server accepted the membership change that the event at `position` requests.

        The server may append the change at once, or later while it is still leader. Some libraries refuse a change by
        appending an empty entry or an unchanged configuration, which does not count.
        """
        asked, *later = self._record.executed[position:]
        server = asked.event.server
        current = self._record.configurations(self._logs[server])[-1]
        if any(members != current for members in stored_configurations(asked.steps)):
            return True
        own = (executed for executed in later if executed.event.server == server)
        waiting = takewhile(lambda executed: executed.before.role == "leader" and executed.event.do not in CHANGES, own)
        return any(
            all(membership_of(member, members) == to for member, to in requested_memberships(asked.event).items())
            for executed in waiting
            for members in stored_configurations(executed.steps)
        )

    def classify(self, executed: Executed) -> Iterator[str]:
        event, before = executed.event, executed.before
        log = self._logs[event.server]
        yield event.do
        match event.do:
            case "deliver":
                yield from self._delivery_kinds(executed)
            case "read":
                yield from self._read_kinds(executed)
            case "change" | "change_voters" if before.role == "leader":
                yield from change_kinds(event, self._record.configurations(log))
            case "propose" if before.role == "follower":
                yield "proposal at a follower"
            case "crash" if self._pending[event.server]:
                yield "crash with pending writes"
            case "timeout" if self._record.setup.options.lagging_apply and before.role != "leader":
                if any(entry.configuration for entry in log[self._applied[event.server] : before.commit]):
                    yield "timeout with an unapplied membership change"

    def _delivery_kinds(self, executed: Executed) -> Iterator[str]:
        event, message = executed.event, executed.message
        assert message is not None
        if executed.is_duplicate:
            yield "duplicate message"
        elif (event.source, event.position) < self._last_arrived.get((event.sender, event.server), (0, 0)):
            yield "reordered message"
        if 0 < message.term < executed.before.term:  # a forwarded request may have term 0
            yield "message of an older term"
        if type(message) is InstallSnapshot:
            yield "snapshot message"
        if event.hears_leader:
            yield "vote request during a leader's lease"

    def _read_kinds(self, executed: Executed) -> Iterator[str]:
        server, state = executed.event.server, executed.before
        members = state.configuration or self._record.configurations(self._logs[server])[-1]
        # With a lease, only the liveness test reads after a pause.
        if self._has_resumed and "lease_free_reads" in self._record.support.can:
            yield "read after a pause"
        if state.role == "leader":
            yield "read at a deposed leader" if state.term < self._last_leader_term else "read at a leader"
        elif server in members.learners:
            yield "read at a learner"
        elif state.role == "follower":
            yield "read at a follower"


def change_kinds(event: ClusterEvent, configurations: Sequence[TraceConfiguration]) -> Iterator[str]:
    """Classify a membership change that a leader is asked for, given all configurations in the leader's log."""
    current = configurations[-1]
    for member, target in requested_memberships(event).items():
        if current.is_voter(member):
            if target != "voter":
                whom = "the leader" if member == event.server else "a voter"
                yield f"{'demotion' if target == 'learner' else 'removal'} of {whom}"
        elif member in current.learners:
            if target != "learner":
                yield f"{'promotion' if target == 'voter' else 'removal'} of a learner"
        elif target != "removed":
            was_member = any(old.is_voter(member) or member in old.learners for old in configurations)
            yield "return of a removed server" if was_member else f"addition of a {target}"


def find_unseen_inputs(
    counts: InputCounts, capabilities: Capabilities, unsupported: Mapping[str, str]
) -> Iterator[UnseenInput]:
    """Yield each kind of input that was never sent or never accepted. `unsupported` maps requests to reasons."""
    options = {f"{name}={value}": () for name, values in capabilities.options.items() for value in values}
    has_single_changes = "change" in capabilities.can and "change" not in unsupported
    change = "change_voters" if "change_voters" in capabilities.can and not has_single_changes else "change"
    for kind, wanted in {**INPUT_KINDS, **options}.items():
        needs = [change if name == ANY_CHANGE else name for name in wanted]
        if counts[kind, True]:
            continue
        if counts[kind, False]:
            yield UnseenInput(kind, "always refused", "requested, but never appended")
        elif lacking := [name for name in needs if name not in capabilities.can | BASIC_REQUESTS]:
            yield UnseenInput(kind, "not declared", f'capability "{lacking[0]}"')
        elif refused := [do for do in needs if do in unsupported]:
            yield UnseenInput(kind, "unsupported", unsupported[refused[0]])
        elif capabilities.network in NETWORKS_WITHOUT.get(kind, ()):
            yield UnseenInput(kind, "not declared", f"the network is {capabilities.network}")
        else:
            yield UnseenInput(kind, "not drawn")
    if not options:
        yield UnseenInput("library options, such as tiny limits", "not declared", 'field "options"')
