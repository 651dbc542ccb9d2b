"""Measure which statements of `raftserver.node` the runs of `raftserver torture --simulated` execute.

    python benchmarks/simulation_coverage.py [--seed 1] [--runs 40]

It prints the lines that never ran, and exits with 1 if the driver and the storage together stay below 95%, or if a run
finds a problem. Tracing makes the runs several times slower: the default takes about 20 minutes.
"""

import argparse
import io
import sys

from coverage import Coverage

TARGET_PACKAGES = ("driver", "storage")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first run")
    parser.add_argument("--runs", type=int, default=40)
    parser.add_argument("--target", type=float, default=95, metavar="PERCENT", help="the lowest coverage that passes")
    options = parser.parse_args()

    # Simulated threads are greenlets.
    coverage = Coverage(data_file=None, config_file=False, include="*/raftserver/node/*", concurrency="greenlet")
    has_problems = False
    with coverage.collect():
        # Imported only now, so that the definitions in the node's modules count as executed.
        from raftserver.torture.runs import TorturePlan
        from raftserver.torture.series import run_without_files

        for seed in range(options.seed, options.seed + options.runs):
            run = run_without_files(TorturePlan(seed))
            has_problems |= bool(run.violations)
            print(f"seed {seed}: {run.verdict}", file=sys.stderr)

    def percent_of(*packages: str) -> float:
        return coverage.report(include=[f"*/node/{package}/*" for package in packages], file=io.StringIO())

    coverage.report(show_missing=True)
    for package in TARGET_PACKAGES:
        print(f"node/{package}: {percent_of(package):.1f}%")
    together = percent_of(*TARGET_PACKAGES)
    print(f"together: {together:.1f}% (target: {options.target:g}%)")
    return int(has_problems or together < options.target)


if __name__ == "__main__":
    sys.exit(main())
