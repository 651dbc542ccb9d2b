"""A server refuses the rules that it would run wrongly, and only those."""

import pytest
from msgspec.structs import asdict

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Tool, describe, refusal
from raftimpl.design import Design
from raftimpl.timed_design import TimedDesign
from tests.support.fortification import Fortification, Fortified, Fortify


class Volatile(Design):
    state_class = Fortified


class Durable(Volatile):
    durable_fields = ("supports",)


class Waives(Raft):
    waivers = {"Log Matching": "a witness has no commands"}


class Leases(TimedDesign):
    durations = {"lease": 0.5}


class Write(core.Persist, frozen=True):
    pass


class WritesByHand(Raft):
    def durable_writes(self, before, after):
        return tuple(Write(**asdict(write)) for write in super().durable_writes(before, after))


class SendsByHand(Raft):
    def handle_timeout_now(self, state, request):
        return core.Step(state, (core.Send(0, Fortify(1, 0)),))


class Stamped(core.Entry, frozen=True):
    pass


class StampsEntries(Raft):
    def append(self, state, entry):
        return super().append(state, Stamped(**asdict(entry)))


@pytest.mark.parametrize("rules", [Raft, Design, Volatile, Waives])
def test_volatile_fields_and_waivers_are_no_obstacle(rules: type[Raft]) -> None:
    assert refusal(Tool.SERVER, describe(rules)) is None


@pytest.mark.parametrize(
    ("rules", "reason"),
    [
        (Fortification, "its own messages (Fortify, Support)"),
        (SendsByHand, "its own class Fortify"),
        (Durable, "its own durable fields"),
        (WritesByHand, "its own durable fields"),
        (StampsEntries, "Stamped, a subclass of Entry"),
        (Leases, "its own timers"),
    ],
)
def test_obstacle_is_named(rules: type[Raft], reason: str) -> None:
    assert reason in refusal(Tool.SERVER, describe(rules))
