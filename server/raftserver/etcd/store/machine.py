"""The store as the state machine of a node (`raftserver.node.SteppedMachine`)."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from raftserver.common.time_slicing import Steps
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import LeaseResponse, Response, Write
from raftserver.etcd.store.snapshots import decode_frames, from_records
from raftserver.etcd.store.store import Store


class StoreMachine:
    """Applies writes to a `store`. `on_lease` is called with each lease that is granted or renewed."""

    command_type: Any = Write
    skips_invalid_commands = True

    def __init__(self) -> None:
        self.store = Store()
        self.on_lease: Callable[[LeaseResponse], None] | None = None

    @property
    def size(self) -> int:
        return self.store.size

    def apply_in_steps(self, command: Write, is_awaited: bool) -> Steps[Response | RequestError]:
        """Return the response, or the reason why the store refuses the write."""
        try:
            response = yield from self.store.apply_in_steps(command, with_reads=is_awaited)
        except RequestError as error:
            return error.with_traceback(None)  # a traceback would keep the objects in its frames alive
        if self.on_lease and isinstance(response, LeaseResponse):
            self.on_lease(response)
        return response

    def compared_result(self, result: Response | RequestError) -> int | str:
        """Return the part of a result that all servers compute, even those whose clients do not wait for it."""
        return result.text if isinstance(result, RequestError) else result.revision

    def state_hash(self) -> Iterator[bytes]:
        return self.store.to_snapshot().compared_pieces()

    def on_forced_new_cluster(self) -> None:
        """Skip the revisions that the lost servers may have shown to clients."""
        self.store = self.store.recovered()

    def tidy_in_steps(self) -> Steps[None] | None:
        return self.store.collect_garbage() if self.store.has_garbage else None

    def snapshot_in_pieces(self) -> Iterator[bytes]:
        """Return the encoded store in pieces. Equal stores have equal encodings.

        The call takes about 0.1 us per key; reading the pieces takes longer.
        """
        return self.store.to_snapshot().chunks()

    def restore_from_pieces(self, pieces: Iterable[bytes]) -> None:
        self.store = Store(from_records(decode_frames(pieces)))
