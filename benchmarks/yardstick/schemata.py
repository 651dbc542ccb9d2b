"""Build an adapter whose library contains all mutants behind switches, and draw a sample of the mutants.

The library and the adapter are only read. All rewritten code stays in a scratch folder.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
from collections.abc import Collection, Iterable, Sequence
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

import msgspec

from examples.libraries import toolchains
from raftproof.common.errors import UsageError

GO_TOOLS = Path(__file__).with_name("go")

GENERICS_VERSION = (1, 18)
"""The rewritten code calls generic functions, which a module for an older Go must not do."""


class Mutant(msgspec.Struct, frozen=True):
    """One change to the `code` at one place. `file` is relative to the library's folder."""

    id: int
    file: str
    line: int
    column: int
    last_line: int
    function: str
    change: str
    code: str

    def __str__(self) -> str:
        """Describe the mutant without its id, which depends on the selected files."""
        return f"{self.file}:{self.line}:{self.column} in {self.function}: {self.change}: {self.code}"


class Schemata(NamedTuple):
    """The command of an adapter, and the mutants that are compiled into its library."""

    adapter: tuple[str, ...]
    mutants: list[Mutant]

    def command(self, mutants: Iterable[Mutant] = ()) -> list[str]:
        """Return the command that starts the adapter with these mutants on."""
        return ["env", "MUTANTS=" + " ".join(str(mutant.id) for mutant in mutants), *self.adapter]


class SourceFile(msgspec.Struct):
    """A file for the program `mutate`, which writes the rewritten `source` to `target`."""

    name: str
    source: str
    target: str
    mutate: bool


def draw_sample(mutants: Iterable[Mutant], size: int, seed: int, excluded: Iterable[Mutant] = ()) -> list[Mutant]:
    """Return a random sample. It is the same on every machine, and is the start of any larger sample with its seed."""
    used = set(map(str, excluded))
    unused = [mutant for mutant in mutants if str(mutant) not in used]
    return sorted(unused, key=lambda mutant: hashlib.sha256(f"{seed} {mutant}".encode()).digest())[:size]


def build_schemata(
    library: Path, adapter: Path, scratch: Path, patterns: Sequence[str], tags: str = "", arguments: Sequence[str] = ()
) -> Schemata:
    """Build the adapter in the folder `adapter` against a mutated copy of the module in the folder `library`.

    Both folders may be the same. A file is mutated if the adapter uses it, and if its path within the library matches
    one of `patterns`. Raises UsageError, and the errors of `examples.libraries.toolchains`.
    """
    library, adapter, scratch = library.resolve(), adapter.resolve(), scratch.resolve()
    for folder in (library, adapter):
        if not (folder / "go.mod").is_file():
            raise UsageError(f"{folder} has no go.mod: expected the folder of a Go module")
    toolchains.require_tools(adapter, "go")
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(parents=True)
    if library != adapter:
        library = copy_library(library, scratch / "library")
    flags = [f"-modfile={write_module_file(library, adapter, scratch)}", "-mod=mod", f"-tags={tags}"]
    files = list_source_files(library, adapter, scratch, flags, patterns)
    overlay = scratch / "overlay.json"
    overlay.write_text(json.dumps({"Replace": {file.source: file.target for file in files}}))
    program = scratch / "adapter"
    build = ["build", *flags, f"-overlay={overlay}", "-buildvcs=false", "-o", str(program)]
    return Schemata((str(program), *arguments), compile_mutants(files, adapter, build))


def run_go(folder: Path, *arguments: str) -> str:
    """Return the output of the go command. Raises BuildError with all of its error output."""
    environment = os.environ | {"GOTOOLCHAIN": "local", "GOWORK": "off"}
    done = subprocess.run(["go", *arguments], cwd=folder, env=environment, capture_output=True)
    if done.returncode != 0:
        raise toolchains.BuildError(f"`go {arguments[0]}` failed in {folder}: {done.stderr.decode().strip()}")
    return done.stdout.decode()


