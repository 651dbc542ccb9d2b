"""The description of a design states what its class changes and adds, and can travel to a worker."""

import pickle

from examples.designs.flexiraft import FlexiRaft, TrustsAnyHeartbeat
from examples.designs.lease_reads import LeaseReads
from raftimpl.core.raft import Raft
from raftimpl.description import STANDARD, Tool, describe, refusal
from raftproof.checking.raft.rules_loader import design_of


def test_our_own_raft_changes_nothing_and_runs_everywhere() -> None:
    assert (STANDARD.changed_rules, STANDARD.own_fields, STANDARD.omits, STANDARD.lineage) == ((), (), frozenset(), ())
    assert describe(Raft) == STANDARD
    assert [refusal(tool, STANDARD) for tool in Tool] == [None] * len(Tool)


def test_the_facts_of_a_design() -> None:
    design = describe(TrustsAnyHeartbeat)
    assert design is describe(TrustsAnyHeartbeat)
    assert design.changed_rules == ("handle", "index_held_by_quorum", "is_quorum")
    assert design.lineage[0].rules is FlexiRaft
    assert set(design.durable_fields) <= set(design.own_fields) != set()
    assert design.omitted_names == ["membership changes"]
    assert (design.is_timed, describe(LeaseReads).own_timers) == (False, ("promise", "lease"))


def test_one_of_our_rules_under_another_name_is_a_change() -> None:
    rules = type("Impatient", (Raft,), {"campaign": Raft.start_election})
    assert describe(rules).changed_rules == ("campaign",)


def test_a_mutant_within_a_design_is_pickled_by_name() -> None:
    design = design_of("forget-log+examples.designs.flexiraft:FlexiRaft")
    assert issubclass(design.rules, FlexiRaft)
    copy = pickle.loads(pickle.dumps(design))
    assert (copy, copy.changed_rules) == (design, design.changed_rules)
