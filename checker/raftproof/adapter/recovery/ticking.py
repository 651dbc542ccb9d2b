"""The fair schedule of a run with ticks: all clocks run at the same speed, and messages take no time."""

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.recovery.fairness import FROM_LEADER, FairSchedule
from raftproof.adapter.recovery.quorums import lasting_voters, may_be_transferring, members_of
from raftproof.oracle import steps as msg

WATCHED_ELECTION_TIMEOUTS = 2
"""A quorum check may need two election timeouts, because the first one only forgets who has answered."""


class RunningTimers(FairSchedule):
    """Sends only ticks, so the library's own timers fire.

    A round lasts for a heartbeat interval or, without a leader, until the next election timeout.

    This schedule cannot withhold a timer from an established leader or its followers, so it reports a timer that
    disturbs them. The faults before the recovery may have left any timer about to expire. Therefore a timer counts only
    after a message of the recovery should have reset it.
    """

    needed_requests = ("tick", "propose")

    def __init__(self, cluster: AdapterCluster, down: tuple[str, ...]) -> None:
        super().__init__(cluster, down)
        assert cluster.declared_clock is not None
        self._clock = cluster.declared_clock
        self._contacts: set[tuple[int, str, str]] = set()
        """The term, the sender and the receiver of each message between a leader and its followers."""
        self.slow_timer_rounds = -(
            -WATCHED_ELECTION_TIMEOUTS * self._clock.max_election_ticks // self._clock.heartbeat_ticks
        )

    def end_faults(self) -> None:
        super().end_faults()
        for server in self.down:  # or its clock would have to keep up with the others
            self.cluster.execute_at("crash", server)

    def run_round(self, is_late: bool) -> bool:
        self.deliver_all()
        has_leader = bool(self.leaders())
        for _ in range(self._clock.heartbeat_ticks if has_leader else self._clock.max_election_ticks):
            steps = len(self.cluster.steps)
            if not all(map(self._tick, list(self.cluster.clocks.order))):
                return False
            if not has_leader and any(step.server in self.live for step in self.cluster.steps[steps:]):
                break
        return True

    def _tick(self, server: str) -> bool:
        """Let a tick pass at a server; return False if it disturbs an established leader."""
        cluster = self.cluster
        leader = self.established_leader()
        term = cluster.states[server].term
        if not cluster.execute_at("tick", server) or not cluster.executed[-1].steps:
            return True
        is_disturbing = cluster.executed[-1].fired_timer in ("timeout", "check_quorum")
        if leader and is_disturbing and (evidence := self._explain_disturbance(server, leader, term)):
            self.disturbance = (leader, evidence)
            return False
        self.deliver_all()
        return True

    def _explain_disturbance(self, server: str, leader: str, term: int) -> str:
        """Return why a server should not have campaigned or stepped down in a term; "" if it had a reason."""
        cluster = self.cluster
        if server not in self.live or may_be_transferring(cluster, term):
            return ""
        if server != leader:
            has_followed = (term, leader, server) in self._contacts and term == cluster.states[leader].term
            is_needless = has_followed and server in lasting_voters(cluster, leader)
            return (
                f"server {server} was following it, but starts an election although no message is lost"
                if is_needless
                else ""
            )
        followers = members_of(cluster.configurations(cluster.logs[leader])[-1]).intersection(self.live) - {leader}
        has_heard_all = all((term, follower, leader) in self._contacts for follower in followers)
        return "it steps down although all live members have answered it" if has_heard_all else ""

    def _deliver(self, message: msg.Message) -> None:
        self.cluster.deliver(message)
        after = self.cluster.states[message.to]
        is_response = after.role == "leader" and isinstance(message, msg.AppendEntriesResponse) and message.success
        if message.term == after.term and (is_response or isinstance(message, FROM_LEADER)):
            self._contacts.add((after.term, message.sender, message.to))
