"""A misspelled override gets a warning, and a helper of a correct design gets none."""

import pytest

from examples.designs.flexiraft import FlexiRaft
from examples.designs.lease_reads import LeaseReads
from examples.designs.witness import Witness
from raftimpl.core.raft import Raft
from raftimpl.description.idle_names import idle_names
from raftimpl.design import Design
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.rules_loader import design_from_options


class Typo(Raft):
    def leader_commit_idx(self, state):
        return state.log.last_index


class UsesSimilarName(Typo):
    def leader_commit_index(self, state):
        return max(self.leader_commit_idx(state) for _ in range(1))


@pytest.mark.parametrize(
    ("base", "name", "ending"),
    [
        (Raft, "waiver", "did you mean waivers?"),
        (Design, "durable_field", "did you mean durable_fields?"),
        (Raft, "durable_fields", "derive the class from raftimpl.design.Design"),
        (Design, "durations", "derive the class from raftimpl.timed_design.TimedDesign"),
    ],
)
def test_a_declaration_that_nothing_reads_is_named(base, name, ending):
    [warning] = idle_names(type("Mine", (base,), {name: ()}))
    assert warning.startswith(f"Mine.{name} ")
    assert warning.endswith(ending)


def test_loading_a_misspelled_override_prints_a_warning(capsys):
    design_from_options(None, f"{__name__}:Typo")
    assert "no method uses it: did you mean leader_commit_index?" in capsys.readouterr().err


def test_correct_classes_get_no_warning():
    for rules in (UsesSimilarName, FlexiRaft, LeaseReads, Witness, *(mutant.variant for mutant in MUTANTS.values())):
        assert list(idle_names(rules)) == []