def copy_library(library: Path, copy: Path) -> Path:
    """Copy a module, because Go refuses to overlay the files in its module cache."""
    shutil.copytree(library, copy, copy_function=shutil.copyfile, ignore=shutil.ignore_patterns(".git"))
    for folder, _, _ in os.walk(copy):
        os.chmod(folder, 0o755)  # the module cache is read-only
    version = json.loads(run_go(copy, "mod", "edit", "-json")).get("Go", "1.16")
    if tuple(map(int, re.findall(r"\d+", version))) < GENERICS_VERSION:
        run_go(copy, "mod", "edit", "-go={}.{}".format(*GENERICS_VERSION))
    return copy


def write_module_file(library: Path, adapter: Path, scratch: Path) -> Path:
    """Write a copy of the adapter's go.mod that uses the package `switches` and the library in this folder."""
    for name in ("go.mod", "go.sum"):
        if (adapter / name).exists():
            shutil.copyfile(adapter / name, scratch / name)
    edits = ["-require=raftproof/yardstick@v0.0.0", f"-replace=raftproof/yardstick={GO_TOOLS}"]
    if library != adapter:
        module = json.loads(run_go(library, "mod", "edit", "-json"))["Module"]["Path"]
        edits.append(f"-replace={module}={library}")
    run_go(scratch, "mod", "edit", *edits)
    return scratch / "go.mod"


def list_source_files(
    library: Path, adapter: Path, scratch: Path, flags: Sequence[str], patterns: Sequence[str]
) -> list[SourceFile]:
    """Return the compiled files of the library and the adapter. A mutant may also cause endless loops in the latter."""
    template = '{{if .Module}}{{range .GoFiles}}{{$.Module.Dir}}{{"\\t"}}{{$.Dir}}/{{.}}{{"\\n"}}{{end}}{{end}}'
    files = []
    for line in sorted(filter(None, run_go(adapter, "list", *flags, "-deps", "-f", template).splitlines())):
        module, source = map(Path, line.split("\t"))
        if module in (library, adapter):
            name = source.relative_to(module).as_posix()
            target = scratch / "rewritten" / ("library" if module == library else "adapter") / name
            target.parent.mkdir(parents=True, exist_ok=True)
            is_selected = module == library and any(fnmatch(name, pattern) for pattern in patterns)
            files.append(SourceFile(name, str(source), str(target), is_selected))
    for pattern in patterns:
        if not any(file.mutate and fnmatch(file.name, pattern) for file in files):
            raise UsageError(f"invalid --files {pattern!r}: it matches no file of the library that the adapter uses")
    return files


def compile_mutants(files: Sequence[SourceFile], adapter: Path, build: Sequence[str]) -> list[Mutant]:
    """Rewrite the files and build the program; return the mutants in it.

    `mutate` does not know types, so a few of its changes are invalid, for example those of a constant expression. The
    mutants on the lines that the compiler refuses are omitted.
    """
    mutate = toolchains.go_program(GO_TOOLS, "mutate", "./mutate")
    omitted: set[int] = set()
    while True:
        job = msgspec.json.encode({"files": files, "omitted": sorted(omitted)})
        listed = subprocess.run([mutate], input=job, capture_output=True)
        if listed.returncode != 0:
            raise toolchains.BuildError(f"cannot mutate the library: {listed.stderr.decode().strip()}")
        mutants = msgspec.json.decode(listed.stdout, type=list[Mutant])
        mutants = [mutant for mutant in mutants if mutant.id not in omitted]
        try:
            run_go(adapter, *build)
        except toolchains.BuildError as error:
            invalid = find_invalid_mutants(str(error), files, adapter, mutants)
            if not invalid:
                raise
            omitted |= invalid
        else:
            return mutants


def find_invalid_mutants(
    errors: str, files: Sequence[SourceFile], adapter: Path, mutants: Collection[Mutant]
) -> set[int]:
    """Return the ids of the mutants on the lines with compiler errors."""
    names = {Path(path): file.name for file in files if file.mutate for path in (file.source, file.target)}
    invalid = set()
    for path, line in re.findall(r"^(.+?\.go):(\d+):", errors, re.MULTILINE):
        name = names.get((adapter / path).resolve())
        covering = [
            mutant for mutant in mutants if mutant.file == name and mutant.line <= int(line) <= mutant.last_line
        ]
        starting = [mutant for mutant in covering if mutant.line == int(line)]
        invalid.update(mutant.id for mutant in starting or covering)
    return invalid
