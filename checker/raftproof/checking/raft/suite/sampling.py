"""Sampled runs: seeded random runs in which every bound, limit and option is drawn.

The fixed explorations combine the bounds that we thought of. A bug that needs another combination, such as a tiny byte
limit together with snapshots, passes all of them. So changed rules also get random runs, each within its own bounds.
Every step is checked for safety, and the cluster must recover from several states of each run.

As in swarm testing (Groce et al., ISSTA 2012), each run leaves out some kinds of events, so that the others occur often
enough to interact. The seeds are fixed and the work is counted in events, so the result is the same on every machine.
"""

import gc
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, fields, replace
from typing import Any

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import MAX_SERVERS
from raftimpl.description import Description
from raftproof.checking.engine import ResultData
from raftproof.checking.engine.case_split import Case
from raftproof.checking.engine.counterexamples import counterexample, explained
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.result import blank_result
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS, StuckError, SynchronousCluster, liveness_property
from raftproof.checking.raft.macro_steps import Group, RandomRun
from raftproof.checking.raft.omissions import fitted
from raftproof.checking.raft.process import Crash, CrashWithin, HearsLeader, ModelInput, ModelNode, RaftProcess, at_rest
from raftproof.checking.raft.properties import safety
from raftproof.checking.raft.properties.waivers import waived_names
from raftproof.checking.raft.stages.deviations import tightened, tolerating
from raftproof.checking.raft.stages.differences import is_survey
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.raft.stages.waived_steps import WaiverWatch
from raftproof.checking.raft.system import raft_system
from raftproof.common.errors import ModelError, UsageError
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import INTERRUPTED, Budget, Limit, LimitError, LimitKind, SearchLimits
from raftproof.model import DEFER, Deferral, Deliver, Network, Property, Step

MAX_SERVERS_FOR_ANY_JOINT_CHANGE = 6
"""The largest cluster in which a run may try any of the about 3^n joint changes. Larger ones only replace a voter."""

PHASES = 15
"""How many phases a run has. After each, the cluster must be able to elect a leader and update every member."""

MACRO_STEPS_PER_PHASE = 5

INPUT_WEIGHTS: Mapping[type, float] = {
    core.ClientRequest: 4,
    core.HeartbeatTimeout: 3,
    core.Change: 3,
    core.Compact: 3,
    core.ReadRequest: 2,
    core.ElectionTimeout: 2,
    core.TransferLeadership: 0.5,
    Crash: 1,
    CrashWithin: 0.5,
    HearsLeader: 0.5,
    Deliver: 2,
}
"""The relative frequency of each kind of input in a sampled run. `Deliver` is an old message that arrives late."""

WEIGHT_FACTORS = (0.2, 1, 1, 3)
"""Each run multiplies each weight by one of these factors."""

MAX_CHANGE_ATTEMPTS = 8

BURSTS = (1, 1, 2, 4)
"""How many requests arrive in a row. Several are needed to fill a message or a window."""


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


class LazyProcess(RaftProcess):
    """A server that offers its inputs without trying each of them first, which would take most of a run's time.

    The additional inputs have no effect, so every behaviour is also a behaviour of `RaftProcess`.
    """

    def inputs(self, node: ModelNode) -> Iterable[ModelInput]:
        yield from (input for input, _ in self._core_inputs(node))
        yield from self._choices(node)

    def step(self, node: ModelNode, input: ModelInput | Deliver) -> Step | Deferral:
        if isinstance(input, core.ClientRequest | core.TransferLeadership) and not self._matters(node, input):
            return DEFER
        return super().step(node, input)


