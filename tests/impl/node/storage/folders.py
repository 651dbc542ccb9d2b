"""Data folders for tests."""

from pathlib import Path

from raftimpl.core.types import Configuration
from raftimpl.node.membership import Roster
from raftimpl.node.records import Member
from raftimpl.node.storage.data_dir import DataDir, Members
from raftimpl.node.storage.files import SYSTEM_CALLS, SystemCalls


def members(cluster: int = 7, member: int = 1) -> Members:
    """Return the only member of a cluster."""
    return Members(cluster, 0, 1, (Member(0, member, "alone", ()),))


def opened(
    path: Path, cluster: int = 7, member: int = 1, system: SystemCalls = SYSTEM_CALLS, segment_bytes: int = 16 << 20
) -> DataDir:
    folder = DataDir.create_or_open(path, members(cluster, member), system)
    folder._log.segment_bytes = segment_bytes
    return folder


def roster_of(own: Members) -> Roster:
    """Return the roster of a founder."""
    members = {member.number: member for member in own.servers}
    return Roster(own.number, Configuration(frozenset(members)), members)
