"""Small runs of every command that gives a verdict. `{out}` stands for a temporary directory."""

import asyncio
import shlex
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from raftimpl.core.types import Entry, Persist
from raftproof.cli.main import main
from tests.checker.judging.threads.lab.bugs import BUGS, lab_with
from tests.server.node.storage.directories import opened


class Run(NamedTuple):
    name: str
    exit_code: int
    command: str
    write_input: Callable[[Path], None] | None = None


def write_counterexample(out: Path) -> None:
    assert main(["mutants", "half-rounded-down", "--workers", "1", "--save", str(out)]) == 0


BROKEN_RULES = """
from raftimpl.core.raft import Raft

class Broken(Raft):
    def start(self, server, disk=None):
        raise ValueError
"""


def write_broken_rules(out: Path) -> None:
    """Write rules that fail the first theorem of liveness. With a mutant, the traced proof takes minutes."""
    (out / "rules.py").write_text(BROKEN_RULES)


def write_faulty_lab(out: Path) -> None:
    lab_with(out, BUGS["always-truncate"].changes)


def write_data_directory(out: Path) -> None:
    with closing(opened(out / "data")) as directory:
        directory.append(Persist(1, None, 1, (Entry(1),)))
        asyncio.run(directory.sync())


def reference_adapter(*options: str) -> str:
    return shlex.quote(shlex.join([sys.executable, "-m", "raftproof.judging.adapter.reference", *options]))


CORRECT = reference_adapter()
FAULTY = reference_adapter("--mutant", "half-rounded-down")
MUTANT = "--mutant half-rounded-down"
TINY = "--servers 2 --terms 1 --writes 0 --crashes 0"
JSON = "--json {out}/report.json"
SAVE = JSON + " --save {out}/found"
JUNIT = "--junit {out}/junit.xml"
ALONE = "--workers 1"
HISTORIES = "tests/data/histories"
TRACES = "tests/data/traces"
INVENTORY = "--servers examples/inventory/members.json --zones examples/inventory/nodes.json"

# The keys are headings of the page.
RUNS = {
    "HOLDS": (
        Run("check-holds", 0, f"check --servers 2 --terms 2 --writes 1 {ALONE} --verbose"),
        Run("check-violated", 1, f"check {TINY} {MUTANT} {ALONE} {SAVE}"),
        Run("check-levels", 1, f"check --servers 3 {MUTANT} {ALONE}"),
        Run("check-limit", 3, f"check --servers 3 --max-states 2 {ALONE}"),
        Run("check-vacuous", 4, f"check {TINY} --mutant commit-old-terms {ALONE}"),
        Run("check-cases", 0, f"check {TINY} --cases 2 --workers 2 --checkpoint {{out}}/cases"),
        Run("check-graph", 0, f"check {TINY} {ALONE} --graph {{out}}/states.dot"),
        Run("check-recovery", 0, f"check {TINY} --property Recovery {ALONE}"),
        Run("suite", 0, "check --exploration one-server --workers 2 --verbose"),
        Run("suite-violated", 1, f"check --exploration elections {MUTANT} {ALONE}"),
        Run("model", 0, f"check examples/peterson.py {ALONE}"),
        Run("model-violated", 1, f"check examples/peterson.py:WRONG {ALONE} {SAVE}"),
        Run("model-with-variables", 0, f"check examples/textbook/barrier.py {ALONE}"),
        Run("simulate", 0, f"simulate --seed 1 --steps 50 --walks 1 {ALONE} --trace {{out}}/trace.jsonl"),
        Run("simulate-violated", 1, f"simulate --servers 2 --seed 1 --steps 200 {MUTANT} {ALONE} {SAVE}"),
        Run("mutants", 0, f"mutants half-rounded-down half-rounded-up {ALONE} {SAVE}"),
        Run("replay", 1, "replay {out}/half-rounded-down-election-safety.json", write_counterexample),
        Run("tolerance-table", 0, f"fault-tolerance --servers 1 {ALONE}"),
        Run("tolerance-violated", 1, f"fault-tolerance --servers 2 {MUTANT} {ALONE}"),
        Run("tolerance-cut", 1, "fault-tolerance --servers 2 --cut 0-1 --runs 2 --picture {out}/cut.svg"),
    ),
    "PROVED": (
        Run("prove-raft", 0, f"prove raft {ALONE} --smtlib {{out}}/queries"),
        Run("prove-property", 0, f"prove quorum-overlap {ALONE}"),
        Run("prove-code", 1, f"prove code --mutant forget-log {ALONE} {JSON}"),
        Run("prove-liveness", 1, f"prove liveness --rules {{out}}/rules.py:Broken {ALONE}", write_broken_rules),
    ),
    "PROVED, for quorums": (
        Run("quorum-theorems", 0, "prove quorum"),
        Run("quorum-rule", 1, "prove quorum --rule n//2"),
        Run("quorum-zones", 1, "prove quorum --zones 2,1 --survive zone --picture {out}/zones.svg"),
        Run("quorum-inventory", 0, f"prove quorum {INVENTORY} {JSON}"),
        Run("quorum-plan", 0, "prove quorum --servers 3 --replace s0 --down s0 --no-joint"),
        Run("quorum-smallest", 0, "prove quorum --smallest --survive zone"),
    ),
    "ACCEPT, for histories": (
        Run("history-accepted", 0, f"judge history {HISTORIES}/etcd-revisions.jsonl"),
        Run("history-rejected", 1, f"judge history {HISTORIES}/stale-read.log {JUNIT} --picture {{out}}/history.html"),
        Run("histories", 1, f"judge history {HISTORIES}/stale-read.log {HISTORIES}/append-lost.txt --workers 2"),
    ),
    "ACCEPT, for traces": (
        Run("trace-accepted", 0, f"judge trace {TRACES}/etcd/joint.ndjson"),
        Run("trace-rejected", 1, f"judge trace {TRACES}/cases/05b-partial-boot-two-leaders.ndjson"),
        Run("trace-deviates", 5, f"judge trace {TRACES}/cases/32e-commit-with-the-old-majority.jsonl {JSON}"),
    ),
    "ACCEPT, for adapters": (
        Run("adapter-accepted", 0, f"judge adapter {CORRECT} --servers 3 --effort 0.002 {ALONE}"),
        Run("adapter-rejected", 1, f"judge adapter {FAULTY} --only scripts --fail-fast --workers 2 {SAVE} {JUNIT}"),
        Run("adapter-replay", 1, f"judge adapter {FAULTY} --replay tests/data/schedules/two-leaders.json"),
    ),
    "ACCEPT, for threads": (
        Run("threads", 0, f"judge threads checker/raftproof/kit/templates/go_threads --runs 3 {ALONE}"),
        Run("lab-rejected", 1, f"judge lab {{out}}/lab --fail-fast {ALONE} {SAVE} {JUNIT}", write_faulty_lab),
        Run("lab-course", 0, f"judge lab tests/data/go/lab --course --runs 1 {ALONE}"),
    ),
    "NOT VIOLATED, for servers": (
        Run("torture", 0, f"torture --simulated --seed 1 --runs 1 --faults 1 {ALONE} {JSON}"),
        Run(
            "torture-violated",
            1,
            f"torture --simulated --seed 1 --runs 5 --faults 1 {MUTANT} {ALONE} --keep {{out}}/kept",
        ),
        Run("torture-processes", 0, "torture --seconds 2 --seed 1"),
        Run("data", 0, "data inspect {out}/data", write_data_directory),
    ),
}
