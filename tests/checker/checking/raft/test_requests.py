"""Requests that are redundant or must be refused, and wrong rules that only such requests reveal."""

from dataclasses import replace as replace_bounds
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import check
from raftproof.checking.engine.runner import run_check
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.coverage.tours import TOURS
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.properties import safety
from raftproof.cli.main import main
from tests.support.sizes import sized

ONE_TERM = Bounds(servers=2, terms=1, writes=0)
ONE_CHANGE = replace_bounds(ONE_TERM, changes=1)


class ReaddingResetsProgress(Raft):
    def replicate(self, state: core.ServerState, command: bytes | None, change: Any = None) -> core.Step:
        if change and change.to is core.Membership.VOTER and self.configuration_after(state, change):
            state = replace(state, match_index=core.with_item(state.match_index, change.server, 0))
        return super().replicate(state, command, change)


class RevivesRemovedServer(Raft):
    def configuration_after(self, state: core.ServerState, change: Any) -> core.Configuration | None:
        members = self.configuration(state)
        if change and change.to is core.Membership.VOTER and change.server in members.removed:
            return core.Configuration(members.voters | {change.server})
        return super().configuration_after(state, change)


class RemovesLastVoter(Raft):
    def configuration_after(self, state: core.ServerState, change: Any) -> core.Configuration | None:
        if change == core.Change(state.id, core.Membership.REMOVED) and not self.peers(state):
            return core.Configuration(frozenset(), removed=frozenset({state.id}))
        return super().configuration_after(state, change)


class DemotesVoter(Raft):
    def configuration_after(self, state: core.ServerState, change: Any) -> core.Configuration | None:
        members = super().configuration_after(state, change)
        if members and change.to is core.Membership.LEARNER:
            return replace(members, voters=members.voters - {change.server}, learners=frozenset({change.server}))
        return members


class ForwardsOnlyTheCommand(Raft):
    def to_leader(self, state: core.ServerState, request: Any) -> core.Step:
        is_write = isinstance(request, core.ForwardedRequest)
        return super().to_leader(state, replace(request, change=None) if is_write else request)


class RefusesAndForwards(Raft):
    def to_leader(self, state: core.ServerState, request: Any) -> core.Step:
        step = super().to_leader(state, request)
        return step if state.leader_id is None else core.Step(state, (*step.outputs, core.RefuseNoLeader()))


class FollowerReadsLocally(Raft):
    def to_leader(self, state: core.ServerState, request: Any) -> core.Step:
        if isinstance(request, core.ReadIndexRequest) and state.leader_id is not None:
            return core.Step(state, (core.ReadReady(request.request_id),))
        return super().to_leader(state, request)


class TransfersToAnyone(Raft):
    def step(self, state: core.ServerState, input: core.Input) -> core.Step:
        if isinstance(input, core.TransferLeadership) and state.role is core.Role.LEADER and input.target != state.id:
            return core.Step(state, (core.Send(input.target, core.TimeoutNow(state.current_term)),))
        return super().step(state, input)


class ResignsForItself(Raft):
    def handle_transfer_leadership(self, state: core.ServerState, request: core.TransferLeadership) -> core.Step:
        if state.role is core.Role.LEADER and request.target == state.id:
            return core.Step(self.step_down_in_term(state))
        return super().handle_transfer_leadership(state, request)


class CommitsRedundantChangeAlone(Raft):
    def leader_commit_index(self, state: core.ServerState) -> int:
        last = state.log.last_index
        earlier = state.log.configuration_at(last - 1) or self.first_configuration
        is_redundant = last in state.log.changes and self.configuration(state) == earlier
        return last if is_redundant else super().leader_commit_index(state)


class IgnoresForwardedChange(Raft):
    def handle_client_request(self, state: core.ServerState, request: Any) -> core.Step:
        is_forwarded = isinstance(request, core.ForwardedRequest)
        return super().handle_client_request(state, replace(request, change=None) if is_forwarded else request)


