"""The Cluster, Auth and Maintenance services: membership, server status, hashes and snapshots."""

import asyncio
import hashlib
from collections.abc import AsyncIterator
from itertools import chain

from raftserver.etcd.api_methods import header, not_supported
from raftserver.etcd.backend_interface import Backend
from raftserver.etcd.fairness import Pace, in_slices, turn
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store import errors
from raftserver.etcd.store.errors import Code, RequestError
from raftserver.etcd.store.requests import Alarm
from raftserver.etcd.store.snapshots import StoreSnapshot
from raftserver.node.records import Member

ETCD_VERSION = "3.5.36"
"""The version of etcd that this server is compatible with. Clients check it."""

BLOB_BYTES = 32 * 1024
"""Maximum size of the pieces of a snapshot."""

PAGE_BYTES = 512
"""The block size to which a backup is padded, because etcdctl detects the trailing hash from the file's size."""

MAX_SNAPSHOTS = 4
"""The most backups that a server sends at once, because each holds a copy of the store's maps."""

STALE_BACKUP = (
    "raftproof: this server reaches no majority, so its backup could lack acknowledged writes: use another server; if"
    " the majority is lost, restart this one with --force-new-cluster"
)

DISPUTED_BACKUP = (
    "raftproof: the servers' data differs and no majority has decided which is right, so this backup could be wrong:"
    " see `etcdctl alarm list`, and replace the wrong server; to keep this server's data, copy its directory"
)

LASTING_ALARM = "raftproof: the alarm CORRUPT cannot be disarmed: it ends when the wrong server is rebuilt or replaced"


class ClusterService:
    """Lists and changes the members. As in etcd, the headers have no revision."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def _members(self) -> list[rpc.Member]:
        return [self._message(member) for member in self._backend.members()]

    def _message(self, member: Member) -> rpc.Member:
        return rpc.Member(
            ID=member.id,
            name=member.name,
            peerURLs=member.peer_urls,
            clientURLs=self._backend.client_urls(member),
            isLearner=member.is_learner,
        )

    async def member_list(self, message: rpc.MemberListRequest) -> rpc.MemberListResponse:
        if message.linearizable:
            await self._backend.confirm_read()
        return rpc.MemberListResponse(header=header(self._backend, 0), members=self._members())

    async def member_add(self, message: rpc.MemberAddRequest) -> rpc.MemberAddResponse:
        member = await self._backend.add_member(tuple(message.peerURLs), message.isLearner)
        return rpc.MemberAddResponse(
            header=header(self._backend, 0), member=self._message(member), members=self._members()
        )

    async def member_remove(self, message: rpc.MemberRemoveRequest) -> rpc.MemberRemoveResponse:
        await self._backend.remove_member(message.ID)
        return rpc.MemberRemoveResponse(header=header(self._backend, 0), members=self._members())

    async def member_update(self, message: rpc.MemberUpdateRequest) -> rpc.MemberUpdateResponse:
        await self._backend.update_member(message.ID, tuple(message.peerURLs))
        return rpc.MemberUpdateResponse(header=header(self._backend, 0), members=self._members())

    async def member_promote(self, message: rpc.MemberPromoteRequest) -> rpc.MemberPromoteResponse:
        await self._backend.promote_member(message.ID)
        return rpc.MemberPromoteResponse(header=header(self._backend, 0), members=self._members())


class AuthService:
    """Tells clients that they need no password. The other methods of this service are not supported."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def auth_status(self, _: rpc.AuthStatusRequest) -> rpc.AuthStatusResponse:
        return rpc.AuthStatusResponse(header=header(self._backend, self._backend.store.revision), authRevision=1)


