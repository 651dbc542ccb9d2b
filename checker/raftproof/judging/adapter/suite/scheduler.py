"""Run the whole test suite: check the adapter, divide the budget into batches, and add up their results.

Each iteration of the main loop runs several batches in parallel, and then shrinks the new failures. A batch sees only
the results of earlier iterations. The overall result is therefore the same with any number of workers, unless the suite
ends early.
"""

import math
import time
from collections import Counter
from collections.abc import Callable, Generator, Hashable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import count, islice
from pathlib import Path
from typing import Literal, get_args

from raftproof.common.randomness import Rng, seed_of_walk
from raftproof.common.worker_pool import Tasks
from raftproof.common.worker_process import BEFORE_WORKER_EXITS
from raftproof.judging.adapter.baseline.comparison import (
    CheckedEntry,
    check_entries,
    ends_in_known_violation,
    patterns_of,
)
from raftproof.judging.adapter.baseline.file_format import Baseline
from raftproof.judging.adapter.capabilities import Capabilities, Observation, observed_in
from raftproof.judging.adapter.child_process import AdapterProcess
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.coverage.recording import CoverageRecording
from raftproof.judging.adapter.duties.monitor import DutyCounts
from raftproof.judging.adapter.protocol import Adapter, ClusterSetup
from raftproof.judging.adapter.reproductions.reproduction import FIRST_FINDING_REQUESTS, Reproduction, Shrinking
from raftproof.judging.adapter.reproductions.saved_schedules import SavedSchedule
from raftproof.judging.adapter.self_check import QuestionResult, run_self_check
from raftproof.judging.adapter.suite.batch_kinds import (
    CapabilityPart,
    ConfirmingPart,
    DeposedLeadersPart,
    OrdinaryRunsPart,
    RandomPart,
    ReplayPart,
    ShortReignsPart,
    ShrinkingPart,
    SuitePart,
    SweepPart,
    TapePart,
    deposed_leaders_parts,
    script_parts,
    short_reigns_part,
    tape_parts,
)
from raftproof.judging.adapter.suite.batches import BatchRunner
from raftproof.judging.adapter.suite.capability_checks import needed_checks
from raftproof.judging.adapter.suite.results import BatchResult, Knowledge, SuiteBatch
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.save_folder_replay import EarlierFinding, replay_earlier_finding
from raftproof.judging.adapter.suite.triage import FailureTriage
from raftproof.judging.adapter.sweep.pairs import Pair, most_different_first, swept_runs
from raftproof.judging.adapter.tapes.corpus import SavedCorpus, to_saved
from raftproof.judging.findings.budget import OUT_OF_TIME, SuiteProgress
from raftproof.judging.findings.deduplication import Finding, merge_findings
from raftproof.judging.findings.symptoms import VIOLATIONS
from raftproof.oracle.errors import NoResponseError

Method = Literal["self-check", "scripts", "sweep", "random", "ticks"]

METHODS: tuple[Method, ...] = get_args(Method)

REQUESTS = 900_000
"""The default budget, in requests to the adapter. A step that the adapter takes by itself counts as a fraction."""

ITERATION_REQUESTS = (30_000, 60_000, 120_000)
"""The budgets, in adapter requests, of the suite's first iterations. They start small to show shallow bugs soon."""

MAX_ITERATIONS = 40
MAX_ITERATION_REQUESTS = 1_000_000
"""The largest budget of one iteration, in adapter requests. Large iterations keep more workers busy."""

BATCH_REQUESTS = 10_000
TICKS_EVERY = 4
"""One in this many batches of random runs uses the library's own timers. In such a run, most steps only pass time."""

MAX_HANGS = 3
"""How many batches the adapter may hang in before the suite gives up, because each hang costs several timeouts."""

SHRINKING_SHARE = 0.25
MIN_SHRINKING_BUDGET = 15_000
"""The smallest total budget for shrinking, in requests. It is separate, so frequent bugs cannot use up the search's."""

MIN_SHRINK_REQUESTS = 3_000
MAX_SHRINK_REQUESTS = 40_000
"""The maximum number of adapter requests to spend on shrinking one schedule while the search is still running."""

