"""The fair schedule of a run with ticks: all clocks run at the same speed, and messages take no time."""

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.duties.timers import QUORUM_CHECK_TIMEOUTS
from raftproof.adapter.recovery.fairness import FairSchedule
from raftproof.oracle import steps as msg


class RunningTimers(FairSchedule):
    """A schedule that fires no timers itself, but sends ticks so that the library's own timers expire.

    A round lasts for a heartbeat interval or, without a leader, until the next election timeout.

    This schedule cannot withhold a timeout from an established leader or its followers. Instead, the duties detect a
    timeout that disturbs those servers.
    """

    needed_requests = ("tick", "propose")

    def __init__(self, cluster: AdapterCluster, down: tuple[str, ...]) -> None:
        super().__init__(cluster, down)
        assert cluster.declared_clock is not None
        self._clock = cluster.declared_clock
        self.slow_timer_rounds = -(
            -QUORUM_CHECK_TIMEOUTS * self._clock.max_election_ticks // self._clock.heartbeat_ticks
        )

    def end_faults(self) -> None:
        super().end_faults()
        for server in self.down:  # a server that stayed up would need ticks, to keep up with the other clocks
            self.cluster.execute_at("crash", server)

    def run_round(self, is_late: bool) -> bool:
        self.deliver_all()
        has_leader = bool(self.leaders())
        for _ in range(self._clock.heartbeat_ticks if has_leader else self._clock.max_election_ticks):
            steps = len(self.cluster.steps)
            for server in list(self.cluster.clocks.order):
                if self.cluster.execute_at("tick", server) and self.cluster.executed[-1].steps:
                    self.deliver_all()
            if not has_leader and any(step.server in self.live for step in self.cluster.steps[steps:]):
                break
        return True

    def _deliver(self, message: msg.Message) -> None:
        self.cluster.deliver(message)
