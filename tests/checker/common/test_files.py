"""A file is replaced as a whole or not at all, and its links and permissions survive."""

import os
import resource
import stat
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from raftproof import UsageError
from raftproof.common.files import replacing, require_writable, write_file


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "baseline.toml"
    path.write_text("old")
    return path


@contextmanager
def file_size_limit(size):
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


def contents(directory):
    return {path.name: path.read_text() for path in directory.iterdir()}


@pytest.mark.parametrize("name", ["baseline.toml", "new.toml"])
@pytest.mark.parametrize("size", [100, 100_000], ids=["fails-when-flushed", "fails-when-written"])
def test_a_failed_write_changes_nothing(file, name, size):
    with pytest.raises(UsageError, match=f"cannot write .*{name}: File too large"), file_size_limit(10):
        write_file(file.with_name(name), "x" * size)
    assert contents(file.parent) == {file.name: "old"}


def test_an_interrupted_write_changes_nothing(file):
    def write_half():
        with replacing(file) as draft:
            draft.write(b"half")
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        write_half()
    assert contents(file.parent) == {file.name: "old"}


@pytest.mark.parametrize("mode", [0o600, 0o664, 0o755])
def test_a_file_keeps_its_mode(file, mode):
    file.chmod(mode)
    write_file(file, "new")
    assert (file.read_text(), stat.S_IMODE(file.stat().st_mode)) == ("new", mode)


def test_a_new_file_gets_the_usual_mode_and_may_have_the_longest_name(file):
    new = file.with_name("n" * 255)
    write_file(new, b"new")
    assert new.stat().st_mode == file.stat().st_mode


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_a_file_keeps_its_owner(file):
    os.chown(file, 1234, 5678)
    write_file(file, "new")
    assert (file.stat().st_uid, file.stat().st_gid) == (1234, 5678)


@pytest.mark.parametrize("name", ["baseline.toml", "missing.toml"])
def test_a_link_stays_a_link(file, name):
    link = file.with_name("link")
    link.symlink_to(name)
    write_file(link, "new")
    assert link.is_symlink()
    assert file.with_name(name).read_text() == "new"


@pytest.mark.parametrize("attempt", [require_writable, lambda path: write_file(path, "new")])
def test_a_directory_and_a_loop_of_links_are_refused(tmp_path, attempt):
    (tmp_path / "loop").symlink_to("loop")
    with pytest.raises(UsageError, match="Too many levels of symbolic links"):
        attempt(tmp_path / "loop")
    with pytest.raises(UsageError, match="Is a directory"):
        attempt(tmp_path)


@pytest.mark.parametrize("attempt", [require_writable, lambda path: write_file(path, "new")])
@pytest.mark.parametrize(
    ("file_mode", "directory_mode", "cause"),
    [(0o444, 0o777, "Permission denied"), (0o666, 0o555, "no permission to replace a file in")],
)
def test_write_protection_is_respected(attempt, file_mode, directory_mode, cause):
    user = os.geteuid()
    with TemporaryDirectory() as directory:  # other users cannot reach `tmp_path`
        file = Path(directory, "file")
        file.write_text("old")
        file.chmod(file_mode)
        file.parent.chmod(directory_mode)
        os.seteuid(user or 65534)  # modes do not apply to root
        try:
            with pytest.raises(UsageError, match=cause):
                attempt(file)
        finally:
            os.seteuid(user)
        assert contents(file.parent) == {"file": "old"}


def test_a_pipe_is_written_directly(tmp_path):
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    require_writable(pipe)
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        write_file(pipe, "new")
        assert reader.read() == b"new"
    assert pipe.is_fifo()


def test_a_redirected_descriptor_keeps_its_other_output(capfd):
    os.write(1, b"before ")
    write_file(Path("/dev/stdout"), "document")
    os.write(1, b" after")
    assert capfd.readouterr().out == "before document after"


def test_the_check_before_a_run_leaves_nothing_behind(file):
    require_writable(file, file.with_name("new"), file.parent / "a" / "b" / "new", "-", None)
    assert contents(file.parent) == {file.name: "old"}
