"""Execute a batch: a few seconds of runs from one part of the test suite, for one worker.

The result depends only on the batch's fields and on the adapter.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from itertools import count, cycle, takewhile

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.liveness import (
    LEADER_TEST_CHANCE,
    find_blocked_set,
    live_sets,
    must_recover,
    run_liveness_test,
)
from raftproof.judging.adapter.protocol import (
    Adapter,
    AdapterError,
    ClusterOptions,
    ClusterSetup,
    StoppedError,
    UnsupportedSetupError,
)
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay, replayed_events
from raftproof.judging.adapter.reproductions.reproduction import shrunk_reproduction
from raftproof.judging.adapter.schedules.deposed_leaders import depose_leader, reach_old_leader
from raftproof.judging.adapter.schedules.figure_8 import ShortLogError
from raftproof.judging.adapter.schedules.scripted import ScriptedCluster
from raftproof.judging.adapter.schedules.short_reigns import ShortReigns
from raftproof.judging.adapter.suite.batch_kinds import (
    SCRIPTS,
    CapabilityPart,
    ConfirmingPart,
    DeposedLeadersPart,
    OrdinaryRunsPart,
    ScriptPart,
    ShortReignsPart,
    ShortScriptsPart,
    ShrinkingPart,
    SweepPart,
    TapePart,
)
from raftproof.judging.adapter.suite.capability_checks import run_capability_checks
from raftproof.judging.adapter.suite.escalation import (
    check_liveness_after_deviations,
    recheck_known_failures,
    search_after_unsafe_deviations,
)
from raftproof.judging.adapter.suite.results import BatchResult, SuiteBatch
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.tape_search import TapeSearch
from raftproof.judging.adapter.sweep.disturbed_cluster import DisturbedCluster
from raftproof.judging.adapter.sweep.pairs import find_pairs, try_pair
from raftproof.judging.adapter.tapes.features import FAMILIES, RELATIONS, RunFeatures
from raftproof.judging.adapter.tapes.generator import draw_options
from raftproof.oracle.errors import InconclusiveError, NoResponseError

LEADER_DOWN_CHANCE = 0.25
"""The share of the sweep's liveness tests without the leader, in which the other servers must hold an election."""

SWEEP_LEADER_TEST_CHANCE = LEADER_TEST_CHANCE / 3
"""The share of the sweep's liveness tests that also check GOALS_OF_A_LEADER. It is low because these goals are slow."""

REIGN_LIVENESS_CHANCE = 0.1
"""The share of the runs with deposed leaders or short reigns that end in a liveness test, which doubles their cost."""


