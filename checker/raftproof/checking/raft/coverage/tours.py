"""The suite's tours: long scripted runs that reach situations too deep for an exhaustive exploration.

In each state of a tour, each server gets every input, and every message that was sent to it so far
(`raftproof.checking.engine.tour`). So a tour only has to get a message sent, and its receiver into a role.

Each role has a tour that leads one server into that role. This server follows in term 1 and leads in term 2, so that it
is sent every kind of message. Then it takes the role, and is cut off while the others go on. Finally, it learns their
terms.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftproof.checking.engine import Event
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.tour import Tour
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.coverage.situations import LARGE_CLUSTERS
from raftproof.checking.raft.macro_steps import VOTING, Group, MacroStepRun
from raftproof.checking.raft.process import MAX_SKIPPED, Crash, HearsLeader
from raftspec.quorum import majority

VOTERS = (0, 1, 2)
SPARE = 3

PRE_VOTING = core.RequestPreVote | core.PreVoteResponse
REQUESTS = (core.RequestVote, core.RequestPreVote, core.AppendEntries, core.ReadIndexRequest)

ADD_LEARNER = core.Change(SPARE, core.Membership.LEARNER)
ADD_VOTER = core.Change(SPARE, core.Membership.VOTER)
REMOVE_S2 = core.Change(2, core.Membership.REMOVED)
REPLACE_S2 = core.JointChange(added=frozenset({SPARE}), removed=frozenset({2}))

FIXED = Bounds(
    terms=9,
    writes=MAX_SKIPPED,
    reads=MAX_SKIPPED,
    crashes=9,
    heartbeats=99,
    compactions=9,
    transfers=9,
    quorum_timeouts=9,
    changes=9,
    forwarding=True,
    pre_vote=True,
)
"""The bounds of tours with fixed members. They allow more events than a tour takes, so they never forbid a detour."""

GROWING = replace(FIXED, spares=1, learners=True)
REPLACING = replace(FIXED, spares=1, joint=True, replacements_only=True)


class RaftTour(NamedTuple):
    """A tour, and the cluster that takes it."""

    bounds: Bounds
    drive: Callable[[MacroStepRun], None]

    def for_engine(self) -> Tour:
        return Tour(self._events, is_choice=lambda input: isinstance(input, HearsLeader))

    def _events(self, semantics: Semantics) -> list[Event]:
        run = MacroStepRun(semantics, self.bounds)
        self.drive(run)
        return run.events


# The parts that the tours of all roles share


def repeat_requests(run: MacroStepRun, tested: int, among: Group) -> None:
    """Deliver the tested server's old requests to s0 again, so that each kind of response exists in the term of s0."""
    for kind in REQUESTS:
        run.deliver(run.messages(kind, tested, 0)[:1], among)


def ask_for_pre_votes(run: MacroStepRun, pid: int) -> None:
    """Let a server ask for pre-votes. Only s0 answers, so no term changes."""
    if run.bounds.pre_vote:
        run.campaign(pid, (0, SPARE) if pid == SPARE else (0,))  # the spare may count that pre-vote: it needs two


def begin(run: MacroStepRun, among: Group) -> None:
    """Elect s0. It compacts its log, so a server that has missed the election will need its snapshot."""
    run.elect(0, among)
    run.compact(0)


def follow_then_lead(run: MacroStepRun, tested: int) -> None:
    """Let the tested server follow s0, and take over from it in term 2, against the rival s1. Only s0 follows it."""
    pair = (0, tested)
    run.heartbeat(0, pair)
    run.read(tested, pair)
    run.give(0, core.TransferLeadership(tested))
    ask_for_pre_votes(run, tested)
    run.campaign(1, VOTERS, PRE_VOTING)
    run.give(0, core.TransferLeadership(tested), (0, 2, tested), VOTING)
    run.heartbeat(tested, pair)
    run.read(0, pair)
    run.write(0, (tested,))
    run.write(tested)
    run.read(tested)
    ask_for_pre_votes(run, 1)
    repeat_requests(run, tested, ())


def go_on_without(run: MacroStepRun, tested: int, terms: int = 2) -> None:
    """Let s0 lead further terms, in which all kinds of messages are sent to the tested server but not delivered."""
    others = [pid for pid in VOTERS if pid != tested]
    for _ in range(terms):
        run.elect(0, others)
        run.compact(0)
        repeat_requests(run, tested, others)
    ask_for_pre_votes(run, 1)


def learn_terms(run: MacroStepRun, tested: int, campaigns: bool = False) -> None:
    """Tell the tested server each term that it has missed, by a refused vote. Then let it restart, and catch up."""
    for refusal in run.messages(core.RequestVoteResponse, 0, tested):
        message: Any = refusal.message
        if message.term > run.server(tested).current_term:
            run.deliver([refusal])
            if campaigns:
                run.campaign(tested)
    run.give(tested, Crash())
    run.heartbeat(0, (0, tested))


# The roles


