"""The suite: test the adapter, then run batches of all parts within one budget, and add up their results.

The batches run in rounds, and new failures are shrunk after each round. A batch sees the results of earlier rounds, but
no results from its own round. The overall result is therefore the same with any number of workers, unless the suite
ends early.
"""

import time
from collections import Counter
from collections.abc import Callable, Generator, Hashable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import cache, partial
from itertools import count, islice
from typing import Literal, get_args

from raftproof.adapter.capabilities import Capabilities
from raftproof.adapter.coverage.recording import CoverageRecording
from raftproof.adapter.findings.baseline import BaselineEntry
from raftproof.adapter.findings.reproductions import FaultPattern, Reproduction
from raftproof.adapter.process import AdapterProcess
from raftproof.adapter.protocol import Adapter, ClusterSetup
from raftproof.adapter.self_check import QuestionResult, check_adapter
from raftproof.adapter.suite.batches import MAX_SHRUNK_ALIKE, BatchResult, BatchRunner, Knowledge, SuiteBatch
from raftproof.adapter.suite.parts import (
    ExplorationPart,
    ShrinkingPart,
    SuitePart,
    explorations_for,
    probe_parts,
    random_parts,
    script_parts,
)
from raftproof.budget import SearchProgress
from raftproof.engine.simulation.walks import seed_of_walk
from raftproof.findings.budget import SuiteProgress
from raftproof.findings.merging import Finding, merge_findings
from raftproof.findings.symptoms import VIOLATIONS
from raftproof.oracle.errors import NoResponseError
from raftproof.tasks import BEFORE_WORKER_EXITS, Tasks

Method = Literal["self-check", "scripts", "random", "ticks", "explorations"]

METHODS: tuple[Method, ...] = get_args(Method)

REQUESTS = 900_000
"""The default budget: for runs, recoveries and shrinking together."""

ROUND_REQUESTS = (30_000, 60_000, 120_000)
"""The requests of the first rounds; all later ones are like the last. A small first round shows shallow bugs soon."""

SHRINK_REQUESTS = 40_000
MIN_SHRINK_REQUESTS = 10_000
"""The limit for one schedule: by default, and with any effort."""

MORE_SHRUNK = 6
MAX_SHRUNK_REDISCOVERIES = 2
SHRINKING_SHARE = 0.3
"""After each round, MORE_SHRUNK runs with known symptoms are shrunk, until shrinking has had its share of the budget.
Only a few of them are runs that a known bug explains, because shrinking rarely reveals another bug in those."""

DISCOVERY_BONUS = 2
MIN_WEIGHT_FACTOR = 0.3
"""The bounds of the factor by which the results of a part change its share of the next round."""

FAIL_FAST = "--fail-fast"

SCRIPT_REQUESTS = 600
EXPLORATION_REQUESTS = 2_500
"""For the recoveries from the states of a script, and from those of an exploration."""

PROBE_BATCHES_PER_ROUND = 4

EXPLORED_STEPS = 70_000
"""The default budget of all explorations, in distinct steps of the library. Each costs a replay of its server."""

EXPLORATIONS_PER_ROUND = 6
LARGEST_EXPLORATION = 1 / 12
"""The share of their budget after which one exploration ends."""

MIN_EXPLORED_STEPS = 2_000
STATES_PER_STEP = 4
"""The limit of an exploration's states, for each step that it may ask for."""


@dataclass(frozen=True)
class SuitePlan:
    """The arguments of `judge_adapter`. `single` replaces all parts."""

    setup: ClusterSetup
    servers: int | None = None
    effort: float = 1.0
    methods: tuple[Method, ...] = METHODS
    single: ExplorationPart | None = None
    baseline: tuple[BaselineEntry, ...] = ()
    fail_fast: bool = False
    deadline: float | None = None


@cache
def adapter_of_worker(command: str, timeout: float, recording: CoverageRecording | None) -> AdapterProcess:
    """Start one adapter in each worker. It ends with the worker, even if it hangs."""
    adapter = AdapterProcess(command, timeout, recording)
    BEFORE_WORKER_EXITS.append(adapter.release)
    return adapter


