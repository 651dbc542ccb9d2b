"""Torture runs the designs that servers run, and demands no more progress than a design promises."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from raftimpl.core import Raft, ServerState, Step
from raftimpl.core.types import Configuration
from raftimpl.description import STANDARD, describe
from raftimpl.design import Design
from raftproof import UsageError
from raftproof.server_support.checker import design_of, server_design
from raftserver.etcd.server.process import Build
from raftserver.etcd.services.kv import KVService, rpc
from raftserver.etcd.store.errors import Code, RequestError
from raftserver.etcd.store.requests import Put
from raftserver.node import ConfigurationError
from raftserver.report.torture import TortureSeries, torture_text
from raftserver.torture import runs
from raftserver.torture.etcd.host import VirtualServer, initial_member_options
from raftserver.torture.mutants import mutant_named
from raftserver.torture.promises import design_caveats, must_progress, tolerated_failures, tolerates_cuts
from raftserver.torture.runs import TorturePlan, torture, torture_servers
from raftserver.torture.simulated.network import VirtualListener
from raftserver.torture.simulated.slow_failing_disk import SimulatedDataDir
from raftserver.torture.state_machine import torture_machine
from tests.server.node.simulated import Hosts, Items, on_hosts
from tests.server.node.test_designs import omitting
from tests.support.sizes import sized


class Bare(Design):
    omits = ("reads", "snapshots", "membership changes", "leadership transfers", "PreVote", "CheckQuorum")


class LeaderOnly(Design):
    omits = ("forwarding", "reads")


class ElectedByAll(Design):
    """All voters elect a leader, so the leader alone commits."""

    omits = ("membership changes",)

    def quorum(self, voters: int) -> int:
        return voters

    def index_held_by_quorum(self, state: ServerState) -> int:
        return state.log.last_index


class BareElectedByAll(Bare, ElectedByAll):
    pass


class SkipsTerms(Raft):
    def start_election(self, state: ServerState, *arguments: Any, **options: Any) -> Step:
        return super().start_election(replace(state, current_term=state.current_term + 1), *arguments, **options)


class SkipsTermsOnPurpose(SkipsTerms):
    waivers = {"skip-terms": "terms are even"}


class WaivesTooMuch(Raft):
    waivers = {"Linearizable Reads": "nobody will notice"}


class NeverAnswersReads(Design):
    def handle_read_request(self, state: ServerState, origin: int, request: Any) -> Step:
        return Step(state)


@pytest.fixture
def short_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "VIRTUAL_SECONDS", 2.0)


@pytest.mark.parametrize(
    ("rules", "reason"),
    [
        ("tests.support.fortification:Fortification", "on a server, because it has its own messages"),
        ("examples.designs.witness:Witness", "on a server, because it has a server that applies no commands"),
        (f"{__name__}:LeaderOnly", "cannot serve etcd's API with LeaderOnly, because it omits forwarding"),
        (f"{__name__}:WaivesTooMuch", "cannot waive Linearizable Reads"),
    ],
)
def test_a_cluster_refuses_a_design(rules: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason):
        server_design(rules)


@pytest.mark.parametrize(
    ("rules", "tolerated", "cuts", "caveats"),
    [
        (Raft, 2, True, 0),
        (SkipsTermsOnPurpose, 2, True, 1),
        (Bare, 2, False, 2),
        (ElectedByAll, 0, True, 2),
        (type("Fragile", (Raft,), {"waivers": {"recovery": "it needs all servers"}}), 0, False, 3),
    ],
)
def test_progress_is_required_as_far_as_a_design_promises(rules: Any, tolerated: int, cuts: bool, caveats: int) -> None:
    design = describe(rules)
    assert (tolerated_failures(design, 5), tolerates_cuts(design)) == (tolerated, cuts)
    assert must_progress(design, range(5), Configuration(frozenset(range(5))))
    assert len(list(design_caveats(design, 5))) == caveats


def test_only_a_declared_lack_of_reads_excuses_them() -> None:
    waiving = type("Waiving", (NeverAnswersReads,), {"waivers": {"Liveness Under Synchrony": "reads are refused"}})
    assert [describe(rules).lacks_reads for rules in (NeverAnswersReads, waiving, Bare)] == [False, True, True]


@pytest.mark.parametrize("seconds", [None, 60.0])
def test_schedules_leave_out_the_faults_of_omitted_features(seconds: float | None) -> None:
    def kinds(design: Any) -> set[str]:
        return {
            fault.kind for seed in range(20) for fault in TorturePlan(seed, seconds=seconds, design=design).schedule
        }

    assert kinds(STANDARD) - kinds(omitting("leadership transfers")) == {"leadership transfer"}
    assert "replacement" in kinds(STANDARD) - kinds(omitting("learners"))


def test_a_mutant_is_planted_in_the_design_but_is_no_part_of_the_contract() -> None:
    design = design_of(f"{__name__}:Bare")
    plan = TorturePlan(1, mutant=mutant_named("never-persist-vote"), design=design)
    assert {Bare, plan.mutant.broken} < set(plan.running_design.rules.__mro__)
    assert plan.command[-4:] == ("--mutant", "never-persist-vote", "--rules", design.location)
    assert TorturePlan(1, mutant=mutant_named("forgets-vote"), design=design).running_design is design


async def start_server(hosts: Hosts, design: Any) -> VirtualServer:
    build = Build(directory=SimulatedDataDir, listener=VirtualListener)
    hosts.append(server := VirtualServer(initial_member_options(1)[0], build, hosts.network, "seed", design))
    server.start()
    await asyncio.sleep(2)
    return server


@on_hosts
async def test_an_etcd_server_refuses_omitted_features_with_a_code_that_clients_do_not_retry(hosts: Hosts) -> None:
    server = await start_server(hosts, describe(Bare))
    backend = server.latest.backend
    await server.call(lambda api: api.write(Put(b"key")))
    service = KVService(backend)
    for request, feature in (
        (service.range(rpc.RangeRequest(key=b"key")), "reads"),
        (service.txn(rpc.TxnRequest(success=[{"request_range": {"key": b"key"}}])), "reads"),
        (backend.add_member(("http://new:1",), is_learner=False), "membership changes"),
        (backend.move_leader(backend.member_id), "leadership transfers"),
    ):
        with pytest.raises(RequestError, match=f"Bare has no {feature}") as error:
            await server.process.call(request)
        assert error.value.code is Code.UNIMPLEMENTED
    assert (await server.process.call(service.range(rpc.RangeRequest(key=b"key", serializable=True)))).count == 1
    assert backend.measurements().rules == "Bare"


@on_hosts
async def test_an_etcd_server_does_not_start_without_forwarding(hosts: Hosts) -> None:
    server = await start_server(hosts, describe(LeaderOnly))
    assert isinstance(server.error, ConfigurationError)
    assert "because it omits forwarding" in str(server.error)


@pytest.mark.slow
@pytest.mark.usefixtures("short_runs")
@pytest.mark.parametrize("rules", sized([BareElectedByAll], [Bare, ElectedByAll, BareElectedByAll]))
def test_a_design_with_fewer_features_or_other_quorums_passes(rules: type[Raft], tmp_path: Path) -> None:
    run = torture(TorturePlan(1, faults=3, design=describe(rules)), tmp_path)
    assert (run.verdict, run.violations) == ("not violated", [])


@pytest.mark.slow
@pytest.mark.usefixtures("short_runs")
@pytest.mark.parametrize(("rules", "checks"), [("SkipsTerms", ["trace"]), ("SkipsTermsOnPurpose", [])])
def test_a_step_outside_the_specification_needs_a_waiver(rules: str, checks: list[str], tmp_path: Path) -> None:
    plan = TorturePlan(1, servers=1, faults=0, design=design_of(f"{__name__}:{rules}"))
    run = torture_servers(plan, tmp_path)
    assert [violation.check for violation in run.violations] == checks
    report = torture_text(TortureSeries(plan, [run], 0), verbose=False)
    assert (f"trace.jsonl --rules {__name__}:{rules}" if checks else "waivers apply") in " ".join(report.split())


@pytest.mark.slow
def test_a_state_machine_is_tortured_with_a_design() -> None:
    result = torture_machine(Items, ["x"], rules=LeaderOnly, runs=1, other_process=False)
    assert result.conclusion.is_positive
    with pytest.raises(UsageError, match="cannot waive"):
        torture_machine(Items, ["x"], rules=WaivesTooMuch)
