"""The checks that people type first, against an earlier version: python -m benchmarks.first_checks CHECKOUT PART....

The *unit* is the CPU time of `raftproof check --servers 3` in the checkout, which should be at commit b4eff641.

- `bounds`: each short command, with the bounds that it chooses and their estimated time.
- `mutants`: plain `check --rules` on harmful mutants, which gets two units for each.
- `suite`: a complete `check --rules` on a harmless mutant, in both versions. This takes about twenty minutes.
"""

import argparse
from pathlib import Path

from benchmarks.explore import ROOT, machine
from benchmarks.terms import measure_check

from raftproof.checking.raft import Bounds
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.stages.default_bounds import estimate_seconds
from raftproof.checking.raft.stages.pipeline import new_check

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


def rules_option(mutant: str, checkout: Path = ROOT) -> str:
    """Return the option that passes a mutant as if it were a user's rules."""
    has_old_layout = (checkout / "checker/raftproof/raft/__init__.py").exists()
    package = "raftproof.raft" if has_old_layout else "raftproof.checking.raft"
    return f"--rules {package}.mutants:{MUTANTS[mutant].variant.__name__}"


def measure_bounds(unit_s: float, every: int) -> None:
    """Print a row for each short command."""
    print("| command | terms, writes, crashes | estimate | CPU seconds | units |\n|---|---|--:|--:|--:|")
    for options in SHORT_COMMANDS[::every]:
        seconds, report = measure_check(ROOT, options)
        bounds = Bounds.from_dict(report["bounds"])
        sizes = f"{bounds.terms}, {bounds.writes}, {'any' if report['by_epochs'] else bounds.crashes}"
        times = f"{estimate_seconds(new_check(bounds)):.0f} | {seconds:.0f} | {seconds / unit_s:.2f}"
        print(f"| `{options}` | {sizes} | {times} |", flush=True)


def measure_mutants(unit_s: float, every: int) -> None:
    """Print how soon the suite reports harmful mutants."""
    names = [name for name, mutant in MUTANTS.items() if mutant.violates][::every]
    in_time = 0
    for name in names:
        # The limit counts wall-clock time, so it leaves room for other load.
        options = f"{rules_option(name)} --max-seconds {4 * unit_s:.0f}"
        seconds, report = measure_check(ROOT, options, must_hold=False)
        in_time += report["verdict"] == "violated" and seconds <= 2 * unit_s
        print(f"{name}: {report['verdict']} after {seconds / unit_s:.2f} units", flush=True)
    print(f"{in_time} of {len(names)} mutants were reported within two units")


def main() -> None:
    """Run the chosen parts."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("parts", nargs="+", choices=["bounds", "mutants", "suite"])
    parser.add_argument("--every", type=int, default=1, metavar="N", help="take only every Nth command or mutant")
    parser.add_argument("--unit", type=float, metavar="SECONDS", help="use this unit instead of measuring it")
    options = parser.parse_args()
    unit_s = options.unit or measure_check(options.checkout, "--servers 3")[0]
    print(f"one unit is {unit_s:.1f} CPU seconds", flush=True)
    if "bounds" in options.parts:
        measure_bounds(unit_s, options.every)
    if "mutants" in options.parts:
        measure_mutants(unit_s, options.every)
    if "suite" in options.parts:
        now_s, _ = measure_check(ROOT, rules_option("vote-only-once"))
        before_s, _ = measure_check(options.checkout, rules_option("vote-only-once", options.checkout))
        print(f"the complete suite takes {now_s:.0f} s instead of {before_s:.0f} s, a ratio of {now_s / before_s:.2f}")
    print(f"\n{machine()}")


if __name__ == "__main__":
    main()
