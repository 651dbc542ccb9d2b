"""A specification that allows more than Raft's and is just as safe, so that a design need not write its own.

Raft's actions say how a server finds out that an entry is committed or stored. The actions here say only why it may
believe so: their guards read the history. A proof of a design's code must then show that the belief is true.

It can use two things for that, both of which are proved together with the safety properties. `LEMMAS` are true in every
state. `FACTS` stay true once they are true, so a server may keep one in a field, or send it in a message.

The judges never use this specification, because Raft's own finds a bug before it does any damage.
"""

from dataclasses import replace
from typing import NamedTuple

from raftspec.extension import READ_ACTIONS
from raftspec.logic import *
from raftspec.proof import RAFT
from raftspec.raft import *

now = current_term[n]

SKIP_TERMS = Action(
    "SkipTerms",
    "A server moves to any later term, as a follower that has not voted.",
    "",
    (n, t),
    guards=(Guard("the term is later", t > now, name="skip-back"),),
    update=(reached[t].becomes(TRUE), *UPDATE_TERM.update),
)
KNOW_ACKNOWLEDGED = Action(
    "KnowAcknowledged",
    "A leader advances a match index to an entry that the follower has acknowledged, however it has found out.",
    "",
    (n, p, i),
    guards=(
        Guard("it leads", leader[n], name="know-acknowledgements-late"),
        Guard("the match index advances", i > match_index[n, p], name="know-fewer-acknowledgements"),
        Guard("the follower has acknowledged the index", i <= acknowledged[p, now], name="know-unacknowledged"),
    ),
    update=(match_index[n, p].becomes(i),),
    reads_history=True,
)
KNOW_COMMITTED = Action(
    "KnowCommitted",
    "A server advances its commit index to an entry that is committed, however it has found out.",
    "",
    (n, i, t, k),
    guards=(
        Guard("the index is committed", all_of(committed[t, k], i <= k), name="know-what-is-not-committed"),
        Guard("it was not committed in a later term", t <= now, name="know-the-future"),
        Guard("the commit index advances within the log", all_of(commit_index[n] < i, i <= last_index[n]), "know-less"),
        Guard("it has the committed entry", term_of[log[n, i]] == term_of[leader_log[t, i]], name="know-another-entry"),
        Guard("a leader names a commit of its own term exactly", any_of(~leader[n], t < now, k == i), "know-roughly"),
    ),
    update=(commit_index[n].becomes(i), commit_term[n].becomes(t), commit_point[n].becomes(k)),
    reads_history=True,
)
QUORUM_STORES = Action(
    "QuorumStores",
    "An entry is committed once a quorum has acknowledged it in its own term, whichever server notices that.",
    "",
    (n, t, i, q),
    guards=(
        Guard("the leader has the entry", all_of(i >= 1, i <= leader_last[t]), name="store-nothing"),
        Guard("the entry is from that leader's term", term_of[leader_log[t, i]] == t, name="store-old-terms"),
        Guard(
            "every server of a quorum has acknowledged it",
            for_all([p], implies(member[p, q], acknowledged[p, t] >= i), [member[p, q]]),
            name="store-unacknowledged",
        ),
        Guard("a quorum agrees", is_commit_quorum[q, configuration(n)], name="store-without-a-quorum"),
    ),
    update=(
        committed[t, i].becomes(TRUE),
        committers[t, i].becomes(q),
        commit_last[t, i].becomes(i),
        commit_counted[t, i].becomes(if_else(when_appended[()], i, 0)),
    ),
    reads_history=True,
)

acked = acknowledged[n, t]
KEEPS_IN_TERM = proposition(
    "Acknowledged Entries Stay in the Term",
    "Until it leaves a term, a server keeps what it has acknowledged in that term.",
    [n, t],
    implies(
        all_of(t == now, acked >= 1),
        all_of(acked <= last_index[n], term_of[log[n, acked]] == term_of[leader_log[t, acked]]),
    ),
    [acked],
)
ACKNOWLEDGES_ITS_TERM = proposition(
    "Entries of the Term Are Acknowledged",
    "A server has acknowledged each entry in its log that is from its current term.",
    [n, i],
    implies(all_of(i >= 1, i <= last_index[n], term_of[log[n, i]] == now), i <= acknowledged[n, now]),
    [log[n, i]],
)
LEADERS_KEEP = proposition(
    "Leaders Keep What They Send",
    "The leader of a term counts as having acknowledged all entries that it ever had in that term.",
    [t],
    implies(elected[t], acknowledged[leader_of[t], t] >= leader_last[t]),
    [elected[t]],
)
NO_CHANGES = proposition(
    "Members Are Fixed",
    "No entry changes the members.",
    [t, i],
    implies(all_of(i >= 1, i <= leader_last[t]), changed_at[leader_log[t, i]] == 0),
    [leader_log[t, i]],
)


