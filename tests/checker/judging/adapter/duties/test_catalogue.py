"""The duties cover the laws of the liveness proof, and their page says what the code says."""

import re

from raftproof.judging.adapter.duties.catalogue import DUTIES, LAWS_WITHOUT_DUTY
from raftproof.judging.trace.guards import GUARDS
from raftproof.proving.liveness.step_lemmas import LAWS
from tests.conftest import ROOT

PAGE = (ROOT / "docs" / "reference" / "duties.md").read_text(encoding="utf-8")


def code_list(names: tuple[str, ...]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def test_each_law_has_a_duty_or_a_reason_for_having_none() -> None:
    with_duty = {law for duty in DUTIES.values() for law in duty.laws}
    without_duty = [law for laws in LAWS_WITHOUT_DUTY.values() for law in laws]
    assert sorted([*with_duty, *without_duty]) == sorted(law.formula.__name__ for law in LAWS)


def test_no_duty_has_the_name_of_a_guard() -> None:
    assert not DUTIES.keys() & GUARDS.keys()


def test_the_page_lists_each_duty_and_each_law() -> None:
    lines = PAGE.partition("## The duties of a single step")[0].partition("## Elections")[2].splitlines()
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines if re.match(r"\| `", line)]
    expected = []
    for name, duty in DUTIES.items():
        expected.append([f"`{name}`", duty.demand, duty.source, code_list(duty.laws)])
    assert rows == expected
    for reason, laws in LAWS_WITHOUT_DUTY.items():
        assert f"| {reason} | {code_list(laws)} |" in PAGE
