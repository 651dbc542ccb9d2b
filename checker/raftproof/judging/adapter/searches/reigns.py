"""The search of reigns: random successions of leaders, with every kind of move that the adapter supports.

The runs themselves are in `raftproof.judging.adapter.schedules.reigns`, because `escalation` plays them too.

Between its elections, a run makes a few of these kinds of moves, in any order:

- Members: a leader adds servers on its own side, or removes those on the other, several in a row or without finishing.
- Rivals: a server campaigns in the winner's term.
- Restarts, torn steps: a server restarts, or crashes between its writes for one request.
- Disks, lagging: a write hangs, fails, or completes in a later term; a state machine falls behind.
- Snapshots, reads, transfers: a client or an operator asks, and a message is held back.
- Late messages: older and newer messages overtake a request, an answer or a snapshot, or a leader gets old answers.
- Slow calls: a call times out, its retry succeeds, traffic goes on, and then the original arrives.
- Timers: a timeout passes; with ticks, voters elect as early as they are willing, which tests leases.

In the runs of a batch, any old message may also arrive again after any step that changes the state of its receiver.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import count

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.duties.catalogue import COMMON_DUTIES
from raftproof.judging.adapter.protocol import Adapter, ClusterSetup
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun
from raftproof.judging.adapter.schedules.reigns.late_messages import LateMessages
from raftproof.judging.adapter.schedules.reigns.player import Reigns
from raftproof.judging.adapter.schedules.reigns.run import ReignRun
from raftproof.judging.adapter.schedules.reigns.theme import PLAIN_SERVERS, draw_theme
from raftproof.judging.adapter.suite.batches import Batch
from raftproof.judging.adapter.suite.budget import in_batches
from raftproof.judging.adapter.suite.escalation import choose_lead, follow_lead
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.search import AdapterSearch, Coverage

SHARE = 0.75
"""The share of the requests for random runs that reigns get. The tapes get the rest."""

SHARE_BESIDE_A_PLAYER = 0.42
"""The same if the adapter's kit plays tapes by itself, which makes their steps much cheaper than those of reigns."""

MIN_SERVERS = 3

LIVENESS_CHANCE = 0.05
"""The share of the runs that end in a liveness test, which doubles their cost."""

SAMPLE_CHANCE = 0.8
"""The share of the runs of `raftproof.testing` with at least five servers that are reigns."""

LEAD_CHANCE = 0.8
"""The chance that a run is followed by one like those that have deviated."""

MAX_REFUSALS = 20


class ReignSearch(AdapterSearch):
    """Takes a fixed share of each round."""

    name = "short reigns"
    methods = ("random",)

    @property
    def _has_enough_servers(self) -> bool:
        return (self.plan.servers or MIN_SERVERS) >= MIN_SERVERS

    def rounds(self) -> Iterator[list[Batch]]:
        plan = self.plan
        run = partial(play_reigns, plan.setup, plan.capabilities, plan.servers, "ticks" in plan.methods)
        share = SHARE_BESIDE_A_PLAYER if "play" in plan.capabilities.can else SHARE
        yield []  # the scripts come first
        for number in count() if self._has_enough_servers else ():
            if self.budget.cannot_run(self.name) or (requests := self.budget.take(number, share)) is None:
                return
            yield [self.batch(run, part) for part in in_batches(requests)]

    def describe(self, coverage: Coverage) -> None:
        if not self._has_enough_servers:
            coverage.without_runs.append("the search of reigns")

    @staticmethod
    def sample(adapter: Adapter, can: Capabilities, servers: int, rng: Rng, may_tick: bool) -> FinishedRun | None:
        if servers < PLAIN_SERVERS or not rng.chance(SAMPLE_CHANCE):
            return None
        theme, setup = draw_theme(ClusterSetup(promises=COMMON_DUTIES), can, servers, False, rng)
        cluster = AdapterCluster(adapter, setup)
        with suppress(*END_OF_RUN):
            Reigns(ReignRun(cluster, theme, rng)).play()
        return FinishedRun(cluster)


def play_reigns(base: ClusterSetup, can: Capabilities, servers: int | None, may_tick: bool, runs: RunCollector) -> None:
    refusals = 0
    while refusals < MAX_REFUSALS and runs.may_go_on(runs.batch.requests):
        theme, setup = draw_theme(base, can, servers, may_tick, runs.rng)
        cluster = runs.begin(setup)
        refusals = 0 if cluster else refusals + 1
        if cluster:
            late_messages = LateMessages(runs.tried_moves, runs.rng)
            with suppress(*END_OF_RUN):
                Reigns(ReignRun(cluster, theme, runs.rng), runs.tried_moves).play(late_messages)
            runs.end(cluster, LIVENESS_CHANCE)
            runs.note_leads(cluster, theme)
        if (leads := runs.leads) and runs.rng.chance(LEAD_CHANCE) and runs.may_go_on():
            follow_lead(choose_lead(leads, runs.rng), runs)
