"""The disk of a server process."""

import os
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

DISK_BYTES = 16 << 20
"""Size of a server's own file system, if it can be mounted."""


class ServerDisk:
    """The disk of a server: a small tmpfs that can be filled, if this process may mount one."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.mkdir(parents=True)
        self.has_own_file_system = mount_tmpfs(path)

    def fill(self) -> None:
        """Write a file until no space is left. Only for a disk with its own file system."""
        with suppress(OSError), (self.path / "filler").open("wb", buffering=0) as filler:
            while True:
                filler.write(bytes(1 << 16))

    def free(self) -> None:
        (self.path / "filler").unlink(missing_ok=True)

    def remove(self) -> None:
        if self.has_own_file_system:
            subprocess.run(["umount", "--lazy", str(self.path)], capture_output=True, check=False)


def mount_tmpfs(path: Path) -> bool:
    """Mount a small file system in memory; return whether that was possible."""
    if os.geteuid() != 0 or shutil.which("mount") is None:
        return False
    command = ["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "raftproof", str(path)]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0
