"""Sampled runs: seeded random runs in which every bound, limit and option is drawn.

The fixed explorations combine the bounds that we thought of. A bug that needs another combination, such as a tiny byte
limit together with snapshots, passes all of them. So changed rules also get random runs, each within its own bounds.
Every step is checked for safety, and the cluster must recover from several states of each run.
"""

import gc
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import Any

from raftimpl.core.raft import MAX_SERVERS
from raftimpl.description import Description
from raftproof.checking.engine import ResultData
from raftproof.checking.engine.case_split import Case
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.result import blank_result
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS, SynchronousCluster, liveness_property
from raftproof.checking.raft.omissions import fitted
from raftproof.checking.raft.properties import safety
from raftproof.checking.raft.properties.waivers import waived_names
from raftproof.checking.raft.random_runs import finding_of, plan_walks, walks
from raftproof.checking.raft.stages.deviations import tolerating
from raftproof.checking.raft.stages.differences import is_survey
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.raft.stages.waived_steps import WaiverWatch
from raftproof.checking.raft.walker import WalkPlan
from raftproof.common.errors import UsageError
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import INTERRUPTED, Budget, Limit, LimitError, LimitKind, SearchLimits
from raftproof.model import Network, Property

MAX_SERVERS_FOR_ANY_JOINT_CHANGE = 6
"""The largest cluster in which a run may try any of the about 3^n joint changes. Larger ones only replace a voter."""

ROUNDS = 15
"""The length of a run. After each round, the cluster must be able to elect a leader and update every member."""


def draw_bounds(rng: Rng) -> Bounds:
    """Return random, valid bounds."""
    while True:
        drawn = {name: rng.one_of(declared.sampled) for name, declared in DECLARATIONS.items() if declared.sampled}
        pointless = [name for name, declared in DECLARATIONS.items() if declared.needs and not drawn[declared.needs]]
        try:
            bounds = Bounds(**{name: value for name, value in drawn.items() if name not in pointless})
        except UsageError:
            continue
        if bounds.network is Network.DUPLICATING and not bounds.lossy:
            continue  # to a safety property, this is the same network as the lossy one
        has_all_joint_changes = bounds.joint and not bounds.replacements_only
        if bounds.all_servers <= (MAX_SERVERS_FOR_ANY_JOINT_CHANGE if has_all_joint_changes else MAX_SERVERS):
            return bounds


@dataclass(frozen=True)
class SampledCheck(RaftCheck):
    """A batch of sampled runs, one for each seed. Each run draws its own bounds, so `bounds` has no effect."""

    seeds: range = range(0)
    may_go_by_terms: bool = False

    def search(self, case: Case, **options: Any) -> ResultData:
        """Take the runs up to the first violation or deviation."""
        design = self.verified_design()
        limits = SearchLimits(**{limit.name: options.get(limit.name) for limit in fields(SearchLimits)})
        budget = Budget(limits, None)
        result = blank_result(mode="sampled", complete=True)
        watches: list[WaiverWatch] = []
        try:
            for walker in walks((self._plan(seed, design, watches) for seed in self.seeds), self.seeds, budget):
                gc.collect(0)  # collection is off during a search, and the caches of a run refer to each other
                steps = result.states + len(walker.events)
                depth = max(result.depth, len(walker.events))
                result = replace(result, sampled_runs=result.sampled_runs + 1, states=steps, depth=depth)
                if walker.violated:
                    checked = partial(self._properties_within, design=design)
                    found, bounds = finding_of(walker, design, checked, mild=Bounds())
                    result = replace(result, complete=False, counterexample=found, depth=found.length)
                    result = replace(result, bounds=bounds.to_dict())
                    break
                if limits.max_depth is not None and depth > limits.max_depth:
                    raise LimitError(Limit.at(LimitKind.DEPTH, limits.max_depth))
        except LimitError as error:
            result = replace(result, complete=False, limit=error.limit)
        except KeyboardInterrupt:
            result = replace(result, complete=False, limit=INTERRUPTED)
        for watch in watches:
            result = watch.noted_in(result)
        violated = result.counterexample.violated if result.counterexample else None
        properties = Monitor(self._properties_within(self.bounds, design)).results(violated, result.complete)
        return replace(result, transitions=result.states, properties=properties, seconds=budget.seconds)

    def _properties_within(self, bounds: Bounds, design: Description) -> list[Property]:
        known = (*safety(bounds, design), liveness_property(bounds, design))
        names = set(self.properties) - waived_names(design)
        wanted = (checked for checked in known if checked.name in names)
        return [tolerating(checked, self.known_deviations, bounds, self.verified_design()) for checked in wanted]

    def _plan(self, seed: int, design: Description, watches: list[WaiverWatch]) -> WalkPlan:
        """Return the plan of one run. In a survey, add the watch that notes its waivers to `watches`."""
        bounds = fitted(draw_bounds(Rng(seed)), design)
        properties = [checked for checked in self._properties_within(bounds, design) if checked.name != LIVENESS]
        if is_survey(design):
            watches.append(WaiverWatch(bounds, design))
            properties += watches[-1].properties
        checks_liveness = LIVENESS in self.properties and LIVENESS not in waived_names(design)
        synchronous = SynchronousCluster(bounds, bounds.raft(design)) if checks_liveness else None
        return plan_walks(bounds, design, properties, ROUNDS)._replace(synchronous=synchronous)
