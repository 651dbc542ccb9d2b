"""Facts about every reachable state of the specification, for one server n and one message m.

These lemmas allow each step to be judged in isolation. For example, a follower cannot compare the entries that it has
compacted, but they are equal to the leader's. The lemmas are proved here from the specification's invariant.

Two details of the code are not in the specification: the ids of servers grow, and heartbeats have round numbers.
`EXTENDED` adds history variables and invariants for them. It has the same guards, so it has the same behaviours.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from raftproof.proving.safety.obligations import Obligation, obligations
from raftspec import raft
from raftspec.invariant import server_has
from raftspec.logic import (
    Action,
    Assignment,
    Expression,
    ForAll,
    Proposition,
    Sort,
    Variable,
    all_of,
    any_of,
    for_all,
    implies,
    proposition,
)
from raftspec.proof import RAFT
from raftspec.raft import (
    append_entry,
    append_last,
    append_prev,
    append_prev_term,
    append_term,
    changed_at,
    commit_index,
    configuration_of,
    current_term,
    g,
    h,
    i,
    j,
    last_index,
    leader,
    leader_log,
    log,
    m,
    n,
    p,
    t,
    term_of,
    x,
)

ROUND = Sort("Round", is_number=True)

greatest_id = raft.constant(
    "greatest_id", (raft.CONFIGURATION,), raft.INDEX, "The greatest id of a voter, a learner or a removed server."
)
rounds = raft.ghost("rounds", (raft.TERM,), ROUND, "The last heartbeat round that a read has started in term t.", 0)
round_of = raft.ghost("round_of", (raft.TERM, raft.READ), ROUND, "The first round for read x; 0 if there is none.", 0)
answered_round = raft.ghost(
    "answered_round", (raft.SERVER, raft.TERM), ROUND, "The last round that had started when p answered in term t.", 0
)

now = current_term[n]
first = raft.first_configuration[()]

IDS_STAY = proposition(
    "Ids Stay",
    "A change of the configuration forgets no id.",
    [g, h],
    implies(raft.may_follow[g, h], greatest_id[g] <= greatest_id[h]),
    [raft.may_follow[g, h]],
)

INVARIANTS = (
    proposition(
        "Ids Grow",
        "The greatest id grows along a log. So a removed candidate that wins has a place in its own match_index.",
        [t, i, j],
        implies(
            all_of(raft.when_appended[()], j >= 1, j <= i, i <= raft.leader_last[t]),
            all_of(
                greatest_id[first] <= greatest_id[configuration_of[leader_log[t, i]]],
                greatest_id[configuration_of[leader_log[t, j]]] <= greatest_id[configuration_of[leader_log[t, i]]],
            ),
        ),
        [leader_log[t, i], leader_log[t, j]],
    ),
    proposition(
        "Leaders Start Rounds",
        "Only a term with a leader has heartbeat rounds.",
        [t],
        all_of(rounds[t] >= 0, any_of(raft.elected[t], rounds[t] == 0)),
        [rounds[t]],
    ),
    proposition(
        "Reads Start Rounds",
        "The round of a read has started, after the read.",
        [t, x],
        all_of(round_of[t, x] >= 0, round_of[t, x] <= rounds[t], any_of(round_of[t, x] == 0, raft.requested[x])),
        [round_of[t, x]],
    ),
    proposition(
        "Answered Rounds Have Started",
        "No server answers a round that has not started.",
        [p, t],
        all_of(answered_round[p, t] >= 0, answered_round[p, t] <= rounds[t]),
        [answered_round[p, t]],
    ),
    proposition(
        "Answers Count for Earlier Reads",
        "The answer to a round counts for the reads of that round and of all before it.",
        [p, t, x],
        implies(all_of(round_of[t, x] >= 1, round_of[t, x] <= answered_round[p, t]), raft.read_ack[p, t, x]),
        [raft.read_ack[p, t, x]],
    ),
)

NO_ROUND_YET = Proposition("no round yet", rounds[now] == 0, "A new leader's term has had no heartbeat round.")
"""The lemma that a new leader's term has had no heartbeat round. It holds whenever BecomeLeader is enabled."""


def with_history(action: Action, *assignments: Assignment) -> Action:
    return replace(action, update=(*action.update, *assignments))


EXTENDED = (
    replace(
        RAFT,
        functions=(*RAFT.functions, greatest_id, rounds, round_of, answered_round),
        axioms=(*RAFT.axioms, IDS_STAY),
        invariants=(*RAFT.invariants, *INVARIANTS),
        lemmas={**RAFT.lemmas, "BecomeLeader": (*RAFT.lemmas["BecomeLeader"], NO_ROUND_YET)},
    )
    .with_action(
        with_history(
            raft.CHOOSE_READ_INDEX,
            rounds[now].becomes(rounds[now] + 1),
            round_of[now, x].becomes(rounds[now] + 1, where=round_of[now, x] == 0),
        )
    )
    .with_action(with_history(raft.ACKNOWLEDGE_READS, answered_round[n, now].becomes(rounds[now])))
)


def lemma(
    variables: Sequence[Variable],
    premises: Iterable[Expression],
    *conclusions: Expression,
    when: Iterable[Expression] = (),
) -> Expression:
    """Return the formula that the premises imply the conclusions for all `variables`. `when` is its trigger pattern."""
    body = implies(all_of(*premises), all_of(*conclusions))
    return for_all(variables, body, when) if variables else body


own = log[n, i]
own_earlier = log[n, j]
carried = append_entry[m, i]
carried_earlier = append_entry[m, j]
in_log = all_of(i >= 1, i <= last_index[n])
both_in_log = all_of(j >= 1, j <= i, i <= last_index[n])
in_message = all_of(append_prev[m] < i, i <= append_last[m])
is_current = append_term[m] >= now

