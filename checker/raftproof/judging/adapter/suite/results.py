"""The input and the result of a batch of test runs. Both are sent between processes, so they contain only data."""

from collections import Counter
from dataclasses import dataclass, field, fields
from typing import Any, Literal, NamedTuple

from raftproof.judging.adapter.baseline.file_format import AcceptedDeviation
from raftproof.judging.adapter.capabilities import Observation
from raftproof.judging.adapter.coverage.inputs import InputCounts
from raftproof.judging.adapter.duties.monitor import DutyCounts
from raftproof.judging.adapter.reproductions.failure_patterns import FailurePattern
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.suite.batch_kinds import SuitePart
from raftproof.judging.adapter.suite.stall_confirmation import SuspectedStall
from raftproof.judging.adapter.sweep.pairs import Pair
from raftproof.judging.adapter.tapes.corpus import Corpus
from raftproof.judging.adapter.tapes.suspicions import Suspect
from raftproof.judging.findings.symptoms import DeviationKind
from raftproof.judging.judgement import Deviation

PLAYED_STEPS_PER_REQUEST = 40
"""When an adapter executes a random run by itself, this many steps take about as long as one request."""

MIN_STEPS_PER_TAPE = 100
"""The minimum cost of a random run, in steps. Generating the run takes this long even if it fails at once."""

SuspicionStage = Literal["raised", "only slow", "confirmed", "dismissed", "unjudged"]


class Knowledge(NamedTuple):
    """What the suite has found before a batch starts, so that the batch need not investigate it again."""

    suspects: frozenset[Suspect]
    """The fingerprints of the failing tapes whose failure a fully checked replay has confirmed."""
    guards: frozenset[str]
    """The names of the specification's guards that earlier runs have broken."""
    known: tuple[FailurePattern, ...]
    """The failure patterns of the known bugs in the baseline that still occur."""
    shrunk: tuple[FailurePattern, ...]
    """The patterns of the new findings that have been shrunk."""
    is_rejected: bool
    """Whether one of the new findings is a violation."""


class SuiteBatch(NamedTuple):
    """Everything that a worker needs to execute one batch of test runs.

    `requests` is the budget, and `deadline` is a value of `time.time()`. `corpus` is set only for random runs.
    """

    part: SuitePart
    seed: int
    requests: int
    knowledge: Knowledge
    corpus: Corpus | None = None
    accepted: tuple[AcceptedDeviation, ...] = ()
    fail_fast: bool = False
    deadline: float | None = None


@dataclass
class BatchResult:
    """The statistics and failures of one batch of test runs, or the sum of several batches of the same kind.

    Attributes:
        steps: The number of state transitions that the judge has checked.
        abandoned_runs: The runs that ended early, because a deviation had left the state of a server unknown.
        played_steps: The number of events in the random runs that the adapter has executed by itself.
        hangs: The number of random runs in which the adapter stopped responding.
        observed: What the runs have shown although the adapter need not declare it.
        pairs: The pairs of a step and a fault that an `OrdinaryRunsPart` has found.
        tried_pairs: The number of pairs whose fault a `SweepPart` has injected.
        open_conditions: A message for each failure that could not be reproduced. It makes the verdict inconclusive.
        unexplained_tapes: The tapes of those failures, by the kit's suspicion, in the form of the request "play".
        queue_steps: With asynchronous writes, how many steps were fully checked (True), or only for safety (False).
        deviations: The number of steps with each kind of deviation. `examples` has one for each guard.
        promises: The duties, such as sending heartbeats, that the adapter has declared mandatory in any run.
        new_deviations: The names of the deviations that the baseline does not accept.
        matches: For each known finding, the number of runs that have matched it.
        shortened_runs: The runs that a known safety violation or panic has ended early.
        failures: The shortest runs for each new symptom and cause.
        shrunk: The input and the result of a `ShrinkingPart`.
        corpus: The tapes and coverage counts that the batch has added to its corpus.
        refused_sizes: The numbers of members and spares with which the adapter cannot begin a run, and its reasons.
        skip_reason: Why the adapter cannot run these tests.
        error: How the adapter has broken the protocol outside a run, or has not responded.
    """

    part: SuitePart
    requests: int = 0
    steps: int = 0
    runs: int = 0
    abandoned_runs: int = 0
    liveness_tests: int = 0
    played_tapes: int = 0
    played_steps: int = 0
    hangs: int = 0
    observed: set[Observation] = field(default_factory=set)
    pairs: list[Pair] = field(default_factory=list)
    tried_pairs: int = 0
    suspicions: Counter[SuspicionStage] = field(default_factory=Counter)
    suspects: set[Suspect] = field(default_factory=set)
    open_conditions: dict[str, str] = field(default_factory=dict)
    unexplained_tapes: dict[str, dict[str, Any]] = field(default_factory=dict)
    cluster_sizes: set[int] = field(default_factory=set)
    statistics: Counter[str] = field(default_factory=Counter)
    inputs: InputCounts = field(default_factory=Counter)
    queue_steps: Counter[bool] = field(default_factory=Counter)
    deviations: Counter[DeviationKind] = field(default_factory=Counter)
    examples: dict[str, Deviation] = field(default_factory=dict)
    duties: DutyCounts = field(default_factory=Counter)
    promises: set[str] = field(default_factory=set)
    new_deviations: set[str] = field(default_factory=set)
    matches: Counter[FailurePattern] = field(default_factory=Counter)
    shortened_runs: int = 0
    failures: list[Reproduction] = field(default_factory=list)
    suspected_stalls: list[SuspectedStall] = field(default_factory=list)
    shrunk: tuple[Reproduction, Reproduction] | None = None
    corpus: Corpus | None = None
    unsupported: dict[str, str] = field(default_factory=dict)
    refused_sizes: dict[tuple[int, int], str] = field(default_factory=dict)
    skip_reason: str = ""
    error: str = ""
    is_silent: bool = False

    @property
    def cost(self) -> float:
        """How much of the suite's budget this batch has used, measured in requests to the adapter."""
        steps = max(self.played_steps + self.played_tapes, MIN_STEPS_PER_TAPE * self.played_tapes)
        return self.requests + steps / PLAYED_STEPS_PER_REQUEST

    def add(self, later: "BatchResult") -> None:
        """Merge the result of a later batch of the same kind into this one.

        Counts are added, and sets and dicts are joined. For any other field, the first non-empty value is kept.
        """
        for name in (attribute.name for attribute in fields(self)):
            own, other = getattr(self, name), getattr(later, name)
            if type(own) in (int, Counter):
                setattr(self, name, own + other)
            elif isinstance(own, set | dict):
                setattr(self, name, own | other | own)
            else:
                setattr(self, name, own or other)
