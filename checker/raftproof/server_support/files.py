"""Read, check and write the files and directories that the user names."""

from raftproof.common.files import (
    open_without_waiting,
    read_file,
    replacing,
    require_directory,
    require_writable,
    temporary_directory,
    write_file,
)

__all__ = [
    "open_without_waiting",
    "read_file",
    "replacing",
    "require_directory",
    "require_writable",
    "temporary_directory",
    "write_file",
]
