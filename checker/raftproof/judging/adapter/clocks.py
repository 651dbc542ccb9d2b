"""The model of time: how long each input takes, how far clocks may drift apart, and which timer a tick has fired."""

from collections.abc import Iterable
from typing import Literal

from raftproof.judging.adapter.protocol import DeclaredClock, EventKind
from raftproof.oracle.trace_format import PreVote, RequestVote, TraceState, TraceStep

TimerKind = Literal["timeout", "heartbeat", "check_quorum"]

UNITS_PER_TICK = 1_000_000
"""The resolution of clock drift: the lead of one clock over another is stored as an integer, in fractions of a tick."""

ASSUMED_CLOCK = DeclaredClock(heartbeat_ticks=1, min_election_ticks=2, max_election_ticks=10)
"""The timer settings that we assume if the library's own timers do not run. One tick is then one heartbeat interval."""

MAX_AWAITED_TIMEOUTS = 4
"""How many election timeouts we tick a server's clock, at most, to make it campaign if "timeout" is unsupported."""


def duration_of(do: EventKind, clock: DeclaredClock) -> int:
    """Return how many ticks pass on a server's clock during an event of the kind `do`.

    For example, a "heartbeat" event stands for one heartbeat interval, whereas a delivery takes no time.
    """
    match do:
        case "tick":
            return 1
        case "heartbeat":
            return clock.heartbeat_ticks
        case "timeout" | "check_quorum":
            return clock.max_election_ticks
    return 0


class DriftingClocks:
    """Limits clock drift, by deciding which servers' clocks may tick next.

    With a maximum drift of d, one clock may run at most 1 + d times as fast as another in the long run. To enforce
    that, we track how far each server A is ahead of each other server B. A tick of A adds 1 to this distance, and a
    tick of B subtracts 1 + d, down to 0. A may tick only while it is less than 1 + d ahead of every other server. So
    while B ticks k times, A ticks fewer than (k + 1)(1 + d) + 1 times.

    Attributes:
        order: The running servers, sorted by their last tick. It is always legal to tick them in this order.
    """

    def __init__(self, servers: Iterable[str], max_drift: float) -> None:
        self.order = list(servers)
        self._allowance = int((1 + max_drift) * UNITS_PER_TICK)
        self._leads: dict[tuple[str, str], int] = {}

    def may_tick(self, server: str) -> bool:
        return all(self._leads.get((server, other), 0) < self._allowance for other in self.order)

    def tick(self, server: str) -> None:
        leads = self._leads
        self.order.remove(server)
        for other in self.order:
            leads[server, other] = leads.get((server, other), 0) + UNITS_PER_TICK
            leads[other, server] = max(0, leads.get((other, server), 0) - self._allowance)
        self.order.append(server)

    def stop(self, server: str) -> None:
        """Stop the clock of a crashed or paused server, so that it no longer holds back the others."""
        self.order = [other for other in self.order if other != server]
        self._leads = {pair: lead for pair, lead in self._leads.items() if server not in pair}

    def restart(self, server: str) -> None:
        self.order.append(server)


def infer_timer(step: TraceStep, before: TraceState) -> TimerKind | None:
    """Infer which of a server's timers has fired, from its change of state and the messages that it has sent.

    For example, a follower that becomes a candidate has had an election timeout. Returns None if no timer has fired.
    """
    after = step.state
    if before.role == "leader":
        if after.role != "leader":
            has_read_newer_term = after.role == "follower" and after.term > before.term
            return None if step.failed_call or has_read_newer_term else "check_quorum"
        return "heartbeat" if step.sends else None
    # A candidate can win at a timer, too, if it waits until all its calls have ended.
    is_new_role = after.role != before.role and (before.role, after.role) != ("candidate", "leader")
    has_new_campaign = after.role != "follower" and (is_new_role or after.term != before.term)
    asks_for_votes = any(isinstance(message, RequestVote | PreVote) for message in step.sends)
    return "timeout" if has_new_campaign or (asks_for_votes and not step.failed_call) else None


def has_timed_out(step: TraceStep, before: TraceState) -> bool:
    """Return whether a step shows that the election timer has expired. Merely resending a vote request does not."""
    is_same_campaign = before.role == step.state.role == "candidate" and before.term == step.state.term
    is_retry = is_same_campaign and not any(isinstance(message, PreVote) for message in step.sends)
    return infer_timer(step, before) in ("timeout", "check_quorum") and not is_retry
