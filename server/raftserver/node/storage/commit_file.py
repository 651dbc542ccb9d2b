"""The `committed` file stores the commit index, so that a restarted server can serve its data without a leader.

Raft does not require a durable commit index, so writes do not wait for this file's fsync. The only exception is the
commit of the cluster id. The file is written before entries are applied, which is enough to survive a process crash. It
is fsynced once per heartbeat interval and on a clean shutdown, so a power failure sets it back by about 100 ms, as with
etcd's database. The entries themselves are still in the log.
"""

import zlib
from pathlib import Path

from raftserver.node.errors import DamageError, DiskError
from raftserver.node.storage.files import File, Files, lacks_descriptor
from raftserver.node.storage.wal import LOST_STATE_ADVICE

INDEX_BYTES = 8


def encode_index(index: int) -> bytes:
    """Return the content of the file. It fits into a sector, so disks write it atomically."""
    encoded = index.to_bytes(INDEX_BYTES)
    return encoded + zlib.crc32(encoded).to_bytes(4)


def read_index(files: Files, path: Path) -> int | None:
    """Return the index in the file; None if there is no such file. Raises DiskError."""
    if path.name not in files.names(path.parent):
        return None
    content = files.read(path, max_bytes=len(encode_index(0)))
    index = int.from_bytes(content[:INDEX_BYTES])
    if content != encode_index(index):
        raise DamageError(f"{path} is damaged: delete it; the server then learns its content from the leader")
    return index


class CommitFile:
    """The `committed` file for a log that ends at `last_index`.

    `sync` may run in another thread. All methods can raise DiskError.
    """

    def __init__(self, files: Files, path: Path, last_index: int) -> None:
        self._files = files
        self._path = path
        self._file: File | None = None  # if the file is missing, the first write creates it
        self.is_dirty = False
        self.recovered = read_index(files, path)
        """The index when the file was opened; None if it was missing, because an operator deleted a damaged file."""
        if (self.recovered or 0) > last_index:
            description = f"{path} has index {self.recovered}, but the log ends at {last_index}: it is an old copy"
            raise DamageError(description, LOST_STATE_ADVICE)

    def open(self) -> None:
        """Open the file now, if it exists: later, there may be no free descriptor."""
        if self.recovered is not None:
            self._file = self._files.open(self._path)

    def write(self, index: int) -> None:
        if self._file is None:
            try:
                self._files.replace(self._path, encode_index(index))
                self._file = self._files.open(self._path)
            except DiskError as error:
                if lacks_descriptor(error):  # the next commit tries again
                    return
                raise
        self._file.write(encode_index(index), 0)
        self.is_dirty = True

    def sync(self) -> None:
        self.is_dirty = False  # first, so that a write during the fsync sets it again
        if self._file is not None:
            self._file.sync_data()

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
