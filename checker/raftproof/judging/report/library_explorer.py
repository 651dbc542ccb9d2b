"""Lets a user step through a Raft library in the browser. Each click runs the library's real code via its adapter."""

from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from copy import copy
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Any, cast

from msgspec import structs

from raftimpl.core import types as core
from raftproof.checking.engine import Event
from raftproof.checking.engine.interface import SearchAborted
from raftproof.checking.explorer.cluster_explorer import LEADER_GOALS, ClusterExplorer, ClusterSemantics, InputKind
from raftproof.checking.explorer.limits import ExplorerLimits
from raftproof.checking.explorer.url_replay import Cursor
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.process import CrashWithin
from raftproof.common.errors import UsageError
from raftproof.common.wording import counted
from raftproof.judging.adapter.capabilities import capabilities_of
from raftproof.judging.adapter.model_checking.hash_audit import audit, replay_new_state
from raftproof.judging.adapter.model_checking.library_states import Library, UnsoundHashError
from raftproof.judging.adapter.model_checking.process import (
    CLIENT_REQUESTS,
    FIRST_WRITES,
    EndlessStateError,
    LibraryMessage,
    LibraryNode,
    LibrarySteps,
    ModelInput,
)
from raftproof.judging.adapter.model_checking.supported_features import in_words, require_capable
from raftproof.judging.adapter.model_checking.system import (
    LibraryConstraint,
    library_properties,
    library_system,
    node_of,
    of_library,
)
from raftproof.judging.adapter.protocol import (
    BEGIN,
    Adapter,
    AdapterError,
    ClusterEvent,
    ClusterOptions,
    ClusterSetup,
    begin_run,
)
from raftproof.judging.adapter.reproductions.saved_schedules import SavedSchedule
from raftproof.judging.report.narrators.library import LibraryNarrator
from raftproof.judging.trace.guards import GUARDS
from raftproof.model import Deferral, Envelope, Property, Step, System, Value
from raftproof.narration.html_page import Page
from raftproof.oracle.errors import InconclusiveError

Sent = dict[tuple[int, int, bool], list[Envelope]]
"""The messages sent so far while following a schedule.

The key consists of the event that sent them, their receiver, and their flag `hears_leader`.
"""

INPUT_KINDS: dict[str, InputKind] = {
    "timeout": "timeout",
    "propose": "write",
    "heartbeat": "heartbeat",
    "crash": "crash",
}


class ExplorerSteps(LibrarySteps):
    """Lists and executes the inputs that a user can give to a library's server in the browser, such as a timeout.

    These are the model checker's inputs, plus any others that are needed to replay a saved run.
    """

    def __init__(self, library: Library, bounds: Bounds, schedule: SavedSchedule | None) -> None:
        super().__init__(library, bounds, allow=GUARDS)
        self._is_searching = False
        self._is_lagging = schedule is not None and schedule.options.lagging_apply
        self._requests = [
            ClusterEvent(0, event.do, "", member=event.member, to=event.to, add=event.add, remove=event.remove)
            for event in (schedule.events if schedule else ())
            if event.do in ("change", "change_voters", "transfer")
        ]

    def inputs(self, node: LibraryNode) -> Iterator[ModelInput]:
        yield from dict.fromkeys([*super().inputs(node), *self._requests])
        view = node.state.view.node
        if self._is_lagging and len(view.applied) < view.server.commit_index:
            yield ClusterEvent(0, "apply", "")

    def within(self, bounds: Bounds) -> "ExplorerSteps":
        """Return a copy with other `bounds` (limits on terms, writes and so on), for a model-checking search.

        The copy is shallow, because states and messages are compared by identity and must stay the same objects.
        """
        steps = copy(self)
        steps.bounds = bounds
        steps._is_searching = True
        return steps

    def step(self, node: LibraryNode, input: ModelInput) -> Step | Deferral:
        step = super().step(node, input)
        if isinstance(step, Step) and not self._is_searching:
            # Hidden steps threaten only a search, which they could make endless. The user may take any number.
            cast(LibraryNode, step.state).hash_only_steps = 0
        return step


