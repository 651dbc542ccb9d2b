"""The duties cover the step lemmas of the liveness proof, and their page says what the code says."""

import re

from raftproof.judging.adapter.duties.catalogue import DUTIES, STEP_LEMMAS_WITHOUT_DUTY
from raftproof.judging.trace.guards import GUARDS
from raftproof.proving.liveness.step_lemmas import STEP_LEMMAS
from tests.conftest import ROOT

PAGE = (ROOT / "docs" / "reference" / "duties.md").read_text(encoding="utf-8")


def test_each_step_lemma_has_a_duty_or_a_reason_for_having_none() -> None:
    with_duty = {lemma for duty in DUTIES.values() for lemma in duty.step_lemmas}
    without_duty = [lemma for step_lemmas in STEP_LEMMAS_WITHOUT_DUTY.values() for lemma in step_lemmas]
    assert sorted([*with_duty, *without_duty]) == sorted(lemma.formula.__name__ for lemma in STEP_LEMMAS)


def test_no_duty_has_the_name_of_a_guard() -> None:
    assert not DUTIES.keys() & GUARDS.keys()


def test_the_page_lists_each_duty() -> None:
    lines = PAGE.partition("## The duties of a single step")[0].partition("## Elections")[2].splitlines()
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines if re.match(r"\| `", line)]
    assert rows == [[f"`{name}`", duty.demand, duty.source] for name, duty in DUTIES.items()]
