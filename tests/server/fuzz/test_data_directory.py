"""Small files and snapshots of a data directory: damaged ones are refused, or have no effect."""

from pathlib import Path

from raftimpl.core.types import Entry, Persist, Snapshot
from raftserver.node.errors import DiskError
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.files import Files
from raftserver.node.storage.snapshots import Snapshots
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem
from tests.server.node.storage import directories
from tests.support.fuzzing import fuzz

PATH = Path("/data")


def opened(system: MemoryFileSystem) -> DataDir:
    return directories.opened(PATH, system=system)


def example() -> MemoryFileSystem:
    """Return a directory whose log begins with a snapshot, and has later entries."""
    system = MemoryFileSystem()
    directory = opened(system)
    name = Snapshots(Files(system), PATH / "snapshots").save(3, iter([b"state" * 100]))
    directory._snapshots.names.add(name)
    directory.append(Persist(2, 1, 4, (Entry(2, b"x"),), Snapshot(3, 1, name)))
    directory._log.write(directory._log.take_batch())
    directory.close()
    return system


def test_damage() -> None:
    system = example()
    expected = opened(system)
    expected.close()
    names = ["identity", "epochs", "peers", "synced", "wal/0001.wal"]
    names += [f"snapshots/{name}" for name in system.listing(str(PATH / "snapshots"))]
    contents = {name: system.content(str(PATH / name)) for name in names}

    def read(data: bytes) -> None:
        """Open the directory with one file changed: `data` is its name, a zero, and its content."""
        for name, content in contents.items():
            system.put(str(PATH / name), content)
        name, _, content = data.partition(b"\0")
        if name.decode("latin-1") in contents:
            system.put(str(PATH / name.decode()), content)
            directory = opened(system)
            directory.close()
            assert directory.durable == expected.durable

    fuzz(read, [name.encode() + b"\0" + content for name, content in contents.items()], (DiskError,))
