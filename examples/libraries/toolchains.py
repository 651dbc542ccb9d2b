"""Build a program in C, Go, Rust, Java, JavaScript or Python from pinned dependencies, into build/programs.

A build first downloads and then compiles. A missing tool or a failed download raises UnavailableError, which is the
machine's fault. A failed compilation raises BuildError, which means that our sources are wrong.

The functions are cached, because tests ask for the same program many times. The tests and benchmarks also use them for
programs that are not adapters, such as etcd.
"""

import fcntl
import os
import shlex
import shutil
import subprocess
import tomllib
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from raftproof.common.errors import RaftproofError
from raftproof.common.safe_imports import interpreter_command
from raftproof.kit.projects import KITS

ROOT = Path(__file__).parents[2]

BUILD = ROOT / "build" / "programs"

C_KIT = KITS / "c"

BUILD_TIMEOUT_S = 3600

SHOWN_OUTPUT_CHARACTERS = 2000

JVM_OPTIONS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
"""These programs run for seconds: the optimizing compiler and a parallel collector would only cost time."""


class UnavailableError(RaftproofError):
    """Raised when a tool is not installed, or a download fails."""


class BuildError(RaftproofError):
    """Raised when a program does not compile."""


@cache
def c_program(directory: Path, flags: tuple[str, ...] = ()) -> Path:
    """Compile a directory's C and C++ files together with the kit, and return the executable."""
    cpp_files = [*files_in(directory, "*.cc"), *files_in(directory, "*.cpp")]
    require_tools(directory, "cc", *(["c++"] if cpp_files else []))
    program = BUILD / directory.name
    c_files = files_in(directory, "*.c")
    kit = sorted(map(str, C_KIT.glob("*.c")))
    if cpp_files:  # the kit is also valid C++, but the C files of a library may not be
        compiler = ["c++", "-x", "c", *c_files, "-x", "c++", *cpp_files, *kit, "-x", "none"]
    else:
        compiler = ["cc", *c_files, *kit]
    with locked(directory), staged(BUILD) as output:
        compile_in(directory, [*compiler, "-O1", "-I", str(C_KIT), "-o", str(output / program.name), *flags])
    return program


@cache
def go_program(directory: Path, name: str, package: str = ".", command: tuple[str, ...] = ("build",)) -> Path:
    """Build one package of a Go module, and return the executable. `command` holds the arguments for `go`."""
    require_tools(directory, "go")
    program = BUILD / name
    list_flags = ("-test",) if command[0] == "test" else command[1:]  # tags and -modfile select the dependencies
    with locked(directory):
        download_in(directory, ["go", "list", "-deps", *list_flags, package])
        compile_in(directory, ["go", *command, "-o", str(program), package])
    return program


@cache
def rust_program(directory: Path, flags: tuple[str, ...] = ()) -> Path:
    """Build the Cargo package in a directory, and return the executable."""
    require_tools(directory, "cargo")
    with locked(directory):
        download_in(directory, ["cargo", "fetch", "--locked", "--quiet"])
        compile_in(directory, ["cargo", "build", "--locked", "--quiet", *flags])
    manifest = tomllib.loads((directory / "Cargo.toml").read_text(encoding="utf-8"))
    return BUILD / "cargo" / "debug" / str(manifest["package"]["name"])


