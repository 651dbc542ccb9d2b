"""The corollary for fixed members: any k of 2k+1 servers may fail, and any k-1 of 2k. One more is too many."""

from raftproof.proving.code.cluster_induction import assume_sizes_add_up
from raftproof.proving.code.spec_state import FIRST, among, is_majority, sets_of
from raftproof.proving.interpreter.conversion import arbitrary
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.sequences import cardinality, exists
from raftproof.proving.interpreter.terms import Term, all_of, any_of, implies, negation
from raftproof.proving.interpreter.values import set_named, set_of
from raftproof.proving.liveness import assumptions
from raftproof.proving.liveness.argument import invariants
from raftproof.proving.liveness.assumptions import LAST_CHANGE
from raftproof.proving.liveness.behaviour import Server, State, Step, actor, cluster, server, unknown
from raftproof.proving.liveness.logic import Claim, Lemma, RunFact, Witness
from raftproof.proving.liveness.views import Number, is_live, live_servers

SERVERS = unknown("servers")
FAILURES = unknown("failures")
"""The number of initial voters that are not live. SERVERS is the number of all initial voters."""


def is_minority(failures: Number, servers: Number) -> Term:
    return 2 * failures < servers


def count_majorities() -> None:
    """Prove `failures_are_counted`, and the definition of `specification.failed_member`, for sets of servers."""
    voters, live, quorum = sets_of(FIRST)["voters"], set_named(live_servers()), arbitrary(frozenset[int], "quorum")
    failed = set_of(lambda p: all_of(voters.has(p), negation(live.has(p))))
    assume_sizes_add_up([voters, among(live, voters), failed])
    is_counted = is_majority(live, voters) == is_minority(cardinality(failed), cardinality(voters))
    path.require(failures_are_counted.meaning, is_counted)
    has_failed_member = exists(quorum, lambda p: negation(live.has(p)))
    is_needed = implies(is_majority(quorum, voters), any_of(is_majority(live, voters), has_failed_member))
    path.require("Without a live majority, each majority has a failed server.", is_needed)


@RunFact
def failures_are_counted(k: State) -> Term:
    """A majority is live if, and only if, fewer than half of the servers have failed."""
    return cluster(k).majority_is_live == is_minority(FAILURES, SERVERS)


@Witness
def first_change(k: Step) -> Term:
    return negation(cluster(k).has_fixed_members)


def is_tolerated(k: Number) -> Term:
    return any_of(all_of(2 * k + 1 == SERVERS, k >= FAILURES), all_of(2 * k == SERVERS, k - 1 >= FAILURES))


def is_too_many(k: Number) -> Term:
    return any_of(all_of(2 * k + 1 == SERVERS, k + 1 <= FAILURES), all_of(2 * k == SERVERS, k <= FAILURES))


IMPLIED = (assumptions.no_later_changes, assumptions.learners_were_never_changed)


@Lemma
def failures_are_tolerated(i: State, j: Step, p: Server, q: Server, k: Number) -> Claim:
    """With fixed members, any k of 2k+1 servers may fail, or any k-1 of 2k: three assumptions then follow."""
    return Claim(
        [negation(first_change.exists()), LAST_CHANGE >= 0, is_tolerated(k)],
        all_of(
            assumptions.quorum_is_live.claim(j),
            assumptions.no_later_changes.claim(j, p),
            assumptions.learners_were_never_changed.claim(i, j, p, q),
        ),
        servers=[cluster(j).candidate],
        by=[
            failures_are_counted,
            assumptions.times_are_positive,
            invariants.fixed_members_need_a_majority,
        ],
    )


@Witness
def next_step(j: State, p: Server, k: Step) -> Term:
    return all_of(k >= j, actor(k) == p)


@Lemma
def failed_servers_keep_their_state(j: State, k: State, p: Server) -> Claim:
    """A server that takes no step keeps its state."""
    is_same = server(k, p).identity == server(j, p).identity
    return Claim([j >= 0, j <= k, negation(next_step.exists(j, p))], is_same, induction=k, steps=[k - 1], by=[])


@Lemma
def one_more_failure_stops_commits(i: State, j: Step, p: Server, k: Number) -> Claim:
    """With one more failure, no new write commits: a failed server has acknowledged each committed entry."""
    failed, term, index = cluster(j).failed_committer(p), cluster(j).commit_term(p), server(j, p).commit_index
    was_acknowledged = implies(negation(next_step.exists(i, failed)), server(i, failed).acknowledged(term) >= index)
    return Claim(
        [negation(first_change.exists()), is_too_many(k), i >= 0, i <= j, index >= 1],
        all_of(negation(is_live(failed)), was_acknowledged),
        servers=[failed],
        by=[failed_servers_keep_their_state, failures_are_counted, invariants.fixed_members_need_a_majority],
    )
