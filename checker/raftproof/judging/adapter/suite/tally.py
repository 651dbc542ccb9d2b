"""Add up the results of all batches, and plan the batches that confirm and shrink their failures."""

from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count

from raftproof.common.randomness import seed_of_walk
from raftproof.judging.adapter.baseline.comparison import CheckedEntry, patterns_of
from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.reproductions.reproduction import FIRST_FINDING_REQUESTS, Reproduction, Shrinking
from raftproof.judging.adapter.suite.batches import Batch, BatchResult, Knowledge, Lead
from raftproof.judging.adapter.suite.budget import REPLAYING, SHRINKING, Budget
from raftproof.judging.adapter.suite.escalation import shrink_and_escalate
from raftproof.judging.adapter.suite.overtime import with_overtime
from raftproof.judging.adapter.suite.plan import Method, SuitePlan
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.totals import Totals
from raftproof.judging.adapter.suite.triage import FailureTriage
from raftproof.judging.campaign.interfaces import Status, Tally
from raftproof.judging.campaign.limits import OutOfTimeError, Progress
from raftproof.judging.findings.deduplication import Finding, merge_findings
from raftproof.judging.findings.symptoms import VIOLATIONS

MAX_HANGS = 3
"""How many batches the adapter may hang in before the suite gives up, because each hang costs several timeouts."""

MIN_SHRINK_REQUESTS = 3_000
MAX_SHRINK_REQUESTS = 40_000
"""The maximum number of adapter requests to spend on shrinking one schedule while the search is still running."""

SHORT_STALL_EVENTS = 40
"""The longest schedule of a stall that stays as the search has left it."""

MAX_LEADS = 20
"""How many of the newest leads for each guard later batches get."""

CONFIRMING = "confirming a stall"