# Lemmas. They have few variables, because the proof of the code tries every combination of the values in a step.


def lemma(name: str, meaning: str, premises: list[Expression], *conclusions: Expression) -> Proposition:
    body = implies(all_of(*premises), all_of(*conclusions))
    variables = free_variables(body)
    return proposition(f"Lemma: {name}", meaning, [variables[name] for name in sorted(variables)], body)


own_term = term_of[log[n, i]]
LEMMAS = (
    lemma(
        "an entry is its leader's",
        "Up to any entry, a server's log is that of the entry's leader. It has acknowledged the entries of its term.",
        [j >= 1, j <= i, i <= last_index[n]],
        all_of(elected[own_term], i <= leader_last[own_term], log[n, j] == leader_log[own_term, j]),
        implies(own_term == now, i <= acknowledged[n, now]),
    ),
    lemma(
        "equal terms mean equal prefixes",
        "If a server and a leader have an entry of the same term at an index, their logs are equal up to there.",
        [j >= 1, j <= i, i <= last_index[n], i <= leader_last[u], own_term == term_of[leader_log[u, i]]],
        log[n, j] == leader_log[u, j],
    ),
    lemma(
        "later leaders have a commit",
        "The entries up to a commit are in the logs of its own leader and of all later ones.",
        [committed[t, k], elected[u], t <= u, j >= 1, j <= k],
        all_of(k <= leader_last[u], leader_log[u, j] == leader_log[t, j], term_of[leader_log[t, j]] <= t),
    ),
    lemma(
        "a commit has a leader",
        "Only a term with a leader has commits.",
        [committed[t, k]],
        all_of(elected[t], k >= 1, k <= leader_last[t]),
    ),
    lemma(
        "the commit index is committed",
        "A server's entries up to its commit index were committed in its term or earlier.",
        [j >= 1, j <= commit_index[n]],
        all_of(committed[commit_term[n], commit_point[n]], commit_index[n] <= commit_point[n], commit_term[n] <= now),
        log[n, j] == leader_log[commit_term[n], j],
    ),
    lemma(
        "a message is its leader's",
        "An AppendEntries carries a part of its leader's log, and an index that is committed.",
        [append_sent[m]],
        all_of(elected[append_term[m]], leader_of[append_term[m]] == append_leader[m]),
        append_last[m] <= leader_last[append_term[m]],
        implies(append_prev[m] >= 1, append_prev_term[m] == term_of[leader_log[append_term[m], append_prev[m]]]),
        implies(all_of(append_prev[m] < j, j <= append_last[m]), append_entry[m, j] == leader_log[append_term[m], j]),
        implies(
            append_commit[m] >= 1,
            all_of(
                committed[append_commit_term[m], append_commit_point[m]],
                append_commit[m] <= append_commit_point[m],
                append_commit_term[m] <= append_term[m],
            ),
        ),
    ),
    lemma(
        "a leader is recorded",
        "The history has each leader, and its log.",
        [leader[n]],
        all_of(elected[now], leader_of[now] == n, leader_last[now] == last_index[n]),
        implies(all_of(j >= 1, j <= last_index[n]), leader_log[now, j] == log[n, j]),
    ),
    lemma(
        "a match index was acknowledged",
        "A follower has acknowledged the entries up to the leader's match index for it.",
        [leader[n], match_index[n, p] >= 1],
        match_index[n, p] <= acknowledged[p, now],
    ),
    lemma(
        "acknowledged entries stay",
        "A server has the entries that it has acknowledged in its current term.",
        [j >= 1, j <= acknowledged[n, now]],
        all_of(elected[now], j <= last_index[n], log[n, j] == leader_log[now, j]),
    ),
    lemma(
        "only a leader has a log",
        "Only a term with a leader has entries, and no server acknowledges more than those.",
        [],
        all_of(leader_last[u] >= 0, any_of(elected[u], leader_last[u] == 0), implies(elected[u], u >= 1)),
        any_of(acknowledged[p, u] < 1, acknowledged[p, u] <= leader_last[u]),
    ),
)
LEMMAS_WITHOUT_QUORUM_STORES = (
    lemma(
        "a leader knows its commits",
        "Only the leader commits an entry of its term.",
        [leader[n], committed[t, k], t == now],
        k <= commit_index[n],
    ),
)
LEMMAS_WITH_QUORUM_STORES = (
    lemma(
        "a leader has acknowledged its log",
        LEADERS_KEEP.meaning,
        [elected[u]],
        acknowledged[leader_of[u], u] >= leader_last[u],
    ),
)


