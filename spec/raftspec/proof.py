"""The safety proof consists of an inductive invariant and the consequences that it has in every state.

The invariants (`raftspec.invariant`) are true initially, and every action preserves them. The central ones say that a
server keeps an entry it has acknowledged, and votes only for candidates that have the entry, unless some later leader
lacks it.

Leader Completeness says that no later leader lacks a committed entry. It follows by induction on terms and indexes.
Suppose that all leaders between the commit and some election have the entry. The quorum that acknowledged the entry and
the quorum that voted share a server, so the new leader has the entry too.

Two quorums share a server if their configurations are at most one step apart, which the same induction shows. A leader
appends a membership change only after the previous change is committed. Both leaders therefore have all changes up to
that one, and at most one of them has a further change.

Reads use the same argument. Suppose that later leaders were elected before a read started. The first of them has a
configuration at most one step from that of the leader confirming the read. Some server must then have voted in the
later term and afterwards answered a heartbeat in the earlier term, which is impossible.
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

# Leader Completeness, which is derived from the invariants in every state


class LogEnd(NamedTuple):
    """A server's log at the time of its election, so that one argument can serve for both leaders and candidates.

    Attributes:
        name: How the names of proof steps refer to the server.
        entry: `entry(i)` is the entry at index i.
        has: `has(t, i)` is the formula that the log has an entry from term t at index i.
        last: The index of the last entry.
        counted: The index up to which membership changes were in effect.
        quorum: The quorum that voted for the server.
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
        """The configuration that was in effect at the election."""
        return self.configuration_at(self.counted)

    @property
    def change(self) -> Expression:
        """The index of the last membership change in the log."""
        return self.change_before(self.last)

    @property
    def change_term(self) -> Expression:
        return term_of[self.entry(self.change)]

    @property
    def settled(self) -> Expression:
        """The settled index of the leader that appended the last membership change, at the time it did so."""
        return change_settled[self.change_term, self.change]

    def configuration_at(self, index: Expression) -> Expression:
        return if_else(index == 0, first_configuration[()], configuration_of[self.entry(index)])

    def change_before(self, index: Expression) -> Expression:
        """Return the index of the last membership change at or before `index`, or 0."""
        return if_else(index == 0, 0, changed_at[self.entry(index)])


def end_of_leader(term: Expression, name: str = "the leader") -> LogEnd:
    """Return the log that the leader of `term` had when it was elected."""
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
    """Return the formula that two quorums share a server. `common` names that server, in either argument order."""
    return any_of(*(all_of(member[common[a, b], a], member[common[a, b], b]) for a, b in ((one, other), (other, one))))


def steps_if(condition: Expression, steps: Iterable[Proposition]) -> tuple[Proposition, ...]:
    """Return the steps with `condition` as an additional premise, for one branch of a case split."""
    return tuple(replace(step, formula=implies(condition, step.formula)) for step in steps)


def step(name: str, *premises: Expression, then: Expression) -> Proposition:
    return Proposition(name, implies(all_of(*premises), then) if premises else then, "")


def steps_between(one: LogEnd, other: LogEnd, *premises: Expression) -> tuple[Proposition, ...]:
    """Return proof steps which show that the latest configurations of two logs are at most one step apart.

    Each log's last membership change was appended after some entry was committed, and by the induction hypothesis the
    other log contains that entry. So either the two changes are the same, or one directly follows the other.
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
        step(
            "the latest configurations are one step apart",
            *premises,
            then=one_step_apart(one.configuration, other.configuration),
        ),
    )


def steps_ahead(
    name: str, end: LogEnd, behind: Expression, ahead: Expression, unless: Expression, then: Expression
) -> tuple[Proposition, ...]:
    """Return proof steps which show that the configurations at two indexes of a log are at most one step apart.

    When the changes up to index `behind` were in effect on the server, at most one change in its log was still
    unapplied. So at most one change lies between `behind` and `ahead`, and it starts from the configuration at
    `behind`.
    """
    entry = end.entry
    change = end.change_before(ahead)
    term = term_of[entry(change)]
    before = change_settled[term, change]
    between = all_of(behind <= ahead, behind < change)
    return (
        step(f"{name}: a leader appended the change", between, then=any_of(unless, is_own_change(term, change))),
        step(
            f"{name}: all earlier changes were in effect",
            between,
            before >= 1,
            then=any_of(unless, all_of(entry(before) == leader_log[term, before], changed_at[entry(before)] <= behind)),
        ),
        step(
            f"{name}: the changes in effect were settled",
            between,
            behind >= 1,
            then=any_of(unless, changed_at[entry(behind)] <= before),
        ),
        step(
            f"{name}: the change starts from the older configuration",
            between,
            then=any_of(unless, configuration_after(term, before) == end.configuration_at(behind)),
        ),
        step(f"{name}: the configurations are close", behind <= ahead, then=any_of(unless, then)),
    )


def steps_to_commit(end: LogEnd, kept: Expression) -> tuple[Proposition, ...]:
    """Return proof steps which show that the log `end` contains the entry that term t's leader committed at index i.

    `kept` is the induction hypothesis: the leaders of all intermediate terms have that entry.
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
        step("the quorums share a server", then=any_of(has, share_a_server(committers[t, i], end.quorum))),
    )


