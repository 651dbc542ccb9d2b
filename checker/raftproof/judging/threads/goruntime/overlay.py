"""Build a Go program with the deterministic runtime, without writing to its folder or to the Go installation."""

import hashlib
import json
import os
import re
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from raftproof.common.errors import RaftproofError
from raftproof.common.files import cache_home
from raftproof.judging.threads.goruntime.patches import patched_files
from raftproof.judging.threads.goruntime.toolchain import Toolchain

SOURCES = Path(__file__).parent / "go"

MAX_SHOWN_ERRORS = 10


class BuildError(RaftproofError):
    """The program does not compile, or a module cannot be downloaded."""


class Overlay:
    """A set of replacement files, which lets us build with patched Go sources without changing the disk.

    A new overlay contains the deterministic runtime. Creating one raises ToolchainError if a patch does not apply.
    """

    def __init__(self, toolchain: Toolchain) -> None:
        self._root = usable_root(toolchain)
        self._texts: dict[Path, str | None] = {}
        for file, text in patched_files(toolchain).items():
            self.replace(self._root / "src" / file, text)
        for source in (SOURCES / "runtime").glob("*.go.txt"):
            text = source.read_text(encoding="utf-8")
            package = re.match(r"// This file is added to the package (\S+)\.", text)
            assert package
            self.replace(self._root / "src" / package[1] / "raftproof.go", text)
        self.add_package(SOURCES / "deterministic")

    def replace(self, path: Path, text: str | None) -> None:
        """Make the `go` command see `text` as the content of `path`. If `text` is None, hide the file."""
        self._texts[path] = text

    def add_package(self, directory: Path) -> None:
        """Make the Go package in `directory` importable as "raftproof/NAME".

        The package is added to the standard library, so the user's go.mod need not change.
        """
        for source in directory.glob("*.go"):
            self.replace(
                self._root / "src/raftproof" / directory.name / source.name, source.read_text(encoding="utf-8")
            )

    def go(self, folder: Path, command: str, *arguments: str, environment: Mapping[str, str] | None = None) -> str:
        """Run a command, such as `go build`, in a folder. Return its output. Raises BuildError."""
        settings = {"GOROOT": str(self._root), "GOTOOLCHAIN": "local", "GOFLAGS": "-buildvcs=false", "CGO_ENABLED": "0"}
        with tempfile.TemporaryDirectory(prefix="raftproof-overlay-") as directory:
            done = subprocess.run(
                [self._root / "bin/go", command, "-overlay", self._write(Path(directory)), *arguments],
                cwd=folder,
                env={**os.environ, **settings, "PWD": str(folder), "GOTMPDIR": directory, **(environment or {})},
                capture_output=True,
                text=True,
                errors="replace",
                check=False,
            )
        if done.returncode:
            errors = [
                line for line in done.stderr.splitlines() if not line.startswith(("#", "FAIL", "go: downloading"))
            ]
            raise BuildError("\n  ".join([f"{folder} does not build:", *errors[:MAX_SHOWN_ERRORS]]))
        return done.stdout

    def _write(self, directory: Path) -> Path:
        replacements = {}
        for number, (path, text) in enumerate(self._texts.items()):
            file = directory / f"{number}-{path.name}"
            replacements[str(path)] = "" if text is None else str(file)
            file.write_text(text or "", encoding="utf-8", errors="surrogateescape")
        description = directory / "overlay.json"
        description.write_text(json.dumps({"Replace": replacements}), encoding="utf-8")
        return description


def usable_root(toolchain: Toolchain) -> Path:
    """Return a path to GOROOT under which Go accepts overlays.

    Go forbids overlays in its module cache, which is where GOTOOLCHAIN puts downloaded releases. For such a release,
    the result is a symbolic link from our own cache.
    """
    if not toolchain.root.name.startswith("toolchain@"):
        return toolchain.root
    home = cache_home()
    if home is None:
        raise BuildError("this user has no home directory: set RAFTPROOF_CACHE to a writable directory")
    link = home / "go" / hashlib.sha256(bytes(toolchain.root)).hexdigest()[:16]
    try:
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(toolchain.root)
    except FileExistsError:
        pass
    except OSError as error:
        raise BuildError(f"cannot create {link}: {error.strerror}; set RAFTPROOF_CACHE to another directory") from error
    return link
