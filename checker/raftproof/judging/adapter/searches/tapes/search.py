"""Plan the batches of random tapes, keep their corpus, and make sure that they have tested something."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import count

from raftproof.common.randomness import Rng
from raftproof.common.wording import counted
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.duties.catalogue import COMMON_DUTIES
from raftproof.judging.adapter.liveness import LEADER_TEST_CHANCE, run_liveness_test
from raftproof.judging.adapter.protocol import Adapter, ClusterOptions, ClusterSetup
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun
from raftproof.judging.adapter.searches.tapes.batch import TapeBatch, TapeNotes, Writer
from raftproof.judging.adapter.suite.batches import Batch, BatchResult
from raftproof.judging.adapter.suite.budget import in_batches
from raftproof.judging.adapter.suite.plan import Method
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.run_statistics import WRITES_COMPLETED, WRITES_FAILED, never_happened
from raftproof.judging.adapter.suite.search import AdapterSearch, Coverage, KitSearch
from raftproof.judging.adapter.suite.tally import SuiteTally
from raftproof.judging.adapter.tapes.corpus import Corpus, SavedCorpus, to_saved
from raftproof.judging.adapter.tapes.generator import TapeGenerator
from raftproof.judging.adapter.tapes.interpreter import TapeInterpreter
from raftproof.judging.adapter.tapes.suspicions import Suspect
from raftproof.judging.findings.suite_judgement import SkippedPart

NAMES: dict[Method, str] = {"random": "random runs", "ticks": "random runs with ticks"}

TICKS_EVERY = 4
"""One in this many batches uses the library's own timers. In such a run, most steps only pass time."""

SAMPLE_TICKS_CHANCE = 0.15
"""The same for the runs of `raftproof.testing`."""

ENOUGH_STEPS = 30_000
"""The number of random steps from which we expect every supported activity, such as a snapshot, to have occurred."""


class TapeSearch(AdapterSearch):
    """Keeps one corpus for the runs with ticks, and one for those without."""

    name = NAMES["random"]
    methods = tuple(NAMES)

    def __init__(self, tally: SuiteTally) -> None:
        super().__init__(tally)
        plan = self.plan
        self._writers: dict[Method | None, Writer] = {}
        for method in plan.random_methods:
            setup = plan.setup._replace(options=ClusterOptions(ticks=method == "ticks"))
            self._writers[method] = partial(TapeGenerator, plan.capabilities, setup, plan.servers)
        suits = {method: writer(Rng(0)).could_write for method, writer in self._writers.items()}
        self._corpora = {method: plan.corpus.restore(plan.setup, suits[method]) for method in suits}
        self._unused_tapes = [
            tape for tape in plan.corpus.tapes if not any(fits(tape.setup(plan.setup)) for fits in suits.values())
        ]
        self._restored_features = sum(len(corpus.tapes) for corpus in self._corpora.values())
        self._notes = TapeNotes()

    def rounds(self) -> Iterator[list[Batch]]:
        yield []  # the scripts come first
        for number in count():
            methods = [method for method in self.plan.random_methods if not self.budget.cannot_run(NAMES[method])]
            if not methods or (requests := self.budget.take(number)) is None:
                return
            parts = in_batches(requests, min_batches=TICKS_EVERY if len(methods) > 1 else 2)
            yield [
                self._batch_of(methods[-1 if position % TICKS_EVERY == 1 else 0], part)
                for position, part in enumerate(parts)
            ]
            if self.plan.checkpoint:
                self.plan.checkpoint(self._saved_corpus())

    def _batch_of(self, method: Method, requests: int) -> Batch:
        can_play = "play" in self.plan.capabilities.can
        run = partial(play_tapes, self._writers[method], can_play, self._corpora[method], set(self._notes.suspects))
        return self.batch(run, requests, NAMES[method])._replace(method=method)

    def learn(self, result: BatchResult) -> None:
        if notes := result.details:
            self._corpora[result.method].merge(notes.corpus)
            self._notes.suspicions += notes.suspicions
            self._notes.suspects |= notes.suspects
            self._notes.unexplained = notes.unexplained | self._notes.unexplained

    def _saved_corpus(self) -> SavedCorpus:
        return to_saved(self._corpora.values(), self.plan.corpus.runs + 1, self._unused_tapes)

    def describe(self, coverage: Coverage) -> None:
        coverage.restored_features = self._restored_features
        own = [totals for name, totals in self.budget.parts.items() if name in NAMES.values()]
        if not own:
            return
        totals, suspicions, can = self.tally.totals, self._notes.suspicions, self.plan.capabilities.can
        coverage.corpus = self._saved_corpus()
        coverage.unexplained_tapes = self._notes.unexplained
        coverage.played = KitSearch(
            tapes=totals.played_tapes,
            steps=totals.played_steps,
            suspicions=suspicions["raised"] - suspicions["only slow"],
            confirmed=suspicions["confirmed"],
            dismissed=suspicions["dismissed"],
            unjudged=suspicions["unjudged"],
        )
        conditions = coverage.open_conditions
        if totals.played_tapes and not totals.played_steps:
            conditions.append(f"the adapter played {counted(totals.played_tapes, 'random run')} without a single step")
        if missing := never_happened(totals, can, self.plan.contract.waived):
            coverage.skipped.append(SkippedPart("events that never happened", ", ".join(missing)))
        large = [part for part in own if max(part.cluster_sizes, default=0) >= 3]  # less can happen in smaller clusters
        if sum(part.steps for part in large) >= ENOUGH_STEPS:
            by_chance = {WRITES_FAILED, WRITES_COMPLETED} if "blocking_writes" in can else {WRITES_FAILED}
            ignored = (name for name in missing if name not in by_chance)
            conditions += (f"{name}: 0 in all runs, although the adapter accepts the requests" for name in ignored)
        refusals = [reason for part in own for (members, _), reason in part.refused_sizes.items() if members >= 3]
        if refusals and not large:
            conditions.append(f"random runs: {refusals[0]}")

    @staticmethod
    def sample(adapter: Adapter, can: Capabilities, servers: int, rng: Rng, may_tick: bool) -> FinishedRun:
        options = ClusterOptions(ticks=may_tick and "tick" in can.can and rng.chance(SAMPLE_TICKS_CHANCE))
        tape, _ = TapeGenerator(can, ClusterSetup(options=options, promises=COMMON_DUTIES), servers, rng).write(None)
        cluster = AdapterCluster(adapter, tape.setup)
        stall = None
        with suppress(*END_OF_RUN):
            down = TapeInterpreter(cluster).play(tape)
            if down is not None and cluster.record.violation is None:
                stall = run_liveness_test(cluster, down, tests_leader=rng.chance(LEADER_TEST_CHANCE))
        return FinishedRun(cluster, stall)


def play_tapes(writer: Writer, can_play: bool, corpus: Corpus, suspects: set[Suspect], runs: RunCollector) -> None:
    TapeBatch(runs, writer(runs.rng), can_play, corpus, suspects).run()
