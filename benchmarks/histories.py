"""The CPU time of `raftproof judge history` and of Porcupine, on Porcupine's own test data. Needs Go.

    python -m benchmarks.histories

Each row is one call with all its files, start-up included; medians of three. Fails if the answers differ.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from adapters.toolchains import go_program

MODULE = Path(__file__).parent / "porcupine"

ROWS = {"all": "*/*", "registers": "jepsen/*", "c50-ok": "kv/c50-ok.txt", "c01-ok": "kv/c01-ok.txt"}


def measure(command: Sequence[str | Path]) -> tuple[list[str], float]:
    """Return the answers of a command, and its CPU seconds."""
    before = sum(os.times()[2:4])
    output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    return re.findall(r"(?m)^([A-Z]+): ", output), sum(os.times()[2:4]) - before


def main() -> None:
    if shutil.which("go") is None:
        sys.exit("this benchmark needs Go, which is not installed")
    programs = [str(go_program(MODULE, "porcupine"))], [sys.executable, "-m", "raftproof", "judge", "history"]
    where = ["go", "list", "-m", "-f", "{{.Dir}}/test_data", "github.com/anishathalye/porcupine"]
    data = Path(subprocess.check_output(where, cwd=MODULE, text=True).strip())
    print("| histories | files | Porcupine | raftproof |\n|---|--:|--:|--:|")
    for name, pattern in ROWS.items():
        files = sorted(path for path in data.glob(pattern) if path.stat().st_size)
        runs = [measure([*program, *files]) for program in programs * 3]
        if any(answers != runs[0][0] or len(answers) != len(files) for answers, _ in runs):
            sys.exit(f"{name}: the answers differ")
        theirs, ours = (median(seconds for _, seconds in runs[side::2]) for side in (0, 1))
        print(f"| {name} | {len(files)} | {theirs:.2f} s | {ours:.2f} s |", flush=True)


if __name__ == "__main__":
    main()
