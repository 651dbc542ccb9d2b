"""Restricts the specification to the steps that the core takes, and defines the liveness `views` on its states.

The specification allows more than the core does. RESTRICTED keeps only the actions that the core takes, adds a few
guards, and narrows `may_follow`. `invariants.core_is_restricted` proves from the step lemmas that the core obeys these
restrictions. RESTRICTED also adds four invariants. The module `state_proofs` proves these invariants, as well as the
formulas in `state_lemmas`.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import z3

from raftproof.proving.code import lemmas
from raftproof.proving.code.spec_state import OUTPUT_ACTIONS, STEP_ACTIONS
from raftproof.proving.interpreter.terms import Term
from raftproof.proving.liveness.views import FOLLOWER, LEADER, ClusterView, ServerView
from raftspec.invariant import change_before, configuration_after, is_own_change, server_has
from raftspec.logic import *
from raftspec.proof import RAFT, step
from raftspec.raft import *

# The members

is_learner = constant("is_learner", (SERVER, CONFIGURATION), BOOLEAN, "Server n is a learner in the configuration.")
is_removed = constant("is_removed", (SERVER, CONFIGURATION), BOOLEAN, "It is removed there.")
is_joint = constant("is_joint", (CONFIGURATION,), BOOLEAN, "The configuration is in joint consensus.")
receiver = constant("receiver", (MESSAGE,), SERVER, "The server that gets AppendEntries m; the sender if it is lost.")

is_listed = Definition("is_listed", (n, g), any_of(is_voter[n, g], is_learner[n, g], is_removed[n, g]), "It has an id.")
is_both = Definition("is_both", (n, g), all_of(is_voter[n, g], is_removed[n, g]), "It is a voter, and removed.")
FIRST = first_configuration[()]

MORE_AXIOMS = (
    Proposition("Changes Count at Once", when_appended[()], "The core uses a configuration as soon as it is appended."),
    proposition(
        "Commits Need Majorities",
        "Liveness is only proved of rules without flexible quorums.",
        [q, g],
        implies(is_commit_quorum[q, g], is_quorum[q, g]),
        [is_commit_quorum[q, g]],
    ),
    proposition(
        "First Members Are Voters",
        "The first configuration has only voters.",
        [n],
        all_of(~is_learner[n, FIRST], ~is_removed[n, FIRST]),
        [is_learner[n, FIRST]],
        [is_removed[n, FIRST]],
    ),
    proposition(
        "Members Move Forward",
        "The formula `step_lemmas.may_follow`.",
        [n, g, h],
        implies(
            may_follow[g, h],
            all_of(
                implies(is_removed[n, g], is_removed[n, h]),
                implies(is_voter[n, g], any_of(is_voter[n, h], is_removed[n, h])),
                implies(is_learner[n, g], is_listed(n, h)),
                implies(is_both(n, h), is_both(n, g)),
                implies(all_of(is_joint[g], is_voter[n, h]), is_voter[n, g]),
            ),
        ),
        [may_follow[g, h], is_voter[n, g]],
        [may_follow[g, h], is_voter[n, h]],
    ),
)

LEADER_IS_LISTED = Guard("it is listed", is_listed(n, configuration_of[e]), name="append-unlisted")
MORE_GUARDS = {
    "ClientRequest": [LEADER_IS_LISTED],
    "ChangeConfiguration": [LEADER_IS_LISTED],
    "LoseEntries": [Guard("it stays listed", is_listed(n, configuration_at(n, last)), name="lose-the-own-listing")],
    "AppendEntries": [Guard("the receiver is listed", is_listed(receiver[m], configuration(n)), name="send-to-anyone")],
    "HandleAppendEntries": [Guard("it is the receiver", receiver[m] == n, name="receive-for-another")],
}

# The invariants

now = current_term[n]


def has_commit_from(term: Expression) -> Expression:
    return ~for_all([t, i], implies(committed[t, i], t < term), [committed[t, i]])


ACKNOWLEDGED_ENTRIES_STAY = proposition(
    "Acknowledged Entries Stay in Their Term",
    "A server has the entries of the leader of its term, up to the index that it has acknowledged.",
    [n, i],
    implies(all_of(i >= 1, i <= acknowledged[n, now]), all_of(i <= last_index[n], log[n, i] == leader_log[now, i])),
    [log[n, i]],
    [acknowledged[n, now], leader_log[now, i]],
)

MORE_INVARIANTS = (
    proposition(
        "Voters Are Not Removed",
        "No configuration in a log has a server both as a voter and as removed.",
        [t, i, n],
        implies(all_of(i >= 1, i <= leader_last[t]), ~is_both(n, configuration_of[leader_log[t, i]])),
        [leader_log[t, i], is_removed[n, configuration_of[leader_log[t, i]]]],
    ),
    proposition(
        "Receivers Are Listed",
        "The last configuration of a leader lists the receivers of its entries.",
        [m],
        implies(
            append_sent[m], is_listed(receiver[m], configuration_after(append_term[m], leader_last[append_term[m]]))
        ),
        [append_sent[m]],
    ),
    proposition(
        "Unlisted Servers Are Not Ahead",
        "A server that its own log does not list has no entry of a later term than the last commit.",
        [n],
        any_of(last_index[n] == 0, is_listed(n, configuration(n)), has_commit_from(last_term(n))),
        [last_index[n]],
    ),
)


def steps_to_a_commit() -> tuple[Proposition, ...]:
    """Return proof steps which show that HandleAppendEntries preserves "Unlisted Servers Are Not Ahead".

    If the entries of a message do not list its receiver, then the sender's log contains a later membership change. The
    leader that appended that change had already committed an entry of its own term.
    """
    term, end = append_term[m], append_last[m]
    is_unlisted = all_of(writes(m, k), ~is_listed(n, configuration_of[append_entry[m, end]]))
    change = change_before(term, leader_last[term])
    changer = term_of[leader_log[term, change]]
    return (
        step("a later change", is_unlisted, then=all_of(end < change, change <= leader_last[term])),
        step(
            "of a later leader",
            is_unlisted,
            then=all_of(is_own_change(changer, change), term_of[append_entry[m, end]] <= changer),
        ),
        step("that had committed", is_unlisted, then=committed[changer, change_settled[changer, change]]),
    )


MORE_LEMMAS = {"HandleAppendEntries": steps_to_a_commit()}

OF_SERVER = {
    "a candidate has no entry of its term": lemmas.lemma(
        [i], [candidate[n], lemmas.in_log], term_of[log[n, i]] < now, when=[log[n, i]]
    )
}
OF_MESSAGE = {
    "an acknowledged previous entry matches": lemmas.lemma(
        [],
        [lemmas.is_current, append_prev[m] >= 1, append_prev[m] <= acknowledged[n, append_term[m]]],
        server_has(n, append_prev_term[m], append_prev[m]),
    )
}
"""Lemmas about a sent message m, which `step_proofs` assumes together with the lemmas OF_SERVER about a server n."""

# Choices within one state. They exist because a state has finitely many commits and finitely many live servers.

live = constant("live", (SERVER,), BOOLEAN, "Server n runs, and reaches all others that do.")
live_voters = constant("live_voters", (CONFIGURATION,), QUORUM, "The live voters of the configuration.")
best_voter = constant("best_voter", (CONFIGURATION,), SERVER, "The one of them with the most up-to-date log.")
newest_voter = constant("newest_voter", (CONFIGURATION,), SERVER, "The one of them with the greatest term.")
failed_member = constant("failed_member", (QUORUM,), SERVER, "A member of the quorum that is not live.")
last_commit = constant("last_commit", (), INDEX, "The greatest committed index; 0 if there is none.")
last_commit_term = constant("last_commit_term", (), TERM, "The term in which it was committed.")

LAST_TERM, LAST_INDEX = last_commit_term[()], last_commit[()]
COMMITTED = configuration_after(LAST_TERM, LAST_INDEX)


def has_live_quorum(members: Expression) -> Expression:
    return is_quorum[live_voters[members], members]


def is_behind(server: Expression, other: Expression) -> Expression:
    return ~is_up_to_date(other, last_index[server], last_term(server))


def is_chosen(chosen: Function, is_as_good: Expression) -> Expression:
    is_one = member[chosen[g], live_voters[g]]
    return for_all(
        [n, g], implies(member[n, live_voters[g]], all_of(is_one, is_as_good)), [member[n, live_voters[g]], chosen[g]]
    )


DEFINITIONS = {
    "last_commit": all_of(
        any_of(all_of(LAST_TERM == 0, LAST_INDEX == 0), committed[LAST_TERM, LAST_INDEX]),
        for_all([t, i], implies(committed[t, i], i <= LAST_INDEX), [committed[t, i]]),
    ),
    "live_voters": for_all(
        [n, g],
        member[n, live_voters[g]] == all_of(live[n], is_voter[n, g]),
        [member[n, live_voters[g]]],
        [is_voter[n, g], live_voters[g]],
    ),
    "best_voter": is_chosen(best_voter, ~is_behind(best_voter[g], n)),
    "newest_voter": is_chosen(newest_voter, current_term[n] <= current_term[newest_voter[g]]),
    # Every majority of the voters contains a failed voter, unless the live voters are a majority: see `tolerance`.
    "failed_member": for_all(
        [q],
        implies(
            is_quorum[q, FIRST],
            any_of(has_live_quorum(FIRST), all_of(member[failed_member[q], q], ~live[failed_member[q]])),
        ),
        [failed_member[q]],
    ),
}

WITH_CORE_ACTIONS = replace(
    RAFT,
    actions=tuple(action for action in RAFT.actions if action.name in (*STEP_ACTIONS, *OUTPUT_ACTIONS)),
    invariants=(*RAFT.invariants, ACKNOWLEDGED_ENTRIES_STAY),
)
"""The specification with only the actions that the core takes. The safety proof shows that the core refines it."""

RESTRICTED = replace(
    WITH_CORE_ACTIONS,
    functions=(
        *RAFT.functions,
        *(is_learner, is_removed, is_joint, receiver),
        *(live, live_voters, best_voter, newest_voter, failed_member, last_commit, last_commit_term),
    ),
    axioms=(*RAFT.axioms, *MORE_AXIOMS),
    actions=tuple(
        replace(action, guards=(*action.guards, *MORE_GUARDS.get(action.name, ())))
        for action in WITH_CORE_ACTIONS.actions
    ),
    invariants=(*WITH_CORE_ACTIONS.invariants, *MORE_INVARIANTS),
    lemmas={**RAFT.lemmas, **{name: (*RAFT.lemmas[name], *steps) for name, steps in MORE_LEMMAS.items()}},
)

# The candidate, and fixed members


def is_complete(server: Expression) -> Expression:
    """Return whether the server's log contains all committed entries."""
    return any_of(LAST_INDEX == 0, server_has(server, LAST_TERM, LAST_INDEX))


