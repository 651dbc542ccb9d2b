"""Run parts of `make thorough`, one after another, by default all. Their results are in build/thorough/NAME."""

import argparse
import json
import os
import random
import subprocess
import sys
import time
from datetime import datetime
from pathlib import Path

from tests.thorough.parts import CORE, MAX_MINUTES, PARTS, Part
from tests.thorough.record import find_clean_commit, read_passes, record_pass

ROOT = Path(__file__).parents[2]
RESULTS = Path("build/thorough")


def pytest_command(part: Part) -> list[str]:
    files = dict.fromkeys(f"tests/{path.partition('::')[0]}" for path in part.paths)
    processes = (os.cpu_count() or 1) + 1  # one more than there are cores: some tests wait for servers
    return [
        *(sys.executable, "-m", "pytest", "--dist=worksteal", f"--numprocesses={processes}"),
        *("-p", "tests.thorough.plugin", f"--part={part.name}", f"--results={RESULTS / part.name}"),
        # Each run tries other random cases. With the seed, a failed test tries the same ones again.
        f"--hypothesis-seed={random.randrange(2**32)}",
        *files,
    ]


def run(part: Part) -> tuple[bool, str]:
    """Return whether a part passes, and its line in the summary."""
    print(f"\n{part.name}: {part.description}", flush=True)
    commit = find_clean_commit(ROOT)
    start = time.monotonic()
    passed = subprocess.call(pytest_command(part), cwd=ROOT, env=os.environ | {"THOROUGH": "1"}) == 0
    minutes = (time.monotonic() - start) / 60
    outcome = record_if_complete(part, commit) if passed else f"FAILED: see {RESULTS / part.name}"
    line = f"{part.name:16} {minutes:5.1f} min  {outcome}"
    return passed, line + (f"; over {MAX_MINUTES} minutes, so split it" if minutes > MAX_MINUTES else "")


def record_if_complete(part: Part, commit_at_start: str | None) -> str:
    """Record a successful run if it shows that the whole part passes at one commit. Return the outcome in words."""
    skipped = RESULTS / part.name / "skipped.txt"
    if commit_at_start is None or find_clean_commit(ROOT) != commit_at_start:
        return "passed, but not recorded: the files did not match one commit throughout the run"
    if os.environ.get("PYTEST_ADDOPTS"):
        return "passed, but not recorded: PYTEST_ADDOPTS may have deselected tests"
    if (ROOT / skipped).exists():
        return f"passed, but not recorded: see {skipped}"
    record_pass(ROOT, part.name, commit_at_start)
    return "passed"


def find_oldest_part() -> Part:
    """Return the part that has gone longest without a pass. Parts that never passed come first."""
    times = dict.fromkeys(PARTS, 0.0)
    for name, last in read_passes(ROOT).items():
        times[name] = datetime.fromisoformat(last.time).timestamp()
    for name in PARTS:
        # A part that lacks a tool on this machine is never recorded, and would otherwise be chosen forever.
        skipped = ROOT / RESULTS / name / "skipped.txt"
        if skipped.exists() and not skipped.with_name("failures.txt").exists():
            times[name] = max(times[name], skipped.stat().st_mtime)
    return min(PARTS.values(), key=lambda part: times[part.name])


def find_parts(name: str) -> list[Part]:
    """Return the parts that a name on the command line stands for. An unknown name has none."""
    if name == "oldest":
        return [find_oldest_part()]
    if name == "core":
        return [part for part in PARTS.values() if part.subject in CORE]
    return [part for part in PARTS.values() if name in (part.name, part.subject)]


def print_list() -> None:
    passes = read_passes(ROOT)
    print(f"{'part':16} {'last pass':24} tests")
    for name, part in PARTS.items():
        last = passes.get(name)
        when = f"{last.time[:10]} {last.commit}" if last else "none recorded"
        print(f"{name:16} {when:24} {part.description}")
    print(f"\ncore stands for {', '.join(CORE)}; oldest is now {find_oldest_part().name}.")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.thorough", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="a part (proof-1), a subject (proof), core or oldest")
    parser.add_argument("--list", action="store_true", help="describe the parts")
    parser.add_argument("--json", action="store_true", help="print their names, for the matrix of a workflow")
    options = parser.parse_args()
    if options.list:
        print_list()
        return 0
    if options.json:
        print(json.dumps(list(PARTS)))
        return 0
    for name in options.names:
        if not find_parts(name):
            parser.error(f"unknown part {name!r}: `make thorough-list` has the names")
    chosen = dict.fromkeys(part for name in options.names or PARTS for part in find_parts(name))
    results = [run(part) for part in chosen]
    print("", *(line for _, line in results), sep="\n")
    return 0 if all(passed for passed, _ in results) else 1


if __name__ == "__main__":
    sys.exit(main())
