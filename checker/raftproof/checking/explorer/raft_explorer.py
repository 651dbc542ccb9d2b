"""The explorer of our Raft: its limits, the Play button, and conditions like "s1 is leader"."""

import re
from collections import Counter
from collections.abc import Collection
from dataclasses import replace
from typing import Any, Literal, cast

from raftimpl.core import types as core
from raftimpl.description import STANDARD, Description
from raftproof.checking.engine import GlobalState
from raftproof.checking.engine.semantics import LocalMove
from raftproof.checking.explorer.limits import ExplorerLimits
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.explorer.url_replay import Cursor, SteppingSemantics
from raftproof.checking.raft import Bounds, raft_properties, raft_system
from raftproof.checking.raft.interchangeable import interchangeable_servers, with_groups
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES
from raftproof.checking.raft.omissions import bounds_of, fitted
from raftproof.checking.raft.process import Crash, CrashWithin, ModelNode
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.property_views import leadership
from raftproof.checking.raft.state_machine import command
from raftproof.checking.raft.system import BoundsConstraint, HistoryVariables
from raftproof.checking.report.behaviour import ExecutedEvent
from raftproof.checking.report.raft_model_narrator import RaftNarrator, footer_of, values_of
from raftproof.common.errors import UsageError
from raftproof.model import Network, Property, System, Value, always
from raftproof.model.properties import RAISED
from raftproof.narration.records import NarratedStep, ShownState

TWO_LEADERS = "two leaders in one term"

PHRASES = {
    r"(?:the )?log of (s?\d+) is longer than (?:that of )?(s?\d+)(?:['\u2019]s)?": r"\1.last > \2.last",
    r"(?:the )?log of (s?\d+) is shorter than (?:that of )?(s?\d+)(?:['\u2019]s)?": r"\1.last < \2.last",
    r"(s?\d+) is (?:an? |the )?([\w-]+)": r"\1.role == \2",
    r"(s?\d+) is in term (\d+)": r"\1.term == \2",
    r"(s?\d+) votes for (s?\d+)": r"\1.vote == \2",
    r"(s?\d+) commits entry (\d+)": r"\1.commit >= \2",
    r"two leaders": TWO_LEADERS,
}
"""Maps each phrase that the user may type as a condition to a comparison, or to the full name of a condition."""

# `leadership` is None, or begins with the term that a server leads.
LEADER_GOALS = (
    always(TWO_LEADERS, lambda a, b: not (a and b and a[0] == b[0]), "pair", view=leadership),
    always("an old leader beside a new one", lambda a, b: not (a and b and a[0] < b[0]), "pair", view=leadership),
)

MESSAGES_PER_SERVER = 15
"""The number of recent messages per server that the explorer keeps on a duplicating network."""

InputKind = Literal["timeout", "write", "heartbeat", "crash", "other"]

INPUT_KINDS: dict[type, InputKind] = {
    core.ElectionTimeout: "timeout",
    core.HeartbeatTimeout: "heartbeat",
    Crash: "crash",
    CrashWithin: "crash",
}

PLAY_WEIGHTS = {
    "delivery": 12.0,
    "idle delivery": 3.0,
    "write": 1.0,
    "heartbeat": 0.4,
    "timeout": 0.5,
    "other": 0.2,
    "loss": 0.1,
    "crash": 0.02,
    "needless timeout": 0.01,
    "duplicate": 0.01,
}
"""The weight of each kind of step in the page's random Play mode. Messages outpace timers, and faults are rare."""

FAULTS = ("crash", "loss", "duplicate")
"""The kinds of step that are faults. The page's random Play mode stops if only these are left."""


class RaftSemantics(SteppingSemantics):
    """Gives each write and read the next free number, so that a server need not list infinitely many requests."""

    def __init__(self, system: System) -> None:
        super().__init__(system)
        if system.network is Network.DUPLICATING:
            self.max_messages = MESSAGES_PER_SERVER * len(system.processes)

    def actual_input(self, input: Value, ghost: Any) -> Value:
        """Return a write or a read with the next free number, and any other input unchanged."""
        if is_write(input):
            return core.ClientRequest(command(ghost.writes + 1))
        return core.ReadRequest(len(ghost.reads) + 1) if isinstance(input, core.ReadRequest) else input

    def move(self, pid: int, before: Value, input: Value, ghost: Value) -> LocalMove | None:
        return super().move(pid, before, self.actual_input(input, ghost), ghost)