FAIL_FAST = "--fail-fast"

SCRIPT_REQUESTS = 600
"""The budget for liveness tests from the states that a script has reached."""

QUICK_EFFORT = 0.1
"""The effort of the job for each commit. From this effort on, a leader is deposed during every operation."""

SHORT_REIGNS_SHARE = 0.2
"""The share of the suite's budget that short reigns take from the other random runs."""

SHORT_REIGNS_SHARE_OF_ITERATION = 0.6
"""Short reigns get their share in the first iterations, because the sweep may leave no budget for later ones."""

SWEEP_PAIRS = 4_000
"""The most pairs of a step and a fault that the sweep tries at effort 1."""

PAIRS_PER_KIND = 10
"""At how many similar steps the sweep tries each fault at effort 1."""

SWEEP_SHARE = 0.5
"""The share of the suite's budget after which the sweep starts no further iteration."""

PAIRS_PER_BATCH = 50
SWEEP_BATCHES_PER_ITERATION = 10


@dataclass(frozen=True)
class SuitePlan:
    """What the user has asked the suite to test, and within which limits; see the arguments of `judge_adapter`."""

    setup: ClusterSetup
    servers: int | None = None
    effort: float = 1.0
    methods: tuple[Method, ...] = METHODS
    baseline: Baseline = field(default_factory=Baseline)
    fail_fast: bool = False
    deadline: float | None = None
    corpus: SavedCorpus = field(default_factory=SavedCorpus)
    earlier: Mapping[Path, SavedSchedule] = field(default_factory=dict)


@cache
def adapter_of_worker(command: str, timeout: float, recording: CoverageRecording | None) -> AdapterProcess:
    """Return this worker's adapter process, starting it on the first call. It is stopped when the worker exits."""
    adapter = AdapterProcess(command, timeout, recording)
    BEFORE_WORKER_EXITS.append(adapter.release)
    return adapter


def run_in_worker(command: str, timeout: float, recording: CoverageRecording | None, batch: SuiteBatch) -> BatchResult:
    return BatchRunner(adapter_of_worker(command, timeout, recording), batch).run()


def in_batches(parts: Sequence[RandomPart], requests: float, min_batches: int) -> Iterator[tuple[SuitePart, int]]:
    """Divide a budget into equal batches. One in TICKS_EVERY goes to the last part, and the others to the first."""
    batches = max(min_batches, round(requests / BATCH_REQUESTS))
    for number in range(batches):
        yield parts[-1 if number % TICKS_EVERY == 1 else 0], max(1, round(requests / batches))


