"""Compiled kernels: a machine compiles each of them once."""

import errno
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import Mock

import pytest

from raftproof.checking.engine.jit.cache import (
    ANNOUNCEMENT_WITHOUT_CACHE,
    cache_directory,
    claim_announcement,
    locked,
    read_cached,
    write_cached,
)

MODULE = """
import sys

from raftproof.checking.engine.jit.kernel import kernel

@kernel
def twice(number):
    return 2 * number

print(twice(21), "compiled" if "numba" in sys.modules else "loaded")
"""


def start(installation: Path, cache: Path, source: str = MODULE, **variables: str) -> subprocess.Popen[str]:
    installation.mkdir(exist_ok=True)
    file = installation / "module.py"
    file.write_text(source)
    environment = {"RAFTPROOF_CACHE": str(cache), "PYTHONPATH": ":".join(sys.path), **variables}
    return subprocess.Popen([sys.executable, file], env=environment, stdout=subprocess.PIPE, text=True)


@pytest.mark.slow
def test_installations_that_start_together_compile_a_kernel_once(tmp_path: Path) -> None:
    processes = [start(tmp_path / name, tmp_path / "cache") for name in ("one", "another", "third")]
    assert sorted(process.communicate()[0] for process in processes) == ["42 compiled\n", "42 loaded\n", "42 loaded\n"]


@pytest.mark.slow
def test_damaged_or_outdated_code_is_compiled_again(tmp_path: Path) -> None:
    cache = tmp_path / "cache"
    assert start(tmp_path, cache).communicate()[0] == "42 compiled\n"
    (stored,) = (file for file in cache.glob("*/twice-*") if file.suffix != ".lock")
    stored.write_bytes(stored.read_bytes()[:-100])
    assert start(tmp_path, cache).communicate()[0] == "42 compiled\n"
    assert start(tmp_path, cache, MODULE.replace("2 *", "3 *")).communicate()[0] == "63 compiled\n"


@pytest.mark.slow
def test_the_settings_of_numba_neither_break_the_compiler_nor_spoil_the_cache(tmp_path: Path) -> None:
    cache = tmp_path / "cache"
    assert start(tmp_path, cache, NUMBA_OPT="0").communicate()[0] == "42 compiled\n"
    assert start(tmp_path, cache, NUMBA_DISABLE_JIT="1").communicate()[0] == "42 compiled\n"
    assert start(tmp_path, cache).communicate()[0] == "42 loaded\n"


@pytest.fixture
def home(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    with TemporaryDirectory() as directory:  # other users cannot reach `tmp_path`
        os.chmod(directory, 0o755)
        monkeypatch.setenv("RAFTPROOF_CACHE", directory)
        cache_directory.cache_clear()
        yield Path(directory)
    cache_directory.cache_clear()


@contextmanager
def read_only(home: Path) -> Iterator[None]:
    for path in home.rglob("*"):
        path.chmod(0o555)
    user = os.geteuid()
    os.seteuid(user or 65534)  # modes do not apply to root
    try:
        yield
    finally:
        os.seteuid(user)


def test_a_read_only_cache_is_read(home: Path) -> None:
    claim_announcement()
    write_cached("kernel", b"code")
    with read_only(home), locked("kernel"):
        write_cached("kernel", b"other code")
        assert (read_cached("kernel"), claim_announcement()) == (b"code", None)


def test_an_empty_read_only_cache_does_not_promise_to_keep_the_code(home: Path) -> None:
    cache_directory()
    with read_only(home):
        assert claim_announcement() == ANNOUNCEMENT_WITHOUT_CACHE


def test_a_cache_may_be_deleted_while_it_is_in_use(home: Path) -> None:
    cache_directory().rmdir()
    with locked("kernel"):
        write_cached("kernel", b"code")
        assert read_cached("kernel") is None


def test_a_file_system_may_lack_locks(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fcntl.flock", Mock(side_effect=OSError(errno.ENOLCK, "No locks available")))
    with locked("kernel"):
        write_cached("kernel", b"code")
    assert read_cached("kernel") == b"code"