class RaftExplorer(Explorer):
    """A cluster of our own servers.

    Args:
        bounds: The cluster, and the bounds from which a search starts.
        design: The rules that the servers run.
        focus: The property to report first.
        named: The bounds that also apply while stepping, because the user asked for them.
    """

    title = "Explore a cluster"

    def __init__(
        self, bounds: Bounds, design: Description = STANDARD, focus: str | None = None, named: Collection[str] = ()
    ) -> None:
        self._design = design
        bounds = fitted(bounds, self._design)
        limits = ExplorerLimits(bounds, named)
        properties = [checked for checked in raft_properties(bounds, self._design) if checked.name != focus]
        narrator_footer = footer_of(limits.for_display(), design)
        if focus and focus != RAISED:
            properties.insert(0, property_named(focus, bounds, self._design))
        if focus in CONTINUING_PROPERTIES:
            properties[0] = only_within(bounds, properties[0])
            narrator_footer += f" {focus} is checked only within the bounds of the file: {bounds.in_brief()}."
        narrator = RaftNarrator(bounds, design, properties, bounds_containing=self._bounds_containing)
        narrator.footer = narrator_footer
        system = raft_system(limits.for_inputs(), self._design)
        system = replace(system, constraint=BoundsConstraint(limits.for_constraint()))
        super().__init__(system, properties, narrator)
        self._limits = limits
        self._rules = bounds.raft(self._design)

    def semantics_of(self, system: System) -> RaftSemantics:
        return RaftSemantics(system)

    def goals(self) -> dict[str, Property]:
        return {goal.name: goal for goal in LEADER_GOALS} | super().goals()

    def describe_stepping(self) -> str:
        kept = self.semantics.max_messages
        losses = f"The network loses a message once {kept} newer messages have been sent." if kept else ""
        return f"{losses} {self._limits.describe_optional(bounds_of(self._design.omits))}".strip()

    def choices(self, cursor: Cursor) -> tuple[dict[str, ExecutedEvent], list[str]]:
        options = {}
        exceeded: set[str] = set()
        for id, option in cursor.options().items():
            if forbidding := self._exceeded_by(option):
                exceeded |= forbidding
            else:
                options[id] = option
        notices = [self._limits.explain(exceeded)] if exceeded else []
        for name, node in zip(self.names, cursor.behaviour.state.processes, strict=True):
            if cast(ModelNode, node).held is not None:
                notices.append(f"{name} is paused, so it receives and sends nothing until it resumes.")
        if any(cursor.outage) and not self._has_quorum(cursor):
            notices.append(
                f"No quorum is left, because {cursor.outage.describe(self.names)}. The cluster cannot elect a leader "
                "or commit new writes until you bring a server back up or restore a link."
            )
        return options, notices

    def _exceeded_by(self, option: ExecutedEvent) -> set[str]:
        pid, input, _ = option.event
        before = server_of(option.before.processes[pid])
        term = server_of(option.after.processes[pid]).current_term
        if kind_of(input) == "timeout":  # with PreVote, the timeout itself does not raise the term yet
            term = before.current_term + 1
        started = term if term > before.current_term else 0
        return self._limits.exceeded(started, history_of(option.before), history_of(option.after))

    def _has_quorum(self, cursor: Cursor) -> bool:
        servers = [server_of(node) for node in cursor.behaviour.state.processes]
        for server in servers:
            reachable = [other.id for other in servers if cursor.outage.connects(server.id, other.id)]
            if self._rules.is_quorum(server, reachable):
                return True
        return False

    def play_weights(
        self, cursor: Cursor, options: dict[str, ExecutedEvent], steps: dict[str, NarratedStep]
    ) -> dict[str, float]:
        kinds = {id: self._play_kind(cursor, option, steps[id]) for id, option in options.items()}
        if all(kind in FAULTS for kind in kinds.values()):
            return {}
        # The variants of an input, such as a compaction up to each index, share their weight.
        variants = Counter((steps[id].lane, kind) for id, kind in kinds.items() if steps[id].message is None)
        return {id: PLAY_WEIGHTS[kind] / max(1, variants[steps[id].lane, kind]) for id, kind in kinds.items()}

    def _play_kind(self, cursor: Cursor, option: ExecutedEvent, step: NarratedStep) -> str:
        if option.event.lost:
            return "loss"
        if step.message is not None:
            if not cursor.behaviour.is_in_flight(step.message):
                return "duplicate"
            return "idle delivery" if step.is_minor else "delivery"
        kind = kind_of(option.event.input)
        return "needless timeout" if kind == "timeout" and self._hears_leader(cursor, step.lane) else kind

    def _hears_leader(self, cursor: Cursor, pid: int) -> bool:
        """Return whether a leader's heartbeats would reset the election timer of a server."""
        servers = [server_of(node) for node in cursor.behaviour.state.processes]
        leaders = [server for server in servers if server.role is core.Role.LEADER]
        return any(
            leader.current_term >= servers[pid].current_term and cursor.outage.connects(leader.id, pid)
            for leader in leaders
        )

    def search_space(self, cursor: Cursor) -> tuple[System, str]:
        bounds = self._search_bounds(cursor.behaviour.state)
        system = raft_system(bounds, self._design)
        if self._design.is_user_defined and bounds.is_symmetric and not cursor.ids:  # only the start is symmetric
            system = replace(with_groups(system, interchangeable_servers(bounds, self._design)), audit=True)
        return system, bounds.in_words()

    def _search_bounds(self, state: GlobalState) -> Bounds:
        term = max(server_of(node).current_term for node in state.processes)
        return self._limits.for_search(term, history_of(state))

    def _bounds_containing(self, state: GlobalState) -> Bounds:
        return replace(self._search_bounds(state), candidates={}, cut=())  # these do not apply while stepping

    def suggestions(self) -> list[str]:
        first, *others = self.names
        second = others[0] if others else first
        examples = [f"{first} is leader and {second}.commit >= 1", f"log of {second} is longer than {first}'s"]
        return [*examples, *super().suggestions()]

    def explain_unreached(self, goal: str) -> str:
        if not self._design.is_standard or not (goal == TWO_LEADERS or goal.endswith(" is violated")):
            return ""
        return f" A correct Raft never reaches “{goal}”. To explore a faulty one, start the explorer with --mutant."

    def comparison(self, phrase: str) -> str:
        for pattern, template in PHRASES.items():
            match = re.fullmatch(pattern, phrase.lower())
            if match:
                return match.expand(template)
        return phrase

    def check_value(self, field: str, value: Any) -> None:
        known = self.narrator.values(self.semantics.initial().processes[0])
        if field not in known:
            raise UsageError(f"unknown field {field!r}: expected {', '.join(known)}")
        if value is None or field not in values_of(ShownState("", 0)):  # an own field may have any type
            return
        words = {"role": [role.value for role in core.Role], "vote": [*self.names, "None"]}.get(field)
        if words and str(value) not in words:
            raise UsageError(f"invalid {field} {value!r}: expected {', '.join(words)}")
        if not words and not isinstance(value, int):
            raise UsageError(f"invalid {field} {value!r}: expected a number")


def server_of(node: Any) -> core.ServerState:
    return cast(ModelNode, node).server


def kind_of(input: Any) -> InputKind:
    """Classify an input for Play and for the limit on terms."""
    return "write" if is_write(input) else INPUT_KINDS.get(type(input), "other")


def is_write(input: Any) -> bool:
    return isinstance(input, core.ClientRequest) and input.change is None


def only_within(bounds: Bounds, liveness: Property) -> Property:
    """Return a liveness property that skips states beyond its bounds, where its runs would lack terms and writes."""

    def holds(nodes: tuple[ModelNode, ...], history: HistoryVariables) -> bool:
        is_beyond = history.writes > bounds.writes or any(node.server.current_term > bounds.terms for node in nodes)
        return is_beyond or liveness.predicate(nodes, history)

    return replace(liveness, function=holds, explain=liveness.explanation, view=None, ghost_view=None)


def history_of(state: GlobalState) -> HistoryVariables:
    return cast(HistoryVariables, state.ghost)
