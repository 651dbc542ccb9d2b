"""A variant of the specification in which a leader may enter or leave joint consensus before it commits an entry.

The correction of 2015 makes a new leader commit an entry of its own term before it changes the members. Without it, two
leaders can each change the same configuration, and the two results may have disjoint quorums. That cannot happen if one
of the two changes is a step of joint consensus: every joint quorum is also a quorum of the configuration before it, and
a joint configuration has only one successor.

The variant keeps Raft's axioms and safety properties. It also keeps the changes of single servers, which still need the
commit, so its proof covers a library that makes both kinds of change. The judges rely on this proof.
"""

from dataclasses import replace

from raftspec.invariant import configuration_after, is_own_change, kept_before, kept_until
from raftspec.logic import (
    Definition,
    Derivation,
    Expression,
    Proposition,
    Variable,
    all_of,
    any_of,
    for_all,
    implies,
    proposition,
)
from raftspec.proof import (
    CANDIDATE,
    DERIVED,
    LEADER,
    NEW_LEADER,
    NO_LATER_LEADER,
    RAFT,
    LogEnd,
    end_of_leader,
    now,
    one_step_apart,
    share_a_server,
    step,
    steps_if,
)
from raftspec.raft import (
    CHANGE_CONFIGURATION,
    CONFIGURATION,
    INDEX,
    TERM,
    change_settled,
    changed_at,
    commit_last,
    commit_point,
    commit_term,
    committed,
    committers,
    configuration,
    configuration_of,
    e,
    elected,
    g,
    ghost,
    h,
    i,
    is_commit_quorum,
    is_quorum,
    last_index,
    leader_log,
    may_follow,
    n,
    q,
    r,
    t,
    u,
    when_appended,
)

successor = Variable("successor", CONFIGURATION)

is_joint_step = Definition(
    "is_joint_step",
    (g, h),
    any_of(
        all_of(
            for_all([r], implies(is_quorum[r, h], is_quorum[r, g]), [is_quorum[r, h]]),
            for_all([r], implies(is_commit_quorum[r, h], is_commit_quorum[r, g]), [is_commit_quorum[r, h]]),
        ),
        for_all([successor], implies(may_follow[g, successor], successor == h), [may_follow[g, successor]]),
    ),
    "Every quorum of h is a quorum of g, as when joint consensus begins, or only h may follow g, as when it ends.",
)

change_commit_term = ghost(
    "change_commit_term", (TERM, INDEX), TERM, "The commit_term of term t's leader when it appended the change at i."
)
change_commit_point = ghost(
    "change_commit_point", (TERM, INDEX), INDEX, "The commit_point of term t's leader when it appended the change at i."
)

OWN_COMMIT = CHANGE_CONFIGURATION.guard("change-before-an-own-commit")

CHANGE = CHANGE_CONFIGURATION.extended(
    remove=[OWN_COMMIT.name],
    add=[
        replace(OWN_COMMIT, formula=any_of(OWN_COMMIT.formula, is_joint_step(configuration(n), configuration_of[e]))),
        change_commit_term[now, last_index[n] + 1].becomes(commit_term[n]),
        change_commit_point[now, last_index[n] + 1].becomes(commit_point[n]),
    ],
)

settled_at = change_settled[t, i]
old_configuration = configuration_after(t, settled_at)

ONE_STEP = proposition(
    "Configurations Change by One Step",
    "A new configuration is one step from its leader's settled configuration.",
    [t, i],
    implies(
        is_own_change(t, i),
        all_of(settled_at >= 0, settled_at < i, may_follow[old_configuration, configuration_of[leader_log[t, i]]]),
    ),
    [changed_at[leader_log[t, i]]],
)
SINGLE_CHANGES_WAIT = proposition(
    "Only Joint Steps Precede an Own Commit",
    "If changes count once appended, a leader makes only steps of joint consensus until it has committed an entry.",
    [t, i],
    implies(
        all_of(when_appended[()], is_own_change(t, i), ~committed[t, settled_at]),
        is_joint_step(old_configuration, configuration_of[leader_log[t, i]]),
    ),
    [change_settled[t, i]],
)
SETTLED_IS_COMMITTED = proposition(
    "Settled Entries Rest on a Commit",
    "When a leader appended a change, it or an earlier leader had committed the entries up to its settled index.",
    [t, i],
    implies(
        all_of(when_appended[()], is_own_change(t, i), settled_at >= 1),
        all_of(
            committed[change_commit_term[t, i], change_commit_point[t, i]],
            change_commit_term[t, i] <= t,
            settled_at <= change_commit_point[t, i],
            implies(change_commit_term[t, i] == t, change_commit_point[t, i] == settled_at),
            leader_log[change_commit_term[t, i], settled_at] == leader_log[t, settled_at],
        ),
    ),
    [change_settled[t, i]],
)


