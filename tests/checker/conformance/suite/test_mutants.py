"""The suite rejects the unsafe mutants, as the table in the guide says."""

from dataclasses import replace

import pytest

from raftproof.conformance.lockstep.api import replay_adapter
from raftproof.conformance.lockstep.driver import LockstepPlan
from raftproof.conformance.lockstep.reference_adapter import ReferenceAdapter
from raftproof.conformance.suite.parts import SIZES, Part, abilities_of, parts_for, run_part
from raftproof.raft import MUTANTS
from tests.checker.conformance.mutants import UNSAFE
from tests.conftest import ROOT

GUIDE = (ROOT / "docs/guides/lockstep.md").read_text(encoding="utf-8").splitlines()

PARTS = parts_for(abilities_of(ReferenceAdapter(), LockstepPlan()), LockstepPlan(seed=1), SIZES, effort=1)


def row_of(name: str) -> list[str]:
    (row,) = (line for line in GUIDE if line.startswith(f"| `{name}` |"))
    return [cell.strip() for cell in row.strip("|").split("|")]


def part_named(title: str) -> Part:
    """Return a part of the suite, which ends at its first finding."""
    (part,) = (part for part in PARTS if str(part) == title)
    return replace(part, plan=replace(part.plan, goes_on=False))


def test_nine_of_ten_are_rejected() -> None:
    rejected = [name for name in UNSAFE if row_of(name)[1] != "none"]
    assert len(rejected) >= 0.9 * len(UNSAFE)


@pytest.mark.thorough(but=["commit-old-terms", "change-before-own", "read-without", "forget-snapshot", "sticky"])
@pytest.mark.parametrize("name", [name for name in UNSAFE if row_of(name)[1] != "none"])
def test_a_mutant_is_rejected(name: str) -> None:
    _, rule, title, requests = row_of(name)
    finding, *_ = run_part(ReferenceAdapter(MUTANTS[name].variant), part_named(title)).findings
    assert (finding.rejection.rule, len(finding.schedule.events)) == (rule, int(requests))
    assert replay_adapter(ReferenceAdapter(MUTANTS[name].variant), finding.schedule, name).verdict == "reject"
    assert replay_adapter(ReferenceAdapter(), finding.schedule, name, strict=True).rejection is None
