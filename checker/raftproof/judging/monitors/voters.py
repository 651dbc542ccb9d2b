"""Recognize cases, such as a cluster with one voter, in which a server may safely skip a precondition of Raft.

A server is the sole voter if there is no other voter, even an outgoing one, in the last configuration in its log. If
changes take effect when applied, this must hold for its committed configuration and all later ones. Because quorums of
adjacent configurations intersect, every leader then needs this server's vote.

A sole voter may lead a new term at any time, which is the sequence Restart, Timeout and BecomeLeader. Its other
shortcuts rest on arguments that no solver has checked:

It may lead without a new term or a vote, if it has neither voted for another server nor heard from a leader in this
term. If it has not led this term before, it could have reached the term by Timeout, so its vote counts as given. If it
has, it continues with the same log and voters, and `lead-on-after-restart` is unsafe only because a restart can bring
back older voters.

It may commit older terms' entries, or its whole log at a restart, if it stored its last entry during that entry's term
or knows it to be committed. This is Raft's commit rule: every later leader needs the server's vote, and so has its
whole log. Without the condition, Figure 8 can happen even with one voter, because non-voters can lead.

It may change the members before committing an entry of its own term, under the same condition. That commit normally
prevents two uncommitted changes from having disjoint quorums, but a sole voter is still in every quorum after any one
change.
"""

from raftproof.oracle.server_state import SpecServer
from raftproof.oracle.trace_format import TraceConfiguration


def last_change_of_voters(server: SpecServer, index: int) -> int:
    """Return the index of the last entry at or before `index` that changes the voters, or 0 if there is none.

    A change that affects only learners does not count, because it changes no quorum.
    """
    changes = server.log.changes
    for position in reversed(range(len(changes))):
        at, members = changes[position]
        if at <= index:
            before = changes[position - 1].change if position else server.first_configuration
            if not members.has_voters_of(before):
                return at
    return 0


def is_joint_step(old: TraceConfiguration, new: TraceConfiguration) -> bool:
    """Return whether a change enters or leaves joint consensus, which a leader may do before it commits an entry.

    That commit keeps two leaders from changing one configuration into two with disjoint quorums. But a joint quorum is
    also a quorum of the configuration before it, and a joint configuration has only one successor. Z3 proves this
    variant safe, also next to changes of single servers: see tests/checker/proving/safety/controls/joint_changes.py.
    """
    return bool(old.voters and (old.outgoing or new.outgoing)) and old.may_lead_to(new)


def configurations_from(server: SpecServer, index: int) -> list[TraceConfiguration]:
    """Return the configuration that is in effect at `index` in the server's log, followed by all later ones."""
    log = server.log
    first = log.change_at(log.last_change(index)) or server.first_configuration
    return [first, *(members for at, members in log.changes if at > index)]


def may_be_no_voter(name: str, server: SpecServer, when_appended: bool) -> bool:
    """Return whether the server is not a voter in at least one configuration that may be in effect."""
    index = server.log.last if when_appended else server.applied
    return not all(members.is_voter(name) for members in configurations_from(server, index))


def is_sole_voter(name: str, server: SpecServer, when_appended: bool) -> bool:
    """Return whether a server is the only voter, so that nobody can be elected without its vote.

    If configurations take effect as soon as they are appended (`when_appended`), only the latest one matters.
    Otherwise, older ones may still be in use, so the server must be the only voter in the committed configuration and
    in all later ones.
    """
    index = server.log.last if when_appended else server.commit_index
    return all(members.voters | members.outgoing == {name} for members in configurations_from(server, index))


def may_commit_alone(name: str, server: SpecServer, when_appended: bool) -> bool:
    """Return whether a server can safely commit its whole log without hearing from any other server.

    It can if it is the only voter, and stored its last entry during that entry's own term. This is Raft's usual
    condition for committing, with a quorum of one.
    """
    return not server.has_late_entry and is_sole_voter(name, server, when_appended)


def may_lead_unelected(name: str, server: SpecServer, when_appended: bool) -> bool:
    """Return whether a server can safely lead its current term without an election.

    It can if it is the only voter, has not voted for another server, and has not heard from another leader of this
    term.
    """
    term = server.current_term
    has_heard_leader = term > 0 and term in (server.leader_commit.term, server.acknowledged.term)
    is_vote_free = server.voted_for in (None, name) or server.is_vote_kept
    return is_vote_free and not has_heard_leader and is_sole_voter(name, server, when_appended)
