"""The queue of writes while the catch-up throttle holds the large ones."""

from concurrent.futures import Future
from unittest.mock import Mock

from msgspec import Raw

from raftserver.common.codec import ENCODER
from raftserver.node.driver.pending_requests import PendingWrites
from raftserver.node.errors import OutcomeUnknownError
from raftserver.node.limits import Limits, Timing
from raftserver.node.replica import NO_BATCH
from raftserver.node.request_ids import AppliedRequests

SMALL = Raw(ENCODER.encode("renew a lease"))
LARGE = Raw(ENCODER.encode(bytes(1000)))
NO_IDS = AppliedRequests(str, None)
TIMING = Timing(batch_interval=0)


def admit_small(size: int, _waited_s: float) -> bool:
    return size < len(LARGE)


def new_queue() -> tuple[PendingWrites, Mock]:
    loop = Mock(time=lambda: 0.0, create_future=Future)
    return PendingWrites(loop, 0, 1, NO_BATCH, Limits(batch_requests=3, proposed_batches=100), TIMING), loop


def test_a_small_write_overtakes_any_number_of_held_ones_and_they_keep_their_order() -> None:
    for count in range(12):
        writes, _ = new_queue()
        large = [writes.add(LARGE) for _ in range(count)]
        small = writes.add(SMALL)
        large.append(writes.add(LARGE))
        assert writes.next_batch(admit_small, NO_IDS)
        while writes.next_batch(lambda *_: True, NO_IDS):
            pass
        assert [write.future for batch in writes.proposed for write in batch.writes] == [small, *large]


def test_a_held_write_expires_on_time_when_a_newer_write_returns_to_the_queue() -> None:
    writes, loop = new_queue()
    held = writes.add(LARGE)
    loop.time = lambda: 1.0
    lost = writes.add(SMALL)
    writes.next_batch(admit_small, NO_IDS)
    writes.add(SMALL)
    content = writes.next_batch(admit_small, NO_IDS)
    sequence = writes.proposed[-1].sequence
    writes.on_applied(Mock(origin=0, incarnation=1, sequence=sequence, is_repeated=False, results=[None]), content)

    loop.time = lambda: TIMING.request_timeout
    writes.expire()
    assert held.done()
    assert isinstance(held.exception(), OutcomeUnknownError)
    assert not lost.done()
