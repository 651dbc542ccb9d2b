"""Programs in other languages that tests need. `examples.libraries.toolchains` builds them.

A test fails if a program does not compile. `missing` decides what happens without a toolchain or a download.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NoReturn

import pytest

from examples.libraries import catalogue, toolchains
from raftproof.judging.threads.goruntime.toolchain import Toolchain, ToolchainError, find_toolchain
from tests.conftest import ROOT


def missing(reason: str) -> NoReturn:
    """End a test that needs something that this machine does not have."""
    pytest.skip(reason)


@contextmanager
def building() -> Iterator[None]:
    """Report an unavailable toolchain or download through `missing`."""
    try:
        yield
    except toolchains.UnavailableError as error:
        missing(str(error))


def supported_go() -> Toolchain:
    """Return a Go that the deterministic runtime supports."""
    try:
        return find_toolchain()
    except ToolchainError as error:
        missing(str(error))


def adapter(name: str, *options: str) -> list[str]:
    """Return the command of the adapter in a directory of examples/libraries/, with exactly these options."""
    with building():
        return [*catalogue.build(name), *options]


def go_program(directory: Path, name: str, package: str = ".", command: tuple[str, ...] = ("build",)) -> Path:
    with building():
        return toolchains.go_program(directory, name, package, command)


def java_command(directory: Path, main_class: str) -> tuple[str, ...]:
    with building():
        return toolchains.java_command(directory, main_class)


def etcd() -> Path:
    return go_program(ROOT / "tests/system/differential/etcd", "etcd", "go.etcd.io/etcd/server/v3")


def etcdctl() -> Path:
    return go_program(ROOT / "tests/system/differential/etcd", "etcdctl", "go.etcd.io/etcd/etcdctl/v3")
