"""A user's property sees what the user expects, or is refused. It never holds because of a misunderstanding."""

from functools import partial
from typing import Any

import msgspec
import pytest

import raftproof
from raftimpl.core import types as core
from raftproof import Deliver, UsageError, always, always_step, check_raft, testing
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


def no_answers(before: Any, input: Any, step: Any) -> bool:
    return not isinstance(input, core.RequestVote | core.AppendEntries) or not any(sent.message for sent in step.sends)


@pytest.mark.parametrize(
    ("predicate", "expected"),
    [
        (lambda before, input, step: not isinstance(input, core.Receive), "raftproof.Deliver"),
        (lambda before, input, step: not is_received(input), "raftproof.Deliver"),
        (partial(lambda kind, before, input, step: type(input) is not kind, core.Receive), "raftproof.Deliver"),
        (lambda _, __, step: not any(isinstance(out, raftproof.Send) for out in step.outputs), "raftimpl.core.Send"),
        (lambda _, __, step: not any(isinstance(sent, core.Send) for sent in step.sends), "raftproof.Send"),
        (lambda before, input, step: not isinstance(input, core.RequestVote), "a test of its attribute"),
        (NothingArrives(), "raftproof.Deliver"),
        (no_answers, "a test of its attribute"),
        (lambda _, __, step: all(type(out) is not core.RequestVote or out.term + 1 for out in step.outputs), "a test"),
        (lambda _, __, step: not any(isinstance(sent, core.RequestVote) for sent in step.sends), "a test of its"),
        (lambda _, __, step: all(type(sent) is not testing.RequestVote for _, sent in step.sends), "a message of"),
    ],
)
def test_a_type_test_that_is_never_true_is_refused(predicate: Any, expected: str) -> None:
    with pytest.raises(UsageError, match=f"invalid property 'Own': .*: expected {expected}"):
        check_steps(predicate)


def unwraps_its_input(before: Any, input: Any, step: Any) -> bool:
    if isinstance(input, Deliver):
        input = input.message
    return not isinstance(input, core.RequestVote)


@pytest.mark.parametrize(
    "predicate",
    [
        unwraps_its_input,
        lambda before, input, step: not (isinstance(input, Deliver) and isinstance(input.message, core.RequestVote)),
        lambda before, input, step: not any(isinstance(output, core.Send) for output in step.outputs),
        lambda before, input, step: not isinstance(getattr(input, "message", input), core.RequestVote),
        lambda before, input, step: not isinstance(input, Deliver) or type(input.message) is not core.RequestVote,
    ],
)
def test_the_right_type_test_finds_the_step(predicate: Any) -> None:
    assert check_steps(predicate).verdict == "violated"
