"""Scripted executions in which mutants break a safety property, or at least an invariant.

Scripts execute actions of the specification, with every guard checked.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from raftspec.logic.evaluator import State
from raftspec.raft import applied
from raftspec.universe import Entry, VoterSets
from tests.checker.proving.safety.controls.cluster import Cluster


@dataclass(frozen=True)
class Script:
    """A scripted execution in a cluster of `servers` servers. `initial` overrides initial values.

    The cluster begins with the first of the `configurations`. Without any, all servers are voters for ever.
    """

    moves: Callable[[Cluster], None]
    servers: int = 3
    initial: State = field(default_factory=dict)
    configurations: tuple[VoterSets, ...] = ()
    when_appended: bool = False


def commit_an_entry(run: Cluster) -> None:
    """Server 0 leads term 1 and commits an entry that server 1 has."""
    run.elect(0, 1)
    run.append(0)
    run.replicate(0, 1, 0, 1)
    run.commit(0, 1, 1)


# Elections


def two_votes(run: Cluster) -> None:
    """Server 1 votes for two candidates of term 1."""
    run.elect(0, 1)
    run.elect(2, 1)


def time_out_while_leading(run: Cluster) -> None:
    """The leader of term 1 leads term 2 without an election, and another server wins term 2."""
    run.elect(0, 1)
    run.perform("Timeout", n=0)
    run.elect(1, 2)


def candidates_without_a_term(run: Cluster) -> None:
    """Server 1 votes in term 0, and then for itself."""
    run.elect(0, 1)
    run.elect(1, 2)


def keep_counted_votes(run: Cluster) -> None:
    """A candidate leads term 2 by a vote of term 1."""
    run.campaign(0)
    run.give_vote(1, 0)
    run.count_vote(0, 1)
    run.perform("Timeout", n=0)
    run.lead(0, 0, 1)
    run.elect(1, 2)


def votes_for_each_other(run: Cluster) -> None:
    """Two candidates of term 1 vote for each other, as well as for themselves."""
    for candidate in (0, 1):
        run.campaign(candidate)
    for candidate, other in ((0, 1), (1, 0)):
        run.give_vote(other, candidate)
        run.count_vote(candidate, other)
        run.lead(candidate, candidate, other)


def incomplete_leader(run: Cluster, i: int | None = None, u: int | None = None) -> None:
    """A server that lacks a committed entry is elected."""
    commit_an_entry(run)
    run.elect(2, 1, term=2, i=i, u=u)


def shorter_leader(run: Cluster) -> None:
    """A server that lacks the second of two committed entries is elected."""
    run.elect(0, 1)
    run.append(0)
    run.append(0)
    message = run.send(0, 0, 1)
    run.hear(2, 1)
    run.handle(2, message)
    run.replicate(0, 1, 0, 2)
    run.commit(0, 2, 1)
    run.elect(2, 1)


def older_leader(run: Cluster) -> None:
    """A server is elected whose log is as long as the leader's, but has an older last term."""
    run.elect(2, 1)
    run.append(2)
    run.elect(0, 1, term=2)
    run.append(0)
    run.replicate(0, 1, 0, 1)
    run.commit(0, 1, 1)
    run.elect(2, 1, term=3)


def votes_nobody_gave(run: Cluster) -> None:
    """Two candidates count votes that server 2 did not give."""
    for candidate, other in ((0, 2), (1, 2)):
        run.campaign(candidate)
        run.count_vote(candidate, other)
        run.lead(candidate, candidate, other)


def count_stale_votes(run: Cluster) -> None:
    """A candidate of term 2 counts a vote of term 1."""
    run.campaign(0)
    run.give_vote(1, 0)
    run.perform("Timeout", n=0)
    run.count_vote(0, 1, t=1)
    run.lead(0, 0, 1)
    run.elect(1, 2)


def lead_by_old_votes(run: Cluster) -> None:
    """A server that won a quorum of votes in term 1 moves to term 2 and leads it."""
    run.campaign(0)
    run.give_vote(1, 0)
    run.count_vote(0, 1)
    run.elect(1, 2)
    run.hear(0, 2)
    run.lead(0, 0, 1)


def lead_without_votes(run: Cluster) -> None:
    """Two candidates lead term 1 without being elected."""
    for candidate, other in ((0, 1), (1, 2)):
        run.campaign(candidate)
        run.lead(candidate, candidate, other)


def two_halves(run: Cluster) -> None:
    """Each half of the cluster elects its own leader."""
    run.elect(0)
    run.elect(1)


# Terms


