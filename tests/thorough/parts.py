"""The parts of `make thorough`, and so the jobs of the weekly workflow. Every test belongs to exactly one.

A part should take at most `MAX_MINUTES` on two cores. If it takes longer, its durations.txt shows where to split it.
This module imports only the standard library: the workflow reads it before anything is installed.
"""

from functools import cache
from typing import NamedTuple

MAX_MINUTES = 15


class Part(NamedTuple):
    """Tests that run together.

    `paths` has directories, files and `file::function`, below tests/. If several match a test, the longest one decides.
    A subject that is too slow for one part has several `shards`, which take its tests in turn.
    """

    subject: str
    description: str
    paths: tuple[str, ...]
    shards: int = 1
    shard: int = 0

    @property
    def name(self) -> str:
        return self.subject if self.shards == 1 else f"{self.subject}-{self.shard + 1}"


def libraries(*names: str) -> tuple[str, ...]:
    return tuple(f"system/adapters/test_{name}.py" for name in names)


SUBJECTS = (
    Part("spec", "the specification, and its proof", ("spec", "checker/proving/safety", "checker/proving/export")),
    Part("provers", "quorum systems, the interpreter, and the oldest Z3", ("checker/proving",)),
    Part("proof", "the proof of the code, and the mutants that it must refute", ("checker/proving/code",), shards=2),
    Part(
        "liveness",
        "the proof of liveness, and stuck rules that it must refute",
        ("checker/proving/liveness",),
        shards=2,
    ),
    Part(
        "custom-rules",
        "the prover on user-defined rules: options, fields, quorums and tricky Python",
        (
            "checker/proving/code/test_variants.py",
            "checker/proving/code/test_theorems.py::test_a_wrong_rule_is_not_proved",
        ),
        shards=2,
    ),
    Part(
        "false-alarms",
        "the whole suite on harmless mutants, and the proof of liveness with other seeds",
        (
            "checker/cli/check/test_suite.py::test_the_suite_holds_for_each_harmless_mutant",
            "checker/proving/liveness/test_theorems.py::test_the_proof_succeeds_with_other_seeds",
        ),
        shards=4,
    ),
    Part("cvc5", "a second solver checks the queries of all proofs", ("checker/proving/test_cvc5.py",), shards=4),
    Part("engines", "the search algorithms, on random models", ("checker/checking/engine", "checker/model"), shards=2),
    Part("raft", "the model of Raft: properties, refinement, simulation", ("checker/checking/raft",), shards=2),
    Part("mutants", "each known bug is found within its own bounds", ("checker/checking/raft/test_mutants.py",)),
    Part("suite", "the suite holds, and finds each known bug", ("checker/cli/check/test_suite.py",)),
    Part("commands", "the commands, their reports, and Ray", ("checker",)),
    Part("testing", "the oracle for pytest and Hypothesis: planted bugs, and 1,000 examples", ("checker/testing",)),
    Part("histories", "the judge of histories, and damaged inputs", ("checker/judging/history", "fuzz")),
    Part(
        "oracle",
        "the judges of other Rafts",
        ("checker/judging/adapter", "checker/judging/trace", "checker/oracle", "checker/kit", "examples", "benchmarks"),
        shards=3,
    ),
    Part(
        "threads",
        "Go with goroutines: the runtime, and the lab",
        ("checker/judging/threads",),
    ),
    Part("torture", "whole servers under faults, also with known bugs in the core", ("checker/serving/torture",)),
    Part(
        "server-mutants",
        "torture finds each known bug in the library and the server",
        ("checker/serving/torture/test_simulation.py::test_a_server_mutant_is_caught",),
    ),
    Part("server", "the core, the library, the store and the API", ("impl",)),
    Part("cluster", "real processes: kills, members, upgrades, clients", ("system",)),
    Part("etcd", "the same commands on real etcd and on our server", ("system/differential",)),
    Part("abuse", "attacks on the client port", ("system/abuse",)),
    Part("kubernetes", "the tests of Kubernetes' storage layer", ("system/kubernetes",), shards=2),
    Part("adapters", "the tests that all adapters must pass", ("system/adapters",)),
    Part(
        "libraries-go",
        "etcd's raft, HashiCorp's raft, dragonboat",
        libraries(
            "etcd_bugs", "etcd_inputs", "etcd_explorations", "etcd_raft", "etcd_traces", "hashicorp", "dragonboat"
        ),
    ),
    Part(
        "libraries-rust",
        "raft-rs, openraft",
        libraries("raft_rs", "raft_rs_bugs", "openraft"),
    ),
    Part(
        "libraries-other",
        "the libraries in Java, JavaScript and Python",
        libraries("jgroups_raft", "microraft", "sofa_jraft", "liferaft", "pysyncobj", "raftos"),
    ),
    Part("kafka", "Kafka's Raft: its bugs, and no false alarm with three seeds", libraries("kafka")),
    Part("baselines", "the case studies are green with their baselines and new seeds", libraries("baselines")),
    Part(
        "verdicts",
        "the default suite on etcd's raft, raft-rs and MicroRaft",
        libraries("default_suite"),
        shards=3,
    ),
    Part(
        "docs",
        "the commands in the documents, the trusted files, and the site",
        ("structure", "thorough", "system/test_site.py"),
    ),
)

CORE = ("proof", "liveness", "mutants", "suite", "torture")
"""The subjects that a change to the core needs: `make thorough PART=core`."""

PARTS = {part.name: part for subject in SUBJECTS for part in (subject._replace(shard=n) for n in range(subject.shards))}


def is_within(test_id: str, path: str) -> bool:
    """Return whether a test, named as pytest does, is within one of a part's `paths`."""
    prefix = f"tests/{path}"
    return test_id == prefix or test_id.startswith((f"{prefix}/", f"{prefix}::", f"{prefix}["))


@cache
def subject_of(test_id: str) -> str | None:
    matches = [(len(path), each.subject) for each in SUBJECTS for path in each.paths if is_within(test_id, path)]
    return max(matches)[1] if matches else None


def select(part: Part, test_ids: list[str]) -> list[str]:
    """Return the tests of a part, given at least all tests of its subject, in pytest's order."""
    return [each for each in test_ids if subject_of(each) == part.subject][part.shard :: part.shards]
