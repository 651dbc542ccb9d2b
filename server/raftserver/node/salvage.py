"""Copy whatever is usable from a damaged data directory into a new directory, for starting a new cluster.

Because the copy may lack votes and entries that other servers rely on, it is marked with the file `salvaged`, and a
server refuses to start from it except to force a new cluster. Salvaging does not need the state machine, because
commands and snapshots are copied as raw bytes.
"""

from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from raftimpl.core.types import Configuration, Log, MalformedInputError, Persist
from raftserver.node.driver.snapshotter import load_replica
from raftserver.node.errors import ConfigurationError, DiskError
from raftserver.node.machine import UnknownMachine
from raftserver.node.records import Member
from raftserver.node.replica import NewMachine, Replica
from raftserver.node.storage import layout, wal
from raftserver.node.storage.files import CHUNK_BYTES, SYSTEM_CALLS, Files, SystemCalls
from raftserver.node.storage.identity import Members, write_identity
from raftserver.node.storage.incarnations import Incarnations
from raftserver.node.storage.inspection import Inspection
from raftserver.node.storage.new_directory import create_files, empty_directory
from raftserver.node.storage.snapshots import Snapshots

MACHINE_ADVICE = "machine/ is not salvaged, but may contain later commands: keep it, and read it with your own tools"


def salvaged_replica(found: Inspection, new_machine: NewMachine) -> Replica:
    """Return the state after all entries that can be saved.

    Raises StateMachineError, DiskError, or MalformedInputError if the snapshot belongs to a different state machine.
    """
    name = found.log.snapshot.content
    replica = Replica(new_machine)
    if name and found.snapshots:
        replica = load_replica(name, found.snapshots.read(name), new_machine)
    for index, entry in enumerate(found.log.entries, found.log.first_index):
        replica.apply(index, entry.command, is_awaited=False, configuration=entry.configuration)
    return replica


def salvage(found: Inspection, target: Path, name: str | None = None, system: SystemCalls = SYSTEM_CALLS) -> Member:
    """Create a data directory from the log that an inspection recovered, and return the member that owns it.

    `name` is the server's name, which is needed only if the `identity` file is lost. Raises ConfigurationError for an
    invalid `name` or `target`. Raises DiskError if nothing can be saved, or if the target contains data.
    """
    if target.resolve().is_relative_to(found.path.resolve()):
        raise ConfigurationError(f"invalid target {target}: expected a new directory outside {found.path}")
    if not found.log.last_index:
        raise DiskError(
            f"nothing in {found.path} can be saved: it has no intact snapshot, and no log from entry 1. Use the"
            f" directory of another server, or a backup{f'. {MACHINE_ADVICE}' if found.has_machine_files else ''}"
        )
    try:
        replica = salvaged_replica(found, UnknownMachine)
    except MalformedInputError as error:
        raise DiskError(f"this version cannot read the snapshot in {found.path}: {error}") from error
    log = found.log if found.knows_last_term else with_configuration(found, replica)
    members = found.members or new_identity(found.path, log, replica, name, system)
    if name not in (None, members.me.name):
        raise ConfigurationError(f"invalid name {name!r}: {found.path} belongs to {members.me.name}")
    # Batches of an incarnation that the log already has would be skipped as repeated ones.
    incarnation, _ = replica.sessions.get(members.number, (0, 0))

    files = Files(system)
    target = target.absolute()
    with empty_directory(files, target):
        if log.snapshot.content and found.snapshots:
            chunks = found.snapshots.read(log.snapshot.content)
            Snapshots(files, target / layout.SNAPSHOTS).save(log.snapshot.last_included_index, chunks)
        term = max(found.current_term, log.last_term)
        hard = wal.WalHardState(term, None, log.snapshot, log.snapshot.last_included_index)
        create_files(files, target, members, hard)
        write_entries(files, target, members.identity, log, term)
        files.replace_json(target / layout.INCARNATIONS, Incarnations(max(found.openings, incarnation)))
        files.replace(target / layout.SALVAGED, b"This directory can only begin a new cluster.\n")
        for marker in found.comparison_markers:
            files.replace(target / marker, files.read(found.path / marker))
        write_identity(files, target, members)
    return members.me


def with_configuration(found: Inspection, replica: Replica) -> Log:
    """Rebuild the configuration of a snapshot whose log record is lost, from all servers that the snapshot knows.

    The new cluster will remove those servers.
    """
    if not replica.last_change:
        return found.log
    initial = range(found.members.initial_size if found.members else 1)
    known = Configuration(frozenset({*initial, *replica.sessions, *replica.members}))
    return Log(snapshot=replace(found.log.snapshot, configuration=known))


def new_identity(path: Path, log: Log, replica: Replica, name: str | None, system: SystemCalls) -> Members:
    """Return a replacement for a lost identity, with an unused number and new ids that all old servers refuse."""
    if not name:
        raise ConfigurationError(f"{path / layout.IDENTITY} is lost: expected the name of the server (--name)")
    last = log.configuration_at(log.last_index)
    number = 1 + max(last.members | last.removed if last else replica.sessions, default=0)
    initial_size = 1 if last else number  # they count only until the first change
    me = Member(number, system.random.randrange(1, 2**64), name, ())
    return Members(system.random.randrange(1, 2**64), number, initial_size, (me,), rules=None)


def write_entries(files: Files, path: Path, identity: wal.Identity, log: Log, term: int) -> None:
    """Append the entries of a log to the new log in a data directory, durably."""
    with closing(wal.WriteAheadLog(files, path / layout.WAL, path / layout.SYNCED, identity)) as new_log:
        new_log.repair()
        batch_bytes = 0
        for index, entry in enumerate(log.entries, log.first_index):
            new_log.append(Persist(term, None, index, (entry,)))
            batch_bytes += len(entry.command or b"")
            if batch_bytes >= CHUNK_BYTES or index == log.last_index:
                new_log.write(new_log.take_batch())
                batch_bytes = 0
