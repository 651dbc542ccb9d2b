"""Execute a batch: a few seconds of runs from one part of the test suite, for one worker.

The result depends only on the batch's fields and on the adapter.
"""

import math
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from itertools import cycle, takewhile

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.liveness import LEADER_TEST_CHANCE, find_blocked_set, live_sets, run_liveness_test
from raftproof.judging.adapter.protocol import (
    Adapter,
    AdapterError,
    ClusterOptions,
    StoppedError,
    UnsupportedSetupError,
)
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay, replayed_events
from raftproof.judging.adapter.reproductions.reproduction import shrunk_reproduction
from raftproof.judging.adapter.schedules.scripted import ScriptedCluster
from raftproof.judging.adapter.schedules.snapshots_and_quorums import ExactOrderScript
from raftproof.judging.adapter.suite.batch_kinds import (
    SCRIPTS,
    CapabilityPart,
    ConfirmingPart,
    ScriptPart,
    ShortScriptsPart,
    ShrinkingPart,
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
from raftproof.judging.adapter.tapes.features import FAMILIES, RELATIONS, RunFeatures
from raftproof.judging.adapter.tapes.generator import draw_options
from raftproof.oracle.errors import InconclusiveError, NoResponseError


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

    def _run_part(self) -> None:
        match part := self._batch.part:
            case ScriptPart():
                self._run_script(part)
            case ShortScriptsPart():
                self._run_short_scripts(part)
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
        """Run a script as far as the library allows, and then replay its events with all checks enabled."""
        setup = part.setup
        cluster = ScriptedCluster(self._adapter, setup.members, setup.spares, judged=False, options=setup.options)
        try:
            SCRIPTS[part.name].run(cluster)
        except NoResponseError:
            raise
        except InconclusiveError as error:
            self.result.skip_reason = str(error) + (f' (after "{cluster.notes[-1]}")' if cluster.notes else "")
        except (StoppedError, AdapterError):
            self._runs.add(FinishedRun(cluster))  # the replay may not show it again
        self._run_schedule(Schedule(setup._replace(seed=cluster.setup.seed), tuple(cluster.events)))

    def _run_short_scripts(self, part: ShortScriptsPart) -> None:
        """Run each short script on a new cluster, followed by a liveness test.

        The liveness test also lets a few heartbeat intervals pass, which reveals requests that a server never finishes.
        """
        runs, rng = self._runs, self._runs.rng
        can, declared = part.capabilities.can, part.capabilities.options
        for script in takewhile(lambda _: runs.may_go_on(math.inf), part.short_scripts):
            options = script.adjust(draw_options(ClusterOptions(), can, declared, rng), can, rng)
            setup = part.setup.resized(script.members, script.spares)
            try:
                cluster = AdapterCluster(self._adapter, setup._replace(seed=rng.below(2**31), options=options))
            except UnsupportedSetupError as error:
                if not isinstance(script, ExactOrderScript):
                    raise
                # These scripts have unusual sizes, and a refused size must not cost the library the other scripts.
                self.result.refused_sizes[script.members, script.spares] = error.reason
                continue
            stall = None
            with suppress(*END_OF_RUN):
                script.run(cluster)
                stall = run_liveness_test(cluster, (), patience=1, tests_leader=rng.chance(LEADER_TEST_CHANCE))
            self.result.liveness_tests += 1
            runs.add_run(FinishedRun(cluster, stall))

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
