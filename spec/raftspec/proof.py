"""The proof of Raft's safety: an inductive invariant, and its consequences in every state.

The invariants (`raftspec.invariant`) are true initially, and every action preserves them. The central ones say: a
server that has acknowledged an entry keeps it, and votes only for candidates that have it, as long as no later leader
lacks it.

That no later leader lacks a committed entry is Leader Completeness. It is derived in every state, by induction on terms
and indexes. Suppose that all leaders between the commit and an election have the entry. The quorum that acknowledged it
and the quorum that elected the leader share a server, so the leader has it, too.

The two quorums share a server if their configurations are the same or one change apart. This follows from the same
induction. A leader appends a change only when the one before is committed, so both leaders have all changes up to that
one, and at most one of them knows another.

Reads follow by the same argument. If a later leader had been elected before a read started, the first such leader would
have a configuration at most one change from that of the leader that confirms the read. So one of its voters would have
answered the heartbeat in an earlier term, after it had voted.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

from raftspec.invariant import (
    ACKNOWLEDGED_ENTRY,
    INVARIANTS,
    change_before,
    configuration_after,
    is_own_change,
    kept_before,
    kept_until,
    leader_has,
    server_has,
)
from raftspec.logic import *
from raftspec.raft import *

# Leader Completeness, derived in every state


class LogEnd(NamedTuple):
    """The log of a server at its election: `has(t, i)` says whether it has the entry of term t at index i.

    `counted` is the index up to which configuration changes counted, `quorum` the quorum that voted.
    """

    name: str
    entry: Callable[[Expression], Expression]
    has: Callable[[Expression, Expression], Expression]
    last: Expression
    counted: Expression
    quorum: Expression

    @property
    def last_term(self) -> Expression:
        return term_of[self.entry(self.last)]

    @property
    def configuration(self) -> Expression:
        """The configuration that counted."""
        return self.configuration_at(self.counted)

    @property
    def change(self) -> Expression:
        """The index of the last configuration change in the log."""
        return self.change_before(self.last)

    @property
    def change_term(self) -> Expression:
        return term_of[self.entry(self.change)]

    @property
    def settled(self) -> Expression:
        """The settled index when that change was appended."""
        return change_settled[self.change_term, self.change]

    def configuration_at(self, index: Expression) -> Expression:
        return if_else(index == 0, first_configuration[()], configuration_of[self.entry(index)])

    def change_before(self, index: Expression) -> Expression:
        """The index of the last configuration change up to an index."""
        return if_else(index == 0, 0, changed_at[self.entry(index)])


def end_of_leader(term: Expression, name: str = "the leader") -> LogEnd:
    """Return the log of the leader of a term at its election."""
    return LogEnd(
        name,
        lambda index: leader_log[term, index],
        lambda t, i: leader_has(term, t, i),
        election_last[term],
        election_counted[term],
        voters[term],
    )


CANDIDATE = LogEnd(
    "the candidate",
    lambda index: log[n, index],
    lambda t, i: server_has(n, t, i),
    last_index[n],
    counted(n),
    q,
)


def one_step_apart(one: Expression, other: Expression) -> Expression:
    return any_of(one == other, may_follow[one, other], may_follow[other, one])


def share_a_server(one: Expression, other: Expression) -> Expression:
    """Two quorums share a server, named by `common` in one order or the other."""
    return any_of(*(all_of(member[common[a, b], a], member[common[a, b], b]) for a, b in ((one, other), (other, one))))


def steps_if(condition: Expression, steps: Iterable[Proposition]) -> tuple[Proposition, ...]:
    """Return the steps for one case."""
    return tuple(replace(step, formula=implies(condition, step.formula)) for step in steps)


def step(name: str, *premises: Expression, then: Expression) -> Proposition:
    return Proposition(name, implies(all_of(*premises), then) if premises else then, "")


def steps_between(one: LogEnd, other: LogEnd, *premises: Expression) -> tuple[Proposition, ...]:
    """Return steps to: the last configurations in two logs are at most one step apart.

    Each change was appended after an entry was committed. By induction the other log has this entry. So one of the two
    changes is the other's predecessor, or they are the same.
    """
    pairs = ((one, other), (other, one))
    return (
        *(
            step(
                f"{b.name} has the entries settled before the last change of {a.name}",
                *premises,
                a.change >= 1,
                then=all_of(committed[a.change_term, a.settled], b.has(a.change_term, a.settled)),
            )
            for a, b in pairs
        ),
        *(
            step(
                f"{b.name} has the configuration before the last change of {a.name}, or a newer one",
                *premises,
                a.change >= 1,
                then=any_of(
                    may_follow[b.configuration, a.configuration],
                    all_of(
                        b.change >= 1,
                        any_of(
                            b.change_term > a.change_term,
                            all_of(b.change_term == a.change_term, b.change >= a.change),
                        ),
                    ),
                ),
            )
            for a, b in pairs
        ),
        step("the ends are one step apart", *premises, then=one_step_apart(one.configuration, other.configuration)),
    )


def steps_ahead(
    name: str, end: LogEnd, behind: Expression, ahead: Expression, unless: Expression, then: Expression
) -> tuple[Proposition, ...]:
    """Return steps to: the configurations at two indexes of a log are at most one step apart.

    Its server had applied all changes but one when those up to `behind` counted for it. So there is at most one change
    between the two indexes, and the configuration settled before it is the one at `behind`.
    """
    entry = end.entry
    change = end.change_before(ahead)
    term = term_of[entry(change)]
    before = change_settled[term, change]
    between = all_of(behind <= ahead, behind < change)
    return (
        step(f"{name}: the change", between, then=any_of(unless, is_own_change(term, change))),
        step(
            f"{name}: before the change",
            between,
            before >= 1,
            then=any_of(unless, all_of(entry(before) == leader_log[term, before], changed_at[entry(before)] <= behind)),
        ),
        step(f"{name}: settled", between, behind >= 1, then=any_of(unless, changed_at[entry(behind)] <= before)),
        step(
            f"{name}: the configuration before",
            between,
            then=any_of(unless, configuration_after(term, before) == end.configuration_at(behind)),
        ),
        step(name, behind <= ahead, then=any_of(unless, then)),
    )


def steps_to_commit(end: LogEnd, kept: Expression) -> tuple[Proposition, ...]:
    """Return steps to: a log has the entry that the leader of term t has committed at index i.

    `kept` says that all leaders in between have it, which is the induction hypothesis.
    """
    has = end.has(t, i)
    own = end_of_leader(t, "the committer")
    at = change_before(t, commit_last[t, i])
    is_own = all_of(at >= 1, term_of[leader_log[t, at]] == t)
    known = change_settled[t, at]
    committer = configuration_after(t, commit_counted[t, i])
    are_close = one_step_apart(committer, end.configuration)
    appended = (
        step(
            "the committer's own change",
            is_own,
            then=all_of(committed[t, known], known < i, end.has(t, known)),
        ),
        step("close to the committer's own change", is_own, then=any_of(has, are_close)),
        step("no own change", ~is_own, then=all_of(at == own.change, committer == own.configuration)),
        step("the same log", ~is_own, end.last >= 1, end.last_term == t, then=any_of(has, are_close)),
        *steps_between(own, end, any_of(end.last == 0, end.last_term < t)),
    )
    one = commit_counted[t, i]
    other = end.counted
    applied_ = (
        step(
            f"{end.name} has the committer's applied entries",
            one >= 1,
            then=all_of(one <= end.last, end.entry(one) == leader_log[t, one]),
        ),
        step(
            f"the committer has the applied entries of {end.name}",
            other >= 1,
            then=any_of(has, all_of(other < i, end.entry(other) == leader_log[t, other])),
        ),
        *steps_ahead("the committer is behind", own, one, other, has, are_close),
        *steps_ahead("the committer is ahead", end, other, one, has, are_close),
    )
    return (
        Proposition("kept in between", kept, ""),
        step("a later entry", end.last >= 1, end.last_term > t, then=has),
        *steps_if(when_appended[()], appended),
        *steps_if(~when_appended[()], applied_),
        step("close configurations", then=any_of(has, are_close)),
        step("a common server", then=any_of(has, share_a_server(committers[t, i], end.quorum))),
    )


DERIVED = (
    Derivation(
        proposition(
            "Later Leaders Have Committed Entries",
            "The leaders of all later terms have an entry that was committed in a term.",
            [t, i, u],
            implies(all_of(committed[t, i], elected[u], t < u), leader_has(u, t, i)),
            [committed[t, i], elected[u]],
        ),
        measure=(u, t, i),
        steps=steps_to_commit(end_of_leader(u), kept_before(t, i, u)),
    ),
    Derivation(
        proposition(
            "Leaders Have the Same Entry",
            "Leaders from the term on in which an entry was committed have it at the same index.",
            [t, i, u],
            implies(
                all_of(committed[t, i], elected[u], t <= u),
                all_of(i <= leader_last[u], leader_log[u, i] == leader_log[t, i]),
            ),
            [committed[t, i], elected[u]],
        ),
    ),
)
"""The consequences of the invariant in every state."""

now = current_term[n]
LEADER = end_of_leader(now)
ARE_CLOSE = one_step_apart(LEADER.configuration, CANDIDATE.configuration)

NEW_LEADER: tuple[Lemma, ...] = (
    Derivation(
        proposition(
            "the candidate has the committed entries",
            "A candidate with the votes of a quorum has all that was committed in earlier terms.",
            [t, i],
            implies(all_of(committed[t, i], t < now), server_has(n, t, i)),
            [committed[t, i]],
        ),
        measure=(t, i),
        steps=steps_to_commit(CANDIDATE, kept_until(t, i, now)),
    ),
    *steps_if(when_appended[()], steps_between(LEADER, CANDIDATE, elected[now])),
    *steps_if(
        ~when_appended[()],
        (
            step(
                "the candidate has the leader's applied entries",
                elected[now],
                LEADER.counted >= 1,
                then=all_of(LEADER.counted <= last_index[n], log[n, LEADER.counted] == LEADER.entry(LEADER.counted)),
            ),
            step(
                "the leader has the candidate's applied entries",
                elected[now],
                counted(n) >= 1,
                then=all_of(counted(n) <= LEADER.last, log[n, counted(n)] == LEADER.entry(counted(n))),
            ),
            *steps_ahead("the leader is behind", LEADER, LEADER.counted, counted(n), ~elected[now], ARE_CLOSE),
            *steps_ahead("the leader is ahead", CANDIDATE, counted(n), LEADER.counted, ~elected[now], ARE_CLOSE),
        ),
    ),
    step("a common server", elected[now], then=share_a_server(voters[now], q)),
    Proposition("fresh term", ~elected[now], "No other server has won the term."),
)

# A leader that confirms a read was the latest one when the read started


def steps_to_a_common_server(later: LogEnd) -> tuple[Proposition, ...]:
    """Return steps to: the quorum q of leader n shares a server with the voters of the first later leader."""
    at = change_before(now, last_index[n])
    is_own = all_of(at >= 1, term_of[leader_log[now, at]] == now)
    known = change_settled[now, at]
    ours = configuration_after(now, counted(n))
    are_close = one_step_apart(ours, later.configuration)
    appended = (
        step("the leader's own change", is_own, then=all_of(committed[now, known], later.has(now, known))),
        step("the later log ends in its term", is_own, then=all_of(later.last >= known, later.last_term == now)),
        step("close to the leader's own change", is_own, then=are_close),
        step("no own change", ~is_own, then=all_of(at == LEADER.change, ours == LEADER.configuration)),
        step("the same log", ~is_own, later.last >= 1, later.last_term == now, then=are_close),
        *steps_between(LEADER, later, any_of(later.last == 0, later.last_term < now)),
    )
    one = counted(n)
    other = later.counted
    applied_ = (
        step(
            "the later leader has the leader's applied entries",
            one >= 1,
            then=all_of(one <= later.last, later.entry(one) == leader_log[now, one]),
        ),
        step(
            "the leader has the later leader's applied entries",
            other >= 1,
            then=all_of(other <= last_index[n], later.entry(other) == leader_log[now, other]),
        ),
        *steps_ahead("the leader is behind", LEADER, one, other, FALSE, are_close),
        *steps_ahead("the leader is ahead", later, other, one, FALSE, are_close),
    )
    return (
        step("the leader's configuration", then=ours == configuration(n)),
        step("no later entry", later.last >= 1, then=later.last_term <= now),
        *steps_if(when_appended[()], appended),
        *steps_if(~when_appended[()], applied_),
        step("close configurations", then=are_close),
        step("a common server", then=share_a_server(q, later.quorum)),
    )


NO_LATER_LEADER = Derivation(
    proposition(
        "no later leader",
        "No leader of a later term was elected before the read started.",
        [u],
        implies(elected_then[x, u], u <= now),
        [elected_then[x, u]],
    ),
    measure=(u,),
    steps=steps_if(now < u, steps_to_a_common_server(end_of_leader(u, "the later leader"))),
)

# Lemmas that the solver needs as intermediate steps


def up_to(index: Expression, body: Expression, *patterns: Iterable[Expression]) -> ForAll:
    """The body is true of every index j from 1 to this one."""
    return for_all([j], implies(all_of(j >= 1, j <= index), body), *patterns)


LEMMAS: dict[str, tuple[Lemma, ...]] = {
    "BecomeLeader": NEW_LEADER,
    "ConfirmRead": (NO_LATER_LEADER,),
    "HandleAppendEntries": (
        step(
            "message's commit point",
            append_commit[m] >= 1,
            then=all_of(
                append_commit_point[m] <= leader_last[append_term[m]],
                leader_log[append_term[m], append_commit_point[m]]
                == leader_log[append_commit_term[m], append_commit_point[m]],
            ),
        ),
        Proposition(
            "prefix",
            up_to(append_prev[m], log[n, j] == leader_log[append_term[m], j], [log[n, j]]),
            "Up to the message's entries, the log equals the leader's.",
        ),
        Proposition(
            "overlap",
            for_all(
                [j],
                implies(
                    all_of(append_prev[m] < j, j < k),
                    all_of(j <= last_index[n], log[n, j] == leader_log[append_term[m], j]),
                ),
                [log[n, j]],
            ),
            "Before k, the log also equals the leader's.",
        ),
        Proposition(
            "new log",
            up_to(append_last[m], all_of(j <= last_index.after[n], log.after[n, j] == leader_log[append_term[m], j])),
            "Up to the message's last entry, the new log equals the leader's.",
        ),
        Proposition(
            "kept",
            up_to(commit_index[n], all_of(j <= last_index.after[n], log.after[n, j] == log[n, j]), [log[n, j]]),
            "Committed entries stay.",
        ),
        Proposition(
            "message's commits",
            up_to(
                append_commit[m],
                all_of(
                    j <= leader_last[append_term[m]],
                    leader_log[append_term[m], j] == leader_log[append_commit_term[m], j],
                ),
            ),
            "The entries up to leaderCommit are in the leader's log.",
        ),
        step(
            "kept at the commit index",
            commit_index[n] >= 1,
            then=all_of(
                commit_index[n] <= last_index.after[n], log.after[n, commit_index[n]] == log[n, commit_index[n]]
            ),
        ),
    ),
    "RefuseAppendEntries": (
        Proposition(
            "no common entries",
            for_all(
                [j],
                implies(
                    all_of(append_prev[m] <= j, j <= last_index[n], j <= leader_last[append_term[m]]),
                    ~(term_of[log[n, j]] == term_of[leader_log[append_term[m], j]]),
                ),
                [log[n, j]],
            ),
            "From the message's previous index on, the log has no entry of the leader's log.",
        ),
        Proposition(
            "the leader has the acknowledged entries",
            for_all(
                [t, i],
                implies(
                    all_of(*ACKNOWLEDGED_ENTRY, kept_until(t, i, current_term[n])),
                    leader_has(append_term[m], t, i),
                ),
                [acknowledged[n, t], leader_log[t, i]],
            ),
            "The leader has the entries that the server has acknowledged, unless a leader in between lacks it.",
        ),
    ),
}

RAFT = Specification(FUNCTIONS, AXIOMS, ACTIONS, SAFETY, INVARIANTS, STEPS, LEMMAS, DERIVED)
"""The specification with all its propositions."""