def back_to_term_0(run: Cluster) -> None:
    """A candidate of term 2 returns to term 1."""
    run.campaign(0, term=1)
    run.campaign(0)
    run.perform("UpdateTerm", n=0, t=1)


def lead_on(run: Cluster) -> None:
    """The leader of term 1 also leads term 2, which another server wins."""
    run.elect(0, 1)
    run.elect(1, 2)
    run.hear(0, 2)


def clear_own_vote(run: Cluster) -> None:
    """A candidate steps down for the leader and forgets its vote for itself."""
    run.campaign(2)
    run.elect(0, 1)
    run.perform("StepDown", n=2, m=run.send(0, 0, 0))


def clear_vote_for_leader(run: Cluster) -> None:
    """A server steps down for the leader that it voted for, and votes for another."""
    run.elect(0, 1)
    run.perform("StepDown", n=1, m=run.send(0, 0, 0))
    run.elect(2, 1)


def restart_between_votes(run: Cluster) -> None:
    """Server 1 votes, restarts, and votes again."""
    run.elect(0, 1)
    run.perform("Restart", n=1, commit=0, i=0)
    run.hear(1, 1)
    run.elect(2, 1)


def step_aside_and_vote(run: Cluster) -> None:
    """A leader steps down and votes for another, with its own heartbeat still in transit."""
    run.campaign(2)
    run.elect(0, 1)
    run.send(0, 0, 0)
    run.perform("StepAside", n=0)
    run.give_vote(0, 2)
    run.count_vote(2, 0)
    run.lead(2, 2, 0)


# Replication


def append_everywhere(run: Cluster) -> None:
    """Two servers append different entries of the same term."""
    run.append(0, 0)
    run.append(1, 1)


def append_of_any_term(run: Cluster) -> None:
    """Two leaders append different entries with the same term."""
    run.elect(0, 1)
    run.append(0, 0, term=1)
    run.elect(1, 2)
    run.append(1, 1, term=1)


def drop_what_was_sent(run: Cluster) -> None:
    """A leader replaces an entry that it has already sent."""
    run.elect(0, 1)
    run.append(0, 0)
    run.handle(1, run.send(0, 0, 1))
    run.append(0, 1)


def overwrite_what_is_committed(run: Cluster) -> None:
    """A leader replaces an entry that it has committed."""
    run.elect(0, 1)
    run.append(0, 0)
    run.replicate(0, 1, 0, 1)
    run.commit(0, 1, 1)
    run.append(0, 1)


def send_as_follower(run: Cluster) -> None:
    """A follower sends AppendEntries in the term of its leader."""
    run.elect(0, 1)
    run.send(1, 0, 0)


def send_what_is_not_there(run: Cluster) -> None:
    """A leader sends entries that its log does not contain."""
    run.elect(0, 1)
    run.handle(1, run.send(0, 0, 2))
    run.append(0)
    run.hear(2, 1)
    run.handle(2, run.send(0, 0, 2))


def claim_commit(run: Cluster) -> None:
    """A follower treats an uncommitted entry as committed, and a leader without it is elected."""
    run.elect(0, 1, 2)
    run.append(0)
    run.handle(1, run.send(0, 0, 1, commit=1))
    run.elect(3, 2, 4, term=2)


def handle_unsent(run: Cluster) -> None:
    """Two servers append entries from messages that were not sent."""
    run.handle(0, 0)
    run.handle(1, 1)


UNSENT: State = {"append_last": {(0,): 1, (1,): 1}, "append_entry": {(1, 1): Entry(0, 1)}}
"""Unsent messages may have any content: here they contain different entries."""


def stale_leader_truncates(run: Cluster) -> None:
    """A late message of term 1 reaches a server that has applied an entry of term 2."""
    run.elect(0, 2)
    run.append(0)
    stale = run.send(0, 0, 1)
    run.elect(1, 2, term=2)
    run.append(1)
    run.replicate(1, 2, 0, 1)
    run.commit(1, 1, 2)
    run.campaign(2)
    run.hear(1, 3)
    run.handle(1, stale)


def commit_before_the_term(run: Cluster) -> None:
    """A server in term 1, which still has its leader, receives an entry committed in term 2."""
    run.elect(2, 1, 3)
    run.elect(0, 3, 4, term=2)
    run.append(0)
    run.replicate(0, 3, 0, 1)
    run.replicate(0, 4, 0, 1)
    run.commit(0, 1, 3, 4)
    run.handle(1, run.send(0, 0, 1, commit=1))


