"""The order in which the driver takes its inputs."""

from raftimpl.core.types import ForwardedRequest, Receive
from raftserver.node.driver.inbox import Inbox
from raftserver.node.limits import Limits


def test_a_postponed_message_precedes_newer_ones_without_displacing_them() -> None:
    inbox = Inbox(Limits(inputs=1))
    older, newer = (Receive(1, ForwardedRequest(1, content), False) for content in (b"older", b"newer"))
    inbox.postpone(older, 0)
    inbox.add(newer, 0)
    assert list(inbox.take_inputs()) == [(older, 0), (newer, 0)]