def has_pending_change(server: Expression) -> Expression:
    return last_change(server) > LAST_INDEX


def configuration_before_change(server: Expression) -> Expression:
    term = term_of[log[server, last_change(server)]]
    return configuration_after(term, change_settled[term, last_change(server)])


QUORUM_IS_LIVE = all_of(
    has_live_quorum(COMMITTED),
    for_all([n], implies(all_of(live[n], is_complete(n)), has_live_quorum(configuration(n))), [live[n]]),
)
ASKER = best_voter[COMMITTED]
BEST = best_voter[configuration(ASKER)]
CHOSEN = if_else(is_behind(ASKER, BEST), BEST, ASKER)


HAS_FIXED_MEMBERS = for_all(
    [t, i], implies(all_of(i >= 1, i <= leader_last[t]), changed_at[leader_log[t, i]] == 0), [leader_log[t, i]]
)

# The views


class SpecClusterView(ClusterView):
    """The view of any state of the specification."""

    def __init__(self, value: Callable[..., Term]) -> None:
        self.server = partial(SpecServerView, value)
        self.last_commit = value(LAST_INDEX)
        self.quorum_is_live = value(QUORUM_IS_LIVE)
        self.asker = value(ASKER)
        self.candidate = value(CHOSEN)
        self.newest_voter = lambda server: value(newest_voter[configuration(n)], n=server)
        self.has_had_leader = lambda term: value(elected[t], t=term)
        self.has_fixed_members = value(HAS_FIXED_MEMBERS)
        self.majority_is_live = value(has_live_quorum(FIRST))
        self.commit_term = lambda server: value(commit_term[n], n=server)
        self.failed_committer = lambda server: value(
            failed_member[committers[commit_term[n], commit_point[n]]], n=server
        )


class SpecServerView(ServerView):
    """The view of a server in a state of the specification. `code.refinement_relation` ties it to the code."""

    def __init__(self, value: Callable[..., Term], server: Term) -> None:
        own = partial(value, n=server)
        self.id = server
        self.term = own(now)
        self.role = z3.If(own(leader[n]), LEADER, FOLLOWER)  # no statement tells the other roles apart
        self.commit_index = own(commit_index[n])
        self.last_index = own(last_index[n])
        self.term_at = lambda index: own(term_at(n, i), i=index)  # statements only ask for the term of the last entry
        self.acknowledged = lambda term: own(acknowledged[n, t], t=term)
        self.match_index = lambda peer: own(match_index[n, p], p=peer)
        self.is_voter = lambda peer: own(is_voter[p, configuration(n)], p=peer)
        self.is_learner = lambda peer: own(is_learner[p, configuration(n)], p=peer)
        self.is_removed = lambda peer: own(is_removed[p, configuration(n)], p=peer)
        self.has_live_quorum = own(has_live_quorum(configuration(n)))
        self.last_change = own(last_change(n))
        self.has_left_joint = own(is_joint[configuration_before_change(n)])
