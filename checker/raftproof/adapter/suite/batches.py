"""A *batch* is the unit of work for one worker: a few seconds of runs from one part of the test suite.

A batch executes its runs, tests recovery from their most unusual states, and returns any new failures. The result
depends only on the batch's fields and on the adapter.
"""

import math
import time
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import cycle, islice, takewhile, zip_longest
from operator import itemgetter
from typing import Any, NamedTuple

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.coverage.inputs import InputCounts, count_inputs
from raftproof.adapter.duties.catalogue import DUTIES
from raftproof.adapter.duties.monitor import DutyCounts
from raftproof.adapter.explore.search import ExplorationSummary, LibraryExploration
from raftproof.adapter.findings.baseline import BaselineEntry, is_accepted
from raftproof.adapter.findings.causes import circumstances_of
from raftproof.adapter.findings.reproductions import (
    FaultPattern,
    Reproduction,
    deviation_symptoms,
    pattern_of,
    reproduction_of,
    shrunk_reproduction,
    violation_symptom,
)
from raftproof.adapter.protocol import Adapter, AdapterError, ClusterOptions, StoppedError, UnsupportedSetupError
from raftproof.adapter.recovery import FULL_PATIENCE, recover
from raftproof.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay, replayed_events
from raftproof.adapter.schedules.events import random_events
from raftproof.adapter.schedules.macro_steps import complete, split
from raftproof.adapter.schedules.novelty import Features
from raftproof.adapter.schedules.random_steps import holders_of, random_macro_steps, random_split
from raftproof.adapter.schedules.scripted import ScriptedCluster
from raftproof.adapter.schedules.swarm import draw_options
from raftproof.adapter.schedules.ticks import random_ticks
from raftproof.adapter.suite.activity import statistics_of
from raftproof.adapter.suite.parts import (
    SCRIPTS,
    ExplorationPart,
    ProbePart,
    RandomPart,
    ScriptPart,
    ShrinkingPart,
    SuitePart,
)
from raftproof.adapter.suite.situations import RecoveryStarts, live_sets_of, recoveries_after
from raftproof.budget import SearchProgress
from raftproof.engine.simulation.scheduler import Rng
from raftproof.findings.symptoms import TIMELY_RESPONSES, VIOLATIONS, DeviationKind, Symptom
from raftproof.judgement import Deviation
from raftproof.oracle.errors import InconclusiveError, NoResponseError
from raftproof.oracle.trace.validator import TraceValidator

Player = Callable[[AdapterCluster, int], Iterator[None]]
"""Executes random events for a seed; yields at the states from which a recovery may begin."""

PLAYERS: Mapping[str, Player] = {"macro steps": random_macro_steps, "events": random_events, "ticks": random_ticks}

MIN_TICK_RUN_FACTOR = 2
TICKS_PER_RUN_FACTOR = 5
"""Runs with ticks are longer, because most ticks change nothing. They grow with the library's election timeout."""

RUN_EVENTS = (20, 30, 40, 60)
"""The lengths of runs for each server, up to five. Few bugs need more, and long schedules are slow to shrink."""

CYCLE_REQUESTS = 1_500
"""Runs and recoveries alternate in cycles of this many requests."""

CORPUS_GROWTH = 2
CORPUS_SIZE = 16
MAX_CORPUS_EVENTS = 30
"""The states from which runs continue: the new ones of each cycle, all of a part, and their events for each server."""

FINAL_RECOVERY_CHANCE = 0.3
"""A recovery at the end of a run needs no replay. But most runs end in a common state."""

RECOVERY_SHARE = 0.4
SEARCH_SHARE = 0.6
"""Of the requests of a batch. Those of the search for a violation come on top, and only after an unsafe deviation."""

MAX_RECOVERIES_AFTER_DEVIATION = 3
"""For each kind of deviation in a batch: a step that is harmless for safety may still stop a server."""

FIRST_SEARCH_REQUESTS = 2_500
"""At least this many follow a new deviation, which may not occur again."""