def candidate_appends(run: Cluster) -> None:
    """A candidate appends entries after it requested votes."""
    run.campaign(2)
    run.elect(0, 1)
    run.append(0)
    run.handle(2, run.send(0, 0, 1))


def append_after_a_gap(run: Cluster) -> None:
    """A follower appends the second entry without the first."""
    run.elect(0, 1)
    run.append(0)
    run.append(0)
    run.handle(1, run.send(0, 1, 2), k=2)


def append_after_a_conflict(run: Cluster) -> None:
    """A follower writes the second of two entries and keeps its old first one."""
    run.elect(0, 1)
    run.append(0)
    run.append(0)
    run.handle(1, run.send(0, 0, 2), k=2)


def old_message_truncates(run: Cluster) -> None:
    """A late message with one entry deletes the second entry, which is committed."""
    run.elect(0, 1)
    run.append(0)
    run.append(0)
    short = run.send(0, 0, 1)
    run.replicate(0, 1, 0, 2)
    run.commit(0, 2, 1)
    run.handle(1, short, k=1)
    run.hear(2, 1)
    run.handle(2, short)
    run.elect(2, 1)


def heartbeat_truncates(run: Cluster) -> None:
    """A heartbeat deletes a committed entry."""
    commit_an_entry(run)
    run.handle(1, run.send(0, 0, 0))
    run.elect(2, 1, term=2)


def keep_conflicting_suffix(run: Cluster) -> None:
    """A server keeps the second entry of term 1 after its first one was replaced in term 2.

    Another server has the same second entry after the original first one.
    """
    run.elect(0, 2, 3)
    run.append(0)
    run.append(0)
    run.handle(2, run.send(0, 0, 2))
    run.elect(1, 3, 4, term=2)
    run.append(1)
    run.hear(0, 2)
    run.handle(0, run.send(1, 0, 1))


def restart_without_log(run: Cluster) -> None:
    """A server in the commit quorum of an entry loses it."""
    commit_an_entry(run)
    run.perform("Restart", n=1, commit=0, i=0)
    run.elect(2, 1, term=2)


def lose_a_committed_entry(run: Cluster) -> None:
    """The leader is in the commit quorum of an entry, and loses it."""
    commit_an_entry(run)
    run.perform("LoseEntries", n=0, last=0)
    run.elect(2, 0, term=2)


def lose_an_acknowledged_entry(run: Cluster) -> None:
    """A server in the commit quorum of an entry becomes the next leader, and loses it."""
    commit_an_entry(run)
    run.elect(1, 2)
    run.perform("LoseEntries", n=1, last=0)
    run.elect(2, 1, term=3)


def lose_an_entry_as_follower(run: Cluster) -> None:
    """A follower in the commit quorum of an entry loses it."""
    commit_an_entry(run)
    run.perform("LoseEntries", n=1, last=0)
    run.elect(2, 1, term=2)


def restart_from_the_snapshot(run: Cluster) -> None:
    """A server in the commit quorum of two entries keeps only the first, from its snapshot."""
    commit_an_entry(run)
    run.append(0)
    message = run.send(0, 0, 1)
    run.hear(2, 1)
    run.handle(2, message)
    run.replicate(0, 1, 1, 2, commit=1)
    run.commit(0, 2, 1)
    run.perform("Restart", n=1, commit=1, i=0)
    run.elect(2, 1, term=2)


# Commitment


def commit_beyond_the_log(run: Cluster) -> None:
    """A heartbeat advances the commit index of a server with an empty log."""
    commit_an_entry(run)
    run.hear(2, 1)
    run.handle(2, run.send(0, 0, 0, commit=1))


def acknowledge_a_conflict(run: Cluster) -> None:
    """A server acknowledges an entry of its own that conflicts with the leader's log."""
    run.elect(1, 2)
    run.append(1)
    run.elect(0, 2, term=2)
    run.append(0)
    heartbeat = run.send(0, 0, 0)
    run.hear(1, 2)
    run.handle(1, heartbeat)
    run.acknowledge(0, 1, 1)
    run.commit(0, 1, 1)
    run.elect(1, 2)


def acknowledgement_nobody_sent(run: Cluster) -> None:
    """A leader commits an entry that no other server has acknowledged."""
    run.elect(0, 1)
    run.append(0)
    run.acknowledge(0, 1, 1)
    run.commit(0, 1, 1)
    run.elect(2, 1, term=2)


