"""The file `identity`, which says to which cluster and server a data directory belongs."""

from pathlib import Path

from msgspec.structs import replace

from raftimpl.core.types import Value
from raftserver.node.errors import DiskError
from raftserver.node.records import Member
from raftserver.node.storage import wal
from raftserver.node.storage.files import SYSTEM_CALLS, Files, SystemCalls
from raftserver.node.storage.layout import IDENTITY

STANDARD_RULES = "Raft"
"""The name of our own rules. Version 0.4.0 and earlier ones always run them, and neither send nor store a name."""


class Members(
    Value, frozen=True, forbid_unknown_fields=False, rename={"servers": "members", "initial_size": "founders"}
):
    """The members of a cluster when this server's data directory was created, and this server's number.

    The cluster began with servers 0 to `initial_size` - 1. `generation` counts the uses of `force_new_cluster`. Each
    use removes all other members, even members that the surviving server has never heard of.

    `cluster_id` is derived from the options, so another cluster may have the same value. `unique_id` is random and is
    stored in the log. It is stored here only on a server that joined, which needs the id before it receives the log.

    `rules` is the name of the cluster's rules. In a restored directory, it is None until the first start.

    `rename` keeps the field names that the peer protocol and the stored files use.
    """

    cluster_id: int
    number: int
    initial_size: int
    servers: tuple[Member, ...]
    generation: int = 0
    unique_id: int | None = None
    rules: str | None = STANDARD_RULES

    @property
    def me(self) -> Member:
        return next(server for server in self.servers if server.number == self.number)

    def with_me(self, me: Member) -> Members:
        return replace(self, servers=tuple(me if server.number == self.number else server for server in self.servers))

    @property
    def identity(self) -> wal.Identity:
        return wal.Identity(self.cluster_id, self.me.id)


class Owner(Value, frozen=True, omit_defaults=True, rename={"initial_size": "founders"}):
    """The content of the file `identity`: the format version, the ids in hexadecimal, and the rest of `Members`.

    The members are optional, so that a file in another format is reported as such and not as damaged.
    """

    format: int
    cluster: str
    member: str
    initial_size: int = 0
    members: tuple[Member, ...] = ()
    generation: int = 0
    unique_id: int | None = None
    rules: str | None = STANDARD_RULES

    def __post_init__(self) -> None:
        for digits in (self.cluster, self.member):
            int(digits, 16)  # msgspec turns the ValueError into an error of the file


def write_identity(files: Files, path: Path, members: Members) -> None:
    owner = Owner(
        wal.FORMAT,
        f"{members.cluster_id:x}",
        f"{members.me.id:x}",
        members.initial_size,
        members.servers,
        members.generation,
        members.unique_id,
        members.rules,
    )
    files.replace_json(path / IDENTITY, owner)


def is_new_directory(path: Path, system: SystemCalls) -> bool:
    """Return whether a data directory has yet to be created. Raises DiskError."""
    return not system.isdir(str(path)) or IDENTITY not in Files(system).names(path)


def recorded_members(path: Path, system: SystemCalls = SYSTEM_CALLS) -> Members | None:
    """Return the members in the file `identity`; None for a new directory.

    Also None if the file cannot be read: `DataDir.create_or_open` will report that.
    """
    try:
        owner = Files(system).read_json(path / IDENTITY, Owner)
    except DiskError:
        return None
    numbers = [server.number for server in owner.members if f"{server.id:x}" == owner.member]
    if not numbers:
        return None
    cluster_id = int(owner.cluster, 16)
    return Members(
        cluster_id, numbers[0], owner.initial_size, owner.members, owner.generation, owner.unique_id, owner.rules
    )


def read_owner(files: Files, path: Path) -> Owner:
    """Read the `identity` file. Raises DiskError if the file is unreadable or uses a different format version."""
    owner = files.read_json(path, Owner)
    if owner.format != wal.FORMAT:
        raise DiskError(f"{path} has format {owner.format}; this version reads format {wal.FORMAT}")
    return owner


def check_owner(files: Files, path: Path, identity: wal.Identity) -> None:
    """Raise DiskError if a directory belongs to another server, or has another format."""
    owner = read_owner(files, path)
    for kind, found, expected in (
        ("cluster", owner.cluster, f"{identity.cluster:x}"),
        ("member", owner.member, f"{identity.member:x}"),
    ):
        if found != expected:
            raise DiskError(
                f"{path.parent} belongs to {kind} {found}, but this server to {kind} {expected}:"
                " use a separate data directory for each server, and always the same `token`"
            )
