"""Find the neglected duty that caused a liveness violation or a needless election during a recovery."""

from collections.abc import Collection, Mapping, Sequence

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.duties import elections, replication, requests, timers, transfers
from raftproof.adapter.duties.definition import Duty
from raftproof.adapter.duties.monitor import Neglect
from raftproof.adapter.recovery.goals import Goal, UnmetGoal

TO_CATCH_UP = (
    replication.follow_the_leader,
    replication.follow_an_unknown_leader,
    replication.acknowledge_all_entries,
    replication.back_off,
    timers.send_heartbeats,
    replication.replicate_in_time,
)

NEEDED_DUTIES: Mapping[Goal, Sequence[Duty]] = {
    "election": (
        elections.campaign_at_timeout,
        elections.ask_all_voters,
        elections.win_with_a_quorum,
        elections.keep_campaigning,
        elections.grant_a_free_vote,
        elections.vote_as_a_learner,
        elections.vote_for_an_unknown_server,
        elections.adopt_a_newer_term,
        elections.answer_an_old_candidate,
        timers.time_out,
        timers.keep_leading,
    ),
    "commit": (requests.append_writes, transfers.give_up_a_transfer, replication.commit_in_time, *TO_CATCH_UP),
    "catch-up": (elections.adopt_a_newer_term, elections.answer_an_old_leader, *TO_CATCH_UP),
    "read": (requests.serve_reads,),
}
"""For each goal, the duties whose neglect can keep a cluster from reaching it, the most specific first."""

GOALS_OF_A_LEADER: Mapping[Duty, Goal] = {timers.send_heartbeats: "stability", requests.accept_a_change: "change"}
"""The duties that an idle leader may always neglect. Neglect is a violation only if re-electing the leader ends it.

For example, a library with an external failure detector needs no heartbeats.
"""


def find_cause(cluster: AdapterCluster, unmet: UnmetGoal, live: Collection[str], start: int) -> Neglect | None:
    """Return the neglected duty that explains why the recovery that began at position `start` missed a goal, or None.

    The neglect must involve only live servers, including the server that missed the goal. It must also occur during the
    recovery, or in the last event before the recovery.
    """

    def is_relevant(neglect: Neglect) -> bool:
        concerned = {neglect.event.server, neglect.peer or neglect.event.server}
        is_recent = neglect.position >= start - 1
        return is_recent and concerned <= set(live) and (not unmet.server or unmet.server in concerned)

    relevant = list(filter(is_relevant, cluster.duties.neglects))
    duties = NEEDED_DUTIES.get(unmet.goal, ())
    return next((neglect for duty in duties for neglect in relevant if neglect.duty is duty), None)


def find_disturbance(cluster: AdapterCluster, start: int) -> tuple[UnmetGoal, int] | None:
    """Find the first neglected duty that deposed a working leader, cost it a follower, or made its transfer fail.

    Returns the unmet goal and the position after the disturbance, or None. Without this check, the next leader would
    meet all goals and hide the bug. The faults before position `start` may have left any timer about to expire, so a
    neglect counts only if it depends on events of the recovery alone.
    """
    executed = cluster.executed
    for neglect in cluster.duties.neglects:
        server, peer = neglect.event.server, neglect.peer or ""
        if neglect.since < start:
            continue
        if neglect.duty is timers.keep_leading:
            return UnmetGoal("stability", server, neglect), neglect.position + 1
        if neglect.duty is timers.wait_after_a_heartbeat:
            return UnmetGoal("stability", peer, neglect), neglect.position + 1
        if neglect.duty is timers.send_heartbeats:
            for position in range(neglect.position, len(executed)):
                if executed[position].event.server == peer and executed[position].fired_timer == "timeout":
                    return UnmetGoal("stability", server, neglect), position + 1
        successor = {transfers.take_over: server, transfers.vote_for_a_successor: peer}.get(neglect.duty)
        # A transfer from before the recovery may fail, for example because it needs a server that is down.
        is_own = successor and any(each.event.do == "transfer" for each in executed[start : neglect.position])
        if successor and is_own and cluster.states[successor].role in ("candidate", "pre-candidate"):
            return UnmetGoal("transfer", successor, neglect), len(executed)
    return None
