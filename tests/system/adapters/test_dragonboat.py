"""dragonboat, judged: docs/findings/dragonboat.md."""

import pytest

from raftproof.conformance import judge_lockstep
from tests.support.toolchains import go_program
from tests.system.adapters.native import PEERS, scripted, with_fault


def dragonboat(*options: str) -> list[str]:
    return [str(go_program(PEERS / "dragonboat", "dragonboat")), *options]


@pytest.mark.parametrize(("servers", "options"), [(3, ()), (5, ("-check-quorum", "-observers"))])
def test_it_is_accepted(servers: int, options: tuple[str, ...]) -> None:
    judgement = judge_lockstep(dragonboat("-compact", *options), servers, 1200, seed=1, spares=2)
    assert judgement.is_accepted, str(judgement)


def test_an_injected_fault_is_rejected() -> None:
    assert judge_lockstep(with_fault("forget-term", dragonboat()), seed=1).verdict == "reject"


@pytest.mark.parametrize("knows_promotion", [True, False])
def test_a_majority_elects_no_leader_if_an_observer_missed_its_promotion(knows_promotion: bool) -> None:
    with scripted(dragonboat("-observers"), spares="4") as cluster:
        cluster.ask_among("123", "timeout")
        cluster.ask_among("1234", "change", member="4", to="learner")
        cluster.ask_among("1234", "heartbeat")
        cluster.ask_among("1234" if knows_promotion else "123", "change", member="4", to="voter")
        cluster.ask("crash", "1")
        for servers in ["234", "342", "423"] * 20:
            cluster.ask_among(servers, "timeout")
        assert cluster.states["2"]["configuration"]["voters"] == list("1234")
        assert bool(cluster.leaders().keys() - {"1"}) == knows_promotion