class MaintenanceService:
    """Operations on this server."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._hashing = asyncio.Lock()  # one at a time, because each holds a copy of the store's maps
        self._snapshots = asyncio.Semaphore(MAX_SNAPSHOTS)

    def _header(self) -> rpc.ResponseHeader:
        return header(self._backend, self._backend.store.revision)

    async def alarm(self, message: rpc.AlarmRequest) -> rpc.AlarmResponse:
        activates = message.action == rpc.AlarmRequest.ACTIVATE and message.alarm != rpc.AlarmType.NONE  # as in etcd
        if activates and message.alarm != rpc.AlarmType.NOSPACE:
            raise not_supported("other alarms than NOSPACE")
        if not (message.action == rpc.AlarmRequest.GET and self._backend.diverged.is_set()):  # it refuses all reads
            await self._backend.confirm_read()
        active = self._alarms()
        named = rpc.AlarmMember(memberID=message.memberID, alarm=message.alarm)
        if message.action == rpc.AlarmRequest.GET:
            alarms = [alarm for alarm in active if message.alarm in (rpc.AlarmType.NONE, alarm.alarm)]
        elif not (activates or named in active):
            alarms = []
        elif message.alarm == rpc.AlarmType.CORRUPT:
            raise RequestError(Code.FAILED_PRECONDITION, LASTING_ALARM)
        else:
            await self._backend.write(Alarm(message.memberID, activates))
            alarms = [named]
        return rpc.AlarmResponse(header=self._header(), alarms=alarms)

    def _alarms(self) -> list[rpc.AlarmMember]:
        """Return the active alarms. NOSPACE comes first, because `etcdctl alarm disarm` stops at the first refusal."""
        no_space = [rpc.AlarmMember(memberID=id, alarm="NOSPACE") for id in sorted(self._backend.store.alarms)]
        return no_space + [rpc.AlarmMember(memberID=id, alarm="CORRUPT") for id in self._backend.suspects]

    async def status(self, _: rpc.StatusRequest) -> rpc.StatusResponse:
        """Return the status of the server, even without a leader."""
        measured = self._backend.measurements()
        size = max(1, self._backend.store.size)  # etcdctl 3.6 divides by it
        leader = self._backend.leader
        alarms = [f"memberID:{alarm.memberID} alarm:{rpc.AlarmType.Name(alarm.alarm)} " for alarm in self._alarms()]
        alarms += [f"raftproof: the data of member {member:x} differs" for member in measured.differing_members]
        return rpc.StatusResponse(
            header=self._header(),
            version=ETCD_VERSION,
            dbSize=size,
            leader=leader,
            raftIndex=measured.last_index,
            raftTerm=self._backend.raft_term,
            raftAppliedIndex=measured.proposals_applied,
            errors=alarms if leader else [errors.no_leader().text, *alarms],
            dbSizeInUse=size,
            isLearner=self._backend.is_learner,
        )

    async def defragment(self, _: rpc.DefragmentRequest) -> rpc.DefragmentResponse:
        """Do nothing: the files need no defragmentation. As in etcd, there is no header."""
        return rpc.DefragmentResponse()

    async def hash(self, _: rpc.HashRequest) -> rpc.HashResponse:
        """Return a hash of all keys. etcd instead hashes its database file, which differs between servers."""
        response = await self.hash_kv(rpc.HashKVRequest())
        return rpc.HashResponse(header=response.header, hash=response.hash)

    async def hash_kv(self, message: rpc.HashKVRequest) -> rpc.HashKVResponse:
        async with self._hashing:
            await turn()
            store = self._backend.store
            response = rpc.HashKVResponse(header=self._header(), compact_revision=store.compact_revision)
            response.hash = await in_slices(store.to_snapshot().hash(message.revision))
            return response

    async def snapshot(self, _: rpc.SnapshotRequest) -> AsyncIterator[rpc.SnapshotResponse]:
        """Yield a snapshot with every acknowledged write, in our own format, followed by its SHA-256 hash."""
        try:
            await self._backend.confirm_read()
        except RequestError as error:
            if error == errors.timed_out():
                raise RequestError(Code.FAILED_PRECONDITION, STALE_BACKUP) from None
            raise
        if self._snapshots.locked():
            raise RequestError(Code.RESOURCE_EXHAUSTED, f"raftproof: {MAX_SNAPSHOTS} snapshots are being sent already")
        async with self._snapshots:
            await turn()
            if self._backend.is_disputed:
                raise RequestError(Code.FAILED_PRECONDITION, DISPUTED_BACKUP)
            async for piece in snapshot_of(self._backend.store.to_snapshot()):
                yield piece

    async def move_leader(self, message: rpc.MoveLeaderRequest) -> rpc.MoveLeaderResponse:
        await self._backend.move_leader(message.targetID)
        return rpc.MoveLeaderResponse(header=self._header())

    async def downgrade(self, _: rpc.DowngradeRequest) -> rpc.DowngradeResponse:
        raise not_supported("downgrading a cluster")


async def snapshot_of(snapshot: StoreSnapshot) -> AsyncIterator[rpc.SnapshotResponse]:
    """Yield a snapshot in pieces, followed by its SHA-256 hash.

    Zeros pad the snapshot to full pages: etcdctl detects the hash by the size of the file.
    """
    pace = Pace()
    size = 0
    for chunk in snapshot.chunks():
        size += len(chunk)
        await pace.step()
    padding = -size % PAGE_BYTES
    remaining = size + padding
    digest = hashlib.sha256()
    for chunk in chain(snapshot.chunks(), [bytes(padding)]):
        digest.update(chunk)
        for start in range(0, len(chunk), BLOB_BYTES):
            blob = chunk[start : start + BLOB_BYTES]
            remaining -= len(blob)
            yield rpc.SnapshotResponse(remaining_bytes=remaining, blob=blob)
            await pace.step()
    yield rpc.SnapshotResponse(blob=digest.digest())
