"""The example designs, and wrong variations of their specifications."""

from raftimpl.core import Raft
from raftproof.checking.raft.rules_loader import import_rules
from raftspec.logic import Specification
from raftspec.vocabulary import *
from tests.conftest import ROOT

OMITTING = f"{ROOT}/examples/designs/committing_followers.py"
COMMITTING = f"{ROOT}/tests/data/designs/committing_followers_0_4.py"
"""The same design without `omits`, and with a specification of its own.

That specification removes the features, so it can be proved without the class.
"""
SYNCED = f"{ROOT}/examples/designs/synced_followers.py"

OmittingFollowers = import_rules(f"{OMITTING}:CommittingFollowers")
OmittingAnyTerm = import_rules(f"{OMITTING}:CommitsAnyTerm")
CommittingFollowers = import_rules(f"{COMMITTING}:CommittingFollowers")
CommitsAnyTerm = import_rules(f"{COMMITTING}:CommitsAnyTerm")
SyncedFollowers = import_rules(f"{SYNCED}:SyncedFollowers")
AlwaysInSync = import_rules(f"{SYNCED}:AlwaysInSync")

COMMIT_IN_SYNC = Action(
    "CommitInSync",
    "A follower whose last entry is from the current term commits its entries up to the leader's commit index.",
    "CockroachDB, pull request 122690",
    (n, m, i),
    guards=(
        Guard("it is a follower", all_of(~leader[n], ~candidate[n]), name="sync-as-leader"),
        Guard(
            "it has heard from its leader",
            all_of(append_sent[m], append_term[m] == current_term[n]),
            name="sync-with-another-term",
        ),
        Guard("the entry is new to commit", all_of(commit_index[n] < i, i <= last_index[n]), name="sync-backwards"),
        Guard("the leader has committed the index", i <= append_commit[m], name="sync-beyond-the-leader"),
        Guard("its last entry is from the current term", last_term(n) == current_term[n], name="sync-any-log"),
    ),
    update=(
        commit_index[n].becomes(i),
        # The ghost variables record whose commit this rests on, as in HandleAppendEntries.
        commit_term[n].becomes(append_commit_term[m]),
        commit_point[n].becomes(append_commit_point[m]),
    ),
)


class SyncedByAnAction(SyncedFollowers):
    specification = RAFT.extended(add=[COMMIT_IN_SYNC])


class AlwaysInSyncByAnAction(AlwaysInSync):
    specification = SyncedByAnAction.specification


COMMITS_EARLY = CommittingFollowers.specification
FOLLOWER_COMMIT = COMMITS_EARLY.action("FollowerCommit")


def with_specification(rules: type[Raft], specification: object) -> type[Raft]:
    return type(rules.__name__, (rules,), {"specification": specification})


def with_guard(name: str, formula: object) -> Specification:
    return COMMITS_EARLY.extended(replace=[FOLLOWER_COMMIT.extended(add=[Guard(name, formula, name)])])


FALSE_GUARD = with_guard("beyond-the-log", i > last_index[n])

UNREACHABLE_GUARD = COMMITS_EARLY.extended(
    add=[
        Action(
            "Late",
            "Nothing much happens.",
            "",
            (n,),
            (Guard("it leads without an election", all_of(leader[n], ~reached[current_term[n]]), "unreached"),),
            (leader[n].becomes(FALSE),),
        )
    ]
)
"""No execution enables the new action, but the invariants do not show that."""

CONTRADICTORY = COMMITS_EARLY.extended(
    add=[
        proposition("Nobody Leads", "No server leads.", [n], ~leader[n]),
        proposition("Everybody Leads", "Every server leads.", [n], leader[n]),
    ]
)

ANY_TERM = COMMITS_EARLY.extended(replace=[FOLLOWER_COMMIT.extended(remove=["commit-early-of-old-terms"])])
"""The specification that the unsafe twin refines."""

UNRECORDED_COMMIT = COMMITS_EARLY.extended(replace=[FOLLOWER_COMMIT.extended(add=[committed[0, 0].becomes(FALSE)])])
"""The new action hides its commit from Leader Completeness."""

MISSING_INVARIANT = COMMITS_EARLY.extended(remove=["Leaders Keep What They Send"])

PATIENT_CANDIDATES = RAFT.extended(
    replace=[TIMEOUT.extended(add=[Guard("it is no candidate", ~candidate[n], "campaign-again")])]
)
"""A replaced action that allows less than Raft's."""
