"""Facts about every reachable state of the specification, for one server n and one message m.

These lemmas allow each step to be judged in isolation. For example, a follower cannot compare the entries that it has
compacted, but they are equal to the leader's. The lemmas are proved here from the specification's invariant.

Two details of the code are not in the specification: the ids of servers grow, and heartbeats have round numbers.
`with_history` adds history variables and invariants for them. It keeps the guards, and therefore the behaviours.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from raftproof.proving.safety.obligations import Obligation, obligations
from raftspec import raft
from raftspec.extension import added
from raftspec.invariant import server_has
from raftspec.logic import (
    Expression,
    ForAll,
    Proposition,
    Sort,
    Specification,
    Variable,
    all_of,
    any_of,
    for_all,
    free_variables,
    functions_in,
    implies,
    parts,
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


NO_CHANGES = proposition(
    "code: no entry changes the members",
    "Without the action ChangeConfiguration, no entry is a membership change.",
    [t, i],
    implies(all_of(i >= 1, i <= raft.leader_last[t]), changed_at[leader_log[t, i]] == 0),
    [leader_log[t, i]],
)

HISTORY = {
    raft.CHOOSE_READ_INDEX.name: (
        rounds[now].becomes(rounds[now] + 1),
        round_of[now, x].becomes(rounds[now] + 1, where=round_of[now, x] == 0),
    ),
    raft.ACKNOWLEDGE_READS.name: (answered_round[n, now].becomes(rounds[now]),),
}
"""The further assignments of some actions, by the action's name."""

HISTORY_FUNCTIONS = (greatest_id, rounds, round_of, answered_round)


def has_fixed_members(specification: Specification) -> bool:
    return not specification.has_action(raft.CHANGE_CONFIGURATION.name)


def with_history(specification: Specification) -> Specification:
    """Return a specification with the history variables, invariants and lemmas that the proof of the code adds."""
    lemmas = dict(specification.lemmas)
    if specification.has_action(raft.BECOME_LEADER.name):
        lemmas[raft.BECOME_LEADER.name] = (*lemmas.get(raft.BECOME_LEADER.name, ()), NO_ROUND_YET)
    return replace(
        specification,
        functions=(*specification.functions, *HISTORY_FUNCTIONS),
        axioms=(*specification.axioms, IDS_STAY),
        actions=tuple(
            replace(action, update=(*action.update, *HISTORY.get(action.name, ()))) for action in specification.actions
        ),
        invariants=(
            *specification.invariants,
            *INVARIANTS,
            *([NO_CHANGES] if has_fixed_members(specification) else []),
        ),
        lemmas=lemmas,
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
OF_FIXED_MEMBERS = {
    "the log has no change": lemma([i], [in_log], changed_at[own] == 0, configuration_of[own] == first, when=[own]),
    "a message has no change": lemma(
        [i],
        [raft.append_sent[m], in_message],
        changed_at[carried] == 0,
        configuration_of[carried] == first,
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
"""The hypotheses of Raft's proof that the lemmas need, by name. The solver is much slower if it gets all of them."""


def hypotheses_of(specification: Specification) -> set[str]:
    """Return the names of the hypotheses for the lemmas: HYPOTHESES, and all invariants that Raft's proof lacks."""
    return HYPOTHESES | {invariant.name for invariant in added(with_history(specification).invariants, RAFT.invariants)}


def of_design(specification: Specification, with_invariants: bool) -> dict[str, Expression]:
    """Return what a step may assume because of a design's differences, above all the design's own invariants.

    Invariants about quorums or about all entries are left out, because the proof of the code cannot express them.
    """
    own = {
        invariant.name: about_this_step(invariant.formula)
        for invariant in added(specification.invariants, RAFT.invariants)
    }
    usable = {name: formula for name, formula in own.items() if with_invariants and is_expressible(formula)}
    return usable | (OF_FIXED_MEMBERS if has_fixed_members(specification) else {})


def about_this_step(formula: Expression) -> Expression:
    """Remove `n` and `m` from a formula's quantified variables, so that it speaks of the step's server and message."""
    if not isinstance(formula, ForAll):
        return formula
    others = {variable.name: variable for variable in formula.variables if variable is not n and variable is not m}
    patterns = ([term for term in pattern if others.keys() & free_variables(term)] for pattern in formula.patterns)
    return for_all(others.values(), formula.body, *filter(None, patterns)) if others else formula.body


def is_expressible(formula: Expression) -> bool:
    quantified = {variable.sort for part in parts(formula) if isinstance(part, ForAll) for variable in part.variables}
    mentioned = {sort for function in functions_in(formula) for sort in (*function.arguments, function.result)}
    return quantified.isdisjoint((raft.ENTRY, raft.MESSAGE, raft.QUORUM)) and raft.QUORUM not in mentioned


def in_term(formula: Expression) -> Expression:
    """Remove `t` from a formula's quantified variables, so that the caller can set `t` to a specific Raft term."""
    assert isinstance(formula, ForAll)
    others = [variable for variable in formula.variables if variable is not t]
    return for_all(others, formula.body) if others else formula.body


def lemma_obligations(specification: Specification) -> Iterator[Obligation]:
    """Yield the obligations of the invariants that `with_history` adds to a specification, and of the lemmas."""
    for obligation in obligations(with_history(specification)):
        if any(obligation.proposition is new for new in (*INVARIANTS, NO_CHANGES, NO_ROUND_YET)):
            yield obligation
    of_sent = OF_MESSAGE | OF_ENTRIES | OF_SNAPSHOT
    of_members = OF_FIXED_MEMBERS if has_fixed_members(specification) else {}
    for name, formula in (OF_SERVER | OF_TERMS | of_sent | FOR_EXAMPLES | of_members).items():
        premise = all_of(raft.when_appended[()], *([raft.append_sent[m]] if name in of_sent else []))
        yield Obligation("follows", proposition(name, "", [n, m], implies(premise, formula)), known=RAFT.safety)