DERIVED = (
    Derivation(
        proposition(
            "Later Leaders Have Committed Entries",
            "An entry that a leader committed is in the logs of all later leaders.",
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
            "The leader that committed an entry and all later leaders have that same entry at its index.",
            [t, i, u],
            implies(
                all_of(committed[t, i], elected[u], t <= u),
                all_of(i <= leader_last[u], leader_log[u, i] == leader_log[t, i]),
            ),
            [committed[t, i], elected[u]],
        ),
    ),
)
"""Propositions that follow from the invariant in every state, so that no action has to be shown to preserve them."""

now = current_term[n]
LEADER = end_of_leader(now)
ARE_CLOSE = one_step_apart(LEADER.configuration, CANDIDATE.configuration)

NEW_LEADER: tuple[Lemma, ...] = (
    Derivation(
        proposition(
            "the candidate has the committed entries",
            "A candidate with the votes of a quorum has every entry committed in earlier terms.",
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
    Proposition(
        "the quorums share a server",
        implies(all_of(elected[now]), share_a_server(voters[now], q)),
        "If the term already has a winner, the winner's quorum overlaps the candidate's.",
    ),
    Proposition("term has no winner", ~elected[now], "No other server has won the term."),
)

# Linearizable reads: a leader that confirms a read was the most recent leader when the read started


def steps_to_a_common_server(later: LogEnd) -> tuple[Proposition, ...]:
    """Return proof steps which show that leader n's quorum q overlaps the voters of the first later leader."""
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
        step("the quorums share a server", then=share_a_server(q, later.quorum)),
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
    """Return the formula that `body` holds for every index j from 1 to `index`."""
    return for_all([j], implies(all_of(j >= 1, j <= index), body), *patterns)


LEMMAS: dict[str, tuple[Lemma, ...]] = {
    "BecomeLeader": NEW_LEADER,
    "ConfirmRead": (NO_LATER_LEADER,),
    "HandleAppendEntries": (
        step(
            "the sender has the entry at its commit point",
            append_commit[m] >= 1,
            then=all_of(
                append_commit_point[m] <= leader_last[append_term[m]],
                leader_log[append_term[m], append_commit_point[m]]
                == leader_log[append_commit_term[m], append_commit_point[m]],
            ),
        ),
        Proposition(
            "the logs match up to prevLogIndex",
            up_to(append_prev[m], log[n, j] == leader_log[append_term[m], j], [log[n, j]]),
            "Up to prevLogIndex, the follower's log equals the leader's.",
        ),
        Proposition(
            "the logs match up to the first conflict",
            for_all(
                [j],
                implies(
                    all_of(append_prev[m] < j, j < k),
                    all_of(j <= last_index[n], log[n, j] == leader_log[append_term[m], j]),
                ),
                [log[n, j]],
            ),
            "Between prevLogIndex and index k, the follower's log also equals the leader's.",
        ),
        Proposition(
            "the new log matches the leader's",
            up_to(append_last[m], all_of(j <= last_index.after[n], log.after[n, j] == leader_log[append_term[m], j])),
            "Up to the message's last entry, the follower's new log equals the leader's.",
        ),
        Proposition(
            "the follower keeps its committed entries",
            up_to(commit_index[n], all_of(j <= last_index.after[n], log.after[n, j] == log[n, j]), [log[n, j]]),
            "The follower keeps its committed entries.",
        ),
        Proposition(
            "the sender has the entries up to leaderCommit",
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
            "the follower keeps its last committed entry",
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
            "From prevLogIndex onward, the follower's log has no entry in common with the leader's.",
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
            "The leader has every entry that the follower has acknowledged, unless an intermediate leader lacks the "
            "entry.",
        ),
    ),
}

RAFT = Specification(FUNCTIONS, AXIOMS, ACTIONS, SAFETY, INVARIANTS, STEPS, LEMMAS, DERIVED)
"""The complete specification of Raft, with its properties, invariants and lemmas."""
