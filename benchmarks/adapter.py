"""Requests to an adapter for each CPU-second of the judge, beside the judge of an earlier commit.

Both judges drive the same program, the template for C, with their scripts and random runs and one worker. The
adapter's own time does not count. The earlier judge compares every step with the specification. The present one does so
in its runs, and checks only the properties in recoveries and while it shrinks. So it is also measured with all steps
explained.

    python -m benchmarks.adapter [--commit f418f71c] [--rounds 3]
"""

import argparse
import json
import os
import subprocess
import sys
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from adapters.catalogue import build

ROOT = Path(__file__).parent.parent

COUNTING = """
import json, sys, time
requests = 0
ask = AdapterProcess.ask
def counting(self, request):
    global requests
    requests += 1
    return ask(self, request)
AdapterProcess.ask = counting
started = time.process_time()
verdict = judge(sys.argv[1:]).verdict
print(json.dumps([verdict, requests / (time.process_time() - started)]))
"""

EARLIER = """
from raftproof.conformance import judge_lockstep_suite
from raftproof.conformance.lockstep.adapter import AdapterProcess
judge = lambda command: judge_lockstep_suite(command, seed=1, effort=0.1, workers=1)
"""

PRESENT = """
from raftproof.adapter import judge_adapter
from raftproof.adapter.process import AdapterProcess
judge = lambda command: judge_adapter(command, only=["scripts", "random"], effort=0.1, workers=1)
"""

EXPLAINS_ALL = """
from raftproof.adapter import cluster
cluster.SafetyValidator = cluster.TraceValidator
"""


def rate(program: str, tree: Path, adapter: list[str]) -> float:
    """Return the requests for each CPU-second of a judge, with the packages of a source tree."""
    packages = os.pathsep.join(str(tree / top) for top in ("spec", "impl", "checker"))
    command = [sys.executable, "-c", program + COUNTING, *adapter]
    done = subprocess.run(command, env=os.environ | {"PYTHONPATH": packages}, stdout=subprocess.PIPE, check=True)
    verdict, requests_per_second = json.loads(done.stdout)
    assert verdict == "accept", verdict
    return float(requests_per_second)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commit", default="f418f71c", help="a commit with the package raftproof.conformance")
    parser.add_argument("--rounds", type=int, default=3, help="the judges take turns; the medians are printed")
    options = parser.parse_args()
    adapter = build("templates/c")
    with TemporaryDirectory() as directory:
        archive = subprocess.run(["git", "archive", options.commit], cwd=ROOT, stdout=subprocess.PIPE, check=True)
        subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
        judges = {
            options.commit: (EARLIER, Path(directory)),
            "now": (PRESENT, ROOT),
            "now, all steps explained": (PRESENT + EXPLAINS_ALL, ROOT),
        }
        rounds = [{name: rate(*judge, adapter) for name, judge in judges.items()} for _ in range(options.rounds)]
    medians = {name: median(each[name] for each in rounds) for name in judges}
    for name, value in medians.items():
        print(f"{name:26} {value:7,.0f} requests per CPU-second  {value / medians[options.commit]:4.1f} times")


if __name__ == "__main__":
    main()
