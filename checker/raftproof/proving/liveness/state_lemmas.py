"""Facts about every reachable state of a cluster. `state_proofs` proves these formulas; the argument uses them."""

from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness.views import ClusterView, Number, ServerView, is_live


def is_leaving(cluster: ClusterView, server: ServerView) -> Term:
    """Return whether a server is removed by a change that no leader has committed."""
    return all_of(server.is_removed(server.id), server.last_change > cluster.last_commit)


def is_asked_learner(cluster: ClusterView) -> Term:
    """Return whether the candidate is a learner that another server, `cluster.asker`, will ask for a vote.

    The asking server is live and campaigns. It counts the candidate as a voter, because its log contains the
    candidate's uncommitted promotion. Its log is less up-to-date than the candidate's log.
    """
    candidate, asker = cluster.server(cluster.candidate), cluster.server(cluster.asker)
    return all_of(
        candidate.is_learner(candidate.id),
        negation(any_of(candidate.is_voter(candidate.id), candidate.is_removed(candidate.id))),
        is_live(asker.id),
        any_of(asker.is_voter(asker.id), is_leaving(cluster, asker)),
        asker.is_voter(candidate.id),
        candidate.has_better_log(asker),
        asker.last_change > cluster.last_commit,
        negation(asker.has_left_joint),
    )


def candidate_exists(cluster: ClusterView, server: Number, _: Number) -> Term:
    """If a quorum is live, then there is a live server, the candidate, that campaigns and has a live quorum in its
    configuration. The candidate's log reaches the commit index of every server, and is at least as up-to-date as the
    log of each live voter in that configuration.
    """
    candidate = cluster.server(cluster.candidate)
    is_suitable = all_of(
        is_live(candidate.id),
        candidate.has_live_quorum,
        implies(candidate.is_live_voter(server), negation(cluster.server(server).has_better_log(candidate))),
        cluster.last_commit <= candidate.last_index,
        cluster.server(server).commit_index <= cluster.last_commit,
        any_of(candidate.is_voter(candidate.id), is_leaving(cluster, candidate), is_asked_learner(cluster)),
    )
    return implies(cluster.quorum_is_live, is_suitable)


def is_term_of_a_voter(cluster: ClusterView, term: Number) -> Term:
    """Return whether the candidate, or one of its live voters, has reached a term."""
    candidate, voter = cluster.server(cluster.candidate), cluster.newest_voter(cluster.candidate)
    return any_of(candidate.term >= term, all_of(candidate.is_live_voter(voter), cluster.server(voter).term >= term))


def voters_know_all_leaders(cluster: ClusterView, server: Number, _: Number) -> Term:
    """If a quorum is live and a server's current term has had a leader, then the candidate or one of its live voters
    has reached that term."""
    term = cluster.server(server).term
    return implies(all_of(cluster.quorum_is_live, cluster.has_had_leader(term)), is_term_of_a_voter(cluster, term))


def leaders_were_elected(cluster: ClusterView, server: Number, _: Number) -> Term:
    """If a server is a leader, then the election of its current term has been won."""
    state = cluster.server(server)
    return implies(state.leads, cluster.has_had_leader(state.term))


def voters_are_not_removed(cluster: ClusterView, server: Number, other: Number) -> Term:
    """No server's latest configuration lists a server both as a voter and as removed."""
    state = cluster.server(server)
    return negation(all_of(state.is_voter(other), state.is_removed(other)))


def one_leader_a_term(cluster: ClusterView, server: Number, other: Number) -> Term:
    """No two servers are leaders of the same term (Election Safety)."""
    leader = cluster.server(server)
    return implies(all_of(leader.leads, cluster.server(other).leads_in(leader.term)), server == other)


def no_later_leader(cluster: ClusterView, server: Number, other: Number) -> Term:
    """If a leader has a live quorum and another server leads a later term, then one of the first leader's live voters
    is in a later term than that leader."""
    leader, later, voter = cluster.server(server), cluster.server(other), cluster.newest_voter(server)
    has_left = all_of(leader.is_live_voter(voter), cluster.server(voter).term > leader.term)
    return implies(all_of(leader.leads, leader.has_live_quorum, later.leads, later.term > leader.term), has_left)


def leader_has_committed_entries(cluster: ClusterView, server: Number, other: Number) -> Term:
    """A leader's log reaches the commit index of every server whose term is not later than the leader's term."""
    leader, state = cluster.server(server), cluster.server(other)
    return implies(all_of(leader.leads, state.term <= leader.term), state.commit_index <= leader.last_index)


def match_index_was_acknowledged(cluster: ClusterView, server: Number, other: Number) -> Term:
    """If a leader's match_index for a peer is i, then that peer has acknowledged the entries up to index i in the
    leader's term.
    """
    leader = cluster.server(server)
    match = leader.match_index(other)
    is_acknowledged = match <= cluster.server(other).acknowledged(leader.term)
    return implies(all_of(leader.leads, leader.is_peer(other), match >= 1), is_acknowledged)


def fixed_members_need_a_majority(cluster: ClusterView, server: Number, other: Number) -> Term:
    """If no leader has appended a membership change, then every server has the initial configuration, without learners,
    and a live majority is a live quorum. Without a live majority, every commit index above 0 has been acknowledged by a
    server that is not live."""
    state, failed = cluster.server(server), cluster.failed_committer(server)
    has_acknowledged = cluster.server(failed).acknowledged(cluster.commit_term(server)) >= state.commit_index
    rests_on_failed = implies(state.commit_index >= 1, all_of(negation(is_live(failed)), has_acknowledged))
    is_first = all_of(state.last_change == 0, negation(state.is_learner(other)))
    return implies(
        cluster.has_fixed_members,
        all_of(is_first, if_else(cluster.majority_is_live, cluster.quorum_is_live, rests_on_failed)),
    )
