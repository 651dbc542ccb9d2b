"""BFS mode against the examples of Stateright's published crate: python -m benchmarks.stateright.

Both explore the same states on all cores, by turns. Times are those of whole processes, after compilation. Ours
include the start of Python and numba. Stateright looks once a second whether it is done, which rounds its times up.
"""

import re
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

from benchmarks.explore import ROOT, machine

VERSION = "0.31.0"
DIRECTORY = Path(f"~/.cache/raftproof/stateright-{VERSION}").expanduser()
RUNS = 3

MODELS = [
    ("Paxos, 3 clients", "paxos check 3", "paxos", "paxos(3)"),
    ("two-phase commit, 8 resources", "2pc check 8", "two_phase_commit", "two_phase_commit(8)"),
    ("ABD register, 3 servers, 1 client", "linearizable-register check 1", "abd", "abd(3, TWO_WRITERS[:1])"),
]
"""The name, Stateright's command, and our example with its system."""

PROGRAM = """
from examples.{module} import *
from raftproof import check
result = check({system}, PROPERTIES, mode="bfs", symmetry=False)
assert result.verdict == "holds"
print(f"unique={{result.states}}")
"""


def measure(command: list[str]) -> tuple[int, float]:
    """Return the states that a process reports, and its seconds."""
    start = time.monotonic()
    output = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    return int(re.findall(r"unique=(\d+)", output)[-1]), time.monotonic() - start


def main() -> None:
    if not shutil.which("cargo"):
        print("The comparison with Stateright is skipped: cargo (Rust) is not installed.")
        return
    examples = ["--example", "paxos", "--example", "2pc", "--example", "linearizable-register"]
    subprocess.run(
        ["cargo", "install", "-q", f"stateright@{VERSION}", "--locked", "--root", DIRECTORY, *examples], check=True
    )
    print("| model | states | Stateright | bfs mode | times as fast |\n| --- | --: | --: | --: | --: |")
    for name, command, module, system in MODELS:
        program, *arguments = command.split()
        ours = PROGRAM.format(module=module, system=system)
        commands = [str(DIRECTORY / "bin" / program), *arguments], [sys.executable, "-c", ours]
        runs = [[measure(each) for each in commands] for _ in range(RUNS)]
        counts = {states for run in runs for states, _ in run}
        assert len(counts) == 1, f"{name}: the numbers of states differ: {counts}"
        theirs, ours = (statistics.median(seconds for _, seconds in side) for side in zip(*runs, strict=True))
        print(f"| {name} | {counts.pop():,} | {theirs:.1f} s | {ours:.1f} s | {theirs / ours:.1f} |", flush=True)
    print(f"\nMedians of {RUNS}, with Stateright {VERSION}, on: {machine()}.")


if __name__ == "__main__":
    main()
