"""What comes before all searches: the replay of the findings that the user knows, and the self-check."""

from collections.abc import Iterator
from functools import partial

from raftproof.judging.adapter.baseline.comparison import check_entries, ends_in_known_violation, patterns_of
from raftproof.judging.adapter.capabilities import ANY_CHANGE, Observation, has_all, observed_in
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.self_check import QuestionResult, run_self_check
from raftproof.judging.adapter.suite.batches import Batch
from raftproof.judging.adapter.suite.budget import REPLAYING
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.save_folder_replay import EarlierFinding, replay_earlier_finding
from raftproof.judging.adapter.suite.tally import SuiteTally
from raftproof.judging.campaign.interfaces import Status


class FirstChecks:
    """Runs in the main process. The attributes hold the results so far, even after Ctrl-C.

    Attributes:
        earlier: The findings of earlier runs that have been replayed.
        questions: The results of the self-check, which tests the adapter itself.
        observed: What the self-check has shown although the adapter need not declare it.
    """

    def __init__(self, adapter: Adapter, tally: SuiteTally) -> None:
        self.earlier: list[EarlierFinding] = []
        self.questions: list[QuestionResult] = []
        self.observed: set[Observation] = set()
        self._adapter = adapter
        self._tally = tally
        self._plan = tally.plan

    def run(self) -> Iterator[Status]:
        if self._plan.baseline.known or self._plan.earlier:
            yield Status("replaying known and saved findings")
            yield self._replay_findings()
        if "self-check" in self._plan.methods:
            yield Status("testing the adapter")
            yield from self._check_adapter()

    def _replay_findings(self) -> Status:
        """Replay the bugs in the user's baseline and those saved by earlier runs, to see which of them still occur."""
        tally, plan = self._tally, self._plan
        replayed = list(check_entries(self._adapter, plan.baseline.known))
        tally.entries = [checked for checked, _ in replayed]
        batch = Batch(REPLAYING, lambda _: None, knowledge=tally.knowledge(), limits=plan.limits)
        runs = RunCollector(self._adapter, batch)
        try:
            for run in filter(None, (run for _, run in replayed)):
                runs.add_with_rechecks(run)
            for path, saved in plan.earlier.items():
                if not plan.limits.is_late():
                    self.earlier.append(replay_earlier_finding(runs, path, saved))
        finally:
            tally.triage.shrunk += filter(None, (earlier.reproduction for earlier in self.earlier))
            runs.result.has_hung = runs.totals.is_silent  # a saved hang must not end the search for other bugs
            runs.describe_failures()
            status = tally.note(runs.result)
            tally.add([runs.result])
        return status

    def _check_adapter(self) -> Iterator[Status]:
        has_spares = has_all(self._plan.capabilities.can, [ANY_CHANGE])
        known = patterns_of(self._tally.entries)
        is_known = partial(ends_in_known_violation, self._adapter, known) if known else None
        excused = {*self._plan.contract.waived, *(entry.guard for entry in self._plan.baseline.accept)}
        for answer in run_self_check(self._adapter, self._plan.setup, has_spares, is_known, self._observe, excused):
            self.questions.append(answer)
            yield Status(news=[f"self-check failed: {answer.question}"] if answer.answer == "no" else [])

    def _observe(self, cluster: AdapterCluster) -> None:
        self.observed |= observed_in(cluster.record)
