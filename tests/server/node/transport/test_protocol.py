"""The encoding of the messages between servers."""

from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from raftimpl.core import types as m
from raftimpl.core.types import (
    MalformedInputError,
)
from raftserver.common.codec import ENCODER
from raftserver.node.transport.protocol import ClockedMessage, decode_message
from tests.impl.core import strategies as s


@given(s.MESSAGES)
def test_messages_survive_the_wire(message: m.Message) -> None:
    assert decode_message(ENCODER.encode(ClockedMessage(7, message))) == ClockedMessage(7, message)


@given(st.binary(max_size=40))
def test_bytes_that_are_no_message_are_a_typed_error(encoded: bytes) -> None:
    with suppress(MalformedInputError):
        decode_message(encoded)
