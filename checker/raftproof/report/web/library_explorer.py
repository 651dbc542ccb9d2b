"""The explorer for another Raft library. Each click executes a real step through the library's adapter."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Any

from raftproof.adapter.explore.audit import audit, replay_new_state
from raftproof.adapter.explore.library import Library, UnsoundHashError
from raftproof.adapter.explore.process import (
    CLIENT_REQUESTS,
    EndlessStateError,
    LibraryMessage,
    LibraryNode,
    LibrarySteps,
    ModelInput,
)
from raftproof.adapter.explore.system import library_properties, library_system, of_library
from raftproof.adapter.findings.saved import SavedSchedule
from raftproof.adapter.protocol import (
    BEGIN,
    Adapter,
    AdapterError,
    ClusterEvent,
    ClusterOptions,
    ClusterSetup,
    begin_run,
)
from raftproof.engine import Event
from raftproof.engine.protocol import SearchAborted
from raftproof.errors import UsageError
from raftproof.model import Envelope, Property, Step
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.trace.guards import GUARDS
from raftproof.raft import Bounds
from raftproof.raft.process import CrashWithin
from raftproof.report.narration.library import LibraryNarrator
from raftproof.report.web.addresses import Cursor
from raftproof.report.web.page import Page
from raftproof.report.web.raft_explorer import LEADER_GOALS, ClusterExplorer
from raftproof.wording import counted

Sent = dict[tuple[int, int, bool], list[Envelope]]
"""The messages of a schedule in their order, by their event, their receiver, and whether that one hears a leader."""


class ScheduleSteps(LibrarySteps):
    """Also offers the inputs of a schedule that explorations never choose, such as `apply` and demotions."""

    def __init__(self, library: Library, bounds: Bounds, schedule: SavedSchedule) -> None:
        super().__init__(library, bounds, allow=GUARDS)
        self._is_lagging = schedule.options.lagging_apply
        self._requests = [
            ClusterEvent(0, event.do, "", member=event.member, to=event.to, add=event.add, remove=event.remove)
            for event in schedule.events
            if event.do in ("change", "change_voters", "transfer")
        ]

    def inputs(self, node: LibraryNode) -> Iterator[ModelInput]:
        yield from dict.fromkeys([*super().inputs(node), *self._requests])
        view = node.state.view.node
        if self._is_lagging and len(view.applied) < view.server.commit_index:
            yield ClusterEvent(0, "apply", "")


class LibraryExplorer(ClusterExplorer):
    """The cluster of a running adapter, within some bounds; `in_words` describes them. Raises AdapterError.

    With a `schedule`, the cluster gets the schedule's seed, modes and library options.
    """

    def __init__(self, adapter: Adapter, bounds: Bounds, in_words: str, schedule: SavedSchedule | None = None) -> None:
        setup = ClusterSetup(options=ClusterOptions(bounds.pre_vote, bounds.batch))
        setup = schedule.schedule.setup if schedule else setup.resized(bounds.servers, bounds.spares)
        begun = begin_run(adapter, setup)
        self.title = f"Explore {begun.implementation}"
        self._library = Library(adapter, begun, setup.servers)
        self._library.on_new_state = partial(replay_new_state, self._library)
        library = self._library
        steps = ScheduleSteps(library, bounds, schedule) if schedule else LibrarySteps(library, bounds, allow=GUARDS)
        properties = library_properties(bounds)
        subject = ", ".join([str(begun.implementation), *(setup.options.describe() if schedule else ())])
        narrator = LibraryNarrator(steps, properties, f"{subject}. Bounds: {in_words}.", setup.options.lagging_apply)
        with plain_errors():
            super().__init__(replace(library_system(steps), permute=None), properties, narrator)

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
        return f" This assumes that equal hashes have equal futures; {audited} were audited."

    def address_of_schedule(self, schedule: SavedSchedule) -> str:
        """Return the behaviour with the events of a schedule. Raises UsageError if the library cannot follow them."""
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
            fitting = [each.event for each in cursor.options().values() if is_input(each.event, pid, event)]
        if not fitting:
            raise UsageError(f"the model cannot follow event {event.number} of the schedule: leave out --adapter")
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
    """Return bounds that allow the events of a schedule, and one more term, write and crash."""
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
    """Turn the exceptions that end a search into an AdapterError."""
    try:
        try:
            yield
        except SearchAborted as aborted:
            raise aborted.__cause__ or aborted from None
    except UnsoundHashError as unsound:
        raise AdapterError(" ".join([f"{unsound.summary}.", *unsound.lines])) from unsound
    except (InconclusiveError, EndlessStateError) as error:
        raise AdapterError(str(error)) from error
