"""What the user has asked the suite to test, and within which limits."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, get_args

from raftproof.judging.adapter.baseline.file_format import Baseline
from raftproof.judging.adapter.capabilities import Capabilities, has_all
from raftproof.judging.adapter.protocol import ClusterSetup
from raftproof.judging.adapter.reproductions.saved_schedules import SavedSchedule
from raftproof.judging.adapter.tapes.corpus import SavedCorpus
from raftproof.judging.campaign.limits import Limits
from raftproof.judging.monitors.contract import RAFT_CONTRACT, Contract

Method = Literal["self-check", "scripts", "sweep", "random", "ticks"]
"""A value of --only."""

METHODS: tuple[Method, ...] = get_args(Method)

REQUESTS = 1_400_000
"""The default budget, in requests to the adapter. A step that the adapter takes by itself counts as a fraction."""

QUICK_EFFORT = 0.1
"""The effort of the job for each commit."""


@dataclass(frozen=True)
class SuitePlan:
    """What the adapter can do, and the arguments of `judge_adapter`."""

    capabilities: Capabilities
    setup: ClusterSetup
    servers: int | None = None
    effort: float = 1.0
    methods: tuple[Method, ...] = METHODS
    baseline: Baseline = field(default_factory=Baseline)
    limits: Limits = field(default_factory=Limits)
    corpus: SavedCorpus = field(default_factory=SavedCorpus)
    checkpoint: Callable[[SavedCorpus], None] | None = None
    earlier: Mapping[Path, SavedSchedule] = field(default_factory=dict)
    contract: Contract = RAFT_CONTRACT

    @property
    def requests(self) -> float:
        """The budget of all searches together."""
        return REQUESTS * self.effort

    @property
    def random_methods(self) -> list[Method]:
        """The chosen methods that make random runs, as far as the adapter supports them."""
        possible = ("random", "ticks") if "tick" in self.capabilities.can else ("random",)
        return [method for method in self.methods if method in possible]

    def allows(self, members: int, needs: Collection[str] = ()) -> bool:
        """Return whether a run may begin with so many members, and the adapter has the capabilities that it needs."""
        return self.servers in (None, members) and has_all(self.capabilities.can, needs)