class AdapterSuite:
    """Runs all tests of an adapter. The attributes always hold the results so far, even after Ctrl-C.

    Attributes:
        questions: The results of the self-check, which tests the adapter itself.
        results: The results of the finished batches, in the order of the plan. After each iteration, those of the
            sweep and of each kind of random run are added up, so that a long test needs no more memory than a
            short one.
        restored_features: How many abstract states were already covered by the saved corpus that was passed in.
        entries: The known findings of the baseline that have been replayed.
        earlier: The findings of earlier runs that have been replayed.
        early_end: Why the suite has ended before its budget was spent.
    """

    def __init__(
        self, adapter: Adapter, capabilities: Capabilities, plan: SuitePlan, progress: Callable[[SuiteProgress], None]
    ) -> None:
        self.capabilities = capabilities
        self.plan = plan
        self.questions: list[QuestionResult] = []
        self.results: list[BatchResult] = []
        self.early_end = ""
        self._observed_by_self_check: set[Observation] = set()
        self._adapter = adapter
        self._progress = progress
        self._started = time.monotonic()
        self._announced: set[Hashable] = set()
        # A run that continues a corpus must not write the same tapes as the run before it.
        self._positions = count(plan.corpus.runs << 32)
        self._tape_parts = list(tape_parts(capabilities, plan.setup, plan.servers, plan.methods))
        self._reigns_part = short_reigns_part(capabilities, plan.setup, plan.servers, plan.methods)
        suits = {str(part): part.generator(Rng(0)).could_write for part in self._tape_parts}
        self._corpora = {name: plan.corpus.restore(plan.setup, suits[name]) for name in suits}
        self._unused_tapes = [
            tape
            for tape in plan.corpus.tapes
            if not any(is_suitable(tape.setup(plan.setup)) for is_suitable in suits.values())
        ]
        self.restored_features = sum(len(corpus.tapes) for corpus in self._corpora.values())
        self.entries: list[CheckedEntry] = []
        self.earlier: list[EarlierFinding] = []
        self.triage = FailureTriage()
        self._granted_to_random_runs = 0.0

    @property
    def _spent(self) -> float:
        """The part of the budget that has been used, in requests."""
        return sum(result.cost for result in self.results if not isinstance(result.part, ShrinkingPart | ReplayPart))

    def _spent_on(self, kind: type[SuitePart]) -> float:
        return sum(result.cost for result in self.results if isinstance(result.part, kind))

    @property
    def _left_for_shrinking(self) -> int:
        budget = max(MIN_SHRINKING_BUDGET, SHRINKING_SHARE * REQUESTS * self.plan.effort)
        return round(budget - self._spent_on(ShrinkingPart))

    @property
    def observed(self) -> set[Observation]:
        """What the runs so far have shown although the adapter need not declare it."""
        return self._observed_by_self_check.union(*(result.observed for result in self.results))

    @property
    def pairs(self) -> list[Pair]:
        """All pairs of a step and a fault that the sweep could try."""
        return [pair for result in self.results for pair in result.pairs]

    @property
    def corpus(self) -> SavedCorpus:
        """The random runs that have reached rare states, in the form in which they are saved for the next run."""
        return to_saved(self._corpora.values(), self.plan.corpus.runs + 1, self._unused_tapes)

    def findings(self) -> list[Finding[Reproduction]]:
        """Return the findings so far, without those that the baseline accepts."""
        shrunk = self.triage.shrunk
        has_answer = self.early_end == FAIL_FAST and any(found.symptom.kind in VIOLATIONS for found in shrunk)
        return merge_findings(shrunk if has_answer else self.triage.reproductions)

    def run(self, tasks: Tasks, checkpoint: Callable[[SavedCorpus], None] | None = None) -> None:
        """Run the suite. `checkpoint` is called regularly with the corpus of random runs, so that it can be saved."""
        try:
            if self.plan.baseline.known or self.plan.earlier:
                self._replay_findings()
            if "self-check" in self.plan.methods and not self.early_end:
                self._check_adapter()
            self._search(tasks, checkpoint)
            self._shrink_last_failures(tasks)
            self._shrink_first_finding()
        except NoResponseError as error:
            self.early_end = str(error)
        except KeyboardInterrupt:
            self.early_end = self.early_end or "interrupted"
        with suppress(KeyboardInterrupt):
            self._confirm_last_stalls()

    def _confirm_last_stalls(self) -> None:
        """Give a long liveness test to the runs that have so far failed only a short one.

        If the suite ends early, such runs may be left over. Without the long test, they could not be reported.
        """
        for part in self.triage.stalls_to_confirm():
            self._progress(SuiteProgress("confirming the last stalls; Ctrl-C skips this"))
            batch = self._batch(ConfirmingPart(part.stalls[:1]), seed=0, requests=0)._replace(deadline=None)
            self.results.append(BatchRunner(self._adapter, batch).run())
            self.triage.take_failures(self.results[-1])

    def _replay_findings(self) -> None:
        """Replay the bugs in the user's baseline and those saved by earlier runs, to see which of them still occur."""
        self._progress(SuiteProgress("replaying known and saved findings"))
        replayed = list(check_entries(self._adapter, self.plan.baseline.known))
        self.entries = [checked for checked, _ in replayed]
        runs = RunCollector(self._adapter, self._batch(ReplayPart(), seed=0, requests=0))
        self.results.append(runs.result)
        try:
            for run in filter(None, (run for _, run in replayed)):
                runs.add_with_rechecks(run)
            for path, saved in self.plan.earlier.items():
                if not runs.is_late():
                    self.earlier.append(replay_earlier_finding(runs, path, saved))
        finally:
            self.triage.shrunk += filter(None, (earlier.reproduction for earlier in self.earlier))
            runs.result.hangs += runs.result.is_silent  # a saved hang must not end the search for other bugs
            runs.describe_failures()
            self._report(runs.result)
            self.triage.take_failures(runs.result)

    def _check_adapter(self) -> None:
        self._progress(SuiteProgress("testing the adapter"))
        has_spares = "change" in self.capabilities.can
        known = patterns_of(self.entries)
        is_known = partial(ends_in_known_violation, self._adapter, known) if known else None
        for answer in run_self_check(self._adapter, self.plan.setup, has_spares, is_known, self._observe):
            self.questions.append(answer)
            if answer.answer == "no":
                self._progress(SuiteProgress(f"self-check failed: {answer.question}", is_news=True))
            if self._is_late():
                self.early_end = OUT_OF_TIME
                return

    def _observe(self, cluster: AdapterCluster) -> None:
        self._observed_by_self_check |= observed_in(cluster)

    def _search(self, tasks: Tasks, checkpoint: Callable[[SavedCorpus], None] | None) -> None:
        for parts in self._iterations():
            if self.early_end:
                return
            self._run_batches(tasks, parts)
            if checkpoint and any(isinstance(part, TapePart) for part, _ in parts):
                checkpoint(self.corpus)
            if not self.early_end:
                self._run_batches(tasks, [(part, 0) for part in self.triage.stalls_to_confirm()])
            if not self.early_end:
                self.triage.suspected_stalls.clear()
            self._shrink_waiting_failures(tasks, self._left_for_shrinking // 3)  # later iterations find the rare bugs

    # Shrinking

    def _shrink_waiting_failures(self, tasks: Tasks, requests: int) -> bool:
        """Shrink as many failing runs as a budget of `requests` allows, and return whether any run was chosen."""
        chosen = [] if self.early_end else self.triage.choose_for_shrinking(requests // MIN_SHRINK_REQUESTS)
        self._shrink(tasks, chosen, requests)
        return bool(chosen)

    def _shrink_last_failures(self, tasks: Tasks) -> None:
        """Use up the shrinking budget: first on failing runs not yet shrunk, then on those not yet minimal."""
        while self._shrink_waiting_failures(tasks, self._left_for_shrinking // 2):
            pass
        tried: list[Reproduction] = []
        while not self.early_end and (left := self._left_for_shrinking) > 0:
            mains = (finding.main for finding in self.findings())
            long = [found for found in mains if found.can_shrink and found not in tried]
            if not long:
                return
            chosen = long[: max(1, left // MIN_SHRINK_REQUESTS)]
            tried += chosen
            self._shrink(tasks, chosen, left)

    def _shrink_first_finding(self) -> None:
        """Shrink the report's first finding as far as possible, with a budget that does not depend on the effort."""
        left = FIRST_FINDING_REQUESTS
        while left > 0 and self.early_end in ("", FAIL_FAST) and not self._is_late():
            first = next((finding.main for finding in self.findings()), None)  # shrinking may change their order
            if first is None or not first.can_shrink:
                return
            known = (*patterns_of(self.entries), *self.triage.shrunk_patterns)
            shrinking = Shrinking(self._adapter, first, left, self._is_late, known, progress=self._progress)
            shrunk = shrinking.run_until_interrupted()
            self.triage.take_shrunk(first, shrunk)
            if shrinking.is_interrupted:
                raise KeyboardInterrupt
            left = left - shrinking.requests if shrunk.is_minimal else 0

    def _is_late(self) -> bool:
        return self.plan.deadline is not None and time.time() > self.plan.deadline

    def _shrink(self, tasks: Tasks, failures: Sequence[Reproduction], requests: int) -> None:
        parts = [(ShrinkingPart(found), min(MAX_SHRINK_REQUESTS, requests // len(failures))) for found in failures]
        self._run_batches(tasks, parts)

    # The plan

    def _iterations(self) -> Iterator[list[tuple[SuitePart, int]]]:
        """Yield the work for each iteration of the main loop: a list of batches to run, each with its budget."""
        plan = self.plan
        parts: list[SuitePart] = []
        if "scripts" in plan.methods:
            parts += script_parts(self.capabilities, plan.setup, plan.servers)
            parts += deposed_leaders_parts(self.capabilities, plan.setup, plan.servers, plan.effort / QUICK_EFFORT)
        if "sweep" in plan.methods:
            parts.append(OrdinaryRunsPart(tuple(swept_runs(self.capabilities, plan.setup, plan.servers))))
        yield [(part, SCRIPT_REQUESTS) for part in parts]
        kinds = {pair.kind for pair in self.pairs}
        limit = math.ceil(plan.effort * min(SWEEP_PAIRS, PAIRS_PER_KIND * len(kinds)))
        untried = iter(most_different_first(self.pairs, plan.setup.seed)[:limit])
        for number in count():
            if not (batches := [*self._sweep_batches(untried), *self._random_batches(number)]):
                break
            yield batches
        duty_counts: DutyCounts = sum((result.duties for result in self.results), Counter())
        if checks := needed_checks(self.capabilities.can, duty_counts):
            yield [(CapabilityPart(checks, plan.setup, self.capabilities), SCRIPT_REQUESTS)]

    def _sweep_batches(self, untried: Iterator[Pair]) -> Iterator[tuple[SuitePart, int]]:
        """Yield one iteration's batches of the sweep. Each takes some pairs of a step and a fault from `untried`."""
        if self._spent_on(SweepPart) < (SWEEP_SHARE if self._tape_parts else 1) * REQUESTS * self.plan.effort:
            for _ in range(SWEEP_BATCHES_PER_ITERATION):
                if pairs := tuple(islice(untried, PAIRS_PER_BATCH)):
                    yield SweepPart(pairs), SCRIPT_REQUESTS

    def _random_batches(self, iteration: int) -> Iterator[tuple[SuitePart, int]]:
        """Yield the batches of random runs for one iteration, each with its share of the remaining budget."""
        budget = REQUESTS * self.plan.effort
        left = budget - self._spent
        results = [result for result in self.results if isinstance(result.part, RandomPart)]
        if left < budget / 20 and results:
            return
        usual = max(ITERATION_REQUESTS[-1], min(MAX_ITERATION_REQUESTS, budget / MAX_ITERATIONS))
        # With a faulty library, a batch spends more than it was granted, because it follows up its failures.
        overspending = max(1, sum(result.cost for result in results) / max(1, self._granted_to_random_runs))
        planned = ITERATION_REQUESTS[iteration] if iteration < len(ITERATION_REQUESTS) else usual
        if iteration == 0:  # a quick job may have no second iteration in which to pay for the deposed leaders
            planned = max(BATCH_REQUESTS, planned - self._spent_on(DeposedLeadersPart))
        requests = min(left / overspending, planned)
        self._granted_to_random_runs += requests
        # A part that could not begin a run would spend nothing, and so never end.
        failed = {str(result.part) for result in results if not result.runs}
        left_for_reigns = SHORT_REIGNS_SHARE * budget - self._spent_on(ShortReignsPart)
        if self._reigns_part and str(self._reigns_part) not in failed and left_for_reigns > 0:
            for_reigns = min(left_for_reigns, SHORT_REIGNS_SHARE_OF_ITERATION * requests)
            requests -= for_reigns
            yield from in_batches([self._reigns_part], for_reigns, min_batches=1)
        if parts := [part for part in self._tape_parts if str(part) not in failed]:
            yield from in_batches(parts, requests, min_batches=TICKS_EVERY if len(parts) > 1 else 2)

    # One iteration

    def _batch(self, part: SuitePart, seed: int, requests: int) -> SuiteBatch:
        plan = self.plan
        knowledge = Knowledge(
            suspects=frozenset(suspect for result in self.results for suspect in result.suspects),
            guards=frozenset(guard for result in self.results for guard in result.examples),
            known=tuple(patterns_of(self.entries)),
            shrunk=self.triage.shrunk_patterns,
            is_rejected=any(found.symptom.kind in VIOLATIONS for found in self.triage.reproductions),
        )
        corpus = self._corpora.get(str(part))
        return SuiteBatch(part, seed, requests, knowledge, corpus, plan.baseline.accept, plan.fail_fast, plan.deadline)

    def _run_batches(self, tasks: Tasks, parts: Sequence[tuple[SuitePart, int]]) -> None:
        seeds = (seed_of_walk(self.plan.setup.seed, position) for position in self._positions)
        batches = [self._batch(part, seed, requests) for (part, requests), seed in zip(parts, seeds, strict=False)]
        earlier = list(self.results)
        finished: dict[int, BatchResult] = {}
        try:
            with closing(self._completed(tasks, batches)) as results:
                for batch, result in results:
                    finished[batch.seed] = result
                    self.results = earlier + [finished[planned.seed] for planned in batches if planned.seed in finished]
                    self._report(result)
                    if self.early_end:
                        return
        finally:
            self._add_up(len(earlier))

    def _add_up(self, first: int) -> None:
        """Merge the newest batch results, `self.results[first:]`, into the suite's failures, coverage and totals."""
        kept = self.results[:first]
        for result in self.results[first:]:
            self.triage.take_failures(result)
            if result.corpus is not None:
                self._corpora[str(result.part)].merge(result.corpus)
                result.corpus = None
            is_repeated = isinstance(result.part, RandomPart | SweepPart | ConfirmingPart | ShrinkingPart)
            earlier = next((total for total in kept if is_repeated and str(total.part) == str(result.part)), None)
            if earlier is None:
                kept.append(result)
            else:
                earlier.add(result)
        self.results = kept

    def _completed(
        self, tasks: Tasks, batches: Sequence[SuiteBatch]
    ) -> Generator[tuple[SuiteBatch, BatchResult], None, None]:
        adapter = self._adapter
        is_parallel = len(batches) > 1 and (tasks.width > 1 or not tasks.shares_memory)
        if is_parallel and isinstance(adapter, AdapterProcess):
            run = partial(run_in_worker, adapter.name, adapter.timeout, adapter.recording)
            unfinished = {batch.seed: batch.part for batch in batches}

            def show_oldest() -> None:
                self._show_busy(next(iter(unfinished.values())))

            for batch, result in tasks.completed(run, batches, in_new_process=False, while_waiting=show_oldest):
                del unfinished[batch.seed]
                yield batch, result or BatchResult(batch.part, error="its worker process died")
            return
        for batch in batches:
            runner = BatchRunner(adapter, batch, while_busy=partial(self._show_busy, batch.part))
            try:
                runner.run()
            except KeyboardInterrupt:
                self.early_end = "interrupted"
            yield batch, runner.result

    def _show_busy(self, part: SuitePart) -> None:
        """Report progress during a batch, because one batch can take minutes with a slow library."""
        share = min(1, self._spent / (REQUESTS * self.plan.effort))
        seconds = time.monotonic() - self._started
        self._progress(SuiteProgress(f"{share:.0%} of the budget after {seconds:.0f} s, now: {part}"))

    def _report(self, result: BatchResult) -> None:
        """Announce new findings, and decide whether the suite must end."""
        findings = merge_findings([*self.triage.reproductions, *result.failures]) if result.failures else []
        for finding in findings:
            if finding.main.symptom.broad not in self._announced:
                self._announced.add(finding.main.symptom.broad)
                prefix = "finding: " if finding.kind in VIOLATIONS else ""
                self._progress(SuiteProgress(prefix + finding.main.title, is_news=True))
        share = min(1, self._spent / (REQUESTS * self.plan.effort))
        steps = sum(done.requests + done.played_steps for done in self.results)
        stage = "shrinking the last findings" if share == 1 and result.shrunk else f"{share:.0%} of the budget"
        self._progress(SuiteProgress(f"{stage}: {steps:,} steps"))
        if result.is_silent and (not result.hangs or sum(done.hangs for done in self.results) >= MAX_HANGS):
            self.early_end = self.early_end or result.error or "the adapter did not respond in time"
        elif self.plan.fail_fast and any(finding.kind in VIOLATIONS for finding in findings):
            self.early_end = self.early_end or FAIL_FAST
        elif self._is_late():
            self.early_end = self.early_end or OUT_OF_TIME
