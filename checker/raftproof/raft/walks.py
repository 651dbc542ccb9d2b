"""Random walks of a cluster, in this process or on workers."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import accumulate

from raftproof.budget import Budget, SearchLimits, SearchProgress
from raftproof.engine import Simulation, simulate
from raftproof.engine.simulation.walks import joined, refuse_unless_valid, seed_of_walk
from raftproof.model import Property
from raftproof.raft.bounds import Bounds
from raftproof.raft.properties import raft_properties
from raftproof.raft.rules import variant_named
from raftproof.raft.selection import select_properties
from raftproof.raft.simulation import RATES, Recorder, figures
from raftproof.raft.system import raft_system
from raftproof.tasks import Tasks


@dataclass(frozen=True)
class RaftWalks:
    """The parameters of a simulation. They are names and numbers, so that they can be sent to a worker."""

    bounds: Bounds
    variant: str | None
    """The name of a mutant or of own rules; None for Raft."""
    only: Sequence[str] | None
    """The names of the properties to check; None for all."""
    steps: int
    """The maximum number of steps in a walk."""
    max_seconds: float | None

    def properties(self) -> list[Property]:
        return select_properties(raft_properties(self.bounds), self.only)

    def validate(self, seed: int, walks: int) -> None:
        """Raise UsageError for invalid parameters, before any worker is started."""
        refuse_unless_valid(self.properties(), seed, self.steps, walks)

    def run(
        self,
        seed: int,
        walks: int,
        progress: Callable[[SearchProgress], None] | None = None,
        recorder: Recorder | None = None,
    ) -> Simulation:
        return simulate(
            raft_system(self.bounds, variant_named(self.variant)),
            self.properties(),
            seed=seed,
            steps=self.steps,
            walks=walks,
            rates=RATES,
            measure=figures,
            bounds=self.bounds.to_dict(),
            max_seconds=self.max_seconds,
            progress=progress,
            record=recorder,
        )

    def run_on_workers(
        self, seed: int, walks: int, tasks: Tasks, progress: Callable[[SearchProgress], None]
    ) -> Simulation:
        """Run each walk as a task. The walks are joined in their order, so the result is that of `run`."""
        budget = Budget(SearchLimits(max_seconds=self.max_seconds), progress)
        seeds = (seed_of_walk(seed, number) for number in range(walks))
        for so_far in accumulate(tasks.map(partial(self.run, walks=1), seeds), joined):
            limit = budget.limit_reached(so_far.steps, so_far.changes, 0, walks - so_far.walks)
            if limit or so_far.verdict != "not violated":
                break
        return replace(so_far, limit=so_far.limit or limit, seconds=budget.seconds)