OF_SERVER = {
    "numbers": all_of(
        now >= 0,
        commit_index[n] >= 0,
        commit_index[n] <= last_index[n],
        implies(any_of(raft.candidate[n], leader[n]), now >= 1),
    ),
    "entries": lemma(
        [i],
        [in_log],
        term_of[own] >= 1,
        term_of[own] <= now,
        changed_at[own] >= 0,
        changed_at[own] <= i,
        implies(changed_at[own] == 0, configuration_of[own] == first),
        greatest_id[first] <= greatest_id[configuration_of[own]],
        greatest_id[configuration_of[own]] <= greatest_id[configuration_of[log[n, last_index[n]]]],
        when=[own],
    ),
    "configurations last": lemma(
        [i, j],
        [both_in_log, changed_at[own] <= j],
        changed_at[own_earlier] == changed_at[own],
        configuration_of[own_earlier] == configuration_of[own],
        when=[own, own_earlier],
    ),
    "acknowledged entries exist": lemma(
        [p, i], [leader[n], raft.acknowledgement[p, now, i]], i <= last_index[n], when=[raft.acknowledgement[p, now, i]]
    ),
}
OF_ROUNDS = {invariant.name: invariant.formula for invariant in INVARIANTS[1:]}
OF_TERMS = {
    "terms ascend": lemma([i, j], [both_in_log], term_of[own_earlier] <= term_of[own], when=[own, own_earlier]),
}
OF_MESSAGE = {
    "message numbers": all_of(
        append_prev[m] >= 0,
        append_prev[m] <= append_last[m],
        implies(append_prev[m] >= 1, all_of(append_prev_term[m] >= 1, append_prev_term[m] <= append_term[m])),
    ),
    "one leader": lemma([], [leader[n], append_term[m] == now], raft.append_leader[m] == n),
    "message entries": lemma(
        [i],
        [in_message],
        term_of[carried] >= 1,
        term_of[carried] <= append_term[m],
        changed_at[carried] >= 0,
        changed_at[carried] <= i,
        implies(append_prev[m] >= 1, append_prev_term[m] <= term_of[carried]),
        when=[carried],
    ),
    "committed entries match": lemma(
        [i], [is_current, in_message, i <= commit_index[n]], carried == own, when=[carried]
    ),
    "a committed previous entry matches": lemma(
        [],
        [is_current, append_prev[m] >= 1, append_prev[m] <= commit_index[n]],
        term_of[log[n, append_prev[m]]] == append_prev_term[m],
    ),
}
OF_ENTRIES = {
    "terms in a message ascend": lemma(
        [i, j],
        [in_message, append_prev[m] < j, j + 1 == i],
        term_of[carried_earlier] <= term_of[carried],
        when=[carried, carried_earlier],
    ),
}
OF_SNAPSHOT = {
    "log matching": lemma(
        [i],
        [in_message, server_has(n, term_of[append_entry[m, append_last[m]]], append_last[m])],
        carried == own,
        when=[carried],
    ),
}
FOR_EXAMPLES = {
    "a message is a part of a log": lemma(
        [i, j],
        [raft.append_sent[m], in_message, append_prev[m] < j, j <= i],
        term_of[carried_earlier] <= term_of[carried],
        implies(all_of(in_log, term_of[carried] == term_of[own]), carried_earlier == own_earlier),
        implies(
            changed_at[carried] <= j,
            all_of(
                changed_at[carried_earlier] == changed_at[carried],
                configuration_of[carried_earlier] == configuration_of[carried],
            ),
        ),
        when=[carried, carried_earlier],
    ),
}
"""A lemma that no proof needs, and that only makes counterexamples realistic."""

HYPOTHESES = {
    *(invariant.name for invariant in INVARIANTS),
    "Server States Are Well Formed",
    "Term Records Are Well Formed",
    "Leaders Were Elected",
    "Entries Come From Leaders",
    "Logs Are Prefixes of Leaders' Logs",
    "Leaders' Entries Come From Leaders",
    "Leaders' Logs Are Prefixes of Leaders' Logs",
    "Recorded Log Has the Leader's Length",
    "Recorded Log Has the Leader's Entries",
    "Messages Come From Leaders",
    "Messages Carry the Leader's Entries",
    "Acknowledged Entries Exist",
    "Acknowledgements Are Kept",
    "Commit Index Rests on a Commit",
    "Committed Entries Are the Leader's",
    "Entries Know the Last Change",
    "Configurations Stay Between Changes",
    "known: Leader Completeness",
    "known: term has no winner",
    "guard",
    "initial state",
}
"""The hypotheses that the proofs of the lemmas need, by name. The solver is much slower if it gets all hypotheses."""


def in_term(formula: Expression) -> Expression:
    """Remove `t` from a formula's quantified variables, so that the caller can set `t` to a specific Raft term."""
    assert isinstance(formula, ForAll)
    others = [variable for variable in formula.variables if variable is not t]
    return for_all(others, formula.body) if others else formula.body


def lemma_obligations() -> Iterator[Obligation]:
    """Yield the obligations of the new invariants and of the lemmas."""
    for obligation in obligations(EXTENDED):
        if any(obligation.proposition is added for added in (*INVARIANTS, NO_ROUND_YET)):
            yield obligation
    of_sent = OF_MESSAGE | OF_ENTRIES | OF_SNAPSHOT
    for name, formula in (OF_SERVER | OF_TERMS | of_sent | FOR_EXAMPLES).items():
        premise = all_of(raft.when_appended[()], *([raft.append_sent[m]] if name in of_sent else []))
        yield Obligation("follows", proposition(name, "", [n, m], implies(premise, formula)), known=RAFT.safety)