MAX_SEARCH_STARTS = 6
STEPS_BEFORE_SPLIT = (0, 0, 0, 1, 2, 4, 8)

BEHAVIOURS = 50
"""The behaviours of an exploration whose states are offered for recoveries."""

SECOND_LOOK_CHANCE = 0.05
"""The chance to confirm a standstill that looks known. A long run may have a known bug's ingredients by coincidence."""

MAX_SHRUNK_ALIKE = 2
"""The most runs with one signature that are shrunk."""


class Knowledge(NamedTuple):
    """The results of earlier batches."""

    features: Features
    shrunk: Counter[Hashable]
    """The number of shrunk runs for each signature."""
    corpus: Mapping[str, Sequence[Schedule]]
    """By the name of the part."""
    guards: frozenset[str]
    """The guards that were false."""
    patterns: frozenset[FaultPattern]
    """The patterns of the shrunk violations."""


class SuiteBatch(NamedTuple):
    """`requests` is its budget. `deadline` is a value of `time.time()`."""

    part: SuitePart
    seed: int
    requests: int
    knowledge: Knowledge
    baseline: tuple[BaselineEntry, ...] = ()
    fail_fast: bool = False
    deadline: float | None = None


@dataclass
class BatchResult:
    """The results of a batch, as plain values.

    Attributes:
        steps: The judged steps. In replays for a recovery, only the properties are checked.
        abandoned_runs: The runs that ended early, because a deviation had left the state of a server unknown.
        queue_steps: Of those with pending writes, the steps within the queue model (True), and beyond it.
        deviations: The number of steps with each kind of deviation, and an example for each guard.
        promises: The optional duties that the adapter has promised in any run.
        faults: For each signature that is still wanted, the shortest run.
        rediscoveries: The number of runs and recoveries that have ended in a known bug.
        shrunk: The result of a `ShrinkingPart`.
        corpus: The unusual states from which the next batch of its part can continue.
        left_out: Why the adapter cannot follow the part.
        error: How the adapter has broken the protocol outside a run, or has not responded.
    """

    part: SuitePart
    requests: int = 0
    steps: int = 0
    runs: int = 0
    abandoned_runs: int = 0
    recoveries: int = 0
    statistics: Counter[str] = field(default_factory=Counter)
    inputs: InputCounts = field(default_factory=Counter)
    queue_steps: Counter[bool] = field(default_factory=Counter)
    deviations: Counter[DeviationKind] = field(default_factory=Counter)
    examples: dict[str, Deviation] = field(default_factory=dict)
    duties: DutyCounts = field(default_factory=Counter)
    promises: set[str] = field(default_factory=set)
    faults: dict[Hashable, Reproduction] = field(default_factory=dict)
    rediscoveries: int = 0
    shrunk: Reproduction | None = None
    features: Features = field(default_factory=Counter)
    corpus: list[Schedule] = field(default_factory=list)
    unsupported: dict[str, str] = field(default_factory=dict)
    exploration: ExplorationSummary | None = None
    left_out: str = ""
    error: str = ""
    is_silent: bool = False


class CountingAdapter:
    """Counts the requests to another adapter."""

    def __init__(self, adapter: Adapter) -> None:
        self.name = adapter.name
        self.requests = 0
        self._ask = adapter.ask

    def ask(self, request: Mapping[str, Any]) -> Any:
        self.requests += 1
        return self._ask(request)


def lose_or_stall_writes(cluster: AdapterCluster, loses: bool) -> None:
    """A promise that is not on the disk does harm only if the write is lost: now, or after more steps."""
    cluster.stalled = set() if loses else set(cluster.writers)
    for server in sorted({*cluster.writers, *cluster.failed}) if loses else ():
        cluster.reboot(server)


