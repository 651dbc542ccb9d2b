"""Proves the extra invariants that liveness needs, and the `state_lemmas`, such as "a suitable candidate exists".

The intermediate proof steps only help the solver. A wrong step makes the proof fail.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import z3

from raftproof.proving.code.cluster_induction import ProofPart
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.terms import Term
from raftproof.proving.liveness import state_lemmas
from raftproof.proving.liveness.specification import (
    ACKNOWLEDGED_ENTRIES_STAY,
    ASKER,
    BEST,
    CHOSEN,
    COMMITTED,
    DEFINITIONS,
    FIRST,
    HAS_FIXED_MEMBERS,
    LAST_INDEX,
    LAST_TERM,
    MORE_INVARIANTS,
    MORE_LEMMAS,
    OF_MESSAGE,
    OF_SERVER,
    QUORUM_IS_LIVE,
    RESTRICTED,
    WITH_CORE_ACTIONS,
    SpecClusterView,
    configuration_before_change,
    has_live_quorum,
    has_pending_change,
    is_behind,
    is_complete,
    is_listed,
    is_removed,
    live,
    live_voters,
    newest_voter,
    now,
)
from raftproof.proving.liveness.views import is_live
from raftproof.proving.safety.obligations import EncodedObligation, Encoding, Obligation, derived, obligations
from raftproof.proving.safety.portfolio import load_certificate
from raftproof.proving.safety.z3_encoding import Symbolic, SymbolicScope
from raftspec.invariant import change_before, configuration_after, is_own_change
from raftspec.logic import *
from raftspec.proof import RAFT, end_of_leader, one_step_apart, share_a_server, step, steps_if, steps_to_a_common_server
from raftspec.raft import *

# The candidate

TO_THE_LAST_COMMIT = (
    step(
        "the last commit",
        then=all_of(
            LAST_INDEX >= 0,
            implies(
                LAST_INDEX >= 1,
                all_of(
                    committed[LAST_TERM, LAST_INDEX],
                    elected[LAST_TERM],
                    leader_last[LAST_TERM] >= LAST_INDEX,
                    term_of[leader_log[LAST_TERM, LAST_INDEX]] == LAST_TERM,
                ),
            ),
        ),
    ),
    step("no later commit", then=for_all([t, i], implies(committed[t, i], t <= LAST_TERM), [committed[t, i]])),
)


def steps_to_a_complete_voter() -> tuple[Proposition, ...]:
    """Return proof steps which show that ASKER has all committed entries.

    Some live voter helped to commit the last entry, and ASKER's log is at least as up-to-date as that voter's log.
    """
    end = commit_last[LAST_TERM, LAST_INDEX]
    committer = configuration_after(LAST_TERM, end)
    change = change_before(LAST_TERM, end)
    settled = change_settled[LAST_TERM, change]
    voter = common[
        live_voters[COMMITTED], if_else(LAST_INDEX == 0, live_voters[COMMITTED], committers[LAST_TERM, LAST_INDEX])
    ]
    has_commit = LAST_INDEX >= 1
    return (
        step(
            "the committer's change",
            has_commit,
            change > LAST_INDEX,
            then=all_of(is_own_change(LAST_TERM, change), settled < LAST_INDEX, settled >= 1),
        ),
        step(
            "the configuration before it",
            has_commit,
            change > LAST_INDEX,
            then=configuration_after(LAST_TERM, settled) == COMMITTED,
        ),
        step(
            "the committer's configuration",
            has_commit,
            then=any_of(committer == COMMITTED, may_follow[COMMITTED, committer]),
        ),
        step(
            "a common voter",
            then=all_of(
                member[voter, live_voters[COMMITTED]],
                implies(has_commit, member[voter, committers[LAST_TERM, LAST_INDEX]]),
            ),
        ),
        step("it is complete", then=is_complete(voter)),
        step("the asker is as good", then=all_of(member[ASKER, live_voters[COMMITTED]], ~is_behind(ASKER, voter))),
        step("the asker is complete", then=is_complete(ASKER)),
    )


BETTER_LOGS_ARE_COMPLETE = Derivation(
    proposition(
        "better logs are complete",
        "A log that is as up-to-date as one with all committed entries has them, too.",
        [n, p],
        implies(all_of(is_complete(p), ~is_behind(n, p)), is_complete(n)),
        [last_index[n], last_index[p]],
    ),
    steps=(
        step(
            "the one is of a late term",
            LAST_INDEX >= 1,
            then=all_of(committed[LAST_TERM, LAST_INDEX], last_term(p) >= LAST_TERM, LAST_TERM >= 1),
        ),
        step(
            "the other's leader has the entry",
            LAST_INDEX >= 1,
            then=leader_log[last_term(n), LAST_INDEX] == leader_log[LAST_TERM, LAST_INDEX],
        ),
        step("it is long enough", LAST_INDEX >= 1, then=last_index[n] >= LAST_INDEX),
    ),
)


def one_change_is_pending() -> Derivation:
    """Derive that a log with all committed entries has at most one pending membership change.

    That change is the latest one in the log of the leader that made the last commit.
    """
    change = last_change(n)
    term = term_of[log[n, change]]
    settled = change_settled[term, change]
    is_pending = has_pending_change(n)
    follows = all_of(
        LAST_INDEX >= 1,
        change == change_before(LAST_TERM, leader_last[LAST_TERM]),
        configuration(n) == configuration_of[leader_log[LAST_TERM, change]],
        change <= last_index[n],
        log[n, change] == leader_log[LAST_TERM, change],
        last_term(n) >= LAST_TERM,
        configuration_before_change(n) == COMMITTED,
        may_follow[COMMITTED, configuration(n)],
    )
    latest = change_before(LAST_TERM, leader_last[LAST_TERM])
    return Derivation(
        proposition(
            "one change is pending",
            "",
            [n],
            implies(is_complete(n), if_else(is_pending, follows, configuration(n) == COMMITTED)),
            [last_index[n]],
        ),
        steps=(
            step(
                "the committed entry",
                LAST_INDEX >= 1,
                then=all_of(log[n, LAST_INDEX] == leader_log[LAST_TERM, LAST_INDEX], last_term(n) >= LAST_TERM),
            ),
            step("no pending change", ~is_pending, then=configuration(n) == COMMITTED),
            step(
                "its change",
                is_pending,
                then=all_of(
                    change <= last_index[n],
                    is_own_change(term, change),
                    log[n, change] == leader_log[term, change],
                    configuration(n) == configuration_of[log[n, change]],
                ),
            ),
            step(
                "the settled index",
                is_pending,
                then=all_of(committed[term, settled], settled >= 1, settled <= LAST_INDEX),
            ),
            step("its term", is_pending, then=term == LAST_TERM),
            step("no change between", is_pending, then=change_before(term, LAST_INDEX) <= settled),
            step(
                "one step",
                is_pending,
                then=all_of(configuration_after(term, settled) == COMMITTED, may_follow[COMMITTED, configuration(n)]),
            ),
            step("the latest change", is_pending, then=all_of(change <= latest, is_own_change(LAST_TERM, latest))),
            step("is the same", is_pending, then=change == latest),
        ),
    )


IS_REFUSED = is_behind(ASKER, BEST)
IS_BEFORE_CHANGE = all_of(IS_REFUSED, ~has_pending_change(BEST))

TO_A_COMPLETE_ASKER: tuple[Lemma, ...] = (
    *TO_THE_LAST_COMMIT,
    BETTER_LOGS_ARE_COMPLETE,
    one_change_is_pending(),
    *steps_if(QUORUM_IS_LIVE, steps_to_a_complete_voter()),
)

TO_THE_CANDIDATE: tuple[Lemma, ...] = (
    *TO_A_COMPLETE_ASKER,
    *steps_if(
        QUORUM_IS_LIVE,
        (
            step(
                "the asker's quorum",
                then=all_of(has_live_quorum(configuration(ASKER)), member[BEST, live_voters[configuration(ASKER)]]),
            ),
            step("only a new voter refuses it", IS_REFUSED, then=~is_voter[BEST, COMMITTED]),
            step("so it has a pending change", IS_REFUSED, then=has_pending_change(ASKER)),
            step("that voter is complete", IS_REFUSED, then=is_complete(BEST)),
            step(
                "in its term, that would have the change",
                IS_REFUSED,
                last_term(BEST) == last_term(ASKER),
                then=log[BEST, last_change(ASKER)] == log[ASKER, last_change(ASKER)],
            ),
            step("so it has a later term", IS_BEFORE_CHANGE, then=last_term(BEST) > LAST_TERM),
            step("and is listed", IS_BEFORE_CHANGE, then=is_listed(BEST, COMMITTED)),
            step("no server commits more", then=for_all([v], commit_index[v] <= LAST_INDEX, [commit_index[v]])),
            step(
                "the asker's change",
                has_pending_change(ASKER),
                then=all_of(
                    may_follow[COMMITTED, configuration(ASKER)], configuration_before_change(ASKER) == COMMITTED
                ),
            ),
            step("the asker's members", ~has_pending_change(ASKER), then=configuration(ASKER) == COMMITTED),
            step(
                "the members of that voter",
                IS_REFUSED,
                then=configuration(BEST) == if_else(has_pending_change(BEST), configuration(ASKER), COMMITTED),
            ),
            step("it is not removed", IS_REFUSED, then=~is_removed[BEST, COMMITTED]),
            step("a voter of the asker", is_voter[n, COMMITTED], live[n], then=~is_behind(ASKER, n)),
            step("a voter of its change", is_voter[n, configuration(ASKER)], live[n], then=~is_behind(BEST, n)),
        ),
    ),
)


def steps_to_an_informed_voter() -> tuple[Proposition, ...]:
    """Return proof steps which show that a live voter of the candidate voted for each leader since the last commit.

    That leader had all committed entries, so it was elected in the committed configuration or in the pending one.
    """
    end = end_of_leader(now)
    latest = change_before(LAST_TERM, leader_last[LAST_TERM])
    is_pending = end.change > LAST_INDEX
    members = configuration(CHOSEN)
    has_last_commit = all_of(end.last >= LAST_INDEX, end.entry(LAST_INDEX) == leader_log[LAST_TERM, LAST_INDEX])
    is_latest = all_of(end.change == latest, end.configuration == configuration_of[leader_log[LAST_TERM, latest]])
    of_later_leader = (
        step("its quorum", then=all_of(end.counted == end.last, is_quorum[end.quorum, end.configuration])),
        step("it has the last commit", LAST_INDEX >= 1, then=has_last_commit),
        step("it has no pending change", ~is_pending, then=end.configuration == COMMITTED),
        *steps_if(
            is_pending,
            (
                step("its change", then=is_own_change(end.change_term, end.change)),
                step("its members", then=end.configuration == configuration_after(end.change_term, end.change)),
                step("its settled index", then=all_of(committed[end.change_term, end.settled], end.settled >= 1)),
                step("the term of its change", then=all_of(end.change_term == LAST_TERM, end.settled <= LAST_INDEX)),
                step("no change between", then=change_before(LAST_TERM, LAST_INDEX) <= end.settled),
                step("the members before", then=configuration_after(LAST_TERM, end.settled) == COMMITTED),
                step("one step", then=may_follow[COMMITTED, end.configuration]),
                step("the latest change", then=all_of(end.change <= latest, is_own_change(LAST_TERM, latest))),
                step("is the same", then=is_latest),
            ),
        ),
        step("the members are close", then=one_step_apart(members, end.configuration)),
        step("the quorums overlap", then=share_a_server(live_voters[members], end.quorum)),
        step("the newest voter is live", then=member[newest_voter[members], live_voters[members]]),
        step("it has reached the term", then=current_term[newest_voter[members]] >= now),
    )
    return (
        step("the candidate is complete", then=is_complete(CHOSEN)),
        step("the candidate is live", then=live[CHOSEN]),
        step("the candidate's quorum", then=has_live_quorum(members)),
        step("the candidate's term", then=current_term[CHOSEN] >= LAST_TERM),
        *steps_if(all_of(elected[now], now > LAST_TERM), of_later_leader),
    )


# Other statements

HAS_NO_NEWER_VOTER = current_term[newest_voter[configuration(n)]] <= now

NO_LATER_LEADER = Derivation(
    proposition(
        "no later leader",
        "No later term has had a leader if the voters of a quorum are still in this term.",
        [u],
        implies(all_of(elected[u], leader[n], is_quorum[q, configuration(n)], HAS_NO_NEWER_VOTER), u <= now),
        [elected[u]],
    ),
    measure=(u,),
    steps=steps_if(now < u, steps_to_a_common_server(end_of_leader(u, "the later leader"))),
)
"""The derivation that no later term has had a leader while a quorum of leader n's voters is still in n's term."""

TO_FIXED_MEMBERS = steps_if(
    HAS_FIXED_MEMBERS,
    (
        step(
            "all use the first configuration",
            then=for_all([v], all_of(last_change(v) == 0, configuration(v) == FIRST), [last_index[v]], [live[v]]),
        ),
        step("it is the committed one", then=COMMITTED == FIRST),
        step(
            "and that of each commit",
            then=for_all([t, i], implies(committed[t, i], is_quorum[committers[t, i], FIRST]), [committed[t, i]]),
        ),
    ),
)


# The proofs


class IntegerServers(Symbolic):
    """Translates formulas with integers as servers, and `live` as in the views."""

    def sort(self, sort: Sort) -> Any:
        return z3.IntSort() if sort == SERVER else super().sort(sort)

    def state(self, functions: Sequence[Function]) -> Any:
        return {**super().state(functions), live.name: is_live}


def invariant_queries() -> Iterator[tuple[str, EncodedObligation]]:
    """Yield the obligations of the new invariants, and of the lemmas that `step_proofs` assumes."""
    of_steps = [
        Obligation(
            "follows", proposition(name, "", [n, m], implies(append_sent[m] if name in OF_MESSAGE else TRUE, formula))
        )
        for name, formula in (OF_SERVER | OF_MESSAGE).items()
    ]
    of_restricted = (*MORE_INVARIANTS, *(lemma for steps in MORE_LEMMAS.values() for lemma in steps))
    for specification, new, more in (
        (WITH_CORE_ACTIONS, [ACKNOWLEDGED_ENTRIES_STAY], of_steps),
        (RESTRICTED, of_restricted, []),
    ):
        encoding = Encoding(specification, IntegerServers())
        own = (
            obligation
            for obligation in obligations(specification)
            if any(obligation.proposition is wanted for wanted in new)
        )
        yield from ((obligation.key, encoding.posed(obligation)) for obligation in (*own, *more))


STEPS_TO: dict[Callable[..., Term], Sequence[Lemma]] = {
    state_lemmas.candidate_exists: TO_THE_CANDIDATE,
    state_lemmas.voters_know_all_leaders: (
        *TO_A_COMPLETE_ASKER,
        *steps_if(QUORUM_IS_LIVE, steps_to_an_informed_voter()),
    ),
    state_lemmas.leaders_were_elected: (),
    state_lemmas.voters_are_not_removed: (),
    state_lemmas.one_leader_a_term: (),
    state_lemmas.no_later_leader: (NO_LATER_LEADER,),
    state_lemmas.leader_has_committed_entries: (),
    state_lemmas.match_index_was_acknowledged: (),
    state_lemmas.fixed_members_need_a_majority: TO_FIXED_MEMBERS,
}


def statement_queries(statement: Callable[..., Term]) -> Iterator[tuple[str, EncodedObligation]]:
    """Yield the Z3 queries that prove a statement about any servers n and p: first its lemmas, then the statement."""
    encoding = Encoding(RESTRICTED, IntegerServers())
    definitions = {**DEFINITIONS, "q": q == live_voters[configuration(n)]}
    guards = tuple(Guard(f"{name} is defined", formula, name) for name, formula in definitions.items())
    case = Action(statement.__name__, "", "", (n, p, q), guards, ())
    known = (*(derivation.proposition for derivation in RAFT.derived), *RAFT.safety)
    for lemma in STEPS_TO[statement]:
        if isinstance(lemma, Derivation):
            yield from ((part.key, encoding.posed(part)) for part in derived(lemma, "lemma", known, case))
            known = (*known, lemma.proposition)
        else:
            obligation = Obligation("lemma", lemma, case, known)
            yield obligation.key, encoding.posed(obligation)
            known = (*known, lemma)

    def value(expression: Expression, **bindings: Term) -> Term:
        return encoding.symbolic.value(expression, SymbolicScope(encoding.state, bindings=bindings))

    posed = encoding.posed(Obligation("lemma", Proposition(case.name, TRUE, ""), case, known))
    (_, server), (_, other), _ = posed.constants
    yield case.name, posed._replace(goal=statement(SpecClusterView(value), server, other))


def queries(statement: Callable[..., Term] | None) -> Iterator[tuple[str, EncodedObligation]]:
    """Yield the named queries for a statement; for None, those for the invariants."""
    return statement_queries(statement) if statement else invariant_queries()


CERTIFICATE = Path(__file__).with_name("certificate.json")
"""The file that lists sufficient hypotheses for each query. It only saves time, since Z3 still checks each query."""


def proof_parts(statement: Callable[..., Term] | None) -> Iterator[ProofPart]:
    certificate = load_certificate(CERTIFICATE)
    for key, posed in queries(statement):
        support = certificate[key].support if key in certificate else posed.hypotheses
        yield partial(prove, key, posed, support)


def prove(key: str, posed: EncodedObligation, support: Container[str]) -> None:
    path.assume(*posed.axioms, *(formula for name, formula in posed.hypotheses.items() if name in support))
    path.require(key, posed.goal)