@pytest.mark.slow
@pytest.mark.parametrize("mode", sized(["reference"], plus=[None]))
@pytest.mark.parametrize(
    ("variant", "bounds", "fault"),
    [
        (RevivesRemovedServer, ONE_CHANGE, "adds a removed server again"),
        (RemovesLastVoter, ONE_CHANGE, "it raises"),
        (DemotesVoter, ONE_CHANGE, "the change was already made"),
        (ForwardsOnlyTheCommand, ONE_CHANGE, "forwards a different request"),
        (RefusesAndForwards, replace_bounds(ONE_TERM, writes=1), "also forwards"),
        (TransfersToAnyone, replace_bounds(ONE_TERM, transfers=1), "transfer that it must refuse"),
        (ResignsForItself, replace_bounds(ONE_TERM, transfers=1), "changes its role"),
    ],
)
def test_only_an_extra_request_reveals_the_mistake(
    variant: type[Raft], bounds: Bounds, fault: str, mode: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = check(raft_system(bounds, variant), safety(bounds), mode=mode).counterexample
    assert found is not None
    assert found.violated == "Requests Are Executed Faithfully"
    assert fault in (found.explanation or "")
    assert check(raft_system(bounds), safety(bounds), mode=mode).verdict == "holds"
    monkeypatch.setattr("raftproof.checking.raft.process.extra_requests", lambda *_: ())
    assert check(raft_system(bounds, variant), safety(bounds), mode=mode).verdict == "holds"


@pytest.mark.parametrize(
    ("variant", "bounds"),
    sized(
        [(CommitsRedundantChangeAlone, ONE_CHANGE), (ReaddingResetsProgress, ONE_CHANGE)],
        plus=[(IgnoresForwardedChange, replace_bounds(ONE_CHANGE, writes=1, forwarding=True))],
    ),
)
def test_all_properties_judge_redundant_and_forwarded_changes(variant: type[Raft], bounds: Bounds) -> None:
    # The step of a redundant change is followed unasked only if it differs from Raft's.
    unasked = "holds" if variant is IgnoresForwardedChange else "violated"
    assert check(raft_system(bounds, variant), safety(bounds)).verdict == unasked
    bounds = replace_bounds(bounds, redundant_changes=True)
    assert check(raft_system(bounds, variant), safety(bounds), mode="reference").verdict == "violated"
    assert check(raft_system(bounds), safety(bounds)).verdict == "holds"


@pytest.mark.slow
@pytest.mark.parametrize("variant", [CommitsRedundantChangeAlone, IgnoresForwardedChange])
def test_a_tour_contains_redundant_and_forwarded_changes(variant: type[Raft]) -> None:
    tour = TOURS["busy leader"]
    assert (
        run_check(raft_system(tour.bounds, variant), safety(tour.bounds), tour=tour.for_engine()).verdict == "violated"
    )


@pytest.mark.parametrize("variant", [MUTANTS["read-locally-without-leader"].variant, FollowerReadsLocally])
def test_an_extra_request_does_not_hide_a_stale_read(variant: type[Raft]) -> None:
    bounds = replace_bounds(ONE_TERM, servers=3, reads=1)
    properties = [
        checked
        for checked in safety(bounds)
        if checked.name in ("Linearizable Reads", "Requests Are Executed Faithfully")
    ]
    system = raft_system(bounds, variant)
    found = check(system, properties, mode="reference").counterexample
    assert found is not None
    assert found.violated == "Linearizable Reads"


def test_a_wrong_answer_is_narrated_saved_and_replayed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    rules = ["--rules", f"{__name__}:RevivesRemovedServer"]
    bounds = ["--servers=2", "--terms=1", "--writes=0", "--crashes=0", "--changes=1"]
    assert main(["check", *rules, *bounds, "--mode=reference", "--save", str(tmp_path)]) == 1
    assert "adds a removed server again" in capsys.readouterr().out
    [saved] = tmp_path.glob("*faithfully.json")
    assert main(["replay", str(saved), *rules]) == 1
    assert "adds a removed server again" in capsys.readouterr().out
