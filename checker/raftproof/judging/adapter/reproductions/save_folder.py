"""Find the schedules that earlier runs saved in a folder. The judge replays them, so that no rare bug is forgotten."""

import re
from hashlib import sha256
from pathlib import Path

from raftproof.common.errors import UsageError
from raftproof.common.files import read_file
from raftproof.judging.adapter.reproductions.saved_schedules import SavedSchedule, read_schedule

SCHEDULE_NAME = re.compile(r"(?:finding-\d+[a-z]?|earlier-[0-9a-f]{8})-(?P<requirement>[a-z0-9-]+)\.json")


def saved_files(directory: Path) -> list[Path]:
    return sorted(path for path in directory.glob("*.json") if SCHEDULE_NAME.fullmatch(path.name) and path.is_file())


def read_earlier_findings(directory: Path) -> dict[Path, SavedSchedule]:
    """Read the findings in a folder, which need not exist. Raises UsageError or FormatError."""
    return {path: read_schedule(path) for path in saved_files(directory)}


def set_aside(path: Path) -> Path:
    """Rename a saved finding so that the next report cannot overwrite it. Return the new path, or raise UsageError."""
    name = SCHEDULE_NAME.fullmatch(path.name)
    assert name is not None
    try:
        return path.replace(
            path.with_name(f"earlier-{sha256(read_file(path)).hexdigest()[:8]}-{name['requirement']}.json")
        )
    except OSError as error:
        raise UsageError(f"cannot rename {path}: {error.strerror}") from error
