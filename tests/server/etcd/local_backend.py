"""A server that is a store alone: no Raft, no disk.

To try clients on one: `python -m tests.server.etcd.local_backend`.
"""

import argparse
import asyncio
from collections.abc import Sequence
from time import monotonic
from typing import Any

from prometheus_client import Histogram

from raftserver.etcd.api_server import ApiServer
from raftserver.etcd.backend_interface import Measurements
from raftserver.etcd.store.errors import Code, RequestError, member_not_found, no_leader
from raftserver.etcd.store.requests import LeaseGrant, LeaseKeepAlive, LeaseRevoke, Response, Write
from raftserver.etcd.store.store import Store
from raftserver.node.records import Member

MEMBER = Member(0, 0xB0B, "alone", ("http://127.0.0.1:2380",))


class LocalBackend:
    """Applies requests at once. Tests may take its leader away, and make it slow."""

    cluster_id = 0xC1A
    member_id = MEMBER.id
    quota_bytes = -1
    is_learner = False
    is_unresponsive = False
    is_disputed = False

    def __init__(self) -> None:
        self.store = Store()
        self.raft_term = 2
        self.diverged = asyncio.Event()
        self.leader = MEMBER.id
        self.leader_changes = 1
        self.applied = 0
        self.delay = 0.0
        self.moved_to: list[int] = []
        self.deadlines: dict[int, float] = {}
        self.fsyncs = Histogram("etcd_disk_wal_fsync_duration_seconds", "...", registry=None, buckets=(0.25, 0.5))
        for seconds in (0.125, 0.5, 1.0):
            self.fsyncs.observe(seconds)
        self._waiting: list[asyncio.Future[None]] = []

    @property
    def suspects(self) -> tuple[int, ...]:
        return (MEMBER.id,) if self.is_disputed or self.diverged.is_set() else ()

    async def write(self, request: Write) -> Response:
        if self.delay:
            await asyncio.sleep(self.delay)
        if not self.leader:
            raise no_leader()
        return self.apply(request)

    def apply(self, request: Write) -> Response:
        self.applied += 1
        response = self.store.apply(request)
        if isinstance(request, LeaseGrant | LeaseKeepAlive) and (lease := self.store.lease(request.id)):
            self.deadlines[request.id] = monotonic() + lease.ttl
        for waiting in self._waiting:
            if not waiting.done():
                waiting.set_result(None)
        self._waiting.clear()
        return response

    def require_reads(self) -> None:
        pass

    def read_timeout_cause(self) -> str:
        return "the backend is slow"

    async def confirm_read(self) -> None:
        if self.delay:
            await asyncio.sleep(self.delay)
        if not self.leader:
            raise no_leader()

    async def move_leader(self, member: int) -> None:
        if member != MEMBER.id:
            raise RequestError(Code.FAILED_PRECONDITION, "etcdserver: bad leader transferee")
        self.moved_to.append(member)

    async def wait_for_change(self, revision: int) -> None:
        while self.store.revision <= revision:
            waiting = asyncio.get_running_loop().create_future()
            self._waiting.append(waiting)
            await waiting

    async def remaining_ttl(self, lease: int) -> float:
        return self.deadlines[lease] - monotonic()

    async def expire_leases(self) -> None:
        """End leases when their time is over, for ever."""
        while True:
            await asyncio.sleep(0.25)
            for id in self.store.leases():
                if self.deadlines[id] < monotonic():
                    self.apply(LeaseRevoke(id))

    def measurements(self) -> Measurements:
        return Measurements(self.applied, self.leader_changes, self.applied, self.applied, 0, 0, self.fsyncs)

    def members(self) -> tuple[Member, ...]:
        return (MEMBER,)

    def client_urls(self, member: Member) -> Sequence[str]:
        return ("http://127.0.0.1:2379",)

    async def refuse_change(self, *_: object) -> Any:
        raise member_not_found()

    add_member = remove_member = update_member = promote_member = refuse_change


async def serve(port: int) -> None:
    backend = LocalBackend()
    server = ApiServer(backend, [("127.0.0.1", port)])
    await server.start()
    for host, port in server.addresses:
        print(f"listening on {host}:{port}", flush=True)
    await backend.expire_leases()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=2379)
    asyncio.run(serve(parser.parse_args().port))
