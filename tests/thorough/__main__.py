"""Run parts of `make thorough`, one after another, by default all. Their results are in build/thorough/NAME."""

import argparse
import json
import os
import random
import subprocess
import sys
import time
from pathlib import Path

from tests.thorough.parts import MAX_MINUTES, PARTS, SUBJECTS, Part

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
    start = time.monotonic()
    passed = subprocess.call(pytest_command(part), cwd=ROOT, env=os.environ | {"THOROUGH": "1"}) == 0
    minutes = (time.monotonic() - start) / 60
    line = f"{part.name:16} {minutes:5.1f} min  " + ("passed" if passed else f"FAILED: see {RESULTS / part.name}")
    return passed, line + (f"; over {MAX_MINUTES} minutes, so split it" if minutes > MAX_MINUTES else "")


def print_list() -> None:
    for each in SUBJECTS:
        names = each.subject if each.shards == 1 else f"{each.subject}-1 to -{each.shards}"
        print(f"{names:20} {each.description}")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.thorough", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="a part, such as suite-1; or suite, for all of these")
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
        if name not in PARTS and name not in (each.subject for each in SUBJECTS):
            parser.error(f"unknown part {name!r}: `make thorough-list` has the names")
    chosen = [part for part in PARTS.values() if not options.names or {part.name, part.subject} & {*options.names}]
    results = [run(part) for part in chosen]
    print("", *(line for _, line in results), sep="\n")
    return 0 if all(passed for passed, _ in results) else 1


if __name__ == "__main__":
    sys.exit(main())
