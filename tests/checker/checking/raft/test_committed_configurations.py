"""With etcd's rule for membership, the old voters alone commit the joint configuration, and that loses nothing."""

import subprocess
import sys

import pytest

from raftimpl.core.raft import Raft
from tests.conftest import ROOT


class AsInEtcd(Raft):
    def configuration(self, state):
        return state.log.configuration_at(state.commit_index) or self.first_configuration

    def with_followers(self, leader, id_count):
        last = leader.log.configuration_at(leader.log.last_index) or self.first_configuration
        return super().with_followers(leader, max(id_count, self.number_of_ids(last)))

    def may_campaign(self, state):  # the specification's condition for this rule
        return sum(index > state.commit_index for index in state.log.changes) < 2 and super().may_campaign(state)


@pytest.mark.slow
def test_an_entry_on_a_majority_of_the_outgoing_voters_is_not_lost() -> None:
    options = ["--rules", f"{__name__}:AsInEtcd", "--exploration", "script: joint consensus", "--workers", "1", "-v"]
    command = [sys.executable, "-m", "raftproof", "check", *options]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert "✓ Acknowledged Writes Are Never Lost" in result.stdout, result.stdout + result.stderr
