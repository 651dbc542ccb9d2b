"""Run random walks of a cluster, with one task per walk."""

import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain

from raftimpl.description import STANDARD, Description
from raftproof.checking.engine import SimulatedProperty, SimulationData
from raftproof.checking.engine.simulation.walks import joined, refuse_unless_valid, run_simulation
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.longer_runs import LongerRun, longer_run_of
from raftproof.checking.raft.omissions import fitted, omissions_clause
from raftproof.checking.raft.own_timers import drift_clause
from raftproof.checking.raft.properties import raft_properties
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME
from raftproof.checking.raft.properties.waivers import require_not_waived, waivers_clause, waivers_of
from raftproof.checking.raft.property_selection import select_properties
from raftproof.checking.raft.stages.deviations import follow_deviation, has_deviation_to_follow
from raftproof.checking.raft.stages.headline import with_best_headline
from raftproof.checking.raft.system import raft_system
from raftproof.checking.raft.walk_setup import RATES, WalkRecorder, statistics
from raftproof.common.randomness import seed_of_walk
from raftproof.common.resource_limits import (
    INTERRUPTED,
    Budget,
    SearchLimits,
    SearchProgress,
)
from raftproof.common.tasks import Tasks
from raftproof.common.verdict import Conclusion
from raftproof.model import Property, PropertyKind


@dataclass(frozen=True)
class RaftSimulation(SimulationData):
    """The result of `raftproof simulate` for Raft."""

    longer_run: LongerRun | None = None
    """A violation that needs more than the bounds that the user has named. It does not decide the verdict."""

    design: Description = STANDARD

    assumption: str = ""
    """The words that end the claim, if it rests on a bound on the drift of clocks."""

    @property
    def _waived(self) -> str:
        return waivers_clause(waivers_of(self.design)) + omissions_clause(self.design)

    @property
    def _assumed(self) -> str:
        return self.assumption

    @property
    def conclusion(self) -> Conclusion:
        conclusion = super().conclusion
        if self.longer_run and self.limit and not conclusion.open_conditions:
            return conclusion.with_open("the search within the bounds was cut short")
        return conclusion

    @property
    def _beyond_bounds(self) -> str:
        return self.longer_run.clause if self.longer_run else ""


@dataclass(frozen=True)
class RaftWalks:
    """The parameters of a simulation. They are names and numbers, so that they can be sent to a worker."""

    bounds: Bounds
    design: Description
    """The name of a mutant or of own rules; None for Raft."""
    only: Sequence[str] | None
    """The names of the properties to check; None for all."""
    steps: int
    """The maximum number of steps in a walk."""
    max_seconds: float | None
    named: tuple[str, ...] = ()
    """The names of the bounds that the user has set, which a counterexample must not exceed."""

    def properties(self) -> list[Property]:
        design = self.design
        require_not_waived(self.only or (), design)
        return select_properties(raft_properties(self.bounds, design), self.only)

    def validate(self, seed: int, walks: int) -> None:
        """Raise UsageError for invalid parameters, before any worker is started."""
        fitted(self.bounds, self.design)
        refuse_unless_valid(self.properties(), seed, self.steps, walks)

    def run(
        self,
        seed: int,
        walks: int,
        tasks: Tasks,
        progress: Callable[[SearchProgress], None],
        recorder: WalkRecorder | None,
    ) -> RaftSimulation:
        """Walk. After a deviation, try its continuations, and then walk again without the refinement."""
        budget = Budget(SearchLimits(max_seconds=self.max_seconds), None)
        first = self._run_walks(seed, walks, tasks, progress, recorder)
        design = self.design
        names = [checked.name for checked in self.properties() if checked.kind is PropertyKind.ALWAYS]

        def walk_again(seconds: float | None) -> SimulationData:
            others = replace(self, only=[name for name in names if name != REFINEMENT_NAME], max_seconds=seconds)
            return others._run_walks(seed, walks, tasks, progress, None)

        def follow(kept: Collection[str]) -> SimulationData:
            result = first
            if has_deviation_to_follow(first):
                result = follow_deviation(first, design, names, kept, budget, walk_again, SimulatedProperty)
            if result.deviation:  # a simulation counts as violated if it names a walk
                result = replace(result, walk=None, walk_seed=None, found_after=None)
            return with_best_headline(result, names, SimulatedProperty)

        result = follow(kept=())
        longer_run = longer_run_of(result, self.bounds, self.named, design)
        if longer_run:
            result = follow(self.named)
        longer_run = None if result.verdict == "violated" else longer_run
        assumption = drift_clause(design, self.bounds.drift)
        return RaftSimulation(**vars(result), longer_run=longer_run, design=design, assumption=assumption)

    def _run_walks(
        self,
        seed: int,
        walks: int,
        tasks: Tasks,
        progress: Callable[[SearchProgress], None],
        recorder: WalkRecorder | None,
    ) -> SimulationData:
        """Run each walk as a task. They are joined in their order, so the result does not depend on the workers."""
        budget = Budget(SearchLimits(max_seconds=self.max_seconds), progress)
        # A task may wait for a worker, or run on another machine. So it gets a time of day, not a duration.
        deadline = None if self.max_seconds is None else time.time() + self.max_seconds
        walk = partial(self.walk, deadline)
        seeds = (seed_of_walk(seed, number) for number in range(walks))
        # Callbacks work only in this process.
        here = [walk(next(seeds), progress, recorder)] if recorder or walks == 1 else []
        total: SimulationData | None = None
        try:
            for result in chain(here, tasks.map(walk, seeds)):
                if total is not None and result.verdict == "inconclusive" and result.limit != INTERRUPTED:
                    total = replace(total, limit=result.limit)  # the time was up before its first step
                else:
                    total = result if total is None else joined(total, result)
                out_of_time = budget.limit_reached(total.steps, total.changes, 0, walks - total.walks)
                if total.limit and total.limit != INTERRUPTED:  # the walk knows only the time that was left for it
                    total = replace(total, limit=out_of_time or total.limit)
                if total.limit or total.verdict != "not violated":
                    break
        except KeyboardInterrupt:
            if total is None:  # no walk has ended, so report one without steps
                total = self.walk(deadline=0, seed=seed)
            total = replace(total, limit=INTERRUPTED)
        assert total is not None
        return replace(total, seconds=budget.seconds)

    def walk(
        self,
        deadline: float | None,
        seed: int,
        progress: Callable[[SearchProgress], None] | None = None,
        recorder: WalkRecorder | None = None,
    ) -> SimulationData:
        return run_simulation(
            raft_system(self.bounds, self.design),
            self.properties(),
            seed=seed,
            steps=self.steps,
            walks=1,
            rates=RATES,
            measure=statistics,
            bounds=fitted(self.bounds, self.design).to_dict(),
            max_seconds=None if deadline is None else max(0.0, deadline - time.time()),
            progress=progress,
            record=recorder,
        )
