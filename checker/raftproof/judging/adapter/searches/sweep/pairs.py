"""List the pairs of a step and a fault, put the most different ones first, and try one."""

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import Capabilities, has_all
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import ClusterEvent, ClusterOptions, ClusterSetup, single_entries
from raftproof.judging.adapter.record import Executed
from raftproof.judging.adapter.replay import END_OF_RUN
from raftproof.judging.adapter.schedules.macro_steps import complete, deliver_until_quiet, leaders_in_turn
from raftproof.judging.adapter.searches.sweep.faults import (
    BLOCKING_WRITE,
    FAULTS,
    FAULTS_OF_THE_DISK,
    OTHER_FAULTS,
    changed_in,
)
from raftproof.judging.adapter.searches.sweep.ordinary_runs import ORDINARY_RUNS, ask_as_client, write
from raftproof.oracle.trace_format import Message

FAILING_WRITES = 3
"""How many of a step's blocking writes the sweep fails in turn. Each needs a run, because the seed picks the write."""


class SweptRun(NamedTuple):
    """One of the `ORDINARY_RUNS` with particular options, and the names of the faults to inject into it."""

    name: str
    setup: ClusterSetup
    faults: tuple[str, ...]


class Pair(NamedTuple):
    """A step of an ordinary run, and a fault to inject there.

    Attributes:
        event: The event that causes the step.
        kind: The fault, and the result of `kind_of` for the step. Pairs of one kind tend to run the same code.
        stage: The position of the step's stage in the run's `stages`.
    """

    run: SweptRun
    event: ClusterEvent
    fault: str
    kind: Hashable
    stage: int


class Disturbance:
    """A cluster's `before_event` filter that injects a pair's fault in place of the pair's event, once."""

    def __init__(self, pair: Pair) -> None:
        self.is_injected = False
        self._pair = pair

    def __call__(self, cluster: AdapterCluster, event: ClusterEvent) -> bool:
        if self.is_injected or event != self._pair.event:
            return False
        self.is_injected = True
        fault = FAULTS[self._pair.fault]
        fault.inject(cluster, event)
        if fault.asks_as_client:
            ask_as_client(cluster, event.server)
        return True


def swept_runs(capabilities: Capabilities, base: ClusterSetup, servers: int | None) -> Iterator[SweptRun]:
    """Yield each ordinary run that the adapter supports, with each set of options. `servers` fixes the cluster size.

    One option can mask the effect of another, so each run is swept with the defaults, and again with all other options.
    """
    can, rng = capabilities.can, Rng(base.seed)
    for name, run in ORDINARY_RUNS.items():
        if not has_all(can, run.needs) or servers not in (None, run.members):
            continue
        defaults = ClusterOptions(ticks="tick" in run.needs)
        setup = base.resized(run.members, run.spares)._replace(options=defaults)
        yield SweptRun(name, setup, tuple(OTHER_FAULTS))
        declared = sorted(capabilities.options.items())
        others = replace(
            single_entries(can),
            ticks=defaults.ticks,
            pre_vote="pre_vote" in can,
            lagging_apply="apply" in can,
            library=tuple((option, rng.one_of(values[1:])) for option, values in declared if values[1:]),
        )
        if others != defaults:
            yield SweptRun(name, setup._replace(options=others), tuple(OTHER_FAULTS))
        if "pending_writes" in can:
            setup = setup._replace(options=replace(defaults, pending_writes=True))
            yield SweptRun(name, setup, tuple(FAULTS_OF_THE_DISK))
            for offset in range(1, FAILING_WRITES) if "blocking_writes" in can else ():
                yield SweptRun(name, setup._replace(seed=setup.seed + offset), (BLOCKING_WRITE,))


def find_pairs(cluster: AdapterCluster, swept: SweptRun) -> list[Pair]:
    """Execute an ordinary run on a new cluster without faults, and return its pairs, up to the first violation."""
    run = ORDINARY_RUNS[swept.name]
    faults = [name for name in swept.faults if FAULTS[name].is_possible(cluster)]
    pairs: list[Pair] = []
    known = 0
    with suppress(*END_OF_RUN):
        for number, _ in enumerate(run.play(cluster), -len(run.preparation)):
            visible = [executed for executed in cluster.record.executed[known:] if executed.steps]
            known = len(cluster.record.executed)
            for executed in visible if 0 <= number < len(run.stages) else ():
                step_kind = kind_of(executed, swept, run.elects_after(number))
                pairs += (
                    Pair(swept, executed.event, fault, (fault, step_kind), number)
                    for fault in faults
                    if FAULTS[fault].matters_at(executed)
                )
    return pairs


def kind_of(executed: Executed, swept: SweptRun, precedes_election: bool) -> Hashable:
    """Return a key that is equal for similar steps, so that the sweep can try dissimilar steps first.

    The key says whether an election follows, because an election can expose a fault's damage, and can also repair it.
    """
    setup = swept.setup
    if len(setup.servers) == 1:  # these runs are so short that we can afford each step
        return swept, executed.event
    if setup.options.ticks:  # these runs are long, and add only the timers to the others
        return executed.before.role
    received = type(executed.message).__name__ if executed.message else executed.event.do
    return setup.seed, executed.before.role, received, changed_in(executed) - {"vote", "disk"}, precedes_election


def most_different_first(pairs: Collection[Pair], seed: int) -> list[Pair]:
    """Order the pairs so that every kind comes once before any comes twice. The seed decides all ties."""
    ordered = list(pairs)
    Random(seed).shuffle(ordered)
    ordered.sort(key=lambda pair: len(pair.run.setup.servers) > 1)  # the shortest runs are never left out
    ordered = in_turns(ordered, lambda pair: (pair.kind, pair.run.name, pair.stage))
    return in_turns(ordered, lambda pair: pair.kind)


def in_turns(pairs: Sequence[Pair], group_of: Callable[[Pair], Hashable]) -> list[Pair]:
    """Return the first pair of each group, then the second of each, and so on."""
    seen: Counter[Hashable] = Counter()
    turns = []
    for pair in pairs:
        turns.append(seen[group_of(pair)])
        seen[group_of(pair)] += 1
    return [pairs[position] for position in sorted(range(len(pairs)), key=turns.__getitem__)]


def try_pair(cluster: AdapterCluster, pair: Pair) -> None:
    """Execute the pair's run on a new cluster that has the pair's `Disturbance`. Raises the errors in END_OF_RUN.

    The fault lasts to the end of the run. If it has cut off a leader, the other servers then commit a write, so that a
    stale read would show.
    """
    for _ in ORDINARY_RUNS[pair.run.name].shortened_after(pair.stage).play(cluster):
        deliver_late(cluster, cluster.faults.late)
    deliver_late(cluster, cluster.faults.very_late)
    victim = pair.event.server
    if victim in cluster.record.running_leaders() and victim not in cluster.connected:
        for leader in islice(leaders_in_turn(cluster, cluster.connected), 1):
            write(cluster, leader)
    ask_as_client(cluster, victim)
    complete(deliver_until_quiet(cluster, cluster.servers))
    cluster.faults.heal_network()


def deliver_late(cluster: AdapterCluster, messages: Sequence[Message]) -> None:
    if [message for message in messages if cluster.deliver(message)]:
        complete(deliver_until_quiet(cluster, cluster.servers))