class BatchRunner:
    """Executes one batch of test runs, and calls `while_busy` regularly so that progress can be shown."""

    def __init__(self, adapter: Adapter, batch: SuiteBatch, while_busy: Callable[[], None] | None = None) -> None:
        self._runs = RunCollector(adapter, batch, while_busy)
        self.result = self._runs.result
        self._adapter = self._runs.adapter
        self._batch = batch

    def run(self) -> BatchResult:
        """Execute the batch, and return its result. After an interruption, `self.result` holds the partial result."""
        result, part = self.result, self._batch.part
        try:
            self._run_part()
            if not isinstance(part, ConfirmingPart | ShrinkingPart):
                recheck_known_failures(self._runs)
                check_liveness_after_deviations(self._runs)
                search_after_unsafe_deviations(self._runs)
        except UnsupportedSetupError as error:
            result.skip_reason = error.reason
        except END_OF_RUN as error:
            result.error = str(error)
            result.is_silent = isinstance(error, NoResponseError)
        finally:
            self._runs.describe_failures()
        return result

    def _run_part(self) -> None:  # noqa: C901 - one case for each kind of part
        match part := self._batch.part:
            case ScriptPart():
                self._run_script(part)
            case ShortScriptsPart():
                self._run_short_scripts(part)
            case DeposedLeadersPart():
                self._depose_leaders(part)
            case ShortReignsPart():
                self._run_short_reigns(part)
            case OrdinaryRunsPart():
                self._find_pairs(part)
            case SweepPart():
                self._try_pairs(part)
            case CapabilityPart():
                for schedule in run_capability_checks(self._adapter, part.setup, part.capabilities.can, part.checks):
                    self._runs.add(replay(self._adapter, schedule))
            case TapePart():
                TapeSearch(self._runs, part).run()
            case ConfirmingPart():
                self._runs.confirm_stalls(part.stalls)
            case ShrinkingPart():
                self._shrink(part)

    def _shrink(self, part: ShrinkingPart) -> None:
        batch = self._batch
        self._runs.found_by = part.found.found_by
        others = (*batch.knowledge.known, *batch.knowledge.shrunk)
        shrunk = shrunk_reproduction(self._adapter, part.found, batch.requests, self._runs.is_late, others)
        self.result.shrunk = part.found, shrunk
        guard = shrunk.symptom.requirement
        is_unsafe = any(cause.deviation.is_unsafe for cause in shrunk.causes if cause.deviation.guard == guard)
        if shrunk.symptom.kind == "deviation" and is_unsafe and shrunk.is_repeated:
            # This is the best start for a search: shrinking has removed the deliveries that made up for the deviation.
            cluster = replay(self._adapter, shrunk.saved.schedule, "properties").cluster
            if cluster.violation is None:
                self._runs.add_unsafe_start(guard, set(shrunk.guards), cluster, len(cluster.executed))
                search_after_unsafe_deviations(self._runs)

    def _run_script(self, part: ScriptPart) -> None:
        """Run a script as far as the library allows, and then replay its events with all checks enabled.

        If the script needs a longer log, its slower variants are tried, and the first that gets further is replayed.
        """
        script = SCRIPTS[part.name]
        schedule, is_too_short = self._attempt_script(script.run, part.setup)
        for run in script.with_longer_log:
            if is_too_short and self._runs.may_go_on(math.inf):
                longer, is_too_short = self._attempt_script(run, part.setup)
                schedule = schedule if is_too_short else longer
        self._run_schedule(schedule)

    def _attempt_script(self, run: Callable[[ScriptedCluster], None], setup: ClusterSetup) -> tuple[Schedule, bool]:
        """Run a script without checks. Return its events, and whether it ended because its log was too short."""
        cluster = ScriptedCluster(self._adapter, setup.members, setup.spares, judged=False, options=setup.options)
        self.result.skip_reason = ""
        is_too_short = False
        try:
            run(cluster)
        except NoResponseError:
            raise
        except InconclusiveError as error:
            self.result.skip_reason = str(error) + (f' (after "{cluster.notes[-1]}")' if cluster.notes else "")
            is_too_short = isinstance(error, ShortLogError)
        except (StoppedError, AdapterError):
            self._runs.add(FinishedRun(cluster))  # the replay may not show it again
        return Schedule(setup._replace(seed=cluster.setup.seed), tuple(cluster.events)), is_too_short

    def _run_short_scripts(self, part: ShortScriptsPart) -> None:
        for script in takewhile(lambda _: self._runs.may_go_on(math.inf), part.short_scripts):
            batch = script.batch if "batch" in part.capabilities.can else None
            options = ClusterOptions(batch=batch)
            setup = part.setup.resized(script.members, script.spares)
            if cluster := self._begin(setup._replace(seed=self._runs.rng.below(2**31), options=options)):
                with suppress(*END_OF_RUN):
                    script.run(cluster)
                self._end_with_liveness_test(cluster)

    def _depose_leaders(self, part: DeposedLeadersPart) -> None:
        """Repeat each operation's run, until each kind of message has been the first to reach the old leader."""
        for operation in part.operations:
            setup = operation.setup(part.setup, "pre_vote" in part.capabilities.can)
            for position in count():
                if not (self._runs.may_go_on(math.inf) and (cluster := self._begin(setup))):
                    break
                messages = []
                with suppress(*END_OF_RUN):
                    messages = depose_leader(cluster, operation)[position:]
                    if messages:
                        reach_old_leader(cluster, messages[0])
                self._end_perhaps_with_liveness_test(cluster)
                if len(messages) <= 1:
                    break

    def _run_short_reigns(self, part: ShortReignsPart) -> None:
        rng, capabilities = self._runs.rng, part.capabilities
        while self._runs.may_go_on(self._batch.requests):
            options = draw_options(part.setup.options, capabilities.can, capabilities.options, rng)
            if not (cluster := self._begin(part.setup._replace(seed=rng.below(2**31), options=options))):
                return
            with suppress(*END_OF_RUN):
                ShortReigns(cluster, rng).play()
            self._end_perhaps_with_liveness_test(cluster)

    def _end_perhaps_with_liveness_test(self, cluster: AdapterCluster) -> None:
        if self._runs.rng.chance(REIGN_LIVENESS_CHANCE):
            self._end_with_liveness_test(cluster)
        else:
            self._runs.add_run(FinishedRun(cluster))

    def _find_pairs(self, part: OrdinaryRunsPart) -> None:
        for swept in takewhile(lambda _: self._runs.may_go_on(math.inf), part.runs):
            if cluster := self._begin(swept.setup):
                self.result.pairs += find_pairs(cluster, swept)
                self._runs.add_run(FinishedRun(cluster))

    def _try_pairs(self, part: SweepPart) -> None:
        for pair in takewhile(lambda _: self._runs.may_go_on(math.inf), part.pairs):
            cluster = DisturbedCluster(self._adapter, pair.run.setup, pair.disturbance)
            down: Collection[str] = ()
            with suppress(*END_OF_RUN):
                try_pair(cluster, pair)
                if live := find_blocked_set(cluster):
                    down = set(cluster.servers) - live
                elif self._runs.rng.chance(LEADER_DOWN_CHANCE):
                    leaders = cluster.running_leaders()[:1]
                    down = leaders if must_recover(cluster, frozenset(cluster.servers).difference(leaders)) else ()
            self.result.tried_pairs += cluster.victim is not None
            self._end_with_liveness_test(cluster, down)

    def _begin(self, setup: ClusterSetup) -> DisturbedCluster | None:
        """Start a new cluster. If the adapter refuses its size, record that and return None; other runs go on."""
        try:
            return DisturbedCluster(self._adapter, setup)
        except UnsupportedSetupError as error:
            self.result.refused_sizes[len(setup.members), len(setup.spares)] = error.reason
            return None

    def _end_with_liveness_test(self, cluster: AdapterCluster, down: Collection[str] = ()) -> None:
        """Test liveness, and collect the run. The test also reveals requests that a server never finishes."""
        stall = None
        if cluster.violation is None and not cluster.abandoned_because:
            self.result.liveness_tests += 1
            tests_leader = self._runs.rng.chance(SWEEP_LEADER_TEST_CHANCE)
            with suppress(*END_OF_RUN):
                stall = run_liveness_test(cluster, sorted(down), patience=1, tests_leader=tests_leader)
        self._runs.add_run(FinishedRun(cluster, stall))

    def _run_schedule(self, schedule: Schedule) -> None:
        """Replay a script's events with all checks, and then test liveness from the most unusual states on the way."""
        runs = self._runs
        hits: Counter[int] = Counter()
        starts: dict[int, Schedule] = {}
        cluster = AdapterCluster(self._adapter, schedule.setup)
        features = RunFeatures(cluster)
        with suppress(*END_OF_RUN):
            for _ in replayed_events(cluster, schedule.events):
                for feature in features.of_event(cluster.executed[-1]):
                    hits[feature] += feature % FAMILIES == RELATIONS
                    starts.setdefault(feature, Schedule(schedule.setup, tuple(cluster.events)))
        runs.add_run(FinishedRun(cluster))
        blocked = [schedule] if cluster.violation is None and find_blocked_set(cluster) else []
        budget = self.result.cost + self._batch.requests
        rarest = dict.fromkeys([*blocked, *(starts[feature] for feature, _ in reversed((+hits).most_common()))])
        for start in takewhile(lambda _: runs.may_go_on(budget), cycle(rarest)):
            self._check_liveness_from(start)

    def _check_liveness_from(self, start: Schedule) -> None:
        """Replay `start`, and then run a liveness test under difficult conditions.

        Few servers stay up, and the leaders are often restarted first, so that the cluster has few ways to work around
        a bug.
        """
        runs, rng = self._runs, self._runs.rng
        cluster = replay(self._adapter, start, "properties").cluster
        stall = None
        with suppress(*END_OF_RUN):
            for leader in cluster.running_leaders() if rng.chance(0.5) else ():
                cluster.execute_at("crash", leader)
            candidates = list(live_sets(cluster)) or [frozenset(cluster.servers)]
            live = find_blocked_set(cluster) or min((rng.one_of(candidates) for _ in range(2)), key=len)
            stall = run_liveness_test(cluster, sorted(set(cluster.servers) - live), patience=1, tests_leader=False)
        self.result.liveness_tests += 1
        runs.confirm_and_add(FinishedRun(cluster, stall))