def stale_acknowledgement(run: Cluster) -> None:
    """The leader of term 2 counts an acknowledgement from term 1 for its own first entry."""
    run.elect(0, 1, 4)
    run.append(0)
    message = run.send(0, 0, 1)
    run.handle(1, message)
    run.elect(2, 3, 4, term=2)
    run.append(2)
    run.replicate(2, 3, 0, 1)
    run.acknowledge(2, 1, 1, u=1)
    run.commit(2, 1, 1, 3)
    run.elect(0, 1, 4, term=3)


def match_index_of_another_term(run: Cluster) -> None:
    """A leader is elected again and keeps an outdated match index of an earlier term."""
    run.elect(0, 1, 3)
    run.append(0)
    run.append(0)
    run.replicate(0, 1, 0, 2)
    run.elect(2, 3, 4, term=2)
    run.append(2)
    run.hear(0, 2)
    run.handle(0, run.send(2, 0, 1))
    run.elect(0, 3, 4)
    run.append(0)
    run.replicate(0, 3, 0, 2)
    run.commit(0, 2, 1, 3)
    run.elect(2, 1, 4, term=4)


def commit_by_old_knowledge(run: Cluster) -> None:
    """A former leader commits with old match indexes.

    Servers 1 and 2 matched entries of term 1 in the log of server 0, which has since replaced them by entries of term
    4.
    """
    run.elect(0, 1, 2)
    run.append(0)
    run.append(0)
    run.elect(4, 1, 2, term=2)
    run.append(4)
    run.elect(0, 1, 2, term=3)
    run.replicate(0, 1, 0, 2)
    run.replicate(0, 2, 0, 2)
    run.elect(4, 1, 2, term=4)
    run.append(4)
    run.hear(0, 4)
    run.handle(0, run.send(4, 0, 2))
    run.commit(0, 2, 1, 2)
    run.elect(1, 2, 3)


def commit_alone(run: Cluster) -> None:
    """Two leaders commit entries that no other server has."""
    run.elect(0, 1)
    run.append(0)
    run.commit(0, 1, 1)
    run.elect(2, 1, term=2)
    run.append(2)
    run.commit(2, 1, 1)


def restart_without_entries(run: Cluster) -> None:
    """A server restarts with a commit index beyond its log."""
    run.perform("Restart", n=0, commit=1, i=0)


def restart_with_an_uncommitted_entry(run: Cluster) -> None:
    """A leader restarts and treats an uncommitted entry as committed; it is then replaced."""
    run.elect(0, 1)
    run.append(0)
    run.perform("Restart", n=0, commit=1, i=0)
    run.elect(2, 1, term=2)
    run.append(2)
    run.replicate(2, 1, 0, 1)
    run.commit(2, 1, 1)


def commit_one_too_many(run: Cluster) -> None:
    """A leader commits an entry that does not exist."""
    commit_an_entry(run)


def commit_of_an_old_term(run: Cluster) -> None:
    """Figure 8 of the paper, reduced to three servers."""
    run.elect(0, 1)
    run.append(0)
    run.elect(2, 1, term=2)
    run.append(2)
    run.elect(0, 1, term=3)
    run.replicate(0, 1, 0, 1)
    run.commit(0, 1, 1)
    run.elect(2, 1, term=4)


def figure_8(run: Cluster) -> None:
    """Figure 8 of the paper, with servers 0 to 4 and without the first entry of term 1."""
    run.elect(0, 1, 2)
    run.append(0)
    run.replicate(0, 1, 0, 1)
    run.elect(4, 2, 3, term=2)
    run.append(4)
    run.elect(0, 1, 2, term=3)
    run.replicate(0, 2, 0, 1)
    run.replicate(0, 1, 0, 1)
    run.commit(0, 1, 1, 2)
    run.elect(4, 1, 2, term=4)
    run.append(4)
    run.hear(0, 4)
    run.handle(0, run.send(4, 0, 2))


# Commit indexes that others tell


def tell_what_is_not_committed(run: Cluster, tell: bool = True) -> None:
    """A server takes an entry for committed that only it has."""
    run.elect(0, 1)
    run.append(0)
    if tell:
        run.perform("TellCommitted", n=0, i=1)
    run.perform("StepAside", n=0)
    run.perform("LearnCommitted", n=0, i=1, u=1, t=1)
    run.elect(2, 1, term=2)


def learn_without_the_entry(run: Cluster) -> None:
    """A server learns that an entry is committed that it does not have."""
    commit_an_entry(run)
    run.perform("TellCommitted", n=0, i=1)
    run.hear(2, 1)
    run.perform("LearnCommitted", n=2, i=1, u=1, t=1)


