"""The duties cover the step lemmas of the liveness proof, and their page says what the code says."""

import re

from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.oracle.guards import GUARDS
from raftproof.proving.liveness.step_lemmas import STEP_LEMMAS
from tests.conftest import ROOT

PAGE = (ROOT / "docs" / "reference" / "guards.md").read_text(encoding="utf-8")

STEP_LEMMAS_WITHOUT_DUTY = {
    "A guard or a safety property checks the step lemma already.": (
        "log_is_well_formed",
        "restarts_as_follower",
        "campaigns_once_a_term",
        "tells_its_term",
        "keeps_its_entries",
        "only_leaders_append",
        "unlisted_servers_only_follow",
        "learners_wait_until_asked",
        "requests_describe_the_log",
        "refuses_hopeless_pre_votes",
        "votes_answer_requests",
        "only_leaders_replicate",
        "log_ends_with_the_entries",
        "entries_describe_the_log",
    ),
    "Libraries may take their time, so only a liveness test can demand the result.": (
        "commit_index_grows",
        "leaves_joint_consensus",
    ),
    "The step lemma is about fields of our own core that no step of an adapter reports.": (
        "leader_is_well_formed",
        "leaders_know_themselves",
        "sends_no_future_round",
        "sends_no_future_read_index",
        "sends_plausible_numbers",
        "forwards_unchanged",
        "keeps_only_current_reads",
    ),
    "The step lemma states a choice of our own core, and correct libraries choose otherwise.": (
        "members_move_forward",  # libraries may add a removed server again
        "restarts_with_its_members",  # libraries may send a change before they have written it
        "votes_only_on_request",  # libraries may record the leader as their vote
        "appends_on_request",  # libraries may append entries for reads and sessions
    ),
}
"""The step lemmas in `raftproof.proving.liveness.step_lemmas` that have no duty, grouped by the reason."""


def test_each_step_lemma_has_a_duty_or_a_reason_for_having_none() -> None:
    with_duty = {lemma for duty in DUTIES.values() for lemma in duty.step_lemmas}
    without_duty = [lemma for step_lemmas in STEP_LEMMAS_WITHOUT_DUTY.values() for lemma in step_lemmas]
    assert sorted([*with_duty, *without_duty]) == sorted(lemma.formula.__name__ for lemma in STEP_LEMMAS)


def test_no_duty_has_the_name_of_a_guard() -> None:
    assert not DUTIES.keys() & GUARDS.keys()


def test_the_page_lists_each_duty() -> None:
    lines = PAGE.partition("## The duties of a single step")[0].partition("## Elections")[2].splitlines()
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines if re.match(r"\| `", line)]
    assert rows == [[f"`{name}`", duty.demand] for name, duty in DUTIES.items()]
