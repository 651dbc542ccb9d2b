"""A design names each difference once, for the model checker, the judges and pytest."""

import pytest

from raftimpl.description import describe
from raftimpl.features import Feature
from raftproof import check_raft
from raftproof.checking.raft.properties.waivers import is_waived, waivable_name, waivers_of
from raftproof.common.errors import UsageError
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.suite.run_statistics import NEEDED_REQUESTS
from raftproof.judging.designs import ALSO_WAIVED, WAIVED_WITH_FEATURE, contract_for
from raftproof.oracle.actions import ACTIONS, StepViolation
from raftproof.oracle.duty_names import DUTY_NAMES
from raftproof.oracle.guards import GUARDS
from raftproof.testing import RandomSchedule, assert_follows_raft, script
from raftspec.properties import CATALOGUE
from tests.checker.judging.against_designs.designs import DeclaresItsWait, Waits, WaitsForever, waiving


def test_the_tables_name_only_what_exists():
    assert tuple(DUTIES) == DUTY_NAMES
    assert WAIVED_WITH_FEATURE.keys() == {*Feature}
    known = {*GUARDS, *DUTIES, *ACTIONS, *CATALOGUE, *NEEDED_REQUESTS, *(guard.action for guard in GUARDS.values())}
    assert {name for table in (ALSO_WAIVED, WAIVED_WITH_FEATURE) for names in table.values() for name in names} <= known
    assert [name for name in ALSO_WAIVED if ": " not in name and waivable_name(name) != name] == []


@pytest.mark.parametrize(
    ("waiver", "guard"),
    [
        ("HandleAppendEntries.last index", "wrong-log-after-entries"),
        ("HandleAppendEntries.commit index", "commit-later"),
        ("handle-append-entries.Commit-Index", "HandleAppendEntries.commit-index"),
        ("HandleAcknowledgement.count-acknowledgements-nobody-sent", "count-acknowledgements-nobody-sent"),
        ("RequestVote.sent request_vote", "show-another-log"),
        ("commit-as-follower", "AdvanceCommitIndex: commit-as-follower"),
        ("AdvanceCommitIndex", "AdvanceCommitIndex: commit-as-follower"),
        ("answer-unconfirmed", "read-without-a-quorum"),
        ("repeat-vote", "repeat-vote"),
    ],
)
def test_a_waiver_covers_the_judges_name_for_it(waiver, guard):
    contract = contract_for(waiving(waiver))
    assert contract.waiver_of(guard) == waivable_name(waiver)
    assert contract.waiver_of("vote-twice") is None


@pytest.mark.parametrize("name", ["acknowledge-an-uncommitted-write", "use-an-omitted-feature"])
def test_some_guards_of_the_judges_cannot_be_waived(name):
    with pytest.raises(UsageError, match=f"cannot waive {name}"):
        waivers_of(describe(waiving(name)))


def test_the_duty_time_out_is_not_the_action_timeout():
    assert [waivable_name(name) for name in ("time-out", "Timeout", "timeout")] == ["time-out", "Timeout", "Timeout"]
    assert not is_waived(StepViolation("Timeout", "a test", "term"), ["time-out"])
    assert contract_for(waiving("time-out")).waiver_of("Timeout.term") is None


@pytest.mark.slow
def test_the_checker_accepts_the_waiver_of_a_duty():
    assert check_raft(rules=DeclaresItsWait, servers=2, terms=1, writes=0, crashes=0).verdict == "holds"


def test_pytest_judges_a_class_against_itself():
    schedule = script("timeout 2; recover without 1")
    with pytest.raises(AssertionError, match=r'(?s)add\s+"campaign-at-timeout"\s+to\s+the\s+waivers\s+of\s+Waits'):
        assert_follows_raft(Waits, schedule)
    assert_follows_raft(DeclaresItsWait, schedule)
    assert_follows_raft(ReferenceAdapter(Waits), schedule, rules=DeclaresItsWait)
    with pytest.raises(AssertionError, match="no leader is elected"):
        assert_follows_raft(WaitsForever, schedule)


@pytest.mark.slow
def test_a_design_passes_random_schedules_and_the_fixture(judge):
    for seed in range(3):
        assert_follows_raft(DeclaresItsWait, RandomSchedule(seed))
    assert judge.adapter(DeclaresItsWait, only=["random"], servers=3, effort=0.0003).design.name == "DeclaresItsWait"
