"""Search for a schedule in which a difference from the specification leads to a violated property.

A wrong vote does harm only if the right events follow it, and a random run has usually moved on by then. So the search
shrinks the schedule that leads to each difference, and continues it from there in many random ways.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import cycle

from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.driver import (
    DifferingRun,
    LockstepOutcome,
    LockstepPlan,
    add_difference,
    play_random_events,
)
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.recovery import recovers
from raftproof.adapter.shrinking import ScheduleShrinker, replay
from raftproof.engine.simulation.walks import seed_of_walk
from raftproof.oracle.errors import InconclusiveError, NoResponseError
from raftproof.oracle.trace.guards import GUARDS

CONTINUATION = 50
"""Number of random requests after the shortest schedule that leads to a difference."""


class HarmSearch:
    """The search for the differences of an outcome, including the allowed ones. It adds its findings to the outcome.

    Attributes:
        requests: The number of requests after the differences.
        why: The reason if the search is incomplete.
    """

    def __init__(
        self, adapter: Adapter, plan: LockstepPlan, outcome: LockstepOutcome, is_over: Callable[[], bool]
    ) -> None:
        self._is_over = is_over
        self._adapter = adapter
        self._plan = plan
        self._outcome = outcome
        self._differences = outcome.differences
        self.requests = 0
        self.why = ""
        self._shortest: dict[str, LockstepRun] = {}
        for name, run in outcome.schedules.items():
            shortest = self._shrink(name, run)
            if shortest is None:
                self.why = "the search for a violation cannot repeat a deviation: the adapter is not deterministic"
            else:
                self._shortest[name] = shortest

    def _shrink(self, name: str, run: DifferingRun) -> LockstepRun | None:
        """Return the shortest run that ends with a difference from a condition."""
        # The shrinker looks for rejections, so this plan rejects this one difference and allows all others.
        plan = replace(self._plan, strict=True, allow=tuple(GUARDS.keys() - {name}))
        begin = partial(plan.begin, self._adapter, run.seed)
        rule = self._differences[name].first.rule
        return ScheduleShrinker(begin, rule, plan.shrink_requests, self._is_over).shrink(run.events)

    def first_difference(self) -> LockstepRun | None:
        """Return the shortest run up to the first difference that is not allowed; an unsafe one if there is one."""
        names = [name for name in self._shortest if not self._differences[name].is_allowed]
        unsafe = [name for name in names if self._differences[name].is_unsafe]
        return next((self._shortest[name] for name in unsafe or names), None)

    def search(self) -> None:
        """Continue the shortest runs at random, until one is rejected."""
        for number, start in zip(range(self._plan.steps // CONTINUATION), cycle(self._shortest.values())):
            try:
                run = replay(partial(self._plan.begin, self._adapter, start.seed), start.events)
                self._continue(run, seed_of_walk(self._plan.seed, number))
                if run.rejection is not None:
                    place = f"request {self.requests:,} of a search that began with the deviations"
                    self._outcome.keep_if_rejected(run, place)
                    return
            except NoResponseError as error:
                self.why = str(error)
                return
            except InconclusiveError:  # neither confirms nor refutes a violation
                pass
            if self._is_over():
                self.why = "time limit reached in the search for a violation"
                break

    def _continue(self, run: LockstepRun, seed: int) -> None:
        before = run.requests
        try:
            play_random_events(run, seed, before + CONTINUATION, self._is_over)
            recovers(run, self._is_over)
        finally:
            self.requests += run.requests - before
            for name, found in run.validator.deviations.items():
                if name not in self._differences:
                    add_difference(self._differences, found, "a run of the search")
