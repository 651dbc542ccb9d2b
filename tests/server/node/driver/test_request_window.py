"""The window that a leader sets counts every id that may be young, even one that the leader has not applied."""

from unittest.mock import Mock

from raftimpl.core.types import ClientRequest, Entry, Log, Role, Snapshot
from raftserver.common.codec import ENCODER
from raftserver.node.driver.request_window import RequestWindow
from raftserver.node.limits import Limits, Timing
from raftserver.node.records import KEEP_ALL, LEADER_SETS_WINDOW, BatchWithIds, decode_envelope_with_ids
from raftserver.node.replica import Replica, from_snapshot
from tests.server.node.simulated import Items


def batch_of(ids: str) -> bytes:
    request_ids = dict(enumerate(ids)) | {LEADER_SETS_WINDOW: ""}
    return ENCODER.encode(BatchWithIds(0, 1, 1, tuple(ids), request_ids, window=100))


def window_of(replica: Replica) -> RequestWindow:
    return RequestWindow(Mock(replica=replica), Timing(), Limits(request_ids=1))


def chosen(window: RequestWindow, log: Log, term: int = 1) -> int:
    """Return the window with which a leader appends one more id."""
    leader = Mock(role=Role.LEADER, current_term=term, log=log)
    return decode_envelope_with_ids(window.adjusted(ClientRequest(batch_of("z")), leader).command).window


def test_unapplied_entries_are_counted_again_in_each_term() -> None:
    window = window_of(Replica(Items))
    assert chosen(window, Log((Entry(1), Entry(1, batch_of("a"))))) == 2
    assert chosen(window, Log((Entry(1), Entry(2, batch_of("abc")))), term=3) == 4


def test_the_ids_in_a_snapshot_are_young_for_five_request_timeouts() -> None:
    replica = Replica(Items)
    replica.apply(1, batch_of("abc"))
    window = window_of(from_snapshot(replica.to_snapshot(), Items))
    windows = []
    for now in (100, 134.9, 135):
        window.on_tick(now, ())
        windows.append(chosen(window, Log(snapshot=Snapshot(1, 1))))
    assert windows == [4, 4, 1]


def test_nothing_is_forgotten_while_a_snapshot_waits_for_the_machine() -> None:
    assert chosen(window_of(Replica(Items)), Log(snapshot=Snapshot(1, 1))) == KEEP_ALL