class LibrarySemantics(ClusterSemantics):
    """Gives each client request in the explorer the next free number, so that requests can be told apart.

    If a library's new leader appends no no-op entry, we send it a write instead. Such a write has a reserved number,
    and is not renumbered.
    """

    def actual_input(self, input: Value, ghost: Any) -> Value:
        if isinstance(input, ClusterEvent) and input.do in CLIENT_REQUESTS and input.number < FIRST_WRITES:
            return structs.replace(input, number=1 + (ghost.writes if input.do == "propose" else len(ghost.reads)))
        return input


class LibraryExplorer(ClusterExplorer):
    """Lets a user step through a cluster of a library's servers in the browser.

    Args:
        adapter: The library's adapter.
        bounds: The cluster, and the bounds from which a search starts.
        schedule: If given, the cluster gets the schedule's seed, modes and library options.
        named: The bounds that also apply while stepping, because the user asked for them.

    Raises:
        UsageError: The adapter lacks a capability that the bounds need.
        AdapterError: The adapter fails.
    """

    def __init__(
        self, adapter: Adapter, bounds: Bounds, schedule: SavedSchedule | None = None, named: Collection[str] = ()
    ) -> None:
        self._capabilities = capabilities_of(adapter)
        require_capable(self._capabilities, bounds)
        setup = ClusterSetup(options=ClusterOptions(bounds.pre_vote, bounds.batch))
        setup = schedule.schedule.setup if schedule else setup.resized(bounds.servers, bounds.spares)
        begun = begin_run(adapter, setup)
        self.title = f"Explore {begun.implementation}"
        self._library = Library(adapter, begun, setup.servers)
        self._library.on_new_state = partial(replay_new_state, self._library)
        limits = ExplorerLimits(bounds, named)
        self._steps = ExplorerSteps(self._library, limits.for_inputs(), schedule)
        properties = library_properties(bounds)
        subject = ", ".join([str(begun.implementation), *(setup.options.describe() if schedule else ())])
        footer = f"{subject}. Bounds: {self.describe_bounds(limits.for_display())}."
        narrator = LibraryNarrator(self._steps, properties, footer, setup.options.lagging_apply)
        constraint = LibraryConstraint(self._steps.within(limits.for_constraint()))
        with plain_errors():
            system = replace(library_system(self._steps), permute=None, constraint=constraint)
            super().__init__(system, properties, narrator, limits, bounds.raft())

    def semantics_of(self, system: System) -> LibrarySemantics:
        return LibrarySemantics(system)

    def server_of(self, node: LibraryNode) -> core.ServerState:
        return node_of(node).server

    def kind_of(self, input: ModelInput) -> InputKind:
        if isinstance(input, ClusterEvent):
            return INPUT_KINDS.get(input.do, "other")
        return "crash" if isinstance(input, CrashWithin) else "other"

    def system_within(self, bounds: Bounds) -> System:
        return replace(library_system(self._steps.within(bounds)), permute=None)

    def describe_bounds(self, bounds: Bounds) -> str:
        return in_words(bounds, self._capabilities)

    def page(self, address: str, is_live: bool = True) -> Page:
        with plain_errors():
            return super().page(address, is_live)

    def cursor(self, address: str) -> Cursor:
        with plain_errors():
            return super().cursor(address)

    def goals(self) -> dict[str, Property]:
        return {goal.name: of_library(goal) for goal in LEADER_GOALS} | super().goals()

    def assumption(self) -> str:
        with plain_errors():
            audited = counted(audit(self._library), "step")
        return f" This assumes that states with equal hashes behave alike; {audited} were audited."

    def address_of_schedule(self, schedule: SavedSchedule) -> str:
        """Replay a saved schedule, and return the address at which the explorer shows the resulting run.

        Raises UsageError if one of the schedule's events is not possible in the explorer.
        """
        cursor = self.cursor("")
        sent: Sent = {}
        for pid, step in self.semantics.first_steps:
            note_sends(sent, BEGIN, pid, step)
        with plain_errors():
            for event in schedule.events:
                if event.do != "restart":  # in the model, it is a part of the crash
                    self._take(cursor, event, sent)
        return cursor.address

    def _take(self, cursor: Cursor, event: ClusterEvent, sent: Sent) -> None:
        pid = self.names.index(event.server)
        if event.crash_after is not None:
            cursor.take_event(Event(pid, CrashWithin(event.crash_after)))
        if event.do == "deliver":
            envelopes = sent.get((event.source, pid, event.hears_leader), [])[event.position :]
            fitting = [Event.delivery(envelope) for envelope in envelopes]
        else:
            fitting = [option.event for option in cursor.options().values() if is_input(option.event, pid, event)]
        if not fitting:
            raise UsageError(f"the explorer cannot execute event {event.number}: open the schedule without --adapter")
        cursor.take_event(fitting[0])
        note_sends(sent, event.number, pid, cursor.behaviour.transitions[-1].step)


