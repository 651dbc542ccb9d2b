"""Follow up on a batch's failures, mainly by trying to turn a deviation from the specification into real harm.

For example, a wrongly granted vote loses data only if particular events follow, which a random run seldom produces. So
we replay the run up to that vote, and then try such events on purpose.
"""

from contextlib import suppress
from itertools import chain, cycle, zip_longest
from operator import itemgetter

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import EventKind, UnsupportedSetupError
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, replay
from raftproof.judging.adapter.schedules.macro_steps import (
    complete,
    cut_off_committed_entries,
    holders_of,
    read_after_takeover,
    split,
)
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.tapes.generator import TapePhase
from raftproof.judging.adapter.tapes.interpreter import TapeInterpreter
from raftproof.judging.adapter.tapes.operations import Tape
from raftproof.judging.trace.guards import UNCONFIRMED_READ

LIVENESS_SHARE = 0.15
SEARCH_SHARE = 0.4
"""The share of a batch's budget for trying to turn unsafe deviations into safety violations."""

RECHECK_SHARE = 0.1

MIN_LIVENESS_REQUESTS = 600

FIRST_SEARCH_REQUESTS = 2_500
"""The minimum budget, in requests, for trying to turn a new kind of deviation into a violation. It may not recur."""

MAX_SEARCH_STARTS = 6
FRAGMENTS_BEFORE_SPLIT = (0, 0, 0, 1, 2, 4, 8)


def recheck_known_failures(runs: RunCollector) -> None:
    """Look for new bugs among the runs that resemble a known finding.

    Each run is replayed without something that the known finding needs, such as restarts. If it still fails, the
    resemblance was a coincidence.
    """
    budget = (1 + RECHECK_SHARE) * runs.result.cost
    rarest_first = sorted(runs.rechecks.values(), key=len)
    for schedules in filter(None, chain(*zip_longest(*rarest_first))):
        if not runs.may_go_on(budget):
            return
        for schedule in schedules:
            with suppress(UnsupportedSetupError):
                runs.confirm_and_add(replay(runs.adapter, schedule, patience=1))


def check_liveness_after_deviations(runs: RunCollector) -> None:
    budget = runs.result.cost + max(MIN_LIVENESS_REQUESTS, LIVENESS_SHARE * runs.batch.requests)
    # A rare neglect is more likely to be a bug than one that is part of the library's design.
    rarest = sorted(runs.after_notes, key=lambda duty: runs.result.duties[duty, False, False])
    for schedule in [*runs.after_deviations, *(schedule for duty in rarest for schedule in runs.after_notes[duty])]:
        if not runs.may_go_on(budget):
            return
        runs.result.liveness_tests += 1
        runs.confirm_and_add(replay(runs.adapter, schedule, "properties", patience=1))


def search_after_unsafe_deviations(runs: RunCollector) -> None:
    """Try to turn each unsafe deviation from the specification, such as an early commit, into a safety violation.

    We replay the run up to the deviation, and partition the cluster there. Later attempts may execute some random
    events before the partition.
    """
    result, rng = runs.result, runs.rng
    guards = (guard for guard, example in result.examples.items() if not example.is_neglect)
    is_new = any(guard not in runs.batch.knowledge.guards for guard in guards)
    requests = max(SEARCH_SHARE * runs.batch.requests, is_new * FIRST_SEARCH_REQUESTS)
    budget = result.cost + (FIRST_SEARCH_REQUESTS if result.shrunk else requests)
    ranked = [(rank, guard, start) for (guard, _, _), (rank, start) in runs.unsafe_starts.items()]
    starts = sorted(ranked, key=itemgetter(0))[:MAX_SEARCH_STARTS]
    usual_budget = min(budget, result.cost + SEARCH_SHARE * runs.batch.requests)
    searched_guards = {guard for guard, _, _ in runs.unsafe_starts}
    for attempt, (_, guard, start) in enumerate(cycle(starts)):
        if not runs.may_go_on(usual_budget if searched_guards <= runs.harmful_guards else budget):
            return
        is_first = attempt < len(starts)
        cluster = replay(runs.adapter, start, "properties").cluster
        with suppress(*END_OF_RUN):
            if cluster.has_pending_writes:
                lose_or_stall_writes(cluster, loses=is_first or rng.chance(0.3))
            if cluster.setup.options.lagging_apply and (is_first or rng.chance(0.7)):
                # An outdated configuration does harm only while its server's state machine stays behind.
                cluster.lagging = {event.server for event in start.events[-1:]}
            if guard == UNCONFIRMED_READ:
                cut_off_reader(cluster, start.events[-1].server, rng)
            elif is_first:
                cut_off_committed_entries(cluster)
            else:
                split_at_random(cluster, rng)
        runs.confirm_and_add(FinishedRun(cluster))


def lose_or_stall_writes(cluster: AdapterCluster, loses: bool) -> None:
    """Keep pending writes from reaching the disk, to expose a server that has acknowledged them too early.

    With `loses`, the writing servers are rebooted now. Otherwise their disks hang, so a later crash can lose the
    writes.
    """
    cluster.hanging_disks = set() if loses else set(cluster.writers)
    for server in sorted({*cluster.writers, *cluster.failed}) if loses else ():
        cluster.reboot(server)


def cut_off_reader(cluster: AdapterCluster, reader: str, rng: Rng) -> None:
    """Try to provoke a stale read, by putting `reader` into the largest minority that leaves the others a quorum."""
    members = rng.one_of(cluster.configurations(cluster.logs[reader], cluster.applied[reader]))
    side = [reader]
    for server in sorted(cluster.servers, key=lambda server: (cluster.states[server].role != "leader", rng.below(100))):
        if server != reader and members.is_quorum(frozenset(cluster.servers) - {server, *side}):
            side.append(server)
    read_after_takeover(cluster, reader, side)


def split_at_random(cluster: AdapterCluster, rng: Rng) -> None:
    """Try to cause a split brain, by executing a few random events and then partitioning the cluster.

    The sides are either random, or separate the servers that have all entries of some server's log from the rest.
    """
    fragments = TapePhase(cluster.setup, cluster.can, rng).write(rng.one_of(FRAGMENTS_BEFORE_SPLIT), is_focused=True)
    TapeInterpreter(cluster).play(Tape(cluster.setup).with_operations(fragments))
    side = holders_of(cluster, cluster.logs[rng.one_of(cluster.servers)])
    if len(side) == len(cluster.servers) or rng.chance(0.5):
        side = [server for server in cluster.servers if rng.chance(0.5)]
    changes: tuple[EventKind | None, ...] = (None, "change", "change_voters") if cluster.setup.spares else (None,)
    complete(split(cluster, side, rng.one_of(changes)))
