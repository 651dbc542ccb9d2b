"""The driver's filter is the one that `raftproof prove liveness` interprets."""

import time
from collections.abc import Callable

from hypothesis import given, settings
from hypothesis import strategies as st

from raftimpl.core import types as core
from raftimpl.message_filter import ReadIds, admit_message
from raftserver.node.driver.message_checks import MessageFilter
from tests.impl.core import strategies
from tests.server.node.replicas import new_replica
from tests.support.sizes import sized


def outcome_of(admit: Callable[[], bool]) -> bool | str:
    try:
        return admit()
    except core.MalformedInputError:
        return "malformed"


@settings(max_examples=sized(60, 2000))
@given(
    state=strategies.servers(),
    message=strategies.MESSAGES.filter(lambda message: not isinstance(message, core.ForwardedRequest)),
    clock=st.sampled_from([-1, 0, 2**50, 2**62]),
)
def test_the_driver_adds_no_check_to_the_proved_filter(
    state: core.ServerState, message: core.Message, clock: int
) -> None:
    reads = ReadIds(0)
    input = core.Receive(1, message)
    proved = outcome_of(lambda: admit_message(state, input, clock, time.time_ns(), reads))
    assert outcome_of(lambda: MessageFilter(reads).admit(state, input, clock, new_replica())) == proved