def run_in_worker(command: str, timeout: float, recording: CoverageRecording | None, batch: SuiteBatch) -> BatchResult:
    return BatchRunner(adapter_of_worker(command, timeout, recording), batch).run()


def is_unexplained(found: Reproduction, patterns: frozenset[FaultPattern]) -> bool:
    return found.symptom.kind in VIOLATIONS and not found.pattern.is_explained_by(patterns)


class AdapterSuite:
    """Runs the suite. Its attributes are valid at any time, so also after KeyboardInterrupt.

    Attributes:
        questions: The answers of the self-check.
        results: Those of the finished batches, in the order of the plan.
        explorations: Those that the adapter can follow. The budget may not suffice for all.
        early_end: Why the suite has ended before its budget was spent.
    """

    def __init__(
        self, adapter: Adapter, capabilities: Capabilities, plan: SuitePlan, progress: Callable[[SuiteProgress], None]
    ) -> None:
        self.capabilities = capabilities
        self.plan = plan
        self.questions: list[QuestionResult] = []
        self.results: list[BatchResult] = []
        explores = "explorations" in plan.methods and "run" in capabilities.can and plan.single is None
        self.explorations = explorations_for(capabilities, plan.servers) if explores else []
        self.early_end = ""
        self._adapter = adapter
        self._progress = progress
        self._announced: set[Hashable] = set()
        self._positions = count()
        self._shrunk: Counter[Hashable] = Counter()
        """The number of shrunk runs for each signature, and for each symptom."""
        self._chosen: set[int] = set()
        """The identities of the runs among `results` that were chosen for shrinking."""

    @property
    def reproductions(self) -> list[Reproduction]:
        """The shrunk schedules, and the shortest run for each symptom that has none."""
        shrunk = [result.shrunk for result in self.results if result.shrunk]
        others = sorted(
            (each for result in self.results for each in result.faults.values()), key=lambda each: -each.length
        )
        by_symptom = {each.symptom.broad: each for each in others}
        for each in shrunk:
            by_symptom.pop(each.symptom.broad, None)
        has_answer = self.early_end == FAIL_FAST and any(each.symptom.kind in VIOLATIONS for each in shrunk)
        return shrunk if has_answer else [*shrunk, *by_symptom.values()]

    @property
    def _patterns(self) -> frozenset[FaultPattern]:
        shrunk = (result.shrunk for result in self.results if result.shrunk)
        return frozenset(found.pattern for found in shrunk if found.symptom.kind in VIOLATIONS and found.is_repeated)

    def findings(self) -> list[Finding[Reproduction]]:
        """Return the findings so far, without the deviations that the baseline accepts."""
        return merge_findings(self.reproductions)

    def run(self, tasks: Tasks) -> None:
        try:
            if "self-check" in self.plan.methods:
                self._progress(SuiteProgress("testing the adapter"))
                has_spares = "change" in self.capabilities.can
                for answer in check_adapter(self._adapter, self.plan.setup, has_spares):
                    self.questions.append(answer)
                    if answer.answer == "no":
                        self._progress(SuiteProgress(f"self-check failed: {answer.question}", is_news=True))
            for parts in self._rounds():
                self._run_round(tasks, parts)
                self._shrink_faults(tasks)
                if self.early_end:
                    return
        except NoResponseError as error:
            self.early_end = str(error)
        except KeyboardInterrupt:
            self.early_end = "interrupted"

    def _shrink_faults(self, tasks: Tasks) -> None:
        """Shrink the new faults, and then the violations that were found by continuing a shrunk deviation."""
        requests = max(MIN_SHRINK_REQUESTS, round(SHRINK_REQUESTS * min(1, self.plan.effort)))
        while self.early_end in ("", FAIL_FAST):
            first = len(self.results)
            self._run_round(tasks, [(part, requests) for part in self._shrinking()])
            found = (fault for result in self.results[first:] for fault in result.faults.values())
            if not any(is_unexplained(fault, self._patterns) for fault in found):
                return

    # The plan

    def _rounds(self) -> Iterator[list[tuple[SuitePart, int]]]:
        """Yield the parts of each round, with their budgets."""
        plan = self.plan
        if plan.single is not None:
            yield [(plan.single, EXPLORATION_REQUESTS)]
            return
        scripts = script_parts(self.capabilities, plan.setup, plan.servers) if "scripts" in plan.methods else ()
        parts: list[tuple[SuitePart, int]] = [(part, SCRIPT_REQUESTS) for part in scripts]
        has_probes = "scripts" in plan.methods
        probes = iter(probe_parts(self.capabilities, plan.setup, plan.servers, plan.effort) if has_probes else ())
        for number in count():
            parts += [(part, SCRIPT_REQUESTS) for part in islice(probes, PROBE_BATCHES_PER_ROUND)]
            sampled = list(self._sampling(ROUND_REQUESTS[min(number, len(ROUND_REQUESTS) - 1)]))
            # Explorations take longest, so they begin a round. The first round is for shallow bugs.
            parts += [*(self._next_explorations() if number or not sampled else ()), *sampled]
            if not parts:
                return
            yield parts
            parts = []

    def _sampling(self, requests: float) -> Iterator[tuple[SuitePart, int]]:
        budget = REQUESTS * self.plan.effort
        left = budget - sum(result.requests for result in self.results)
        if left < budget / 50 and any(result.runs for result in self.results):
            return
        requests = min(requests, left)
        # A part that could not begin a run would spend nothing, and so never end.
        failed = {str(result.part) for result in self.results if not result.runs}
        parts = random_parts(self.capabilities, self.plan.setup, self.plan.servers, self.plan.methods)
        weights = [part.weight * self._productivity(part) for part in parts]
        for part, weight in zip(parts, weights, strict=True):
            if str(part) not in failed:
                yield part, max(1, round(requests * weight / sum(weights)))

    def _productivity(self, part: SuitePart) -> float:
        """Return a factor for a part's budget: high if it finds new bugs, low if known bugs end most of its runs."""
        latest = next((result for result in reversed(self.results) if str(result.part) == str(part)), None)
        if latest is None or not latest.runs:
            return 1
        patterns = self._patterns
        if any(is_unexplained(found, patterns) for found in latest.faults.values()):
            return DISCOVERY_BONUS
        return max(MIN_WEIGHT_FACTOR, 1 - latest.rediscoveries / (latest.runs + latest.recoveries))

    def _shrinking(self) -> Iterator[ShrinkingPart]:
        """Choose the runs to shrink: the shortest for each new symptom, then those that no known bug explains."""
        patterns = self._patterns
        faults = [
            (signature, found, not is_unexplained(found, patterns))
            for result in self.results
            for signature, found in result.faults.items()
            if id(found) not in self._chosen and self._shrunk[signature] < MAX_SHRUNK_ALIKE
        ]
        faults.sort(key=lambda fault: fault[1].length)
        if self.early_end:
            faults = [fault for fault in faults if fault[1].symptom.kind in VIOLATIONS][:1]
        spent = sum(result.requests for result in self.results if result.shrunk)
        is_over_budget = spent >= SHRINKING_SHARE * REQUESTS * self.plan.effort
        more = 0

        def rank(fault: tuple[Hashable, Reproduction, bool]) -> tuple[int, ...]:
            signature, found, is_explained = fault
            alike = self._shrunk[found.symptom.broad]
            return alike > 0, is_explained, found.symptom.kind != "safety", alike, self._shrunk[signature]

        while faults:
            signature, found, is_explained = min(faults, key=rank)
            faults = [fault for fault in faults if fault[0] != signature]
            if self._shrunk[found.symptom.broad]:
                more += 1
                is_urgent = found.symptom.kind == "safety" and not is_explained
                limit = MAX_SHRUNK_REDISCOVERIES if is_explained else MORE_SHRUNK
                if more > limit or (is_over_budget and not is_urgent):
                    return
            self._shrunk.update([signature, found.symptom.broad])
            self._chosen.add(id(found))
            yield ShrinkingPart(found)

    def _next_explorations(self) -> list[tuple[SuitePart, int]]:
        done = [result for result in self.results if isinstance(result.part, ExplorationPart)]
        summaries = [result.exploration for result in done if result.exploration]
        budget = EXPLORED_STEPS * self.plan.effort
        max_steps = max(MIN_EXPLORED_STEPS, round(LARGEST_EXPLORATION * budget))
        spent = sum(max(each.library_steps, each.states // STATES_PER_STEP) for each in summaries)
        if any(each.ending == "unsound hash" for each in summaries) or spent >= budget:
            return []
        number = min(EXPLORATIONS_PER_ROUND, 1 + int((budget - spent) // max_steps))
        chosen = self.explorations[len(done) :][:number]
        parts = [ExplorationPart(each, each.must_reach, max_steps, STATES_PER_STEP * max_steps) for each in chosen]
        return [(part, EXPLORATION_REQUESTS) for part in parts]

    # One round

    def _run_round(self, tasks: Tasks, parts: Sequence[tuple[SuitePart, int]]) -> None:
        plan = self.plan
        knowledge = Knowledge(
            features=sum((result.features for result in self.results), Counter()),
            shrunk=self._shrunk.copy(),
            corpus={str(result.part): result.corpus for result in self.results},
            guards=frozenset(guard for result in self.results for guard in result.examples),
            patterns=self._patterns,
        )
        seeds = (seed_of_walk(plan.setup.seed, position) for position in self._positions)
        batches = [
            SuiteBatch(part, seed, requests, knowledge, plan.baseline, plan.fail_fast, plan.deadline)
            for (part, requests), seed in zip(parts, seeds, strict=False)
        ]
        earlier = list(self.results)
        finished: dict[int, BatchResult] = {}
        with closing(self._completed(tasks, batches)) as results:
            for batch, result in results:
                finished[batch.seed] = result
                self.results = earlier + [finished[each.seed] for each in batches if each.seed in finished]
                self._report(result)
                if self.early_end:
                    return

    def _completed(
        self, tasks: Tasks, batches: Sequence[SuiteBatch]
    ) -> Generator[tuple[SuiteBatch, BatchResult], None, None]:
        adapter = self._adapter
        is_parallel = len(batches) > 1 and (tasks.width > 1 or not tasks.shares_memory)
        if is_parallel and isinstance(adapter, AdapterProcess):
            run = partial(run_in_worker, adapter.name, adapter.timeout, adapter.recording)
            for batch, result in tasks.completed(run, batches, tasks.width, in_new_process=False):
                yield batch, result or BatchResult(batch.part, error="its worker process died")
            return
        for batch in batches:
            runner = BatchRunner(adapter, batch, self._show_search if self.plan.single else None)
            try:
                runner.run()
            except KeyboardInterrupt:
                self.early_end = "interrupted"
            yield batch, runner.result

    def _show_search(self, progress: SearchProgress) -> None:
        self._progress(SuiteProgress(f"{progress.states:,} states so far, {progress.frontier:,} to explore"))

    def _report(self, result: BatchResult) -> None:
        """Announce new findings, and decide whether the suite must end."""
        findings = self.findings() if result.faults else []
        for finding in findings:
            if finding.main.symptom.broad not in self._announced:
                self._announced.add(finding.main.symptom.broad)
                prefix = "finding: " if finding.kind in VIOLATIONS else ""
                self._progress(SuiteProgress(prefix + finding.title, is_news=True))
        requests = sum(each.requests for each in self.results)
        explored = sum(each.exploration is not None for each in self.results)
        self._progress(
            SuiteProgress(f"{requests:,} of {REQUESTS * self.plan.effort:,.0f} requests, {explored} explorations done")
        )
        if result.is_silent:
            self.early_end = self.early_end or result.error or "the adapter did not respond in time"
        elif self.plan.fail_fast and any(finding.kind in VIOLATIONS for finding in findings):
            self.early_end = self.early_end or FAIL_FAST
        elif self.plan.deadline is not None and time.time() > self.plan.deadline:
            self.early_end = self.early_end or "the time limit was reached"
