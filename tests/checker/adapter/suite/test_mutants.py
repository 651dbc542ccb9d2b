"""The suite rejects the unsafe mutants. `pytest --rewrite` renews their table in the guide."""

import re
from dataclasses import replace

import pytest

from raftproof.adapter.api import replay_adapter
from raftproof.adapter.driver import LockstepPlan
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.suite.parts import SIZES, Part, abilities_of, parts_for, run_part
from raftproof.raft import MUTANTS
from tests.checker.adapter.mutants import UNSAFE
from tests.conftest import ROOT
from tests.support.marks import thorough_except

REJECTED = {
    "vote-for-whoever-asks-first": ("Leader Completeness", "random scenes, 3 servers"),
    "compare-index-only": ("Leader Completeness", "random scenes, 3 servers"),
    "compare-term-only": ("Leader Completeness", "random scenes, 3 servers"),
    "step-down-clears-vote": ("One Vote per Term", "script competing-changes, 4 servers"),
    "count-old-votes": ("Leader Completeness", "random events, 3 servers"),
    "half-rounded-down": ("Leader Completeness", "script competing-changes, 4 servers"),
    "half-rounded-up": ("Leader Completeness", "script competing-changes, 4 servers"),
    "sticky-server-grants-votes": ("One Vote per Term", "random events, 3 servers, PreVote"),
    "never-persist-vote": ("Terms Never Go Back", "script competing-changes, 4 servers"),
    "persist-vote-later": ("One Vote per Term", "random events, 3 servers"),
    "send-before-persist": ("Terms Never Go Back", "random events, 3 servers"),
    "forget-log": ("Applied Entries Stay", "script competing-changes, 4 servers"),
    "commit-old-terms": ("Leader Completeness", "script figure-8, 5 servers"),
    "truncate-always": ("Applied Entries Stay", "random scenes, 3 servers"),
    "heartbeat-truncates": ("Acknowledged Entries Stay", "random scenes, 3 servers"),
    "overwrite-uncommitted": ("State Machine Safety", "script competing-changes, 4 servers"),
    "no-consistency-check": ("Log Matching", "script figure-8, 5 servers"),
    "commit-beyond-match": ("State Machine Safety", "random scenes, 3 servers"),
    "commit-goes-back": ("Commit Index Never Goes Back", "script competing-changes, 4 servers"),
    "last-term-of-no-entry": ("Leader Completeness", "random scenes, 3 servers"),
    "append-behind-snapshot": ("State Machine Safety", "random events, 3 servers"),
    "snapshot-one-too-late": ("No Panic", "random scenes, 3 servers"),
    "snapshot-sets-term": ("Terms Never Go Back", "random scenes, 3 servers"),
    "install-stale-snapshot": ("Commit Index Never Goes Back", "random scenes, 3 servers"),
    "compact-uncommitted": ("Applies Committed Entries in Order", "random scenes, 3 servers"),
    "forget-snapshot": ("Applied Entries Stay", "random scenes, 3 servers"),
    "change-while-pending": ("Leader Completeness", "random scenes, 3 servers and 1 spare"),
    "change-before-own-commit": ("Leader Completeness", "script competing-changes, 4 servers"),
    "count-learners": ("Election Safety", "random scenes, 3 servers and 1 spare"),
    "members-from-file": ("Leader Completeness", "random scenes, 3 servers and 1 spare"),
    "snapshot-has-uncommitted-members": ("State Machine Safety", "random scenes, 3 servers and 1 spare"),
    "step-aside-clears-vote": ("One Vote per Term", "random scenes, 3 servers"),
    "read-before-own-commit": ("Linearizable Reads", "random scenes, 3 servers"),
    "late-heartbeat-confirms": ("Linearizable Reads", "random scenes, 3 servers"),
    "read-without-confirming": ("Linearizable Reads", "random scenes, 3 servers"),
    "read-locally-without-leader": ("Linearizable Reads", "random scenes, 3 servers"),
    "write-hides-pending-change": ("Leader Completeness", "random scenes, 3 servers and 1 spare"),
    "followers-apply-garbage": ("State Machine Safety", "script competing-changes, 4 servers"),
    "snapshot-not-restored": ("State Machine Safety", "random scenes, 3 servers"),
    "joint-election-by-union": ("Leader Completeness", "random scenes, 4 servers and 1 spare"),
    "joint-commit-by-new-voters": ("Leader Completeness", "random scenes, 3 servers and 1 spare"),
    "leave-joint-early": ("Leader Completeness", "random scenes, 3 servers and 1 spare"),
}
"""By mutant: the property that it violates, and a part of the suite that finds this."""

MISSED = {"snapshot-drops-suffix", "snapshot-keeps-conflict", "snapshot-keeps-old-members", "learner-confirms-leader"}

TOO_LARGE = {"ranking-goes-stale"}
"""It needs six servers, which no part has."""

MAX_REQUESTS = 40
"""No shrunk schedule is longer. That of the paper's Figure 8 has about 30 requests."""

PARTS = parts_for(abilities_of(ReferenceAdapter(), LockstepPlan()), LockstepPlan(seed=1), SIZES, effort=1)


def part_named(title: str) -> Part:
    """Return a part of the suite, which ends at its first finding."""
    (part,) = (part for part in PARTS if str(part) == title)
    return replace(part, plan=replace(part.plan, goes_on=False))


def test_nine_of_ten_are_rejected() -> None:
    assert sorted([*REJECTED, *MISSED, *TOO_LARGE]) == sorted(UNSAFE)
    assert len(REJECTED) >= 0.9 * (len(REJECTED) + len(MISSED))


def test_the_guide_has_the_table(request: pytest.FixtureRequest) -> None:
    rows = ["| `{}` | {} | {} |\n".format(name, *REJECTED.get(name, ("none", "none"))) for name in UNSAFE]
    table = "".join(["| Mutant | Violated property | Part |\n|---|---|---|\n", *rows])
    guide = ROOT / "docs/guides/lockstep.md"
    if request.config.getoption("--rewrite"):
        renewed = re.sub(r"^\| Mutant \|.*\n(\|.*\n)+", table, guide.read_text(encoding="utf-8"), flags=re.MULTILINE)
        guide.write_text(renewed, encoding="utf-8")
    assert table in guide.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    "name",
    thorough_except(REJECTED, "change-before-own-commit", "forget-snapshot", "sticky-server-grants-votes"),
)
def test_a_mutant_is_rejected(name: str) -> None:
    violated, title = REJECTED[name]
    finding, *_ = run_part(ReferenceAdapter(MUTANTS[name].variant), part_named(title)).findings
    assert finding.rejection.rule == violated
    assert len(finding.schedule.events) <= MAX_REQUESTS
    assert replay_adapter(ReferenceAdapter(MUTANTS[name].variant), finding.schedule, name).verdict == "reject"
    assert replay_adapter(ReferenceAdapter(), finding.schedule, name, strict=True).violation is None
