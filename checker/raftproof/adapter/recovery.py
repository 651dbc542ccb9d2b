"""The end of a run: without further faults, the servers should elect a leader and all commit a new entry.

An implementation that does not recover is not rejected: this is liveness, which a finite run cannot refute. But a
follower that never catches up, or a cluster without a leader, makes the answer inconclusive.
"""

from collections.abc import Callable

from raftproof.adapter.cluster import LockstepRun

RECOVERY_ROUNDS = 40
"""Number of rounds: in each, all waiting messages are delivered, then the leader sends heartbeats. One more for each
entry of the longest log, because a leader may search for the conflicting entry one by one."""

MESSAGES_OF_A_ROUND = 60
"""Limit for each server and round: messages could cause new ones forever."""

MEAN_REQUESTS_OF_A_ROUND = 10
"""Limit for each server, on average over the allowed rounds. It ends a flood of messages early."""

REFUSALS_BEFORE_AN_ELECTION = 4
"""A leader may refuse writes until it is replaced, for example after a transfer that was lost."""

NEEDED_TO_RECOVER = ("timeout", "heartbeat", "propose", "restart")


def recovers(run: LockstepRun, is_over: Callable[[], bool] = lambda: False) -> bool | None:
    """Return whether the members elect a leader and all commit a new entry after the last fault.

    None if that is unknown: a request was not supported, a step was rejected, or the time is over.
    """
    if run.rejection is not None or is_over():
        return None
    leader = ""
    goal = 0  # the index of the entry that `leader` has appended for the recovery
    refusals = 0
    rounds = RECOVERY_ROUNDS + max((state.last for state in run.states.values()), default=0)
    max_requests = run.requests + rounds * len(run.servers) * MEAN_REQUESTS_OF_A_ROUND
    for number in range(rounds):
        for server in sorted(run.down):
            run.execute_at("restart", server)
        deliver_all(run)
        if run.rejection is not None or is_over() or any(do in run.unsupported for do in NEEDED_TO_RECOVER):
            return None
        if goal and all(run.states[server].commit >= goal for server in run.validator.members(leader)):
            return True
        if run.requests >= max_requests:
            break
        latest = max(state.term for state in run.states.values())
        leaders = [server for server in run.leaders if run.states[server].term == latest]
        if not leaders or refusals >= REFUSALS_BEFORE_AN_ELECTION:
            refusals = 0
            run.execute_at("timeout", run.servers[number % len(run.servers)])
        elif not goal or leaders[0] != leader:  # the leader of an older term may never learn of the new one
            leader = leaders[0]
            last = run.states[leaders[0]].last
            run.execute_at("propose", leader)
            goal = last + 1 if run.states[leader].last > last else 0
            refusals += not goal
        for server in leaders:
            run.execute_at("heartbeat", server)
    return False


def deliver_all(run: LockstepRun, isolated: str | None = None) -> None:
    """Deliver the waiting messages in the order of sending. Those from and to an isolated server are lost."""
    waiting = run.messages.waiting
    for _ in range(MESSAGES_OF_A_ROUND * len(run.servers)):
        if not waiting or run.rejection is not None:
            return
        if isolated in waiting[0].link:
            run.messages.set_aside(waiting[0])
        else:
            run.execute(waiting[0].delivery(run.next_number))