class BatchRunner:
    """Executes a batch."""

    def __init__(
        self, adapter: Adapter, batch: SuiteBatch, progress: Callable[[SearchProgress], None] | None = None
    ) -> None:
        self.result = BatchResult(batch.part)
        self._adapter = CountingAdapter(adapter)
        self._batch = batch
        self._progress = progress
        self._rng = Rng(batch.seed)
        self._features = batch.knowledge.features.copy()
        self._starts = RecoveryStarts(self._features)
        self._after_deviations: list[Schedule] = []
        self._faults: dict[Hashable, tuple[int, FinishedRun, Symptom]] = {}
        """For each signature, the shortest run, and the length of its schedule."""
        self._deviating: dict[Hashable, tuple[tuple[int, int], Schedule]] = {}
        """For each unsafe guard and the members with which it was false, the simplest schedule and its rank."""
        self._has_violation = False
        self._known = batch.knowledge.patterns
        # A recovery that fails is long. Once a standstill is known, only new ones are worth that cost.
        self._patience = 1 if any(known.symptom.kind == "standstill" for known in self._known) else FULL_PATIENCE

    def run(self) -> BatchResult:
        """After KeyboardInterrupt, `result` has the faults so far."""
        result = self.result
        try:
            self._run_part()
            self._search_for_violations()
        except UnsupportedSetupError as error:
            result.left_out = error.reason
        except END_OF_RUN as error:
            result.error = str(error)
            result.is_silent = isinstance(error, NoResponseError)
        finally:
            part = self._batch.part
            found_by = part.found.found_by if isinstance(part, ShrinkingPart) else str(part)
            for signature, (_, run, symptom) in self._faults.items():
                result.faults[signature] = reproduction_of(run, symptom, found_by)
            result.requests = self._adapter.requests
            result.features = self._features - self._batch.knowledge.features
        return result

    def _is_late(self) -> bool:
        return self._batch.deadline is not None and time.time() > self._batch.deadline

    def _may_go_on(self, requests: float) -> bool:
        is_done = self.result.is_silent or (self._batch.fail_fast and self._has_violation)
        return self._adapter.requests < requests and not is_done and not self._is_late()

    # Runs

    def _run_part(self) -> None:
        match part := self._batch.part:
            case ScriptPart():
                self._run_script(part)
            case ProbePart():
                self._run_probes(part)
            case RandomPart():
                self._run_random(part)
            case ExplorationPart():
                self._run_exploration(part)
            case ShrinkingPart():
                self._shrink(part.found)

    def _shrink(self, found: Reproduction) -> None:
        shrunk = shrunk_reproduction(self._adapter, found, self._batch.requests, self._is_late, self._known)
        self.result.shrunk = shrunk
        guard = shrunk.symptom.rule
        is_unsafe = any(cause.deviation.is_unsafe for cause in shrunk.causes if cause.deviation.guard == guard)
        if shrunk.symptom.kind == "deviation" and is_unsafe and shrunk.is_repeated:
            # This is the best start for a search: shrinking has removed the deliveries that made up for the deviation.
            cluster = replay(self._adapter, shrunk.saved.schedule, "properties").cluster
            if cluster.violation is None:
                self._keep_as_start(guard, set(shrunk.guards), cluster, len(cluster.executed))

    def _run_script(self, part: ScriptPart) -> None:
        """Follow a script as far as the library can, then judge its events like those of any run."""
        setup = part.setup
        cluster = ScriptedCluster(self._adapter, setup.members, setup.spares, judged=False, options=setup.options)
        try:
            SCRIPTS[part.name].run(cluster)
        except NoResponseError:
            raise
        except InconclusiveError as error:
            self.result.left_out = str(error) + (f' (after "{cluster.notes[-1]}")' if cluster.notes else "")
        except (StoppedError, AdapterError):
            self._collect(FinishedRun(cluster))  # the replay may not show it again
        self._run_schedules([Schedule(setup._replace(seed=cluster.setup.seed), tuple(cluster.events))])

    def _run_probes(self, part: ProbePart) -> None:
        """Run each probe with random options. Its recovery lets the duties fall due that take some heartbeats."""
        can, declared = part.capabilities.can, part.capabilities.options
        for probe in takewhile(lambda _: self._may_go_on(math.inf), part.probes):
            options = probe.adjust(draw_options(ClusterOptions(), can, declared, self._rng), can, self._rng)
            setup = part.setup.resized(probe.members, probe.spares)
            cluster = AdapterCluster(self._adapter, setup._replace(seed=self._rng.below(2**31), options=options))
            standstill = None
            with suppress(*END_OF_RUN):
                probe.run(cluster)
                standstill = recover(cluster, (), self._patience, tests_leader=not options.ticks)
            self.result.recoveries += 1
            self._finish_run(FinishedRun(cluster, standstill))
        self._recover_from_unusual_states(self._batch.requests)

    def _run_schedules(self, schedules: Iterable[Schedule]) -> None:
        for schedule in schedules:
            self._run(schedule, None, 0)
        self._recover_from_unusual_states(self._batch.requests)

    def _run_random(self, part: RandomPart) -> None:
        """Alternate between runs and recoveries. Half of the runs continue from a state that has got a recovery."""
        rng = self._rng
        player = PLAYERS[part.method]
        if part.method == "macro steps":
            player = partial(random_macro_steps, tried=self._features)
        corpus = self.result.corpus
        corpus += self._batch.knowledge.corpus.get(str(part), ())
        while self._may_go_on(self._batch.requests):
            cycle_requests = min(CYCLE_REQUESTS, self._batch.requests - self._adapter.requests)
            end_of_runs = self._adapter.requests + (1 - RECOVERY_SHARE) * cycle_requests
            while self._may_go_on(end_of_runs):
                length = rng.one_of(RUN_EVENTS) * min(len(part.setup.servers), 5)
                if corpus and rng.chance(0.5):
                    self._run(rng.one_of(corpus), player, length // 2)
                else:
                    options = draw_options(part.setup.options, part.capabilities.can, part.capabilities.options, rng)
                    setup = part.setup._replace(seed=rng.below(2**31), options=options)
                    self._run(Schedule(setup, ()), player, length)
            rarest = self._recover_from_unusual_states(RECOVERY_SHARE * cycle_requests)
            max_events = MAX_CORPUS_EVENTS * len(part.setup.servers)
            corpus += [each for each in rarest if len(each.events) <= max_events][:CORPUS_GROWTH]
            del corpus[:-CORPUS_SIZE]

    def _run_exploration(self, part: ExplorationPart) -> None:
        name, bounds, *_ = part.exploration
        deadline = self._batch.deadline
        seconds = None if deadline is None else max(0.0, deadline - time.time())
        search = LibraryExploration(
            self._adapter, bounds, self._batch.knowledge.guards, part.must_reach, part.max_steps
        )
        try:
            summary = search.explore(name, max_states=part.max_states, max_seconds=seconds, progress=self._progress)
        finally:
            for run in search.runs:
                self._collect(run)
        self.result.exploration = summary
        if summary.ending not in ("finding", "unsound hash"):
            behaviours = search.behaviours(BEHAVIOURS, self._batch.seed)
            self._adapter.requests = 0  # explorations have a budget of their own
            self._run_schedules(behaviours)

    def _run(self, start: Schedule, player: Player | None, length: int) -> None:
        """Repeat the events of a schedule. With a player, add about `length` more, and a recovery of all servers."""
        cluster = AdapterCluster(self._adapter, start.setup)
        standstill = None
        with suppress(*END_OF_RUN):
            for _ in replayed_events(cluster, start.events):
                if player is None and cluster.violation is None:
                    self._starts.add(cluster)
            if player is not None and cluster.violation is None:
                self._play(cluster, player, length)
            if player is not None and cluster.violation is None and self._rng.chance(FINAL_RECOVERY_CHANCE):
                self.result.recoveries += 1
                live = self._rng.one_of(
                    [live.servers for live in live_sets_of(cluster)] or [frozenset(cluster.servers)]
                )
                standstill = recover(cluster, sorted(set(cluster.servers) - live), self._patience)
        self._finish_run(FinishedRun(cluster, standstill))

    def _finish_run(self, run: FinishedRun) -> None:
        self.result.abandoned_runs += bool(run.cluster.abandoned_because)
        self.result.runs += 1
        self.result.statistics += statistics_of(run.cluster)
        self._collect_confirmed(run)

    def _play(self, cluster: AdapterCluster, player: Player, length: int) -> None:
        if cluster.setup.options.ticks and cluster.declared_clock:
            length *= max(MIN_TICK_RUN_FACTOR, cluster.declared_clock.max_election_ticks // TICKS_PER_RUN_FACTOR)
        end = len(cluster.executed) + length
        for _ in islice(player(cluster, self._rng.below(2**31)), length):  # its events may all be impossible
            if cluster.violation is not None:
                return
            self._starts.add(cluster)
            if len(cluster.executed) >= end:
                return

    def _recover_from_unusual_states(self, requests: float) -> list[Schedule]:
        """Run recoveries after new deviations, and from the rarest states since the last call. Return the latter."""
        budget = self._adapter.requests + requests
        rarest = []
        for after_deviation, rare in zip_longest(self._after_deviations, self._starts.rarest_first()):
            for schedule in filter(None, (after_deviation, rare)):
                self.result.recoveries += 1
                self._collect_confirmed(replay(self._adapter, schedule, "properties", self._patience))
            rarest += [rare._replace(down=None)] if rare else []
            if not self._may_go_on(budget):
                break
        self._starts = RecoveryStarts(self._features)
        self._after_deviations = []
        return rarest

    def _search_for_violations(self) -> None:
        """Continue the runs with an unsafe deviation from there: with a split, or at random.

        A wrong vote violates a property only if the right events follow, and a random run has usually moved on by then.
        """
        guards = (guard for guard, example in self.result.examples.items() if not example.is_neglect)
        is_new = any(guard not in self._batch.knowledge.guards for guard in guards)
        requests = max(SEARCH_SHARE * self._batch.requests, is_new * FIRST_SEARCH_REQUESTS)
        budget = self._adapter.requests + (FIRST_SEARCH_REQUESTS if self.result.shrunk else requests)
        starts = [start for _, start in sorted(self._deviating.values(), key=itemgetter(0))[:MAX_SEARCH_STARTS]]
        rng = self._rng
        for attempt, start in enumerate(cycle(starts)):
            if not self._may_go_on(budget):
                return
            cluster = replay(self._adapter, start, "properties").cluster
            with suppress(*END_OF_RUN):
                if cluster.has_pending_writes:
                    lose_or_stall_writes(cluster, loses=attempt < len(starts) or rng.chance(0.3))
                if cluster.setup.options.lagging_apply and (attempt < len(starts) or rng.chance(0.7)):
                    # An outdated configuration does harm only while its server's state machine stays behind.
                    cluster.lagging = {event.server for event in start.events[-1:]}
                if attempt < len(starts):  # an entry that was committed too early is lost without its few holders
                    complete(split(cluster, holders_of(cluster, cluster.committed_log)))
                else:
                    complete(islice(random_macro_steps(cluster, rng.below(2**31)), rng.one_of(STEPS_BEFORE_SPLIT)))
                    complete(random_split(cluster, rng))
            self._collect_confirmed(FinishedRun(cluster))

    # Faults

    def _collect_confirmed(self, run: FinishedRun) -> None:
        """Collect a run that may have taken a shortcut: a short recovery, or no comparison with the specification.

        If such a run ends in a violation that may be new, it is repeated without the shortcut.
        """
        symptom = violation_symptom(run)
        if symptom is None or symptom.kind not in VIOLATIONS:
            self._collect(run)
        elif symptom.kind == "standstill" and self._patience < FULL_PATIENCE:
            if pattern_of(run, symptom).is_explained_by(self._known) and not self._rng.chance(SECOND_LOOK_CHANCE):
                self.result.rediscoveries += 1
                self._collect_steps(run)
            else:
                self._collect(replay(self._adapter, run.schedule))
        elif symptom.kind != "standstill" and not isinstance(run.cluster.validator, TraceValidator):
            repeated = replay(self._adapter, run.schedule)
            self._collect(repeated if violation_symptom(repeated) == symptom else run)
        else:
            self._collect(run)

    def _collect(self, run: FinishedRun) -> None:
        """Count the deviations of a run, and keep it if it is the shortest with some fault.

        Runs with the same *signature* probably show the same bug, so only a few of them are shrunk.
        """
        self._collect_steps(run)
        if (ending := violation_symptom(run)) is None:
            return
        cluster = run.cluster
        self._has_violation |= ending.kind in VIOLATIONS
        self.result.is_silent |= ending.rule == TIMELY_RESPONSES
        schedule = run.schedule
        pattern = pattern_of(run, ending)
        is_known = pattern.is_explained_by(self._known)
        self.result.rediscoveries += is_known
        last = cluster.executed[-1].event if cluster.executed and not run.standstill else None
        shape = (last and last.do, last and last.message_type, len(cluster.setup.members), bool(schedule.down))
        # A run that all shrunk runs fail to explain needs a signature that none of them had.
        novelty = None if is_known else sum(known.symptom == ending for known in self._known)
        self._keep((ending, shape, pattern.guards, pattern.repeating, novelty), len(schedule.events), run, ending)

    def _collect_steps(self, run: FinishedRun) -> None:
        cluster = run.cluster
        result = self.result
        result.unsupported |= cluster.unsupported
        result.inputs.update(count_inputs(cluster))
        result.examples = cluster.deviations | result.examples
        result.duties.update(cluster.duties.counts)
        result.promises |= cluster.promises
        result.steps += cluster.validator.checked
        result.queue_steps += cluster.validator.queue_steps
        unsafe: set[str] = set()
        for symptom, length in deviation_symptoms(cluster):
            assert symptom.deviation is not None
            result.deviations[symptom.deviation] += 1
            accepted = is_accepted(symptom.deviation, self._batch.baseline)
            if result.deviations[symptom.deviation] <= MAX_RECOVERIES_AFTER_DEVIATION:
                self._after_deviations += recoveries_after(cluster, length, symptom.rule)
            if not accepted:
                # An option may make a library neglect a duty by design, which must not hide a bug in the same duty.
                has_options = symptom.rule in DUTIES and bool(cluster.setup.options.library)
                self._keep((symptom.rule, has_options), length, run, symptom)
            if result.examples[symptom.rule].is_unsafe:
                unsafe.add(symptom.rule)
                self._keep_as_start(symptom.rule, unsafe, cluster, length)

    def _keep_as_start(self, guard: str, unsafe: set[str], cluster: AdapterCluster, length: int) -> None:
        """Keep a run up to an unsafe deviation, unless it has all ingredients of a known violation of that guard."""
        if cluster.setup.options.ticks:  # the search fires timers directly, which such a run does not allow
            return
        deviating = [cluster.start, *cluster.executed][length]
        key = (guard, deviating.event.server, deviating.steps[-1].state.configuration)
        rank = (len(unsafe), length)  # another unsafe deviation would compete for the first violation
        if key in self._deviating and self._deviating[key][0] <= rank:
            return
        needs = circumstances_of(cluster.setup, cluster.executed[:length])
        caused = (known for known in self._known if known.symptom.kind == "safety" and guard in known.guards)
        if not any(known.needs <= needs and known.guards <= unsafe for known in caused):
            self._deviating[key] = rank, Schedule(cluster.setup, tuple(cluster.events[:length]))

    def _keep(self, signature: Hashable, length: int, run: FinishedRun, symptom: Symptom) -> None:
        is_new = self._batch.knowledge.shrunk[signature] < MAX_SHRUNK_ALIKE
        if is_new and (signature not in self._faults or length < self._faults[signature][0]):
            self._faults[signature] = (length, run, symptom)