def learn_from_a_later_term(run: Cluster) -> None:
    """A server of term 1 learns that its entry is committed in term 3. The leader of term 2 makes it delete that."""
    run.elect(0, 1, 2)
    run.append(0)
    run.replicate(0, 1, 0, 1)
    run.elect(2, 3, 4, term=2)
    run.append(2)
    run.elect(0, 3, 4, term=3)
    run.append(0)
    for follower in (3, 4):
        run.replicate(0, follower, 0, 2)
    run.commit(0, 2, 3, 4)
    run.perform("TellCommitted", n=0, i=1)
    run.perform("LearnCommitted", n=1, i=1, u=1, t=3)
    message = run.send(2, 0, 1)
    run.hear(1, 2)
    run.handle(1, message)


def acknowledge_what_is_not_committed(run: Cluster) -> None:
    """A server acknowledges an entry that it does not have."""
    run.elect(0, 1)
    run.append(0)
    run.perform("AcknowledgeCommitted", n=1, m=run.send(0, 0, 0), i=1)
    run.acknowledge(0, 1, 1)
    run.commit(0, 1, 1)
    run.elect(2, 1, term=2)


# Deletion by a server that refuses AppendEntries


def refuse_after(run: Cluster, prev: int) -> None:
    """A server refuses entries after index `prev`, and deletes an entry that is committed."""
    commit_an_entry(run)
    run.append(0)
    run.perform("RefuseAppendEntries", n=1, m=run.send(0, prev, prev), i=0)
    run.elect(2, 1, term=2)


def refuse_unsent(run: Cluster) -> None:
    """A server deletes a committed entry for a message that was not sent."""
    commit_an_entry(run)
    run.perform("RefuseAppendEntries", n=1, m=5, i=0)
    run.elect(2, 1, term=2)


def refuse_a_stale_leader(run: Cluster) -> None:
    """A server deletes a committed entry of term 2 because the leader of term 1 has another."""
    run.elect(0, 2)
    run.append(0)
    stale = run.send(0, 1, 1)
    run.elect(1, 2, term=2)
    run.append(1)
    run.replicate(1, 2, 0, 1)
    run.commit(1, 1, 2)
    run.perform("RefuseAppendEntries", n=2, m=stale, i=0)
    run.hear(0, 2)
    run.elect(0, 2)


# Membership changes


def quorum_of_another_configuration(run: Cluster) -> None:
    """A leader commits an entry alone, though all three servers are voters."""
    run.elect(0, 1)
    run.append(0)
    run.commit(0, 1)
    run.elect(1, 2)


def remove_two(run: Cluster, *changes: tuple[int, ...], action: str = "ChangeConfiguration", **fields: int) -> None:
    """Two of three servers are removed before they know. The third commits alone, and the two elect a leader."""
    commit_an_entry(run)
    for voters in changes:
        run.change(0, voters, action, **fields)
    run.commit(0, 1 + len(changes))
    run.elect(1, 2)


def bug_of_2015(run: Cluster) -> None:
    """Two leaders each remove a server, and neither has committed an entry of its term before.

    Server 3 is removed in term 1 and server 0 in term 2. Each change reaches a majority without the other.
    """
    run.elect(0, 1, 2)
    run.change(0, (0, 1, 2))
    run.elect(1, 2, 3, term=2)
    run.change(1, (1, 2, 3))
    run.replicate(1, 3, 0, 1)
    run.commit(1, 1, 3)
    run.elect(0, 2, term=3)


def apply_uncommitted(run: Cluster) -> None:
    """A leader applies two removals at once, commits alone, and the removed servers elect a leader."""
    run.elect(0, 1)
    for index, voters in enumerate(((0, 1), (0,)), 1):
        run.change(0, voters)
        run.perform("Apply", n=0, i=index)
    run.commit(0, 2)
    run.elect(1, 2)


def restart_with_uncommitted_changes(run: Cluster) -> None:
    """As `apply_uncommitted`, by a server that restarts after each change."""
    for index, voters in enumerate(((0, 1), (0,)), 1):
        run.elect(0, 1)
        run.change(0, voters)
        run.perform("Restart", n=0, commit=0, i=index)
    run.elect(0)
    run.elect(1, 2, term=3)


def add_two(run: Cluster) -> None:
    """Server 0 is alone, and adds servers 1 and 2 one after the other. Server 1 has applied both changes."""
    run.elect(0)
    run.change(0, (0, 1))
    run.commit(0, 1)
    run.perform("Apply", n=0, i=1)
    run.change(0, (0, 1, 2))
    run.replicate(0, 1, 0, 2)
    run.commit(0, 2, 1)
    run.tell_applied(0, 1, 2)


