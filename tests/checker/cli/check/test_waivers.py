"""A design says which checks do not apply to it. That earns a correct design HOLDS, and hides no harm to clients."""

import json

import pytest

from raftimpl.core.raft import Raft
from raftproof import check_raft
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.properties.reachability import ESSENTIAL_SITUATIONS
from raftproof.checking.raft.properties.waivers import NAMES, SEEN_BY_CLIENTS, waivers_of
from raftproof.checking.raft.rules_loader import design_of
from raftproof.common.errors import UsageError
from raftproof.model.properties import RAISED
from tests.checker.cli.test_cli import run
from tests.support.sizes import sized

EVERYTHING = dict.fromkeys((name for name in NAMES if name not in (*SEEN_BY_CLIENTS, *ESSENTIAL_SITUATIONS)), "a test")

MODULE = """
from msgspec.structs import replace
from raftimpl.core import Raft, Step

class RefusesReads(Raft):
    def handle_read_request(self, state, origin, request):
        return Step(state)

class DeclaresIt(RefusesReads):
    waivers = {"a-linearizable-read-is-answered": "reads are refused"}

class WaivesVotes(Raft):
    waivers = {"Election Safety": "a test", "One Vote per Term": "a test", "BecomeLeader": "a test"}

class NeverCampaigns(Raft):
    def may_campaign(self, state):
        return False
"""

READS = "--servers 2 --terms 1 --writes 0 --crashes 0 --reads 1 --workers 1"


@pytest.fixture(autouse=True)
def module(write_module):
    write_module("waiving", MODULE)


def waiving(waivers, rules=Raft):
    return type("Waiving", (rules,), {"waivers": waivers})


def words(text):
    return " ".join(text.split())


def test_a_missing_situation_is_vacuous_until_it_is_waived(capsys, tmp_path):
    code, output, _ = run(f"check --rules waiving:RefusesReads {READS}".split(), capsys)
    assert code == 4
    assert 'waivers = { "A linearizable read is answered": ' in words(output)

    code, output, _ = run(f"check --rules waiving:DeclaresIt {READS} --json report.json".split(), capsys)
    assert code == 0
    assert "HOLDS: apart from 1 waiver, " in output
    report = json.loads((tmp_path / "report.json").read_text())
    assert report["waivers"] == {"A linearizable read is answered": "reads are refused"}


def test_no_waiver_is_suggested_for_a_design_that_does_nothing(capsys):
    code, output, _ = run(f"check --rules waiving:NeverCampaigns {READS}".split(), capsys)
    assert code == 4
    assert "waive" not in output


@pytest.mark.parametrize(
    "rule",
    [{"may_campaign": lambda *_: False}, {"leader_commit_index": lambda _, state: state.commit_index}],
    ids=["no leader", "no commit"],
)
def test_a_design_that_does_nothing_is_vacuous_whatever_it_waives(rule):
    idle = waiving(EVERYTHING, type("Idle", (Raft,), rule))
    assert check_raft(rules=idle, servers=2, terms=1, writes=1, crashes=0).verdict == "vacuous"


@pytest.mark.parametrize("name", [*SEEN_BY_CLIENTS, *ESSENTIAL_SITUATIONS, "linearizable-reads"])
def test_what_clients_see_cannot_be_waived(name):
    with pytest.raises(UsageError, match="cannot waive"):
        waivers_of(design_of(waiving({name: "a test"})))


@pytest.mark.parametrize(
    ("waivers", "message"),
    [
        (["Log Matching"], "expected a dict"),
        ({"Log Matching": " "}, "has no reason"),
        ({"Log Matching": None}, "has no reason"),
        ({"Log Machting": "a test"}, "Log Matching"),
    ],
)
def test_an_invalid_waiver_is_refused(waivers, message):
    with pytest.raises(UsageError, match=message):
        check_raft(rules=waiving(waivers), servers=1)


def test_a_waived_property_cannot_be_asked_for(capsys):
    code, _, error = run(f"check --rules waiving:WaivesVotes --property election-safety {READS}".split(), capsys)
    assert code == 2
    assert "cannot check Election Safety" in error


@pytest.mark.slow
def test_a_mutant_in_a_design_counts_as_caught_by_the_remaining_checks(capsys):
    code, output, _ = run(["mutants", "half-rounded-down", "--rules", "waiving:WaivesVotes", "--workers", "1"], capsys)
    assert code == 0
    assert "violates Election Safety" not in output


LOSSES = ("Election Safety", "Log Matching", "Leader Completeness", "Leader Append-Only", "Committed Entries Stay")

HARMFUL = sized(
    ["vote-for-whoever-asks-first", "commit-old-terms", "read-without-confirming"],
    [name for name, mutant in MUTANTS.items() if mutant.violates in (*LOSSES, *SEEN_BY_CLIENTS)],
)


@pytest.mark.slow
@pytest.mark.parametrize("name", HARMFUL)
def test_waiving_everything_hides_no_lost_write_and_no_stale_read(name):
    mutant = MUTANTS[name]
    result = check_raft(mutant.bounds, waiving(EVERYTHING, mutant.variant))
    assert result.verdict in ("violated", "deviates")
    assert (result.counterexample or result.longer_run.counterexample).violated in (*SEEN_BY_CLIENTS, RAISED)


@pytest.mark.slow
def test_a_waived_step_is_followed_to_a_stale_read_that_needs_more_terms():
    rules = waiving(EVERYTHING, MUTANTS["old-term-confirms-read"].variant)
    events = {"terms": 2, "writes": 0, "crashes": 0, "reads": 2, "quorum_timeouts": 1}
    result = check_raft(rules=rules, **events, candidates={1: 0, 2: 0}, cut=((0, 2), (1, 2)))
    assert result.verdict == "deviates"
    assert result.longer_run.counterexample.violated == "Linearizable Reads"
