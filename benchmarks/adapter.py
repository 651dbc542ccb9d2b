"""Measure how many requests the judge sends to an adapter per CPU-second.

The judge drives the C template with its scripts and random runs, using one worker. The adapter's own time does not
count. During recoveries and shrinking, the judge checks only the properties. The second row shows the cost of comparing
those steps with the specification too.

    python -m benchmarks.adapter [--rounds 3]
"""

import argparse
import json
import subprocess
import sys
from statistics import median

from adapters.catalogue import build

COUNTING = """
import json, sys, time
from raftproof.adapter import judge_adapter
from raftproof.adapter.process import AdapterProcess
requests = 0
ask = AdapterProcess.ask
def counting(self, request):
    global requests
    requests += 1
    return ask(self, request)
AdapterProcess.ask = counting
started = time.process_time()
verdict = judge_adapter(sys.argv[1:], only=["scripts", "random"], effort=0.1, workers=1).verdict
print(json.dumps([verdict, requests / (time.process_time() - started)]))
"""

EXPLAINS_ALL = """
from raftproof.adapter import cluster
cluster.SafetyValidator = cluster.TraceValidator
"""


def rate(prelude: str, adapter: list[str]) -> float:
    """Return the requests per CPU-second, measured in a new process that first runs `prelude`."""
    done = subprocess.run([sys.executable, "-c", prelude + COUNTING, *adapter], stdout=subprocess.PIPE, check=True)
    verdict, requests_per_second = json.loads(done.stdout)
    assert verdict == "accept", verdict
    return float(requests_per_second)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="the judges take turns; the medians are printed")
    options = parser.parse_args()
    adapter = build("templates/c")
    preludes = {"default": "", "all steps explained": EXPLAINS_ALL}
    rounds = [{name: rate(prelude, adapter) for name, prelude in preludes.items()} for _ in range(options.rounds)]
    for name in preludes:
        print(f"{name:20} {median(rates[name] for rates in rounds):7,.0f} requests per CPU-second")


if __name__ == "__main__":
    main()
