"""The default mode against each mode that a user can name, on all examples: python -m benchmarks.modes.

Times are those of the whole command `raftproof check FILE`, with the start of Python. The modes run by turns. Fails if
a mode that applies does not find that the example holds.
"""

import argparse
import json
import subprocess
import sys
import time
from pathlib import Path
from statistics import median

from benchmarks.explore import ROOT, machine

from raftproof.checking.engine import MODES
from raftproof.cli.exit_codes import USAGE_ERROR

MAX_SECONDS = 15
"""Some examples are too large for the exact modes, whose cells then stay empty."""

CHOICES = {"default": [], **{mode: ["--mode", mode] for mode in MODES if mode != "variables"}}


def command(example: Path, choice: str) -> list[str]:
    """Return the command that checks an example with one of the CHOICES."""
    return [sys.executable, "-m", "raftproof", "check", str(example), *CHOICES[choice]]


def applies(example: Path, choice: str) -> bool:
    """Return whether the choice is accepted, and finishes in time. The check that this runs also fills the caches."""
    limited = [*command(example, choice), "--max-seconds", str(MAX_SECONDS), "--json", "-"]
    done = subprocess.run(limited, capture_output=True, text=True, check=False)
    if done.returncode == USAGE_ERROR and choice != "default":  # the mode refuses this network or these properties
        return False
    if not done.stdout:
        sys.exit(done.stderr)
    return json.loads(done.stdout)["verdict"] != "inconclusive"


def measure(example: Path, choice: str) -> float:
    """Return the seconds of one check. Raises CalledProcessError unless the example holds."""
    start = time.monotonic()
    subprocess.run(command(example, choice), capture_output=True, check=True)
    return time.monotonic() - start


def row(example: Path, repeats: int) -> list[str]:
    """Return the median seconds of each choice, and the ratio of the default to the fastest."""
    applying = [name for name in CHOICES if applies(example, name)]
    runs = [{name: measure(example, name) for name in applying} for _ in range(repeats)]
    seconds = {name: median(run[name] for run in runs) for name in applying}
    cells = [f"{seconds[name]:.2f}" if name in seconds else "" for name in CHOICES]
    return [example.stem, *cells, f"{seconds['default'] / min(seconds.values()):.1f}"]


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--examples", default="*.py", metavar="GLOB", help="the files in examples/ to check")
    parser.add_argument("--runs", type=int, default=5)
    options = parser.parse_args()
    print(f"| example | {' | '.join(CHOICES)} | times the best |\n| --- |{' --: |' * (len(CHOICES) + 1)}")
    for example in sorted((ROOT / "examples").glob(options.examples)):
        if "\nSYSTEM = " in example.read_text(encoding="utf-8"):
            print(f"| {' | '.join(row(example, options.runs))} |", flush=True)
    print(f"\nSeconds, medians of {options.runs}, on: {machine()}.")


if __name__ == "__main__":
    main()
