"""Results of an exploration."""

from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from raftproof.budget import Limit, LimitKind
from raftproof.model import Deliver, Envelope, PropertyKind, Step, Value
from raftproof.verdict import Verdict

Arc = tuple[str, int, int]
"""A move from one line of source code to another: the module and the two line numbers."""

Covered = frozenset[Arc | str]
"""The coverage of an exploration: the executed arcs, and the names of the situations that it has reached."""


class GlobalState(NamedTuple):
    """The state of a whole system."""

    processes: tuple[Value, ...]
    """The state of each process, by pid."""

    network: frozenset[Any]
    """The messages in flight: envelopes on a DUPLICATING network, (envelope, count) pairs on an UNORDERED network, and
    a ((to, sender), messages in order) pair for each non-empty queue on a FIFO network."""

    ghost: Value
    """The constraint's history variables, or None if the system has no constraint."""

    @property
    def vector(self) -> tuple[tuple[Value, ...], Value]:
        """The process states and the ghost: all that a property can read."""
        return self.processes, self.ghost


class Event(NamedTuple):
    """One step of a behaviour: process `pid` takes `input`.

    With `lost` set, the network lost the message of `input` (a Deliver), and no process moved.
    """

    pid: int
    input: Value | Deliver
    lost: bool = False

    @staticmethod
    def delivery(envelope: Envelope, lost: bool = False) -> "Event":
        """Return the event that delivers a message, or loses it."""
        return Event(envelope.to, Deliver(envelope.sender, envelope.message), lost)

    @property
    def envelope(self) -> Envelope | None:
        """The message that this event delivers or loses, or None for any other input."""
        return Envelope(self.pid, self.input.sender, self.input.message) if isinstance(self.input, Deliver) else None


@dataclass(frozen=True)
class Counterexample:
    """A behaviour that violates a property."""

    violated: str
    """The name of the violated property."""

    states: tuple[GlobalState, ...]
    """The initial state, followed by the state after each event. A step that raised an exception adds no state."""

    events: tuple[Event, ...]
    steps: tuple[Step | None, ...]
    """The Step that each event produced, or None if a message was lost or the process raised an exception."""

    error: str | None = None
    """The exception raised by the last step, if any, in the form "ValueError: message"."""

    explanation: str | None = None
    """The property's own explanation of the violation, if it has one."""

    loop_start: int | None = None
    """For a liveness violation, the index at which the cycle starts: `events[loop_start:]` repeat forever. If that
    slice is empty, the system stays in the last state."""

    error_location: str | None = field(default=None, compare=False)
    """Where the exception was raised, as "file:line"."""

    @property
    def length(self) -> int:
        """Number of events."""
        return len(self.events)


@dataclass(frozen=True)
class PropertyResult:
    """The result for one property."""

    name: str
    kind: PropertyKind
    verdict: Literal["holds", "violated", "missing", "inconclusive", "deviates"]
    """A `sometimes` property holds if it has a witness, and is "missing" if a complete search has found none."""

    source: str = ""
    witness_depth: int | None = None
    """For a `sometimes` property that holds, the depth at which the search found a witness."""

    goal_scope: str | None = None
    """For a goal that one process or pair can reach alone: "some process" or "some pair"."""


@dataclass(frozen=True, order=True)
class Unused:
    """A kind of input or message that never had an effect on any process of the class named `process`."""

    process: str
    role: Literal["input", "message"]
    name: str


@dataclass(frozen=True)
class Result:
    """The verdict of an exploration, and its statistics."""

    verdict: Verdict
    mode: str
    """The engine that reached the verdict: a `Mode`, or "tour"."""

    complete: bool
    """Whether every reachable state was visited."""

    limit: Limit | None
    """The limit that ended the search."""

    states: int
    """The number of states explored. Modes "reference" and "bfs" count distinct global states (up to permutation, if
    symmetry is used), "subsumption" counts the states that it kept, and "abstraction" counts abstract states."""

    all_states: int | None
    """The number of states including permutations, as an exact checker without symmetry reduction would count them.
    None in modes "subsumption" and "abstraction"."""

    transitions: int
    """The number of enabled inputs, deliveries and losses in all expanded states, excluding no-ops."""

    depth: int
    """The greatest distance from the initial state; after a violation, the length of the counterexample. Mode
    "subsumption" does not count steps that only send."""

    local_states: int
    """The number of distinct process states."""

    local_transitions: int
    """The number of distinct (process state, input) pairs that were executed."""

    local_vectors: int | None
    """The number of distinct combinations of process states and ghost, including permutations. All modes report the
    same number, except "abstraction", which reports None."""

    seconds: float
    peak_memory: int
    """The peak memory use of the Python process in bytes, or 0 if the platform cannot measure it."""

    symmetry: bool
    """Whether symmetry was used."""

    loses_messages: bool
    """Whether the network may lose messages. If so, a `recoverable` goal is reachable from every state even if all
    messages are lost there."""

    properties: tuple[PropertyResult, ...]
    counterexample: Counterexample | None
    bounds: dict[str, Any] = field(default_factory=dict)
    """The description of the model's bounds that was passed to `check`."""

    deviation: Counterexample | None = None
    """A behaviour that deviates from the model's specification, if it has one and no `counterexample` was found."""

    stuck: int | None = None
    """The number of visited states in which no process can act, excluding those that are `cut_off`. None if the
    search is not `complete` or cannot count them, as in mode "abstraction"."""

    warning: str | None = None
    """A description of a likely mistake in the model, or None."""

    is_inert: bool = False
    """Whether no event changes the initial state. The verdict is then "vacuous"."""

    fairness: str = ""
    """A description of the fairness that liveness properties assume."""

    state_constraint: str | None = None
    """The name of the model's state constraint (for a lambda, "at file:line"), or None if the model has none."""

    cut_off: int | None = None
    """The number of states that violate the state constraint, and whose successors were therefore not explored. Unlike
    in TLC, `states` includes them. None if the model has no state constraint, or if the search is not `complete`."""

    cases: int = 1
    """The number of cases that were explored separately. If there are several, the state and transition counts are
    sums, so anything shared between cases is counted more than once, and `peak_memory` is the highest of any case."""

    fingerprints: bytes = field(default=b"", repr=False)
    """If requested, each local vector's hash and number of permutations, 8 bytes each. They are used to count
    `local_vectors` across cases; no verdict depends on them."""

    covered: Covered = field(default=frozenset(), repr=False)
    """The coverage of a complete exploration, if it was requested."""

    unused: tuple[Unused, ...] | None = None
    """The inputs and messages that never had an effect. None if the search is incomplete or `System.audit` is off."""

    has_tour: bool = False
    """Whether part of the search checked only a *tour*: one long fixed run, and each single step that leaves it."""

    by_rounds: bool = False
    """Whether the result comes from a search that used `System.clock`."""

    clock_failure: str | None = None
    """Why the search that used `System.clock` gave up and fell back to another search, if it did."""

    counts: dict[str, int] = field(default_factory=dict)
    """Statistics from properties that run their own searches, summed over all cases."""

    @property
    def arcs(self) -> frozenset[Arc]:
        """The line-to-line jumps in the model's code that a complete exploration executed, if coverage was measured."""
        return frozenset(each for each in self.covered if not isinstance(each, str))

    def has_reached(self, kind: LimitKind) -> bool:
        """Return whether the search was stopped by a limit of this kind."""
        return self.limit is not None and self.limit.kind is kind


class VerificationError(AssertionError):
    """Raised by `assert_holds` if the verdict is not "holds"; the text includes the statistics."""
