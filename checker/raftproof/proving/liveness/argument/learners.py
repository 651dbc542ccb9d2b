"""No learner has a newer term than all voters, so no learner deposes the winner of an election.

A server that has never been promoted or removed takes no part in elections. It learns terms only from leaders, and
each leader was elected by a quorum that includes a live voter.
"""

from raftimpl.core import types as core
from raftproof.proving.code.cluster_induction import OTHER, require_kept
from raftproof.proving.code.spec_state import SpecState
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.terms import Term, all_of, any_of, implies, negation
from raftproof.proving.liveness import assumptions, state_lemmas, step_lemmas
from raftproof.proving.liveness.argument import invariants
from raftproof.proving.liveness.behaviour import Server, State, Step, actor, cluster, gets, server, source, step
from raftproof.proving.liveness.logic import Claim, Lemma, RunFact
from raftproof.proving.liveness.views import Number, is_live


def prove_elections_stay_won() -> None:
    """Prove `elections_stay_won` for each action of the specification."""
    before, term = SpecState(), path.unknown("term")
    path.assume(before.elected(term))
    require_kept(before, OTHER, lambda after: iter([("elected", after.elected(term))]))


@RunFact
def elections_stay_won(j: State, k: State, term: Number) -> Term:
    """A term that has had a leader is remembered as such."""
    return implies(all_of(j >= 0, j <= k, cluster(j).has_had_leader(term)), cluster(k).has_had_leader(term))


def is_later_learner(j: State, k: State, p: Server) -> Term:
    """Return whether the candidate of state k, which is not before state j, has a live server as a learner."""
    is_learner = server(k, cluster(k).candidate).is_learner(p)
    return all_of(j >= 0, j <= k, assumptions.needs_luck(k), is_live(p), is_learner)


@Lemma
def learners_were_never_asked(j: Step, k: State) -> Claim:
    """A learner has never been asked to vote or to take over, and has never had a reason to campaign."""
    p = actor(j)
    return Claim(
        [is_later_learner(j, k, p)],
        all_of(
            negation(gets(j, core.VoteRequest | core.TimeoutNow)),
            implies(step(j).before.is_follower, step_lemmas.stays_out_of_elections(step(j))),
        ),
        steps=[source(j)],
        servers=[p, step(j).sender],
        by=[
            assumptions.learners_were_never_changed,
            step_lemmas.requests_describe_the_log,
            step_lemmas.transfers_on_request,
        ],
    )


@Lemma
def learners_have_always_followed(j: State, k: State, p: Server) -> Claim:
    """A learner has always been a follower."""
    return Claim(
        [is_later_learner(j, k, p)],
        server(j, p).is_follower,
        induction=j,
        steps=[j - 1],
        by=[learners_were_never_asked, step_lemmas.learners_wait_until_asked, step_lemmas.restarts_as_follower],
    )


@Lemma
def learners_get_no_responses(j: Step, k: State) -> Claim:
    """A learner has sent neither entries nor requests for votes, so it gets no responses to them."""
    return Claim(
        [is_later_learner(j, k, actor(j))],
        negation(gets(j, core.VoteResponse | core.AppendEntriesResponse)),
        steps=[source(j), source(source(j))],
        servers=[actor(j)],
        by=[
            learners_have_always_followed,
            learners_were_never_asked,
            step_lemmas.only_leaders_replicate,
            step_lemmas.requests_describe_the_log,
            step_lemmas.responses_answer_entries,
            step_lemmas.votes_answer_requests,
        ],
    )


@Lemma
def learners_have_terms_of_leaders(j: State, k: State, p: Server) -> Claim:
    """The term of a learner is 0, or has had a leader."""
    term = server(j, p).term
    return Claim(
        [is_later_learner(j, k, p)],
        any_of(term == 0, cluster(k).has_had_leader(term)),
        induction=j,
        steps=[j - 1, source(j - 1)],
        servers=[step(j - 1).sender],
        numbers=[term],
        by=[
            elections_stay_won,
            learners_get_no_responses,
            learners_have_always_followed,
            learners_were_never_asked,
            invariants.forwarded_terms_are_old,
            invariants.leaders_were_elected,
            step_lemmas.learners_wait_until_asked,
            step_lemmas.only_leaders_replicate,
            step_lemmas.restarts_as_follower,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def learners_are_not_newer(k: State, p: Server) -> Claim:
    """The candidate, or one of its live voters, has reached the term of each live learner."""
    return Claim(
        [is_later_learner(k, k, p)],
        state_lemmas.is_term_of_a_voter(cluster(k), server(k, p).term),
        servers=[cluster(k).candidate],
        numbers=[0],
        by=[
            learners_have_terms_of_leaders,
            assumptions.quorum_is_live,
            invariants.voters_know_all_leaders,
            step_lemmas.log_is_well_formed,
        ],
    )
