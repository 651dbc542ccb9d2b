"""The CPU time of the checks that people type first: python -m benchmarks.first_checks PART....

- `bounds`: each short command, with the bounds that it chooses and their estimated time.
- `mutants`: plain `check --rules` on harmful mutants, which gets `--within` CPU seconds for each. Some of them were
  used to tune the random runs, so expect a lower share for other bugs.
- `suite`: a complete `check --rules` on a harmless mutant. This takes about ten minutes.
"""

import argparse

from benchmarks.explore import machine
from benchmarks.terms import measure_check

from raftproof.checking.raft import Bounds
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.stages.default_bounds import estimate_seconds
from raftproof.checking.raft.stages.raft_check import new_check

SHORT_COMMANDS = (
    "--servers 3",
    "--servers 4",
    "--servers 5",
    "--terms 3",
    "--reads 1",
    "--changes 1",
    "--compactions 1",
    "--transfers 1",
    "--pre-vote",
)


def rules_option(mutant: str) -> str:
    """Return the option that passes a mutant as if it were a user's rules."""
    return f"--rules raftproof.checking.raft.mutants:{MUTANTS[mutant].variant.__name__}"


def measure_bounds(every: int) -> None:
    """Print a row for each short command."""
    print("| command | terms, writes, crashes | estimate | CPU seconds |\n|---|---|--:|--:|")
    for options in SHORT_COMMANDS[::every]:
        seconds, report = measure_check(options)
        bounds = Bounds.from_dict(report["bounds"])
        sizes = f"{bounds.terms}, {bounds.writes}, {'any' if report['by_epochs'] else bounds.crashes}"
        times = f"{estimate_seconds(new_check(bounds)):.0f} | {seconds:.0f}"
        print(f"| `{options}` | {sizes} | {times} |", flush=True)


def measure_mutants(within_s: float, every: int) -> None:
    """Print how soon the suite reports harmful mutants."""
    names = [name for name, mutant in MUTANTS.items() if mutant.violates][::every]
    in_time = 0
    for name in names:
        # The limit counts wall-clock time, so it leaves room for other load.
        options = f"{rules_option(name)} --max-seconds {2 * within_s:.0f}"
        seconds, report = measure_check(options, must_hold=False)
        in_time += report["verdict"] == "violated" and seconds <= within_s
        print(f"{name}: {report['verdict']} after {seconds:.0f} s", flush=True)
    print(f"{in_time} of {len(names)} mutants were reported within {within_s:.0f} s")


def main() -> None:
    """Run the chosen parts."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="+", choices=["bounds", "mutants", "suite"])
    parser.add_argument("--every", type=int, default=1, metavar="N", help="take only every Nth command or mutant")
    parser.add_argument("--within", type=float, default=49, metavar="SECONDS", help="the CPU time for each mutant")
    options = parser.parse_args()
    if "bounds" in options.parts:
        measure_bounds(options.every)
    if "mutants" in options.parts:
        measure_mutants(options.within, options.every)
    if "suite" in options.parts:
        seconds, _ = measure_check(rules_option("vote-only-once"))
        print(f"the complete suite takes {seconds:.0f} s")
    print(f"\n{machine()}")


if __name__ == "__main__":
    main()
