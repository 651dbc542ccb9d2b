"""BFS mode against TLC on MonoRaft, with three servers and two terms. Needs Java.

    python -m benchmarks.tlc TLA2TOOLS [--log 2] [--workers 2]

TLA2TOOLS is the class path of TLC, such as tla2tools.jar. TLC checks tests/support/models/MonoRaft.tla, which
monoraft.py in the same folder translates. The benchmark writes TLC's model file itself, so that both checkers get the
same bounds, invariants, symmetry and number of workers. Times are those of whole processes, after our kernels have been
compiled. Fails if the numbers of states differ.
"""

import argparse
import os
import re
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benchmarks.explore import ROOT, machine
from tests.support.models.monoraft import Server, monoraft

from raftproof import always, check


def election_safety(a: Server, b: Server) -> bool:
    return not (a.role == b.role == "L" and a.term == b.term)


def log_matching(a: Server, b: Server) -> bool:
    return all(a.log[:n] == b.log[:n] for n in range(min(len(a.log), len(b.log))) if a.log[n] == b.log[n])


def state_machine_safety(a: Server, b: Server) -> bool:
    committed = min(a.commit, b.commit)
    return a.log[:committed] == b.log[:committed]


def leader_completeness(a: Server, b: Server) -> bool:
    return a.role != "L" or a.term < b.term or (len(a.log) >= b.commit and a.log[: b.commit] == b.log[: b.commit])


INVARIANTS = [
    always("ElectionSafety", election_safety, "pair"),
    always("LogMatching", log_matching, "pair"),
    always("StateMachineSafety", state_machine_safety, "pair"),
    always("LeaderCompleteness", leader_completeness, "pair"),
    always("CommitInLog", lambda server: server.commit <= len(server.log)),
]
"""The invariants of MonoRaft.tla, under the same names."""

SPECIFICATION = Path(__file__).parents[1] / "tests/support/models/MonoRaft.tla"

TLC_MODEL = """SPECIFICATION Spec
CONSTANTS Server = {{s1, s2, s3}} Nil = Nil MaxTerm = 2 MaxLog = {log} Restarts = FALSE
INVARIANTS {invariants}
SYMMETRY Perms
CHECK_DEADLOCK FALSE
"""


class Measurement(NamedTuple):
    """The distinct states that a checker found, and the time of its process."""

    states: int
    wall_s: float
    cpu_s: float


def run_timed(command: Sequence[str | Path]) -> tuple[str, float, float]:
    """Return the output of a command, its wall-clock seconds and its CPU seconds. Exits if the command fails."""
    began = time.monotonic()
    before = sum(os.times()[2:4])
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stdout}\n{command[0]} exited with {done.returncode}")
    return done.stdout, time.monotonic() - began, sum(os.times()[2:4]) - before


def measure_tlc(class_path: str, log: int, workers: int) -> Measurement:
    class_path = os.pathsep.join(map(os.path.abspath, class_path.split(os.pathsep)))
    with TemporaryDirectory() as scratch:
        specification = Path(scratch, "MonoRaft.tla")
        specification.write_bytes(SPECIFICATION.read_bytes())
        model = TLC_MODEL.format(log=log, invariants=" ".join(invariant.name for invariant in INVARIANTS))
        specification.with_suffix(".cfg").write_text(model, encoding="utf-8")
        java = ["java", "-XX:+UseParallelGC", "-cp", class_path]  # TLC recommends this garbage collector
        options = ["-workers", str(workers), "-metadir", f"{scratch}/states"]
        output, *times = run_timed([*java, "tlc2.TLC", *options, specification])
    return Measurement(int(re.findall(r"(\d+) distinct states found", output)[-1]), *times)


def measure_bfs(log: int, workers: int) -> Measurement:
    program = f"from benchmarks.tlc import print_bfs_states; print_bfs_states({log}, {workers})"
    output, *times = run_timed([sys.executable, "-c", program])
    return Measurement(int(output), *times)


def print_bfs_states(log: int, workers: int) -> None:
    result = check(monoraft(3, 2, log), INVARIANTS, mode="bfs", symmetry=True, workers=workers)
    assert result.verdict == "holds", result.verdict
    print(result.states)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("class_path", metavar="TLA2TOOLS")
    parser.add_argument("--log", type=int, default=2, help="the greatest length of a log; 2 takes TLC minutes")
    parser.add_argument("--workers", type=int, default=2)
    options = parser.parse_args()
    measure_bfs(1, options.workers)  # compiles the kernels
    ours = measure_bfs(options.log, options.workers)
    theirs = measure_tlc(options.class_path, options.log, options.workers)
    print("| checker | states | wall-clock time | CPU time |\n|---|--:|--:|--:|")
    for name, run in {"TLC": theirs, "bfs mode": ours}.items():
        print(f"| {name} | {run.states:,} | {run.wall_s:.1f} s | {run.cpu_s:.1f} s |")
    print(f"| times as fast | | {theirs.wall_s / ours.wall_s:.1f} | {theirs.cpu_s / ours.cpu_s:.1f} |")
    print(f"\nOne run each, with {options.workers} workers, on: {machine()}.")
    if ours.states != theirs.states:
        sys.exit("the numbers of states differ")


if __name__ == "__main__":
    main()
