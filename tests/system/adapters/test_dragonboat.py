"""dragonboat, judged: docs/findings/dragonboat.md."""

import pytest

from tests.support.sizes import sized
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    KNOWN_NEGLECTS,
    answered_reads,
    applied_values,
    ask_among,
    assert_accepted_but_for_stalled_elections,
    repeat_a_read_at_a_deposed_leader,
    sampled,
)

pytestmark = pytest.mark.external


@pytest.mark.parametrize(
    ("servers", "options"), sized([(3, ("-check-quorum",))], plus=[(5, ("-check-quorum", "-observers"))])
)
def test_it_is_accepted(servers: int, options: tuple[str, ...]) -> None:
    """CheckQuorum avoids the stall of a new voter, and a network without duplicates avoids the repeated read."""
    command = adapter("dragonboat", *options)
    judgement = sampled(command, servers, network="unordered", allow=KNOWN_NEGLECTS["dragonboat"])
    assert_accepted_but_for_stalled_elections(judgement)


@pytest.mark.parametrize("knows_promotion", [True, False])
def test_a_majority_elects_no_leader_if_an_observer_missed_its_promotion(
    reproduction: Reproduction, knows_promotion: bool
) -> None:
    """Three of the four voters can reach each other, but 60 elections give no leader."""
    with reproduction("dragonboat", "-observers", spares="4", is_kept=not knows_promotion) as cluster:
        ask_among(cluster, "123", "timeout")
        ask_among(cluster, "1234", "change", member="4", to="learner")
        ask_among(cluster, "1234", "heartbeat")
        ask_among(cluster, "1234" if knows_promotion else "123", "change", member="4", to="voter")
        cluster.ask("crash", "1")
        for servers in ["234", "342", "423"] * 20:
            ask_among(cluster, servers, "timeout")
        assert cluster.states["2"].configuration.voters == set("1234")
        assert bool(cluster.leaders().keys() - {"1"}) == knows_promotion


def test_a_repeated_read_confirms_a_stale_read(reproduction: Reproduction) -> None:
    """The deposed leader 1 answers the read r2 without the write a, which was committed before the read began."""
    with reproduction("dragonboat") as cluster:
        repeat_a_read_at_a_deposed_leader(cluster)
        assert answered_reads(cluster)["r2"] == 1


@pytest.mark.parametrize("options", [(), ("-check-quorum",)])
def test_a_new_voter_with_a_later_term_never_catches_up(reproduction: Reproduction, options: tuple[str, ...]) -> None:
    """Server 4 has only seen a vote request of term 2. It ignores the leader of term 1, and never campaigns."""
    with reproduction("dragonboat", "-observers", *options, spares="4", is_kept=not options) as cluster:
        ask_among(cluster, "123", "timeout")
        for to in ("learner", "voter"):
            ask_among(cluster, "123", "change", member="4", to=to)
        ask_among(cluster, "34", "timeout")
        cluster.ask("crash", "3")
        for _ in range(30):
            ask_among(cluster, "412", "timeout")
            ask_among(cluster, "124", "heartbeat")
        assert (cluster.states["4"].term, cluster.states["4"].last) == (2, 0)
        assert (cluster.leaders() == {"1": 1}) == (not options)


@pytest.mark.parametrize("effects", [1, 2])
def test_an_observer_applies_an_entry_that_a_sole_voter_loses(reproduction: Reproduction, effects: int) -> None:
    """Server 1 sends a as committed, and crashes before it has saved the entry. Only the observer 2 applies a."""
    with reproduction("dragonboat", "-observers", servers="1", spares="2", is_kept=effects == 1) as cluster:
        ask_among(cluster, "12", "timeout")
        ask_among(cluster, "12", "change", member="2", to="learner")
        ask_among(cluster, "12", "heartbeat")
        cluster.ask("propose", "1", value="a", crash_after=effects)
        cluster.pass_on("1", "2")
        cluster.ask("restart", "1")
        ask_among(cluster, "12", "timeout")
        ask_among(cluster, "12", "propose", value="b")
        assert applied_values(cluster, "1") == (["b"] if effects == 1 else ["a", "b"])
        assert applied_values(cluster, "2")[0] == "a"