class SwarmRun(RandomRun):
    """One sampled run. Each server keeps its side of a partition for a while, so that logs drift far apart."""

    def __init__(self, semantics: Semantics, bounds: Bounds, monitor: Monitor, rng: Rng) -> None:
        super().__init__(semantics, bounds, monitor, rng)
        self._weights = [weight * rng.one_of(WEIGHT_FACTORS) for weight in INPUT_WEIGHTS.values()]
        self._repartition_chance = rng.one_of((0.1, 0.2, 0.5))
        self._groups: dict[int, Group] = {}

    def run(self, synchronous: SynchronousCluster | None) -> None:
        """Take all macro steps, or stop at a violation. Liveness is checked only if `synchronous` is given."""
        for phase in range(1, PHASES + 1):
            for _ in range(MACRO_STEPS_PER_PHASE):
                self._next_macro_step()
            # Serving every kind of request takes ten times as long as settling, so it is tried only once.
            if synchronous and not self.violated and self._is_stuck(synchronous, serves_requests=phase == PHASES):
                self.violated = LIVENESS
            if self.violated:
                return

    def _is_stuck(self, synchronous: SynchronousCluster, serves_requests: bool) -> bool:
        nodes: Any = self.execution.processes
        try:
            settled = synchronous.settle(tuple(map(at_rest, nodes)))
            if serves_requests:
                synchronous.serve_requests(settled.nodes)
        except StuckError:
            return True
        return False

    def _next_macro_step(self) -> None:
        rng = self._rng
        if rng.chance(self._repartition_chance):
            self._groups.clear()
        leaders = [pid for pid in self._servers if leads(self.server(pid))]
        kind = list(INPUT_WEIGHTS)[rng.weighted(self._weights)]
        pid = rng.one_of(self._servers)
        if kind is core.ElectionTimeout or (not leaders and rng.chance(0.5)):
            self._groups.pop(pid, None)
            self._win(pid, self._group(pid) if rng.chance(0.4) else self._servers)
            return
        if leaders and kind not in (Crash, CrashWithin, HearsLeader, Deliver) and rng.chance(0.7):
            pid = rng.one_of(leaders)
        if pid not in self._groups:
            self._groups[pid] = self._servers if rng.chance(0.3) else self._group(pid)
        among = self._groups[pid] if rng.chance(0.8) else ()
        if kind is core.Change:
            self._change(pid, among)
            return
        for _ in range(rng.one_of(BURSTS) if kind in (core.ClientRequest, core.ReadRequest) else 1):
            self._give_random(pid, kind, among)

    def _change(self, pid: int, among: Group) -> None:
        """Request membership changes until one has an effect. Most are refused or redundant in any given state."""
        requests = self._inputs(pid, core.Change)
        joint = [request for request in requests if isinstance(request.change, core.JointChange)]
        single = [request for request in requests if isinstance(request.change, core.Change)]
        # Joint changes are far more numerous, and would otherwise crowd out the others.
        choices = (joint if self._rng.chance(0.5) else single) or requests
        steps = len(self.events)
        for _ in range(min(len(choices), MAX_CHANGE_ATTEMPTS)):
            self.give(pid, self._rng.one_of(choices), among)
            if len(self.events) > steps:
                return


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
        try:
            for seed in self.seeds:
                budget.require_within_limits(result.states, result.states, 0, 0)
                run, watch = self._take_run(seed, design)
                result = watch.noted_in(result)
                steps = result.states + len(run.events)
                depth = max(result.depth, len(run.events))
                result = replace(result, sampled_runs=result.sampled_runs + 1, states=steps, depth=depth)
                if run.violated:
                    result = self._with_violation(result, run, run.violated, design)
                    break
                if limits.max_depth is not None and depth > limits.max_depth:
                    raise LimitError(Limit.at(LimitKind.DEPTH, limits.max_depth))
        except LimitError as error:
            result = replace(result, complete=False, limit=error.limit)
        except KeyboardInterrupt:
            result = replace(result, complete=False, limit=INTERRUPTED)
        violated = result.counterexample.violated if result.counterexample else None
        properties = Monitor(self._properties_within(self.bounds, design)).results(violated, result.complete)
        return replace(result, transitions=result.states, properties=properties, seconds=budget.seconds)

    def _properties_within(self, bounds: Bounds, design: Description) -> list[Property]:
        known = (*safety(bounds, design), liveness_property(bounds, design))
        names = set(self.properties) - waived_names(design)
        wanted = (checked for checked in known if checked.name in names)
        return [tolerating(checked, self.known_deviations, bounds, self.verified_design()) for checked in wanted]

    def _take_run(self, seed: int, design: Description) -> tuple[SwarmRun, WaiverWatch]:
        rng = Rng(seed)
        bounds = fitted(draw_bounds(rng), design)
        watch = WaiverWatch(bounds, design)
        of_steps = [checked for checked in self._properties_within(bounds, design) if checked.name != LIVENESS]
        monitor = Monitor([*of_steps, *(watch.properties if is_survey(design) else ())])
        run = SwarmRun(Semantics(raft_system(bounds, design, LazyProcess)), bounds, monitor, rng)
        checks_liveness = LIVENESS in self.properties and LIVENESS not in waived_names(design)
        run.run(SynchronousCluster(bounds, bounds.raft(design)) if checks_liveness else None)
        gc.collect(0)  # collection is off during a search, and the caches of a run refer to each other
        return run, watch

    def _with_violation(self, result: ResultData, run: SwarmRun, violated: str, design: Description) -> ResultData:
        """Add the shrunk counterexample. It is a behaviour of the ordinary model, so that `replay` accepts it."""
        properties = self._properties_within(run.bounds, design)
        ordinary = Semantics(raft_system(run.bounds, design))
        events = run.events
        for semantics in (run.execution.semantics, ordinary):  # the lazy model shrinks much faster
            shorter = shrink_behaviour(semantics, properties, violated, events)
            if shorter is None:
                raise ModelError(f"the rules are not deterministic: a violation of {violated} does not occur again")
            events = shorter
        found = explained(counterexample(ordinary, violated, events), properties)
        bounds = tightened(run.bounds, design, found.events)
        return replace(result, complete=False, counterexample=found, depth=found.length, bounds=bounds.to_dict())
