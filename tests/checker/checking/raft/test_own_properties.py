"""A user's property sees the classes of `Raft.step`, and a variant's own fields are no difference from Raft."""

from functools import partial
from typing import Any

import msgspec
import pytest
from msgspec.structs import asdict, replace

import raftproof
from raftimpl.core import Raft
from raftimpl.core import types as core
from raftproof import Deliver, always, always_step, check_raft
from raftproof.checking.report.json_and_itf import itf_value


def check_steps(predicate: Any, **bounds: Any) -> Any:
    return check_raft(properties=[always_step("Own", predicate)], **{"servers": 2, "terms": 1, "writes": 0} | bounds)


def test_a_role_equals_its_name() -> None:
    no_leader = always("No Leader", lambda node: node.server.role not in {"leader"})
    assert check_raft(servers=1, terms=1, writes=0, properties=[no_leader]).verdict == "violated"
    assert (core.Role.LEADER, core.Flow.PROBE, core.Membership.VOTER) == ("leader", "probe", "voter")


def test_a_role_keeps_its_encodings() -> None:
    role = core.Role.LEADER
    assert (f"{role}", msgspec.json.encode(role), itf_value(role)) == ("Role.LEADER", b'"leader"', "LEADER")


@pytest.mark.parametrize("bounds", [{"writes": 1, "forwarding": True}, {"writes": 1}, {"reads": 1}, {"changes": 1}])
def test_a_step_property_sees_refusals(bounds: dict[str, Any]) -> None:
    result = check_steps(lambda before, input, step: core.RefuseNoLeader() not in step.outputs, **bounds)
    assert (result.verdict, result.counterexample.length) == ("violated", 1)
    assert "Own is violated after 1 step" in str(result)


def test_refusals_violate_no_built_in_property() -> None:
    names = [checked.name for checked in raftproof.checking.raft.SAFETY]
    assert check_raft(servers=2, terms=1, reads=1, properties=[*names, always_step("Own", lambda *_: True)])


def is_received(input: object) -> bool:
    match input:
        case core.Receive():
            return True
    return False


class NothingArrives:
    def __call__(self, before: Any, input: Any, step: Any) -> bool:
        return not self.arrives(input)

    def arrives(self, input: object) -> bool:
        return isinstance(input, core.Receive)


def would_refuse_a_second_time(before: Any, input: Any, step: Any) -> bool:
    server = step.state.server
    if server.voted_for in (None, server.id):
        return True
    request = core.RequestVote(server.current_term, 9, server.current_term)
    return not Raft(servers=2).step(server, core.Receive(server.voted_for, request)).outputs


FIRST_REQUEST = core.RequestVote(1, 0, 0)


@pytest.mark.parametrize(
    "predicate",
    [
        lambda before, input, step: not isinstance(input, core.Receive),
        lambda before, input, step: not is_received(input),
        lambda before, input, step: input != core.Receive(0, FIRST_REQUEST),
        lambda before, input, step: not isinstance(input, core.Receive) or input.hears_leader,
        partial(lambda kind, before, input, step: type(input) is not kind, core.Receive),
        NothingArrives(),
        lambda _, __, step: not any(isinstance(sent, core.Send) for sent in step.sends),
        lambda _, __, step: not any(isinstance(sent, raftproof.Send) for sent in step.sends),
        lambda _, __, step: core.Send(1, FIRST_REQUEST) not in step.sends,
        lambda _, __, step: (1, FIRST_REQUEST) not in step.sends,
        would_refuse_a_second_time,
    ],
)
def test_a_test_for_a_class_of_the_core_finds_the_step(predicate: Any) -> None:
    assert check_steps(predicate).verdict == "violated"


@pytest.mark.parametrize("delivery", [core.Receive, Deliver])
def test_a_true_property_holds_with_either_class_of_a_delivery(delivery: type) -> None:
    def only_a_delivery_commits(before: Any, input: Any, step: Any) -> bool:
        return type(input) is delivery or step.state.server.commit_index == before.server.commit_index

    assert check_steps(only_a_delivery_commits).verdict == "holds"


def test_an_exception_of_a_predicate_is_reported_with_the_input_of_the_core() -> None:
    with pytest.raises(raftproof.ModelError, match=r"AttributeError.*Receive\(sender"):
        check_steps(lambda before, input, step: not hasattr(input, "message") or input.term > 0)


def unwraps_its_input(before: Any, input: Any, step: Any) -> bool:
    if isinstance(input, Deliver):
        input = input.message
    return not isinstance(input, core.RequestVote)


@pytest.mark.parametrize(
    "predicate",
    [
        unwraps_its_input,
        lambda before, input, step: type(input) is not Deliver,
        lambda before, input, step: input != Deliver(0, FIRST_REQUEST),
        lambda before, input, step: not (isinstance(input, Deliver) and isinstance(input.message, core.RequestVote)),
        lambda before, input, step: not any(isinstance(output, core.Send) for output in step.outputs),
        lambda before, input, step: not isinstance(getattr(input, "message", input), core.RequestVote),
        lambda before, input, step: not isinstance(input, Deliver) or type(input.message) is not core.RequestVote,
    ],
)
def test_the_right_type_test_finds_the_step(predicate: Any) -> None:
    assert check_steps(predicate).verdict == "violated"


class ForgetsItsVote(Raft):
    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return replace(super().start(server, disk), voted_for=None)


class OwnState(core.ServerState, frozen=True):
    has_stepped: bool = False


class OwnRequest(core.RequestVote, frozen=True):
    priority: int = 0


class ForgetsItsVoteWithFields(ForgetsItsVote):
    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return OwnState(**asdict(super().start(server, disk)))

    def request_votes(self, candidate: core.ServerState, request: core.VoteRequest) -> core.Step:
        own = OwnRequest(**asdict(request)) if isinstance(request, core.RequestVote) else request
        return super().request_votes(candidate, own)

    def step(self, state: core.ServerState, input: core.Input) -> core.Step:
        after, outputs = super().step(state, input)
        return core.Step(OwnState(**asdict(after) | {"has_stepped": True}), outputs)


@pytest.mark.slow
@pytest.mark.parametrize("rules", [ForgetsItsVote, ForgetsItsVoteWithFields])
def test_a_field_of_its_own_does_not_make_a_variant_differ(rules: type[Raft]) -> None:
    small = {"rules": rules, "terms": 1, "writes": 0}
    assert check_raft(servers=2, **small).verdict == "vacuous"
    assert check_raft(servers=2, pre_vote=True, **small).verdict == "vacuous"
    assert check_raft(servers=3, crashes=1, **small).verdict == "violated"