def is_input(candidate: Event, pid: int, event: ClusterEvent) -> bool:
    input = candidate.input
    content = attrgetter("do", "member", "to", "add", "remove")
    return candidate.pid == pid and isinstance(input, ClusterEvent) and content(input) == content(event)


def note_sends(sent: Sent, source: int, sender: int, step: Step | None) -> None:
    for to, message in step.sends if step else ():
        assert isinstance(message, LibraryMessage)
        sent.setdefault((source, to, message.hears_leader), []).append(Envelope(to, sender, message))


def bounds_around(schedule: SavedSchedule) -> Bounds:
    """Return model-checking limits that fit a saved schedule, with room for one more term, write and crash."""
    counts = Counter[str](event.do for event in schedule.events)
    # The bounds count each arrival of a forwarded request, and a schedule may deliver such a message repeatedly.
    forwarded = [
        (event.source, event.server, event.position) for event in schedule.events if event.message_type == "Other"
    ]
    counts.update({do: len(forwarded) - len(set(forwarded)) for do in CLIENT_REQUESTS if counts[do]})
    crash_points = sum(event.crash_after is not None for event in schedule.events)
    options: dict[str, Any] = {} if schedule.options.batch is None else {"batch": schedule.options.batch}
    return Bounds(
        servers=len(schedule.servers) - len(schedule.spares),
        spares=len(schedule.spares),
        network=schedule.network,
        pre_vote=schedule.options.pre_vote,
        terms=1 + max((step.state.term for step in schedule.trace), default=0),
        writes=1 + counts["propose"],
        crashes=1 + counts["crash"] + crash_points,
        crash_points=crash_points > 0,
        heartbeats=counts["heartbeat"],
        reads=counts["read"],
        forwarding=True,
        compactions=counts["compact"],
        transfers=counts["transfer"],
        quorum_timeouts=counts["check_quorum"],
        changes=max(counts["change"] + counts["change_voters"], int(bool(schedule.spares))),
        joint=counts["change_voters"] > 0,
        learners=any(event.to == "learner" for event in schedule.events),
        **options,
    )


@contextmanager
def plain_errors() -> Iterator[None]:
    """Convert the model checker's internal exceptions into an AdapterError, whose message is meant for the user."""
    try:
        try:
            yield
        except SearchAborted as aborted:
            raise aborted.__cause__ or aborted from None
    except UnsoundHashError as unsound:
        raise AdapterError(" ".join([f"{unsound.summary}.", *unsound.lines])) from unsound
    except (InconclusiveError, EndlessStateError) as error:
        raise AdapterError(str(error)) from error
