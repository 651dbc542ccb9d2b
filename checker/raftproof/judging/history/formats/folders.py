"""Folders of test runs: one run of Jepsen, Maelstrom or etcd's robustness tests, or a tree of such runs."""

import os
import re
from pathlib import Path

from raftproof.common.errors import FormatError
from raftproof.common.wording import listed
from raftproof.judging.history.formats import etcd_robustness
from raftproof.judging.judgement import OpenCondition

HISTORY_FILES = {
    "history.edn": "edn",
    "history.jsonl": "json",
    "history.json": "jepsen-json",
    "history.txt": "text",
    "jepsen.log": "text",
}
"""The files that contain a run's history, with their usual formats. The most detailed file comes first."""

OTHER_RUN_FILES = ("test.jepsen", "test.fressian", "results.edn")
"""Other files that mark a folder as a test run, so that a run without a history is reported rather than skipped."""

HISTORY_LIKE_NAME = re.compile(r"(.*\.(edn|jsonl)|history.*\.(json|txt|log))(\.\d+)?(\.gz)?")
"""Matches the name of a file that may contain a history, although it is not in the usual place of a run's history."""

NO_HISTORY = "this folder contains no history: expected .edn files, history.txt or folders of runs; or name the files"


def history_files(run: Path) -> list[Path]:
    paths = (run / f"{name}{suffix}" for name in HISTORY_FILES for suffix in ("", ".gz"))
    return list(filter(os.path.isfile, paths))


def history_file(run: Path, format: str | None) -> Path:
    """Choose which history file to read from the folder of a test run, which may hold several formats.

    A file in `format` is preferred. Raises FormatError if the folder has no history file.
    """
    files = history_files(run)
    if not files:
        raise FormatError(str(run), 0, NO_HISTORY)
    return next((file for file in files if HISTORY_FILES[file.name.removesuffix(".gz")] == format), files[0])


def unread_files(run: Path) -> list[OpenCondition]:
    """Return a warning if a run's folder contains other history files, which the checker does not read."""
    own_files = [*history_files(run), *run.glob("results.*"), *run.glob("test.*")]
    unread = []
    for folder, subfolders, names in os.walk(run):
        if "independent" in subfolders:
            subfolders.remove("independent")  # Jepsen repeats the history of each independent key there
        # Deeper folders contain the files of the tested system, so only a name like that of a history counts there.
        paths = (Path(folder, name) for name in names if Path(folder) == run or name.startswith("history"))
        unread += [path for path in paths if HISTORY_LIKE_NAME.fullmatch(path.name) and path not in own_files]
    if not unread:
        return []
    files = listed(sorted(str(path.relative_to(run)) for path in unread))
    text = f"{files} in the run's folder {'was' if len(unread) == 1 else 'were'} not read"
    return [OpenCondition("unread-files", text, "if no operation of this history is recorded there")]


def is_run(folder: Path) -> bool:
    has_other_files = any(os.path.isfile(folder / name) for name in OTHER_RUN_FILES)
    return has_other_files or bool(history_files(folder)) or etcd_robustness.is_report(folder)


def find_runs(source: str) -> list[str]:
    """Find everything to check under the folder `source`: folders of test runs, and history files outside them.

    The paths are sorted. If `source` is not a folder, or contains neither, the result is `[source]`.
    """
    if source == "-" or not os.path.isdir(source):
        return [source]
    runs: list[str] = []
    loose_files: list[str] = []
    visited = set()
    # Links are followed last, so that a run appears under its own name instead of Jepsen's "latest" or "current".
    roots = [source]
    while roots:
        for folder, subfolders, names in os.walk(roots.pop(0), onerror=lambda error: runs.append(error.filename)):
            target = os.path.realpath(folder)
            if target in visited:
                subfolders.clear()
            elif is_run(Path(folder)):
                runs.append(folder)
                subfolders.clear()  # Jepsen repeats the history of each independent key in a subfolder
            else:
                loose_files += (os.path.join(folder, name) for name in names if HISTORY_LIKE_NAME.fullmatch(name))
            visited.add(target)
            roots += filter(os.path.islink, (os.path.join(folder, name) for name in sorted(subfolders)))
    return sorted(runs + loose_files) or [source]
