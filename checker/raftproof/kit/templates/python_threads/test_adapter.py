"""A quick test of the library, in this process: run `pytest`. `raftproof docs tutorials/pytest` explains it."""

from adapter import Adapter
from hypothesis import example, given

from raftproof.testing import assert_follows_raft, schedules, script


# A failure prints a line such as this one. Paste it here to keep the case.
@example(script("timeout 1; RequestVote 1->2; crash 2; restart 2; recover", servers=3))
@given(schedules(servers=[3, 4, 5]))  # without `servers`, the size varies from 1 to 5
def test_the_cluster_follows_raft(schedule):
    assert_follows_raft(Adapter, schedule)
