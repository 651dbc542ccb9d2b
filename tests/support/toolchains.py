"""Programs in Go, Rust, Java, JavaScript and Python that tests need, built from pinned versions into build/.

A test is skipped where the toolchain is missing or the download fails. It fails if the build does.
"""

import fcntl
import os
import shutil
import subprocess
import sys
import zlib
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import pytest

from tests.conftest import ROOT

BUILD = ROOT / "build" / "programs"

MAX_BUILD_S = 3600


def build(folder: Path, download: Sequence[str], make: Sequence[str] = ()) -> None:
    """Run the two commands of a build in a folder. Tests that run in parallel wait for each other."""
    if shutil.which(download[0]) is None:
        pytest.skip(f"{download[0]} is not installed")
    BUILD.mkdir(parents=True, exist_ok=True)
    environment = os.environ | {"GOTOOLCHAIN": "local", "CARGO_TARGET_DIR": str(BUILD / "cargo")}
    with (BUILD / f"{folder.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for command in filter(None, (download, make)):
            done = subprocess.run(
                command, cwd=folder, env=environment, capture_output=True, text=True, timeout=MAX_BUILD_S, check=False
            )
            output = (done.stderr or done.stdout).strip()
            if done.returncode and command is download:
                pytest.skip(f"cannot download the dependencies of {folder.name}: {output[-500:]}")
            assert done.returncode == 0, output


@cache
def go_program(folder: Path, name: str, package: str = ".", command: tuple[str, ...] = ("build",)) -> Path:
    """Return the program of a package of the Go module in a folder."""
    with_tests = ["-test"] if command[0] == "test" else []
    build(folder, ["go", "list", "-deps", *with_tests, package], ["go", *command, "-o", str(BUILD / name), package])
    return BUILD / name


@cache
def rust_program(folder: Path, name: str) -> Path:
    build(folder, ["cargo", "fetch", "--locked", "--quiet"], ["cargo", "build", "--locked", "--quiet"])
    return BUILD / "cargo" / "debug" / name


@cache
def java_command(folder: Path, main_class: str, *shared: Path) -> tuple[str, ...]:
    """Return the command that runs the Java files in a folder, and shared ones, with its pom.xml's dependencies."""
    into = BUILD / folder.name
    download = ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", f"-DoutputDirectory={into}"]
    sources = map(str, (*folder.glob("*.java"), *shared))
    build(folder, download, ["javac", "-cp", f"{into}/*", "-d", str(into), *sources])
    return "java", "-cp", f"{into}:{into}/*", main_class


def folder_for(pins: Path) -> Path:
    """Return the folder for the packages that a file pins. Other versions get another folder."""
    into = BUILD / f"{pins.parent.name}-{zlib.crc32(pins.read_bytes()):08x}"
    into.mkdir(parents=True, exist_ok=True)
    return into


@cache
def node_command(script: Path) -> tuple[str, ...]:
    """Return the command that runs a script with the packages of the package-lock.json beside it."""
    into = folder_for(script.with_name("package-lock.json"))
    for name in ("package.json", "package-lock.json"):
        shutil.copyfile(script.with_name(name), copy := into / f"{name}.{os.getpid()}")
        copy.replace(into / name)  # atomic: another test may be installing
    build(into, ["npm", "install", "--no-save", "--ignore-scripts", "--no-audit", "--no-fund"])
    return "env", f"NODE_PATH={into / 'node_modules'}", "node", str(script)


@cache
def python_command(script: Path) -> tuple[str, ...]:
    """Return the command that runs a script with the packages of the requirements.txt beside it."""
    into = folder_for(pins := script.with_name("requirements.txt"))
    build(into, [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", ".", "-r", str(pins)])
    return "env", f"PYTHONPATH={into}", sys.executable, str(script)


def etcd() -> Path:
    return go_program(ROOT / "tests/system/differential/etcd", "etcd", "go.etcd.io/etcd/server/v3")


def etcdctl() -> Path:
    return go_program(ROOT / "tests/system/differential/etcd", "etcdctl", "go.etcd.io/etcd/etcdctl/v3")
