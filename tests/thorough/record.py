"""The commit at which each part of `make thorough` last passed. The record is committed, so all clones share it."""

import json
import subprocess
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from tests.thorough.parts import PARTS

RECORD = "tests/thorough/passed.json"


class Pass(NamedTuple):
    """A run in which every test of a part passed."""

    commit: str
    time: str
    """When the run ended, in ISO 8601. Passes are ordered by time, because a rebase can discard the commit."""


def read_passes(root: Path) -> dict[str, Pass]:
    """Return the last pass of each part that has one."""
    saved = json.loads((root / RECORD).read_text(encoding="utf-8"))
    return {name: Pass(**fields) for name, fields in saved.items() if name in PARTS}


def record_pass(root: Path, name: str, commit: str) -> None:
    passes = read_passes(root)
    passes[name] = Pass(commit, datetime.now(UTC).isoformat(timespec="seconds"))
    saved = {part: last._asdict() for part, last in passes.items()}
    (root / RECORD).write_text(json.dumps(saved, indent=2, sort_keys=True) + "\n", encoding="utf-8")


def find_clean_commit(root: Path) -> str | None:
    """Return the current commit, or None if there is none or any file other than the record differs from it."""

    def git(*arguments: str) -> str:
        return subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=True).stdout.strip()

    try:
        changes = git("status", "--porcelain", "--untracked-files=normal", "--", ".", f":!{RECORD}")
        return None if changes else git("rev-parse", "--short=12", "HEAD")
    except (FileNotFoundError, subprocess.CalledProcessError):
        return None
