"""The KV service, which reads and writes keys."""

import asyncio

from google.protobuf.message import Message

from raftserver.common.time_slicing import Steps, result_of
from raftserver.etcd import protobuf_conversion
from raftserver.etcd.api_methods import DEFAULTS, ENVELOPE_BYTES, ApiOptions, header
from raftserver.etcd.backend_interface import Backend
from raftserver.etcd.fairness import PAUSE_RATIO, in_slices, turn, wait_for_capacity
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store import errors
from raftserver.etcd.store.errors import Code, RequestError
from raftserver.etcd.store.operations import KEYS_PER_OPERATION
from raftserver.etcd.store.requests import Compaction, DeleteRange, Put, Range, Response, Txn
from raftserver.etcd.store.validation import check, is_read_only

LARGE_READ_KEYS = 300
"""The number of keys above which a read counts as large. A connection gets one large response at a time."""

LARGE_TXN_OPERATIONS = 200

LARGE_TXN_KEYS = 10_000
"""The number of keys above which a write transaction is followed by a pause, because it takes 3 ms or more."""

MAX_TXN_KEYS = 100_000
"""The most keys that a transaction may process. Operations count as keys too (see `Store.work_of`)."""

KEY_S = 1e-6
"""Upper bound of the time in seconds to process one key."""


class KVService:
    """Reads use this server's store; writes are replicated."""

    def __init__(self, backend: Backend, options: ApiOptions = DEFAULTS) -> None:
        self._options = options
        self._backend = backend
        self._large_txn = asyncio.Lock()  # held during a large transaction and the pause after it

    async def range(self, message: rpc.RangeRequest) -> Message:
        """Read keys. A linearizable read waits until this server is up to date."""
        request = protobuf_conversion.range_request(message)
        check(request)
        if not request.serializable:
            self._backend.require_reads()
            await self._backend.confirm_read()
        return await self._read(request)

    async def _read(self, request: Range | Txn) -> Message:
        """Read at one revision: small reads at once, large ones in slices."""
        if self._backend.diverged.is_set():
            raise errors.diverged()
        if self._backend.store.work_of(request) <= LARGE_READ_KEYS:
            await wait_for_capacity()
            return result_of(self._message(self._backend.store.read(request)))
        await wait_for_capacity(is_large=True)
        await turn()
        return await in_slices(self._message(await in_slices(self._backend.store.read_in_steps(request))))

    def _message(self, response: Response) -> Steps[Message]:
        return protobuf_conversion.response_message(response, header(self._backend, response.revision))

    async def put(self, message: rpc.PutRequest) -> Message:
        return result_of(self._message(await self._write(message, protobuf_conversion.put_request(message))))

    async def delete_range(self, message: rpc.DeleteRangeRequest) -> Message:
        return await in_slices(
            self._message(await self._write(message, protobuf_conversion.delete_range_request(message)))
        )

    async def _write(self, message: Message, request: Put | DeleteRange) -> Response:
        check(request)
        self._require_size(message)
        return await self._backend.write(request)

    def _require_size(self, message: Message) -> None:
        if message.ByteSize() + ENVELOPE_BYTES > self._options.max_request_bytes:
            raise RequestError(Code.INVALID_ARGUMENT, "etcdserver: request is too large")

    async def txn(self, message: rpc.TxnRequest) -> Message:
        """Execute a transaction. A read-only one is not replicated."""
        if protobuf_conversion.count_operations(message, self._options.max_txn_ops) > LARGE_TXN_OPERATIONS:
            await turn()
        request = protobuf_conversion.txn_request(message, self._options.max_txn_ops)
        check(request)
        work = self._backend.store.work_of(request)
        most = max(MAX_TXN_KEYS, 3 * KEYS_PER_OPERATION * self._options.max_txn_ops)
        if work > most:
            text = f"raftproof: the transaction is too large: it would process more than {most} keys"
            raise RequestError(Code.INVALID_ARGUMENT, text)
        if is_read_only(request):
            if not is_serializable(request):
                self._backend.require_reads()
                await self._backend.confirm_read()
            return await self._read(request)
        self._require_size(message)
        write = self._write_with_pause(request, work) if work > LARGE_TXN_KEYS else self._backend.write(request)
        return await in_slices(self._message(await write))

    async def _write_with_pause(self, request: Txn, work: int) -> Response:
        """Execute a transaction that blocks the event loop, and pause before the next one."""
        await self._large_txn.acquire()
        try:
            return await self._backend.write(request)
        finally:
            asyncio.get_running_loop().call_later(PAUSE_RATIO * work * KEY_S, self._large_txn.release)

    async def compact(self, message: rpc.CompactionRequest) -> rpc.CompactionResponse:
        """Compact old revisions. Their quota is freed before the response is sent, with or without `physical`."""
        response = await self._backend.write(Compaction(message.revision))
        return rpc.CompactionResponse(header=header(self._backend, response.revision))


def is_serializable(request: Txn) -> bool:
    """Return whether all reads of a transaction may be stale. As in etcd, nested transactions never are."""
    return all(
        isinstance(operation, Range) and operation.serializable for operation in (*request.success, *request.failure)
    )
