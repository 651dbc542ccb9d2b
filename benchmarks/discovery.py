"""Measure how often `judge adapter` finds each bug of a case study, with one run for each seed.

With --baseline, only the findings that the library's baseline misses are counted.

    python -m benchmarks.discovery raft_rs [--seeds 5] [--effort 1] [--baseline]
"""

import argparse
from collections import Counter

from examples.libraries.catalogue import CASE_STUDIES, build, describe, library_names
from raftproof import judge_adapter


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("library", choices=[name for name in library_names() if describe(name).mode == "adapter"])
    parser.add_argument("--seeds", type=int, default=5, help="the number of runs")
    parser.add_argument("--first-seed", type=int, default=201, help="the baselines were written with smaller seeds")
    parser.add_argument("--effort", type=float, default=1)
    parser.add_argument("--baseline", action="store_true")
    options = parser.parse_args()

    command = [*build(options.library), *describe(options.library).options]
    baseline = CASE_STUDIES / options.library / "baseline.toml" if options.baseline else None
    runs: Counter[str] = Counter()
    for seed in range(options.first_seed, options.first_seed + options.seeds):
        judgement = judge_adapter(command, effort=options.effort, seed=seed, baseline=baseline)
        print(f"seed {seed}: {judgement.verdict}", flush=True)
        runs.update({", ".join([finding.requirement, *sorted(finding.main.guards)]) for finding in judgement.findings})
    for finding, count in runs.most_common():
        print(f"{count} of {options.seeds}  {finding}")


if __name__ == "__main__":
    main()