class StableFact(NamedTuple):
    """A formula about the values in its `holes` that stays true once it is true.

    If it also mentions t and k, it says that there is such a commit: term t's leader has committed index k.
    `words` has a replacement field for each hole.
    """

    holes: tuple[Variable, ...]
    formula: Expression
    words: str

    @property
    def names_a_commit(self) -> bool:
        return k.name in free_variables(self.formula)


is_covered = all_of(committed[t, k], i <= k, t <= w)
FACTS = {
    "committed index": StableFact(
        (i, w), any_of(i < 1, is_covered), "the entries up to {i} were committed in term {w} or earlier"
    ),
    "committed entry": StableFact(
        (i, u, w),
        any_of(i < 1, all_of(is_covered, term_of[leader_log[t, i]] == u)),
        "the entry at {i} with the term {u} was committed in term {w} or earlier",
    ),
    "leader's entry": StableFact(
        (i, u, w),
        any_of(i < 1, all_of(i <= leader_last[w], term_of[leader_log[w, i]] == u)),
        "the leader of term {w} has had an entry at {i} with the term {u}",
    ),
    "acknowledgement": StableFact(
        (i, p, w),
        any_of(i < 1, all_of(elected[w], leader_of[w] != p, i <= acknowledged[p, w])),
        "the follower {p} has acknowledged the entries up to {i} in term {w}",
    ),
    "election": StableFact((p, w), all_of(elected[w], leader_of[w] == p), "the server {p} was elected in term {w}"),
    "vote": StableFact((p, w, c), vote[p, w, c], "the server {p} has voted for {c} in term {w}"),
}


def in_next_state(formula: Expression) -> Expression:
    """Return a formula without quantifiers and definitions, with each part of the state read after the step."""
    if isinstance(formula, Operator | Application):
        formula = replace(formula, operands=tuple(map(in_next_state, formula.operands)))
    if isinstance(formula, Application) and formula.function.kind is not FunctionKind.CONSTANT:
        return replace(formula, is_after=True)
    return formula


def stability_of(name: str, fact: StableFact) -> Proposition:
    """Return the proposition that no step makes a fact false."""
    words = fact.words.format_map({hole.name: hole.name for hole in fact.holes})
    stays = implies(fact.formula, in_next_state(fact.formula))
    return proposition(f"Stable: {name}", f"It stays true that {words}.", free_variables(fact.formula).values(), stays)


PERMISSIVE = replace(
    RAFT.extended(add=[SKIP_TERMS, KNOW_ACKNOWLEDGED, KNOW_COMMITTED, KEEPS_IN_TERM, ACKNOWLEDGES_ITS_TERM]),
    safety=(*RAFT.safety, *LEMMAS, *LEMMAS_WITHOUT_QUORUM_STORES),
    steps=(*RAFT.steps, *(stability_of(name, fact) for name, fact in FACTS.items())),
)
"""The specification for any design. It has all of Raft's actions."""

WITH_QUORUM_STORES = replace(
    PERMISSIVE.extended(
        add=[QUORUM_STORES, LEADERS_KEEP, NO_CHANGES],
        remove=[CHANGE_CONFIGURATION, LOSE_ENTRIES, *READ_ACTIONS, "Leaders Know Their Commits"],
    ),
    safety=(*RAFT.safety, *LEMMAS, *LEMMAS_WITH_QUORUM_STORES),
)
"""The specification for a design without reads, membership changes and postponed writes.

Here an entry may be committed before its leader knows it. Then the leader's commit index is too old for a read, the
server that counts may not know the leader's members, and the leader's own copy must be on its disk.
"""