def campaign_two_changes_behind(run: Cluster) -> None:
    """Server 0 restarts, has not applied that it is not alone any more, and elects itself (etcd-io/raft 456)."""
    add_two(run)
    run.perform("Restart", n=0, commit=0, i=0)
    run.elect(0)
    run.elect(1, 2)


def lead_two_changes_behind(run: Cluster, action: str, **arguments: int) -> None:
    """By this action a leader forgets that it is not alone any more. It commits an entry that nobody else has."""
    add_two(run)
    run.perform(action, n=0, i=0, **arguments)
    run.append(0)
    run.commit(0, 3)
    run.elect(1, 2)


def joint_election(run: Cluster) -> None:
    """Server 0 is to be replaced by 1 and 2, which elect a leader without it before the change is complete."""
    run.elect(0)
    run.change(0, run.configurations[1])
    run.replicate(0, 1, 0, 1)
    run.commit(0, 1)
    run.tell_applied(0, 1, 1)
    run.elect(1, 2)
    run.perform("StepAside", n=0)
    run.elect(0)


def change_everywhere(run: Cluster) -> None:
    """Two servers append different changes of the same term."""
    run.change(0, (0, 1))
    run.change(1, (1, 2))


def change_of_any_term(run: Cluster) -> None:
    """Two leaders append different changes with the same term."""
    run.elect(0, 1)
    run.change(0, (0, 1))
    run.elect(1, 2)
    run.change(1, (1, 2), term=1)


def voters(*sets: Iterable[int]) -> tuple[VoterSets, ...]:
    return tuple(VoterSets(frozenset(servers)) for servers in sets)


FEWER = voters((0, 1, 2), (0, 1), (0,), (1, 2))
MORE = voters((0,), (0, 1), (0, 1, 2))

# Reads


def choose(run: Cluster, n: int, index: int) -> None:
    run.perform("ChooseReadIndex", n=n, x=0, i=index)


def confirm(run: Cluster, n: int, index: int, other: int) -> None:
    run.perform("AcknowledgeReads", n=other)
    run.perform("ConfirmRead", n=n, x=0, k=index, q=frozenset({n, other}))


def answer(run: Cluster, n: int, index: int) -> None:
    if index > run.number(applied, n):
        run.perform("Apply", n=n, i=index)
    run.perform("AnswerRead", n=n, x=0, k=index)


def commit_a_second_entry(run: Cluster) -> None:
    run.append(0)
    run.replicate(0, 1, 1, 2, commit=1)
    run.commit(0, 2, 1)


def reuse_a_request_id(run: Cluster) -> None:
    """An old confirmation answers a new read."""
    commit_an_entry(run)
    run.perform("StartRead", n=0, x=0)
    choose(run, 0, 1)
    confirm(run, 0, 1, 1)
    commit_a_second_entry(run)
    run.perform("StartRead", n=0, x=0)
    answer(run, 0, 1)


def read_after_two_commits(run: Cluster, chooser: int) -> None:
    commit_an_entry(run)
    commit_a_second_entry(run)
    run.perform("StartRead", n=0, x=0)
    choose(run, chooser, 1)
    confirm(run, 0, 1, 1)
    answer(run, 0, 1)


def choose_before_the_read(run: Cluster) -> None:
    commit_an_entry(run)
    choose(run, 0, 1)
    commit_a_second_entry(run)
    run.perform("StartRead", n=0, x=0)
    confirm(run, 0, 1, 1)
    answer(run, 0, 1)


def choose_before_an_own_entry(run: Cluster) -> None:
    """A new leader does not know yet that the entry is committed."""
    commit_an_entry(run)
    run.elect(1, 2)
    run.perform("StartRead", n=1, x=0)
    choose(run, 1, 0)
    confirm(run, 1, 0, 2)
    answer(run, 1, 0)


def confirm_any_index(run: Cluster) -> None:
    commit_an_entry(run)
    run.perform("StartRead", n=0, x=0)
    confirm(run, 0, 0, 1)
    answer(run, 0, 0)


def read_at_a_deposed_leader(run: Cluster, quorum: Iterable[int], early_answer: bool = False) -> None:
    """Server 1 commits a second entry in term 2. Server 0 still leads term 1, and answers without that entry."""
    commit_an_entry(run)
    if early_answer:
        run.perform("AcknowledgeReads", n=1)
    run.elect(1, 2, term=2)
    run.append(1)
    run.replicate(1, 2, 0, 2)
    run.commit(1, 2, 2)
    run.perform("StartRead", n=0, x=0)
    choose(run, 0, 1)
    run.perform("ConfirmRead", n=0, x=0, k=1, q=frozenset(quorum))
    answer(run, 0, 1)