def steps_to_overlap(one: LogEnd, other: LogEnd, *premises: Expression) -> tuple[Proposition, ...]:
    """Return proof steps which show that the quorums of two logs share a server, if changes count once appended.

    Each log contains the entries that were settled before the last change of the other. So their configurations are one
    step apart, or they are two successors of the same configuration. In that case, the two leaders cannot both have
    committed an entry first, so one of the changes is a step of joint consensus.
    """
    pairs = ((one, other), (other, one))

    def before_change(end: LogEnd) -> Expression:
        return end.configuration_at(end.settled)

    def has_waited(end: LogEnd) -> Expression:
        return committed[end.change_term, end.settled]

    are_rivals = all_of(*(all_of(a.change >= 1, b.settled < a.change) for a, b in pairs))
    steps = [
        *(
            step(
                f"the last change of {a.name}",
                a.change >= 1,
                then=all_of(
                    a.change <= a.last,
                    is_own_change(a.change_term, a.change),
                    a.entry(a.change) == leader_log[a.change_term, a.change],
                    a.configuration == configuration_of[a.entry(a.change)],
                    a.settled >= 0,
                    a.settled < a.change,
                    implies(a.settled >= 1, a.entry(a.settled) == leader_log[a.change_term, a.settled]),
                    may_follow[before_change(a), a.configuration],
                ),
            )
            for a, _ in pairs
        ),
        *(
            step(
                f"{a.name} has waited, or has made a joint step",
                a.change >= 1,
                then=any_of(has_waited(a), is_joint_step(before_change(a), a.configuration)),
            )
            for a, _ in pairs
        ),
        *(
            step(
                f"{b.name} has the settled entry of {a.name}",
                a.change >= 1,
                a.settled >= 1,
                then=all_of(a.settled <= b.last, b.entry(a.settled) == a.entry(a.settled)),
            )
            for a, b in pairs
        ),
        *(
            step(
                f"{a.name} may continue from {b.name}",
                a.change >= 1,
                b.change <= a.settled,
                then=before_change(a) == b.configuration,
            )
            for a, b in pairs
        ),
        *(
            step(
                f"{a.name} has no change up to the settled entry of {b.name}",
                are_rivals,
                a.settled <= b.settled,
                then=before_change(a) == before_change(b),
            )
            for a, b in pairs
        ),
        *(
            step(
                f"{a.name} has waited, so its change is not older",
                are_rivals,
                has_waited(a),
                then=a.change_term <= b.change_term,
            )
            for a, b in pairs
        ),
        step(
            "one leader, one change", are_rivals, one.change_term == other.change_term, then=one.change == other.change
        ),
        step("no rival changes", ~are_rivals, then=one_step_apart(one.configuration, other.configuration)),
        step("the two quorums overlap", then=share_a_server(one.quorum, other.quorum)),
    ]
    return steps_if(all_of(when_appended[()], *premises), steps)


def leader_at(term: Expression, last: Expression, quorum: Expression, name: str) -> LogEnd:
    """Return the log that the leader of `term` had when it ended at `last`."""
    return end_of_leader(term, name)._replace(last=last, counted=last, quorum=quorum)


def with_steps(derivation: Derivation, steps: tuple[Proposition, ...]) -> Derivation:
    """Return one of Raft's derivations, with other steps for the case that changes count once appended."""
    return replace(derivation, steps=(*steps_if(~when_appended[()], derivation.steps), *steps))


def steps_to_commit(end: LogEnd, kept: Expression) -> tuple[Proposition, ...]:
    """Return proof steps which show that the log `end` contains the entry that term t's leader committed at index i."""
    committer = leader_at(t, commit_last[t, i], committers[t, i], "the committer")
    lacks = ~end.has(t, i)
    return (
        step("the leaders in between have the entry", then=kept),
        step("the log has no later entry", lacks, end.last >= 1, then=end.last_term <= t),
        *steps_to_overlap(committer, end, lacks),
    )


LATER = end_of_leader(u, "the later leader")
HAS_COMMITTED, *ELECTION_STEPS = NEW_LEADER
assert isinstance(HAS_COMMITTED, Derivation)

JOINT_CHANGES = RAFT.extended(
    add=[change_commit_term, change_commit_point, SINGLE_CHANGES_WAIT, SETTLED_IS_COMMITTED],
    replace=[CHANGE, ONE_STEP, with_steps(DERIVED[0], steps_to_commit(end_of_leader(u), kept_before(t, i, u)))],
    lemmas={
        "BecomeLeader": (
            with_steps(HAS_COMMITTED, steps_to_commit(CANDIDATE, kept_until(t, i, now))),
            *steps_if(~when_appended[()], ELECTION_STEPS[:-1]),
            *steps_to_overlap(LEADER, CANDIDATE, elected[now]),
            ELECTION_STEPS[-1],
        ),
        "ConfirmRead": (
            with_steps(
                NO_LATER_LEADER,
                (
                    step("the later leader has no later entry", now < u, LATER.last >= 1, then=LATER.last_term <= now),
                    *steps_to_overlap(leader_at(now, last_index[n], q, "the leader"), LATER, now < u),
                ),
            ),
        ),
    },
)
