"""The library works without the names that macOS lacks. They are hidden in a child process: this is no test on a Mac.

`make lint` also checks each name against the standard library's types for macOS.
"""

import errno
import fcntl
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftserver.node.storage.files import SystemCalls
from tests.server.system.library.programs import PATIENT, answer, starting
from tests.server.system.library.test_sqlite import PROGRAM

AS_ON_MACOS = """
import errno, fcntl, os, select, socket, sys
ONLY_ON_LINUX = {
    os: "fdatasync posix_fallocate posix_fadvise pipe2 sched_getaffinity O_DIRECT O_NOATIME O_TMPFILE O_PATH eventfd",
    select: "epoll",
    socket: "TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_QUICKACK TCP_CORK SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED",
}
for module, names in ONLY_ON_LINUX.items():
    for name in names.split():
        vars(module).pop(name, None)

if not hasattr(fcntl, "F_FULLFSYNC"):
    def full_sync(descriptor, command, sync=os.fsync):
        assert command == fcntl.F_FULLFSYNC
        open("full syncs", "a").write(".")
        sync(descriptor)

    fcntl.F_FULLFSYNC = 51
    fcntl.fcntl = full_sync
    os.fsync = None
"""


@pytest.mark.slow
def test_a_cluster_writes_with_full_syncs_alone(tmp_path: Path) -> None:
    with starting(PROGRAM, tmp_path, AS_ON_MACOS + PATIENT) as start:
        a, b = map(start, "ab")
        assert answer(a, "create table t as select 7") == "[]"
        assert answer(b, "select * from t") == "[(7,)]"
    assert hasattr(fcntl, "F_FULLFSYNC") or (tmp_path / "full syncs").exists()


def test_only_a_file_system_without_full_syncs_gets_a_plain_one(monkeypatch: pytest.MonkeyPatch) -> None:
    plain = Mock()
    monkeypatch.setattr(os, "fsync", plain)
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", Mock(side_effect=[OSError(errno.EIO, "lost"), OSError(errno.ENOTSUP, "none")]))
    with pytest.raises(OSError, match="lost"):
        SystemCalls().fdatasync(7)
    SystemCalls().fdatasync(7)
    plain.assert_called_once_with(7)
