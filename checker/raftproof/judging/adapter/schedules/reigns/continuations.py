"""Go on from a step that has broken a guard of the specification, and try to show the harm that it can do."""

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import ClusterEvent
from raftproof.judging.adapter.schedules.reigns.elections import elect
from raftproof.judging.adapter.schedules.reigns.endings import end_with_harm
from raftproof.judging.adapter.schedules.reigns.player import Reigns, TriedMoves
from raftproof.judging.adapter.schedules.reigns.run import ReignRun
from raftproof.judging.adapter.schedules.reigns.theme import theme_like

STOP_CHANCE = 0.15
"""The chance that `play_until_broken` stops when the guard is broken. A later occasion may be a better one."""


class GuardBrokenError(Exception):
    """Ends the moves of a run at the step that has broken a guard."""


def play_until_broken(run: ReignRun, guard: str, tried: TriedMoves) -> None:
    """Play new reigns. If a step breaks `guard`, perhaps go on from there. Raises the errors in END_OF_RUN."""

    def watch(cluster: AdapterCluster, _: ClusterEvent, is_executed: bool) -> None:
        deviations = cluster.record.executed[-1].deviations if is_executed else ()
        if any(deviation.guard == guard for deviation in deviations) and run.rng.chance(STOP_CHANCE):
            raise GuardBrokenError

    try:
        Reigns(run, tried).play(watch)
    except GuardBrokenError:
        continue_to_harm(run.cluster, run.rng.chance(0.5), run.rng)


def continue_to_harm(cluster: AdapterCluster, is_direct: bool, rng: Rng) -> None:
    """Go on from the last event, which has broken a guard, to an ending. Unless `is_direct`, moves come first."""
    events = cluster.record.events
    suspects = [event.server for event in events[-1:]]
    run = ReignRun(cluster, theme_like(events, cluster.support.can, rng), rng)
    run.suspects.update(suspects)
    reigns = Reigns(run)
    if cluster.setup.options.pending_writes:  # a later crash can then lose the writes
        cluster.faults.hanging_disks = set(cluster.record.writers)
    if cluster.setup.options.lagging_apply and (is_direct or rng.chance(0.7)):
        # An outdated configuration does harm only while its server's state machine stays behind.
        cluster.faults.lagging = set(suspects)
    others = run.shuffled(set(cluster.servers).difference(suspects), preferred=cluster.record.running_leaders())
    run.places = {server: place for place, server in enumerate([*others, *suspects])}
    for _ in range(0 if is_direct else rng.one_of((0, 1, 1, 2))):
        if (run.leader and run.leader not in suspects and rng.chance(0.7)) or elect(run):
            reigns.make_moves(rng.one_of((1, 2, 3)))
    end_with_harm(run)
