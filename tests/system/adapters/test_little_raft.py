"""little_raft, judged: docs/findings/little-raft.md."""

from raftproof.conformance import judge_lockstep
from tests.system.adapters.native import crate, scripted, with_fault


def test_it_is_rejected() -> None:
    rejection = judge_lockstep(crate("little-raft"), steps=800, seed=1).rejection
    assert rejection is not None
    assert rejection.rule == "Election Safety"


def test_a_single_server_is_rejected_only_with_an_injected_fault() -> None:
    assert judge_lockstep(crate("little-raft"), 1, 100, seed=1, strict=True).rejection is None
    assert judge_lockstep(with_fault("lower-commit", crate("little-raft")), 1, 100, seed=1).verdict == "reject"


def test_a_vote_of_an_older_term_elects_a_second_leader() -> None:
    with scripted(crate("little-raft")) as cluster:
        cluster.ask("timeout", "1")
        cluster.ask("timeout", "1")
        cluster.deliver("1", "3")
        cluster.deliver("3", "1")
        cluster.ask_among("32", "timeout")
        assert cluster.leaders() == {"1": 2, "3": 2}
        cluster.ask_among("12", "propose", value="x")
        cluster.ask_among("32", "propose", value="y")
        assert (cluster.committed("1"), cluster.committed("3")) == (["no-op", "x"], ["no-op", "y"])


def test_half_of_the_servers_elect_a_leader() -> None:
    with scripted(crate("little-raft"), "1234") as cluster:
        cluster.ask_among("12", "timeout")
        cluster.ask_among("34", "timeout")
        assert cluster.leaders() == {"1": 1, "3": 1}


def test_an_old_leader_overwrites_committed_entries() -> None:
    with scripted(crate("little-raft"), "12345") as cluster:
        cluster.ask_among("12345", "timeout")
        cluster.ask_among("345", "timeout")
        cluster.ask_among("324", "propose", value="x")
        cluster.ask_among("324", "heartbeat")
        assert (cluster.states["2"]["term"], cluster.committed("2")) == (1, ["no-op", "x"])
        cluster.ask_among("12", "propose", value="y")
        assert cluster.committed("2") == ["no-op", "y"]