class SuiteTally(Tally[Batch, BatchResult]):
    """What the suite has done and found so far.

    Attributes:
        entries: The known findings of the baseline that have been replayed.
        methods: The values of --only that have had a run.
    """

    def __init__(self, adapter: Adapter, plan: SuitePlan) -> None:
        self.plan = plan
        self.budget = Budget(plan)
        self.triage = FailureTriage()
        self.entries: list[CheckedEntry] = []
        self.methods: set[Method | None] = set()
        self.is_rejected = False
        self._adapter = adapter
        self._announced: set[Hashable] = set()
        self._leads: dict[str, deque[Lead]] = defaultdict(lambda: deque(maxlen=MAX_LEADS))
        self._spent = 0.0
        self._steps = 0
        self._hangs = 0
        # A run that continues a corpus must not write the same tapes as the run before it.
        self._seeds = (seed_of_walk(plan.setup.seed, position) for position in count(plan.corpus.runs << 32))

    @property
    def totals(self) -> Totals:
        return sum(self.budget.parts.values(), Totals())

    @property
    def done(self) -> float:
        return min(1, self._spent / self.plan.requests)  # all scripts run, however small the budget is

    def findings(self) -> list[Finding[Reproduction]]:
        """Return the findings so far, without those that the baseline accepts."""
        shrunk = self.triage.shrunk
        has_answer = self._fails_fast and any(found.symptom.kind in VIOLATIONS for found in shrunk)
        return merge_findings(shrunk if has_answer else self.triage.reproductions)

    @property
    def _fails_fast(self) -> bool:
        return self.plan.limits.fail_fast and self.is_rejected

    def knowledge(self) -> Knowledge:
        return Knowledge(
            accepted=self.plan.baseline.accept,
            guards=frozenset(guard for totals in self.budget.parts.values() for guard in totals.examples),
            known=tuple(patterns_of(self.entries)),
            shrunk=self.triage.shrunk_patterns,
            is_rejected=any(found.symptom.kind in VIOLATIONS for found in self.triage.reproductions),
            leads=tuple(lead for leads in self._leads.values() for lead in leads),
        )

    def batch(self, name: str, run: Callable[[RunCollector], None], requests: int, method: Method | None) -> Batch:
        """Return a batch with the next seed, and with all that is known so far."""
        plan, seed = self.plan, next(self._seeds)
        return Batch(
            name, run, requests, method, seed, self.knowledge(), plan.limits, plan.servers, plan.capabilities.can
        )

    def note(self, result: BatchResult) -> Status:
        totals = result.totals
        news = []
        for finding in merge_findings([*self.triage.reproductions, *result.failures]) if result.failures else ():
            self.is_rejected |= finding.kind in VIOLATIONS
            if finding.main.symptom.broad not in self._announced:
                self._announced.add(finding.main.symptom.broad)
                news.append(("finding: " if finding.kind in VIOLATIONS else "") + finding.main.title)
        self._spent += 0 if result.name in (SHRINKING, REPLAYING) else totals.cost
        self._steps += totals.requests + totals.played_steps
        self._hangs += result.has_hung
        is_fatal = totals.is_silent and (not result.has_hung or self._hangs >= MAX_HANGS)
        error = (totals.error or "the adapter did not respond in time") if is_fatal else ""
        return Status(f"{self._steps:,} steps{', shrinking' if result.shrunk else ''}", news, error)

    def add(self, results: Sequence[BatchResult]) -> None:
        for result in results:
            self.triage.take_failures(result)
            self.budget.add(result)
            for lead in result.leads:
                self._leads[lead.guard].append(lead)
            self.methods.add(result.method if result.totals.runs else None)

    def to_repeat(self, is_last: bool) -> list[Batch]:
        """Give a long liveness test to the runs that have failed only a short one."""
        groups = self.triage.stalls_to_confirm()
        if not is_last:
            return [self.batch(CONFIRMING, partial(RunCollector.confirm_stalls, stalls=one), 0, None) for one in groups]
        first_of_each = (partial(RunCollector.confirm_stalls, stalls=stalls[:1]) for stalls in groups)
        limits = with_overtime(self.plan.limits)  # the search may have used up its own
        return [Batch(CONFIRMING, run, knowledge=self.knowledge(), limits=limits) for run in first_of_each]

    def to_shrink(self, is_last: bool) -> Iterator[list[Batch]]:
        """Spend the budget for shrinking: first on failing runs not yet shrunk, and last on those not yet minimal."""
        if not is_last:
            self.triage.suspected_stalls.clear()  # they have had their long test
            yield self._shrink_waiting(self.budget.left_for_shrinking // 3)  # later rounds find the rare bugs
            return
        while not self._fails_fast and (batches := self._shrink_waiting(self.budget.left_for_shrinking // 2)):
            yield batches
        tried: list[Reproduction] = []
        while not self._fails_fast and (left := self.budget.left_for_shrinking) > 0:
            mains = (finding.main for finding in self.findings())
            long = [found for found in mains if found.can_shrink and found not in tried]
            chosen = long[: max(1, left // MIN_SHRINK_REQUESTS)]
            tried += chosen
            yield self._shrink(chosen, left)

    def _shrink_waiting(self, requests: int) -> list[Batch]:
        return self._shrink(self.triage.choose_for_shrinking(requests // MIN_SHRINK_REQUESTS), requests)

    def _shrink(self, failures: Sequence[Reproduction], requests: int) -> list[Batch]:
        each = min(MAX_SHRINK_REQUESTS, requests // max(1, len(failures)))
        return [self.batch(SHRINKING, partial(shrink_and_escalate, found), each, None) for found in failures]

    def shrink_first_finding(self, progress: Progress) -> None:
        """Shrink the first finding completely. Up to half of its budget first goes to other stalls that are long.

        Each attempt at a stall costs a whole liveness test, so the search's budget often leaves it at full length.
        """
        left = FIRST_FINDING_REQUESTS
        with suppress(OutOfTimeError):  # the search is complete, and its findings only stay longer
            later = [finding.main for finding in self.findings()[1:]]
            stalls = [found for found in later if found.symptom.kind == "stall" and is_long(found)]
            for stall in stalls:
                share = min(MAX_SHRINK_REQUESTS, FIRST_FINDING_REQUESTS // 2 // len(stalls))
                _, requests = self._shrink_now(stall, share, progress)
                left -= requests
            while left > 0 and not self.plan.limits.is_late():
                first = next((finding.main for finding in self.findings()), None)  # shrinking may change their order
                if first is None or not first.can_shrink:
                    return
                shrunk, requests = self._shrink_now(first, left, progress)
                left = left - requests if shrunk.is_minimal else 0

    def _shrink_now(self, found: Reproduction, max_requests: int, progress: Progress) -> tuple[Reproduction, int]:
        """Shrink a failing run in this process, and return the result and its cost in requests."""
        known = (*patterns_of(self.entries), *self.triage.shrunk_patterns)
        shrinking = Shrinking(self._adapter, found, max_requests, self.plan.limits.is_late, known, progress=progress)
        shrunk = shrinking.run_until_interrupted()
        self.triage.take_shrunk(found, shrunk)
        if shrinking.is_interrupted:
            raise KeyboardInterrupt
        return shrunk, shrinking.requests


def is_long(stall: Reproduction) -> bool:
    return stall.can_shrink and stall.length > SHORT_STALL_EVENTS
