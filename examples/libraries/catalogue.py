"""The description of an adapter: the file adapter.toml in its directory. There is no other list of libraries."""

from pathlib import Path
from typing import Literal, assert_never

import msgspec

from examples.libraries import toolchains
from raftproof.common.errors import UsageError, unknown_name
from raftproof.kit.projects import KITS

CASE_STUDIES = Path(__file__).parent


class Description(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The fields of adapter.toml."""

    name: str
    """The name of the library, as its authors write it."""
    toolchain: Literal["c", "go", "rust", "java", "node", "python"]
    version: str = ""
    """For the list of libraries. The lock file of the toolchain decides which version is built."""
    mode: Literal["adapter", "threads"] = "adapter"
    """The subcommand of `raftproof judge`. With "threads", the judge builds the directory itself."""
    build: tuple[str, ...] = ()
    """More arguments for the compiler."""
    source: str = ""
    """For Go: the directory of another adapter, whose code is built with the versions in this directory's go.mod."""
    package: str = ""
    """For Go: the library's import path. The report then lists the library's code that never ran."""
    arguments: tuple[str, ...] = ()
    """Arguments that the program always needs."""
    options: tuple[str, ...] = ()
    """The options of the program in `python -m examples.libraries`, unless the user gives others."""


def library_names() -> list[str]:
    """Return the directories of the libraries, without the templates."""
    return sorted(path.parent.name for path in CASE_STUDIES.glob("*/adapter.toml"))


def directory_of(name: str) -> Path:
    """Return the directory of a library, such as "etcd_raft", or of a template, such as "templates/go"."""
    return (KITS if name.startswith("templates/") else CASE_STUDIES) / name


def describe(name: str) -> Description:
    """Read the description in a directory, such as "etcd_raft" or "templates/go". Raises UsageError."""
    path = directory_of(name) / "adapter.toml"
    if not path.is_file():
        raise unknown_name("library", name, library_names())
    try:
        return msgspec.toml.decode(path.read_bytes(), type=Description)
    except msgspec.DecodeError as error:
        raise UsageError(f"invalid {path}: {error}") from error


def build(name: str) -> list[str]:
    """Build the adapter in a directory; return the command that starts it, without options.

    Raises UsageError for an unknown name, and the errors of `examples.libraries.toolchains`.
    """
    description = describe(name)
    return [*build_program(directory_of(name), description), *description.arguments]


def build_program(directory: Path, description: Description) -> tuple[str, ...]:
    flags = description.build
    match description.toolchain:
        case "c":
            return (str(toolchains.c_program(directory, flags)),)
        case "go":
            flags += ("-cover", f"-coverpkg=.,{description.package}/...") if description.package else ()
            flags += (f"-modfile={directory / 'go.mod'}",) if description.source else ()
            source = CASE_STUDIES / description.source if description.source else directory
            return (str(toolchains.go_program(source, directory.name, command=("build", *flags))),)
        case "rust":
            return (str(toolchains.rust_program(directory, flags)),)
        case "java":
            return toolchains.java_command(directory, "Adapter", flags)
        case "node":
            return toolchains.node_command(directory / "adapter.js")
        case "python":
            return toolchains.python_command(directory / "adapter.py")
    assert_never(description.toolchain)