@cache
def java_command(directory: Path, main_class: str, flags: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Return the command that runs the Java files in a directory, with the dependencies of its pom.xml."""
    require_tools(directory, "java", "javac", "mvn")
    pom = directory / "pom.xml"
    maven = ["mvn", "--quiet", "--batch-mode", "--file", str(pom), "dependency:copy-dependencies"]
    with locked(directory):
        jars = packages_directory(pom)
        download_once(jars, [*maven, f"-DoutputDirectory={jars}"])
        sources = files_in(directory, "*.java")
        with staged(jars) as output:
            compile_in(directory, ["javac", "-cp", f"{jars}/*", "-d", str(output), *flags, *sources])
    return "java", *JVM_OPTIONS, "-cp", f"{jars}:{jars}/*", main_class


@cache
def node_command(script: Path) -> tuple[str, ...]:
    """Return the command that runs a script with the packages of the package-lock.json beside it."""
    require_tools(script.parent, "node", "npm")
    with locked(script.parent):
        packages = packages_directory(script.with_name("package-lock.json"))
        for name in ("package.json", "package-lock.json"):
            shutil.copyfile(script.with_name(name), packages / name)
        download_once(packages, ["npm", "install", "--no-save", "--ignore-scripts", "--no-audit", "--no-fund"])
    return "env", f"NODE_PATH={packages / 'node_modules'}", "node", str(script)


@cache
def python_command(script: Path, requirements: str = "requirements.txt") -> tuple[str, ...]:
    """Return the command that runs a script with the kit, and the packages of a requirements file beside it."""
    pins = script.with_name(requirements)
    pip = interpreter_command("-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps")
    with locked(script.parent):
        packages = packages_directory(pins)
        download_once(packages, [*pip, "--target", ".", "--requirement", str(pins)])
    return "env", f"PYTHONPATH={script.parent}:{packages}:{ROOT / 'checker'}", *interpreter_command(str(script))


def require_tools(directory: Path, *tools: str) -> None:
    for tool in tools:
        if shutil.which(tool) is None:
            raise UnavailableError(f"cannot build {directory.name}: {tool} is not installed, or not in PATH")


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Let only one process at a time build a directory: tests run in parallel."""
    BUILD.mkdir(parents=True, exist_ok=True)
    with (BUILD / f"{directory.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextmanager
def staged(destination: Path) -> Iterator[Path]:
    """Yield a directory for a compiler's output, and afterwards move its files into `destination`.

    Another process may be running the previous build, and must never see a half-written file.
    """
    with TemporaryDirectory(dir=BUILD) as name:
        yield Path(name)
        for file in list(filter(Path.is_file, Path(name).rglob("*"))):
            target = destination / file.relative_to(name)
            target.parent.mkdir(parents=True, exist_ok=True)
            file.replace(target)


def files_in(directory: Path, pattern: str) -> list[str]:
    return sorted(path.name for path in directory.glob(pattern))


def packages_directory(pins: Path) -> Path:
    """Return where to download the packages that a file pins. New pins get a new directory, without stale packages."""
    directory = BUILD / f"{pins.parent.name}-{zlib.crc32(pins.read_bytes()):08x}"
    directory.mkdir(exist_ok=True)
    return directory


def download_once(packages: Path, command: Sequence[str]) -> None:
    """Fill a directory of packages, unless an earlier download has finished. Later builds then need no network."""
    finished = packages / ".downloaded"
    if not finished.exists():
        download_in(packages, command)
        finished.touch()


def download_in(directory: Path, command: Sequence[str]) -> None:
    failure = failure_of(command, directory)
    if failure:
        raise UnavailableError(f"cannot download the dependencies of {directory.name}: {failure}")


def compile_in(directory: Path, command: Sequence[str]) -> None:
    failure = failure_of(command, directory)
    if failure:
        raise BuildError(f"cannot compile {directory.name}: {failure}")


def failure_of(command: Sequence[str], directory: Path) -> str | None:
    """Run a command in a directory. If it fails, return the command and the end of its output."""
    # Go must not download another compiler. All Rust packages share the compiled dependencies.
    environment = os.environ | {"GOTOOLCHAIN": "local", "CARGO_TARGET_DIR": str(BUILD / "cargo")}
    try:
        done = subprocess.run(
            command,
            cwd=directory,
            env=environment,
            capture_output=True,
            text=True,
            timeout=BUILD_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return f"`{shlex.join(command)}` did not finish within {BUILD_TIMEOUT_S} s"
    if done.returncode == 0:
        return None
    output = (done.stdout + done.stderr).strip()
    return f"`{shlex.join(command)}` failed:\n{output[-SHOWN_OUTPUT_CHARACTERS:]}"
