"""Every benchmark that a page names still runs, so that readers can repeat the figures. No speed is checked."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.support.toolchains import missing

SMALLEST_ARGUMENTS = {
    "adapter": ["etcd_raft --effort 0.002"],
    "cluster": ["--iterations 1 --clients 1 --puts 20 --fsync-ms 1", "--failover 1"],
    "commits": ["--turns 1"],
    "discovery": ["etcd_raft --seeds 1 --effort 0.002"],
    "explore": ["--smallest"],
    "first_checks": ["bounds --every 1000", "mutants --every 1000"],
    "growth": ["--smallest"],
    "histories": ["--smallest", "grid --smallest", "transactions --smallest", "etcd --smallest"],
    "large": ["--keys 125"],
    "large_machine": ["--megabytes 1"],
    "library": ["--seconds 1"],
    "links": ["thin-link --scale 0.02", "delay --scale 0.02", "slow-learner --scale 0.02"],
    "modes": ["--examples peterson.py --runs 1", "--examples paxos.py --size medium --runs 1"],
    "page": ["--help"],  # test_page.py runs it on another page
    "mutation": ["quorum --sample 1 --explorations 1"],
    "plain_loop": [""],
    "pytest_oracle": ["--smallest --seeds 1"],
    "recovery": ["2 '`--down 0`'"],
    "simulation_coverage": ["--runs 1 --target 0"],
    "spin": ["--sizes smallest --runs 1"],
    "stateright": ["--smallest --runs 1"],
    "terms": ["--bounds 3,2,0"],
    "textbook": ["vote-is-not-restored --seeds 1"],
    "tlc": ["{TLA2TOOLS} --log 1"],
    "yardstick": [
        "{template} {template} --out {out} --files raft.go --size 1 --recording-effort 0.002 --judge-effort 0"
    ],
}
"""The arguments of each part of a benchmark. Names in capitals are environment variables."""

PROGRAMS = {
    "go": {"adapter", "cluster", "discovery", "histories", "large", "links", "yardstick"},
    "cc": {"spin", "textbook"},
    "spin": {"spin"},
    "cargo": {"stateright"},
    "java": {"tlc"},
    "strace": {"cluster"},
}
"""The benchmarks that need each program."""


def named_benchmarks() -> list[str]:
    """Return the benchmarks that the pages name, as in `benchmarks.terms` or `benchmarks/yardstick/`."""
    pages = [*ROOT.glob("*.md"), *ROOT.glob("*/README.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")]
    text = "\n".join(page.read_text(encoding="utf-8") for page in pages)
    return sorted(set(re.findall(r"(?<!tests/)\bbenchmarks[./](\w+)\b(?!\.toml|\.md)", text)))


def test_each_named_benchmark_has_a_smallest_size() -> None:
    assert set(named_benchmarks()) - SMALLEST_ARGUMENTS.keys() == set()


@pytest.mark.slow
@pytest.mark.external
@pytest.mark.parametrize(
    ("name", "arguments"),
    [(name, arguments) for name in named_benchmarks() for arguments in SMALLEST_ARGUMENTS.get(name, [])],
)
def test_a_named_benchmark_runs_in_its_smallest_size(name: str, arguments: str, tmp_path: Path) -> None:
    for program, benchmarks in PROGRAMS.items():
        if name in benchmarks and shutil.which(program) is None:
            missing(f"{program} is not installed")
    for variable in re.findall(r"\{([A-Z0-9_]+)\}", arguments):
        if variable not in os.environ:
            missing(f"{variable} is not set: see benchmarks/{name}.py")
    if name == "mutation" and find_spec("mutmut") is None:
        missing("the extra `mutation` is not installed")
    values = {**os.environ, "template": ROOT / "checker/raftproof/kit/templates/go", "out": tmp_path}
    words = [word.format_map(values) for word in shlex.split(arguments)]
    subprocess.run([sys.executable, "-m", f"benchmarks.{name}", *words], cwd=ROOT, check=True)
