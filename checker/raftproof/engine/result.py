"""Results of an exploration."""

from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from raftproof.model import Deliver, Envelope, Kind, Step, Value
from raftproof.verdict import Verdict

Arc = tuple[str, int, int]
"""A move from one line of source code to another: the module and the two line numbers."""


class GlobalState(NamedTuple):
    """The state of a whole system: process states by pid, the network, the scenario's ghost.

    The network is a plain value: for DUPLICATING a frozenset of envelopes; for UNORDERED a frozenset of
    (envelope, count); for FIFO a frozenset of ((to, sender), messages in order) without empty queues.
    """

    processes: tuple[Value, ...]
    network: frozenset[Any]
    ghost: Value


class Event(NamedTuple):
    """One step of a behaviour: process `pid` takes `input`.

    With `lost` set, the network lost the message of `input` (a Deliver), and no process moved.
    """

    pid: int
    input: Value | Deliver
    lost: bool = False

    @property
    def envelope(self) -> Envelope | None:
        """The message that is delivered or lost, None for an input."""
        return Envelope(self.pid, self.input.sender, self.input.message) if isinstance(self.input, Deliver) else None


@dataclass(frozen=True)
class Counterexample:
    """A behaviour that breaks the property named `violated`.

    `states` has one item more than `events`; `steps` holds the step of each event (None for a loss). If the last step
    raised, there is no state after it, and `error` describes the exception. `explanation` is the property's own
    explanation of the violation, if it has one.

    A violation of liveness is a lasso: `events[loop_start:]` repeat forever. Without any, the last state stays.
    """

    violated: str
    states: tuple[GlobalState, ...]
    events: tuple[Event, ...]
    steps: tuple[Step | None, ...]
    error: str | None = None
    explanation: str | None = None
    loop_start: int | None = None

    @property
    def length(self) -> int:
        """Number of events."""
        return len(self.events)


@dataclass(frozen=True)
class PropertyResult:
    """Result for one property.

    verdict: "holds" (for all explored states, or with a witness for `sometimes`), "violated", "missing" (no witness),
    "inconclusive" (a limit was reached first). `goal_scope` is "some process" or "some pair" if one is enough for a
    goal.
    """

    name: str
    kind: Kind
    verdict: Literal["holds", "violated", "missing", "inconclusive"]
    source: str = ""
    witness_depth: int | None = None
    goal_scope: str | None = None


@dataclass(frozen=True, order=True)
class Unused:
    """A kind of input or message that never had an effect on any process of the class named `process`."""

    process: str
    role: Literal["input", "message"]
    name: str


@dataclass(frozen=True)
class Result:
    """The verdict of an exploration, and its figures.

    - `states`: distinct global states in modes "exact" (with symmetry: up to permutation) and "reference", kept ones in
      mode "covering", merged ones in mode "merging".
    - `all_states`: states including permutations, as any exact checker without symmetry counts them; None in modes
      "covering" and "merging".
    - `local_tuples`: distinct combinations of process states and ghost, including permutations; the same in every mode.
      None in mode "merging".
    - `complete`: whether every reachable state was visited; otherwise `limit` names the limit that was reached.
    - `transitions`: enabled inputs, deliveries and losses over all expanded states, without those that change nothing.
    - `depth`: greatest distance from the initial state. Mode "covering" does not count steps that only send. After a
      violation, the length of the counterexample.
    - `local_states`, `local_transitions`: distinct process states, and distinct (state, input) pairs executed.
    - `peak_memory`: memory of the Python process, in bytes.
    - `bounds`: the model's own limits.
    - `loses_messages`: whether the network may lose messages. If so, `recoverable` goals are reachable from every state
      even if all messages are lost there.
    - `stuck`: visited states in which no process can do anything; None in mode "merging", or if not `complete`.
    - `warning`: a likely mistake in the model.
    - `unused`: the inputs and messages without any effect; None if not `complete`, or without `System.audit`.
    - `partitions`: parts that were explored separately. With several, the numbers of states and transitions are sums,
      in which shared ones count repeatedly, and `peak_memory` is that of the largest.
    - `fingerprints`: on request, a hash and the number of permutations of each combination, 8 bytes each. They serve to
      count `local_tuples` over partitions; no verdict depends on them.
    - `arcs`: on request, the code of the model that a complete exploration has executed.
    """

    verdict: Verdict
    mode: str
    complete: bool
    limit: str | None
    states: int
    all_states: int | None
    transitions: int
    depth: int
    local_states: int
    local_transitions: int
    local_tuples: int | None
    seconds: float
    peak_memory: int
    symmetry: bool
    loses_messages: bool
    properties: tuple[PropertyResult, ...]
    counterexample: Counterexample | None
    bounds: dict[str, Any] = field(default_factory=dict)
    stuck: int | None = None
    warning: str | None = None
    partitions: int = 1
    fingerprints: bytes = field(default=b"", repr=False)
    arcs: frozenset[Arc] = field(default=frozenset(), repr=False)
    unused: tuple[Unused, ...] | None = None


class VerificationError(AssertionError):
    """Raised by `assert_holds` if the verdict is not "holds"; the text includes the figures."""
