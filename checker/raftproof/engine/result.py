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
    """For DUPLICATING, envelopes. For UNORDERED, (envelope, count). For FIFO, ((to, sender), messages in order) of each
    queue that is not empty."""

    ghost: Value
    """The state of the constraint; None without one."""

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
        """The message that is delivered or lost, None for an input."""
        return Envelope(self.pid, self.input.sender, self.input.message) if isinstance(self.input, Deliver) else None


@dataclass(frozen=True)
class Counterexample:
    """A behaviour that violates a property."""

    violated: str
    """The name of the property."""

    states: tuple[GlobalState, ...]
    """The initial state, and the state after each event. There is none after a step that raised."""

    events: tuple[Event, ...]
    steps: tuple[Step | None, ...]
    """The step of each event; None for a loss, or if the process raised."""

    error: str | None = None
    """The exception of the last step, as "ValueError: its text"."""

    explanation: str | None = None
    """The property's own explanation of the violation, if it has one."""

    loop_start: int | None = None
    """A violation of liveness is a lasso: `events[loop_start:]` repeat forever. Without any, the last state stays."""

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
    """For a `sometimes` property that holds: the depth at which the search met it."""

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
    """The engine that decided: a `Mode`, or "tour"."""

    complete: bool
    """Whether every reachable state was visited."""

    limit: Limit | None
    """The limit that ended the search."""

    states: int
    """Distinct global states in modes "reference" and "bfs" (with symmetry: up to permutation), kept ones in mode
    "subsumption", abstract ones in mode "abstraction"."""

    all_states: int | None
    """States including permutations, as any exact checker without symmetry counts them. None in modes "subsumption" and
    "abstraction"."""

    transitions: int
    """Enabled inputs, deliveries and losses of all expanded states, without those that change nothing."""

    depth: int
    """The greatest distance from the initial state; after a violation, the length of the counterexample. Mode
    "subsumption" does not count steps that only send."""

    local_states: int
    """Distinct process states."""

    local_transitions: int
    """Distinct pairs of a process state and an input that were executed."""

    local_vectors: int | None
    """Distinct vectors of local states and ghost, including permutations. The same in every mode, but None in
    mode "abstraction"."""

    seconds: float
    peak_memory: int
    """The memory of the Python process, in bytes; 0 on a system that cannot measure it."""

    symmetry: bool
    """Whether symmetry was used."""

    loses_messages: bool
    """Whether the network may lose messages. If so, a `recoverable` goal is reachable from every state even if all
    messages are lost there."""

    properties: tuple[PropertyResult, ...]
    counterexample: Counterexample | None
    bounds: dict[str, Any] = field(default_factory=dict)
    """The model's own limits, as given to `check`."""

    deviation: Counterexample | None = None
    """For a model with a specification: a behaviour that leaves it, if no `counterexample` was found."""

    stuck: int | None = None
    """Visited states in which no process can do anything. None in mode "abstraction", or if not `complete`."""

    warning: str | None = None
    """A likely mistake in the model."""

    is_inert: bool = False
    """Whether no event changes the initial state. The verdict is then "vacuous"."""

    fairness: str = ""
    """What liveness assumes, in words."""

    cases: int = 1
    """Parts that were explored separately. With several, the numbers of states and transitions are sums, in which
    shared ones count repeatedly, and `peak_memory` is that of the largest."""

    fingerprints: bytes = field(default=b"", repr=False)
    """On request: a hash and the number of permutations of each vector, 8 bytes each. They serve to count
    `local_vectors` over cases; no verdict depends on them."""

    covered: Covered = field(default=frozenset(), repr=False)
    """On request: the coverage of a complete exploration."""

    unused: tuple[Unused, ...] | None = None
    """The inputs and messages without any effect. None if not `complete`, or without `System.audit`."""

    has_tour: bool = False
    """Whether a part of the search followed a tour, instead of all behaviours."""

    by_rounds: bool = False
    """Whether the result comes from a search that used `System.clock`."""

    clock_failure: str | None = None
    """Why the search with the clock gave up, so that another search had to decide."""

    counts: dict[str, int] = field(default_factory=dict)
    """Statistics of a property that makes searches of its own. They are summed over cases."""

    @property
    def arcs(self) -> frozenset[Arc]:
        """The code of the model that a complete exploration has executed, if that was measured."""
        return frozenset(each for each in self.covered if not isinstance(each, str))

    def has_reached(self, kind: LimitKind) -> bool:
        """Return whether a limit of this kind has ended the search."""
        return self.limit is not None and self.limit.kind is kind


class VerificationError(AssertionError):
    """Raised by `assert_holds` if the verdict is not "holds"; the text includes the statistics."""