def voter(run: MacroStepRun) -> None:
    """Script a tour in which s2 is deposed, is a follower and a pre-candidate in each term, and then leads again."""
    begin(run, (0, 1))
    follow_then_lead(run, 2)
    go_on_without(run, 2)
    run.campaign(2)
    learn_terms(run, 2, campaigns=True)
    run.elect(2, VOTERS)
    run.write(2, VOTERS)


def candidate(run: MacroStepRun) -> None:
    begin(run, (0, 1))
    follow_then_lead(run, 2)
    run.campaign(2, VOTERS, PRE_VOTING)
    go_on_without(run, 2)


def leaving_leader(change: core.Change | core.JointChange, run: MacroStepRun) -> None:
    """Script a tour in which the leader s2 appends its own removal, of which the others never hear."""
    begin(run, (0, 1))
    follow_then_lead(run, 2)
    run.change(2, change)
    run.compact(2)
    run.write(2)
    go_on_without(run, 2)
    run.campaign(2)
    learn_terms(run, 2)


def leaving_follower(run: MacroStepRun) -> None:
    """Script a tour in which joint consensus replaces s2, which learns that only because it acknowledges late."""
    begin(run, VOTERS)
    run.give(0, core.TransferLeadership(2))
    run.read(2, (0, 1))
    run.change(0, REPLACE_S2, (0, 1, SPARE))
    run.deliver(run.messages(core.AppendEntries, 0, 2)[-2:])
    run.heartbeat(0, (0, 1, SPARE))
    run.deliver(run.messages(core.AppendEntriesResponse, 2, 0)[-1:], (2,))


def joint(run: MacroStepRun) -> None:
    """Script a tour in which s3 replaces s1 and s2, and first only the new voters answer, then only the old ones."""
    everyone = (*VOTERS, SPARE)
    begin(run, VOTERS)
    run.change(0, core.JointChange(added=frozenset({SPARE}), removed=frozenset({1, 2})), everyone)
    for group in ((0, SPARE), VOTERS):
        run.read(0, group)
        run.write(0, group)
        run.campaign(0, group)
        run.elect(0, everyone)
    run.heartbeat(0, everyone)


def lose_promotion(run: MacroStepRun) -> None:
    """Let the spare lead as a voter, by an entry that only s0 has too. Then s1 is elected without that entry."""
    run.change(0, ADD_VOTER, (0, SPARE))
    follow_then_lead(run, SPARE)
    run.elect(1, VOTERS)


def learner(run: MacroStepRun) -> None:
    """Script a tour in which s3 becomes a learner again after it has led, and misses its second promotion."""
    begin(run, VOTERS)
    run.change(0, ADD_LEARNER, (*VOTERS, SPARE))
    run.read(0, (0, SPARE))
    lose_promotion(run)
    run.heartbeat(1, (1, SPARE))
    run.change(1, ADD_VOTER, VOTERS)
    go_on_without(run, SPARE)
    learn_terms(run, SPARE)


def joining(run: MacroStepRun) -> None:
    """Script a tour in which s3 is added twice, because a new leader overwrites the entry that first added it."""
    begin(run, VOTERS)
    lose_promotion(run)
    run.change(1, ADD_VOTER, VOTERS)
    run.give(1, core.HeartbeatTimeout(), (1, SPARE), until=lambda: not run.server(SPARE).log.changes)
    go_on_without(run, SPARE)
    learn_terms(run, SPARE)


def leading_learner(run: MacroStepRun) -> None:
    """Script a tour in which the learner s3 has the best log, so it campaigns, serves s2, commits, and steps down."""
    everyone = (*VOTERS, SPARE)
    begin(run, VOTERS)
    run.change(0, ADD_LEARNER, everyone)
    run.change(0, ADD_VOTER)
    run.campaign(1, VOTERS)
    run.heartbeat(1, (1, SPARE))
    run.campaign(0, (0, 2, SPARE))
    run.heartbeat(SPARE, (2, SPARE))
    run.read(2, (2, SPARE))
    run.write(2, (2, SPARE))
    run.heartbeat(SPARE, everyone)


def busy_leader(run: MacroStepRun) -> None:
    """Script a tour in which s1 takes over while s0 has a change, write, read, snapshot and transfer in flight."""
    begin(run, (0, 1))
    run.change(0, ADD_VOTER, (0, 1))
    run.write(1, (0, 1))
    run.read(1, (0, 1))
    run.give(0, core.TransferLeadership(1), VOTERS, VOTING)
    run.write(1)
    run.read(1)
    run.compact(1)
    run.heartbeat(1, (*VOTERS, SPARE))
    run.compact(SPARE)
    run.give(SPARE, Crash())
    run.elect(SPARE, (*VOTERS, SPARE))
    repeat_changes(run)


def repeat_changes(run: MacroStepRun) -> None:
    """Script a tour in which s1 forwards a completed addition, and a removal twice. s0 inherits those entries."""
    everyone = (*VOTERS, SPARE)
    for change in (ADD_VOTER, REMOVE_S2, REMOVE_S2):
        run.change(1, change, everyone)
    run.elect(0, everyone)


