"""Run the whole suite on an adapter, with the loop of `campaign`."""

from typing import NamedTuple

from raftproof.common.tasks import Tasks
from raftproof.judging.adapter.capabilities import Observation
from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.searches.catalogue import chosen_searches
from raftproof.judging.adapter.suite.first_checks import FirstChecks
from raftproof.judging.adapter.suite.overtime import TimedAdapter
from raftproof.judging.adapter.suite.plan import SuitePlan
from raftproof.judging.adapter.suite.search import Coverage
from raftproof.judging.adapter.suite.subject import AdapterSubject
from raftproof.judging.adapter.suite.tally import SuiteTally
from raftproof.judging.adapter.suite.totals import Totals
from raftproof.judging.adapter.wrappers import WrappedAdapter
from raftproof.judging.campaign.limits import Progress
from raftproof.judging.campaign.loop import Campaign


class FinishedSuite(NamedTuple):
    """All that a verdict rests on. `parts` has the totals of each part of the suite, and `totals` is their sum."""

    plan: SuitePlan
    checks: FirstChecks
    tally: SuiteTally
    parts: dict[str, Totals]
    totals: Totals
    coverage: Coverage
    early_end: str

    @property
    def observed(self) -> set[Observation]:
        """What the runs have shown although the adapter need not declare it."""
        return self.checks.observed | self.totals.observed


def run_suite(adapter: Adapter, plan: SuitePlan, tasks: Tasks, progress: Progress) -> FinishedSuite:
    timed = TimedAdapter(WrappedAdapter(adapter, plan.contract), plan.limits)
    tally = SuiteTally(timed, plan)
    checks = FirstChecks(timed, tally)
    searches = chosen_searches(tally)
    subject = AdapterSubject(adapter, plan.contract)
    early_end = Campaign(subject, tally, plan.limits, tasks, progress).run(searches, checks.run())
    coverage = Coverage()
    for search in searches:
        search.describe(coverage)
    return FinishedSuite(plan, checks, tally, tally.budget.parts, tally.totals, coverage, early_end)