def confirm_at_a_new_server(run: Cluster) -> None:
    """Server 3 only knows the first configuration, in which the deposed leader alone is a quorum."""
    run.elect(0)
    run.change(0, (0, 1))
    run.commit(0, 1)
    run.perform("Apply", n=0, i=1)
    run.change(0, (0, 1, 2))
    run.replicate(0, 1, 0, 2)
    run.commit(0, 2, 1)
    run.tell_applied(0, 1, 2)
    run.elect(1, 2)
    run.append(1)
    run.replicate(1, 2, 0, 3)
    run.commit(1, 3, 2)
    run.perform("StartRead", n=0, x=0)
    choose(run, 0, 2)
    run.hear(3, 1)
    run.perform("AcknowledgeReads", n=0)
    run.perform("ConfirmRead", n=3, x=0, k=2, q=frozenset({0}))
    answer(run, 0, 2)


def answer_at_a_follower(run: Cluster, index: int) -> None:
    """Server 2 has applied nothing."""
    commit_an_entry(run)
    run.perform("StartRead", n=2, x=0)
    choose(run, 0, 1)
    confirm(run, 0, 1, 1)
    run.perform("AnswerRead", n=2, x=0, k=index)


SCRIPTS: Mapping[str, Script] = {
    "time-out-while-leading": Script(time_out_while_leading),
    "campaign-in-the-same-term": Script(candidates_without_a_term),
    "keep-counted-votes": Script(keep_counted_votes),
    "candidate-may-vote": Script(votes_for_each_other),
    "show-a-longer-log": Script(shorter_leader),
    "show-a-newer-log": Script(incomplete_leader),
    "no-up-to-date-check": Script(incomplete_leader),
    "compare-lengths-only": Script(older_leader),
    "compare-last-terms-only": Script(shorter_leader),
    "vote-unasked": Script(lambda run: incomplete_leader(run, i=1, u=1)),
    "vote-twice": Script(votes_for_each_other),
    "vote-unrecorded": Script(two_votes),
    "count-votes-nobody-gave": Script(votes_nobody_gave),
    "count-stale-votes": Script(count_stale_votes),
    "lead-without-candidacy": Script(lead_by_old_votes),
    "lead-without-a-quorum": Script(lead_without_votes),
    "keep-match-index": Script(match_index_of_another_term, servers=5),
    "half-a-quorum": Script(two_halves, servers=2),
    "term-goes-back": Script(back_to_term_0),
    "lead-on-in-a-newer-term": Script(lead_on),
    "stand-on-in-a-newer-term": Script(lead_by_old_votes),
    "step-down-clears-vote": Script(clear_own_vote),
    "follow-clears-vote": Script(clear_vote_for_leader),
    "forget-vote-on-restart": Script(restart_between_votes),
    "forget-term-on-restart": Script(restart_between_votes),
    "step-aside-clears-vote": Script(step_aside_and_vote),
    "append-as-follower": Script(append_everywhere),
    "append-of-any-term": Script(append_of_any_term),
    "leader-drops-uncommitted": Script(drop_what_was_sent),
    "leader-overwrites-its-last-entry": Script(overwrite_what_is_committed),
    "append-entries-from-anyone": Script(send_as_follower),
    "send-more-than-the-log": Script(send_what_is_not_there),
    "claim-more-as-committed": Script(claim_commit, servers=5),
    "append-what-nobody-sent": Script(handle_unsent, initial=UNSENT),
    "append-from-stale-leaders": Script(stale_leader_truncates),
    "append-without-the-newer-term": Script(commit_before_the_term, servers=5),
    "append-as-candidate": Script(candidate_appends),
    "no-previous-entry-check": Script(append_after_a_gap),
    "skip-conflicts": Script(append_after_a_conflict),
    "truncate-without-conflict": Script(old_message_truncates),
    "always-truncate": Script(heartbeat_truncates),
    "never-truncate": Script(keep_conflicting_suffix, servers=5),
    "forget-log-on-restart": Script(restart_without_log),
    "lose-committed-entries": Script(lose_a_committed_entry),
    "lose-entries-of-earlier-terms": Script(lose_an_acknowledged_entry),
    "lose-entries-as-follower": Script(lose_an_entry_as_follower),
    "keep-only-the-snapshot-on-restart": Script(restart_from_the_snapshot),
    "commit-without-min": Script(commit_beyond_the_log),
    "acknowledge-the-whole-log": Script(acknowledge_a_conflict),
    "count-acknowledgements-nobody-sent": Script(acknowledgement_nobody_sent),
    "count-stale-acknowledgements": Script(stale_acknowledgement, servers=5),
    "commit-as-follower": Script(commit_by_old_knowledge, servers=5),
    "commit-of-old-terms": Script(commit_of_an_old_term),
    "commit-without-a-quorum": Script(commit_alone),
    "commit-one-too-many": Script(commit_one_too_many),
    "know-more-after-restart": Script(restart_without_entries),
    "know-the-whole-log-after-restart": Script(restart_with_an_uncommitted_entry),
    "tell-what-is-not-committed": Script(tell_what_is_not_committed),
    "learn-what-nobody-told": Script(lambda run: tell_what_is_not_committed(run, tell=False)),
    "learn-without-the-entry": Script(learn_without_the_entry),
    "learn-from-a-later-term": Script(learn_from_a_later_term, servers=5),
    "acknowledge-what-is-not-committed": Script(acknowledge_what_is_not_committed),
    "refuse-what-matches": Script(lambda run: refuse_after(run, 1)),
    "refuse-and-delete-more": Script(lambda run: refuse_after(run, 2)),
    "refuse-what-nobody-sent": Script(refuse_unsent, initial={"append_term": {(5,): 1}, "append_prev": {(5,): 1}}),
    "refuse-stale-leaders": Script(refuse_a_stale_leader),
    "elect-by-any-quorum": Script(two_halves, configurations=voters((0, 1), (0,), (1,))),
    "commit-by-any-quorum": Script(quorum_of_another_configuration, configurations=FEWER),
    "elect-by-the-union": Script(joint_election),
    "change-as-a-command": Script(
        lambda run: remove_two(run, (0,), action="ClientRequest"), configurations=FEWER, when_appended=True
    ),
    "change-two-servers": Script(lambda run: remove_two(run, (0,)), configurations=FEWER, when_appended=True),
    "change-before-the-last-is-committed": Script(
        lambda run: remove_two(run, (0, 1), (0,)), configurations=FEWER, when_appended=True
    ),
    "change-unseen": Script(
        lambda run: remove_two(run, (0, 1), (0,), changed_at=0), configurations=FEWER, when_appended=True
    ),
    "change-before-an-own-commit": Script(
        bug_of_2015, servers=4, configurations=voters(range(4), (0, 1, 2), (1, 2, 3)), when_appended=True
    ),
    "change-as-follower": Script(change_everywhere, configurations=FEWER),
    "change-of-any-term": Script(change_of_any_term, configurations=FEWER),
    "apply-what-is-not-committed": Script(apply_uncommitted, configurations=FEWER),
    "apply-more-on-restart": Script(restart_with_uncommitted_changes, configurations=FEWER),
    "campaign-two-changes-behind": Script(campaign_two_changes_behind, configurations=MORE),
    "applied-goes-back": Script(lambda run: lead_two_changes_behind(run, "Apply"), configurations=MORE),
    "lead-on-after-restart": Script(lambda run: lead_two_changes_behind(run, "Restart", commit=2), configurations=MORE),
    "reuse-a-request-id": Script(reuse_a_request_id),
    "choose-as-follower": Script(lambda run: read_after_two_commits(run, chooser=1)),
    "choose-before-the-read": Script(choose_before_the_read),
    "choose-below-the-commit-index": Script(lambda run: read_after_two_commits(run, chooser=0)),
    "choose-before-an-own-entry": Script(choose_before_an_own_entry),
    "acknowledge-future-reads": Script(lambda run: read_at_a_deposed_leader(run, (0, 1), early_answer=True)),
    "confirm-any-index": Script(confirm_any_index),
    "confirm-without-answers": Script(lambda run: read_at_a_deposed_leader(run, (0, 1))),
    "confirm-by-any-quorum": Script(lambda run: read_at_a_deposed_leader(run, (0,)), configurations=FEWER),
    "confirm-as-follower": Script(confirm_at_a_new_server, servers=4, configurations=MORE),
    "answer-unconfirmed": Script(lambda run: answer_at_a_follower(run, 0)),
    "answer-before-applying": Script(lambda run: answer_at_a_follower(run, 1)),
}
"""Scripts by mutant name. Mutants without a script break nothing in any execution."""