# The same roles with a stale log, between rivals


def stay_behind(run: MacroStepRun, tested: int) -> None:
    """Overwrite the tested server's last entries. Then let its vote decide between s0 and s1, and let it catch up."""
    run.compact(tested)
    go_on_without(run, tested)
    run.campaign(1)
    run.campaign(0, (0, 2, tested))
    run.heartbeat(0, (*VOTERS, tested))


def stale_leaver(change: core.Change | core.JointChange, run: MacroStepRun) -> None:
    """Script a tour in which s2 appends its own removal, and then needs s1 for reads and votes, but only s0 answers."""
    for group in (VOTERS, (0, 2)):
        run.elect(2, group)
        run.read(2, group)
    run.change(2, change)
    run.write(2)
    run.read(2, (0,))
    run.campaign(2, (0,))
    stay_behind(run, 2)


def stale_learner(run: MacroStepRun) -> None:
    run.elect(0, VOTERS)
    run.change(0, ADD_LEARNER, (*VOTERS, SPARE))
    run.write(0, (0, SPARE))
    run.write(0, (0, SPARE))
    run.elect(1, (1, 2))
    run.compact(1)
    run.heartbeat(1, VOTERS)
    run.change(1, ADD_VOTER, VOTERS)
    stay_behind(run, SPARE)


def stale_joiner(run: MacroStepRun) -> None:
    """Script a tour in which s0 and then s1 add s3, whose log ends at that change. s0 campaigns with the older log."""
    for leader in (0, 1):
        run.elect(leader, VOTERS[leader:])
        run.write(leader)
        run.write(leader)
        last = run.server(leader).log.entries
        run.change(leader, ADD_VOTER)
        run.give(leader, core.HeartbeatTimeout(), (leader, SPARE), until=partial(has_log, run, SPARE, last))
    run.campaign(0)
    run.elect(2, VOTERS)
    run.change(2, ADD_VOTER, VOTERS)
    stay_behind(run, SPARE)


def has_log(run: MacroStepRun, pid: int, entries: core.Entries) -> bool:
    return run.server(pid).log.entries == entries


# The sizes


def competing_changes(run: MacroStepRun) -> None:
    """Script a tour in which two successive leaders of four each remove another voter (the 2015 fix to thesis 4.1)."""
    run.campaign(0, range(4))
    run.change(0, core.Change(3, core.Membership.REMOVED))
    run.campaign(1, (1, 2, 3))
    run.change(1, core.Change(0, core.Membership.REMOVED))
    run.heartbeat(1, (1, 3))
    run.campaign(0, (0, 2))
    run.campaign(0, (0, 2))


def large_cluster(servers: int, run: MacroStepRun) -> None:
    """Script a tour in which the first and then the last server lead with a bare quorum of unequal logs."""
    for order in (range(servers), range(servers)[::-1]):
        leader, *followers = order[: majority(servers)]
        run.heartbeat(0, (0, leader))
        run.campaign(leader, (leader, *followers))
        run.read(leader)
        for follower in followers:
            run.write(leader)
            run.heartbeat(leader, (leader, follower))
        run.heartbeat(leader, (leader, *followers))


TOURS = {
    "competing changes": RaftTour(replace(FIXED, servers=4, pre_vote=False), competing_changes),
    "voter": RaftTour(FIXED, voter),
    "candidate": RaftTour(FIXED, candidate),
    "without PreVote": RaftTour(replace(FIXED, pre_vote=False), voter),
    "removed leader": RaftTour(FIXED, partial(leaving_leader, REMOVE_S2)),
    "outgoing leader": RaftTour(replace(REPLACING, redundant_changes=True), partial(leaving_leader, REPLACE_S2)),
    "replaced follower": RaftTour(REPLACING, leaving_follower),
    "joint consensus": RaftTour(replace(GROWING, joint=True, pre_vote=False), joint),
    "learner": RaftTour(GROWING, learner),
    "joining server": RaftTour(replace(GROWING, batch=1), joining),
    "leading learner": RaftTour(GROWING, leading_learner),
    "busy leader": RaftTour(replace(GROWING, saved_commits=True, redundant_changes=True), busy_leader),
    "asked learner": RaftTour(replace(GROWING, pre_vote=False), leading_learner),
    "stale removed": RaftTour(replace(FIXED, pre_vote=False), partial(stale_leaver, REMOVE_S2)),
    "stale outgoing": RaftTour(replace(REPLACING, pre_vote=False), partial(stale_leaver, REPLACE_S2)),
    "stale learner": RaftTour(replace(GROWING, pre_vote=False), stale_learner),
    "stale joiner": RaftTour(replace(GROWING, pre_vote=False, batch=1), stale_joiner),
    **{
        f"{servers} voters": RaftTour(replace(FIXED, servers=servers, pre_vote=False), partial(large_cluster, servers))
        for servers in LARGE_CLUSTERS
    },
}
