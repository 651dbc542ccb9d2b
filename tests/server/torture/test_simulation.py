"""Whole servers under faults, in virtual time: nothing is found, a seed repeats all, and mutants are caught."""

import os
import re
from pathlib import Path

import pytest

from raftproof.checking.raft import MUTANTS as CORE_MUTANTS
from raftproof.cli.main import main as raftproof_main
from raftproof.judging.history import judge as history_judge
from raftserver.cli.main import main
from raftserver.torture.checks import FAULTS_FILE, HISTORY_FILE, TRACE_FILE
from raftserver.torture.etcd.faults import FAULT_KINDS
from raftserver.torture.mutants import DRIVER_MUTANTS, MUTANTS, mutant_named
from raftserver.torture.runs import (
    FAULTS_PER_SIMULATION,
    TorturePlan,
    TortureRun,
    torture,
    torture_library,
    torture_servers,
)
from tests.support.seeds import discover
from tests.support.sizes import sized

CAUGHT = {
    "sends-before-sync": (3, "trace"),
    "skips-syncs": (3, "majorities"),
    "forgets-vote": (3, "trace"),
    "confirms-reads-at-once": (3, "history"),
    "answers-reads-before-apply": (3, "history"),
    "repeats-under-new-number": (3, "repeated writes"),
    "acknowledges-proposals": (3, "acknowledged writes"),
    "applies-before-sync": (1, "acknowledged writes"),
    "counts-unwritten-entries": (3, "servers"),
    "commit-unwritten-entries": (1, "servers"),
    "keeps-store-at-snapshot": (3, "stores"),
    "forgets-sessions-at-snapshot": (3, "stores"),
    "never-ends-leases": (3, "leases"),
    "notifies-no-watches": (3, "watches"),
    "forgets-commit-index": (3, "restarts"),
    "lists-requested-roles": (3, "majorities"),
    "refuses-unknown-members": (3, "lost leaders"),
    "obeys-uncommitted-removal": (3, "lost leaders"),
    "admits-empty-directories": (3, "empty directories"),
    "compacts-during-transfer": (3, "catch-up"),
    "limits-restore-time": (3, "catch-up"),
    "resends-abandoned-writes": (3, "abandoned writes"),
    "reads-before-outcome": (3, "abandoned writes"),
    "applies-late-retries": (3, "ledger"),
    "mixes-clusters": (3, "servers"),
    "learner-never-campaigns": (3, "lost leaders"),
    "never-persist-vote": (3, "trace"),
    "half-rounded-up": (4, "trace"),
    "half-rounded-down": (5, "trace"),
    "vote-for-whoever-asks-first": (5, "trace"),
    "snapshot-has-uncommitted-members": (3, "trace"),
    "pause-restarts-election-timer": (3, "progress"),
    "resends-damaged-snapshot": (3, "progress"),
    "forgets-interrupted-force": (3, "replicas"),
    "trusts-copies": (3, "disputes"),
    "keeps-quiet-in-disputes": (3, "disputes"),
}
"""By mutant: the number of servers, and the check that finds it."""

LIBRARY_CHECKS = {"progress", "replicas", "disputes", "ledger"}
"""To save time, a mutant runs only in the part of a run that has its check."""

RUNS = 60
"""How many runs a mutant is given; most need one or two, but which ones may change with everything that servers do."""

RARE_SEEDS = {"forgets-interrupted-force": range(192, 492)}
"""The seeds for mutants that need more runs, starting with one that currently succeeds.

About a quarter of all runs with this mutant fail the check "liveness". But in only 11 of 399 runs did a client see the
diverged replica, so 60 seeds would miss that harm once in five tries.
"""

TOO_RARE = {"appends-stale-changes"}
"""60 seeds may miss these. `test_a_delayed_request_is_dropped_after_another_change` has the order that it needs."""


@pytest.mark.parametrize(("seed", "servers"), sized([(1, 3)], plus=[(2, 3), (3, 3), (4, 1), (5, 2), (6, 5)]))
def test_nothing_is_found(tmp_path: Path, seed: int, servers: int) -> None:
    run = torture(TorturePlan(seed, servers), tmp_path)
    assert run.verdict == "not violated", run.violations
    assert run.outcomes["ok"] > 20  # each fault stops a cluster of two
    assert run.counts["crashes"] > 0
    assert run.counts["majorities left alone"] > 0
    assert run.counts["majorities under lasting faults"] > 0
    assert run.counts["retries with a request id"] > 0
    assert run.counts["repairs"] > 0


def test_a_run_that_exceeds_its_steps_is_inconclusive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftserver.torture.runs.MAX_STEPS_PER_SERVER", 1_000)
    run = torture(TorturePlan(1), tmp_path)
    assert run.verdict == "inconclusive"
    assert [violation.check for violation in run.violations] == ["steps", "steps"]


@pytest.mark.slow
def test_the_same_seed_does_the_same(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The runs get process ids of different lengths, because a server writes its id to the simulated disk."""

    def run_in_process(process_id: int, name: str) -> TortureRun:
        with monkeypatch.context() as patch:
            patch.setattr(os, "getpid", lambda: process_id)
            return torture(TorturePlan(2, 3), tmp_path / name)

    one = run_in_process(123, "one")
    two = run_in_process(12345, "two")
    assert one.counts == two.counts
    for file in (HISTORY_FILE, TRACE_FILE, FAULTS_FILE):
        assert (tmp_path / "one" / file).read_bytes() == (tmp_path / "two" / file).read_bytes()
    torture_servers(TorturePlan(8, 3), tmp_path)
    assert (tmp_path / HISTORY_FILE).read_bytes() != (tmp_path / "one" / HISTORY_FILE).read_bytes()


def test_all_kinds_of_faults_are_drawn() -> None:
    drawn = {fault.kind for seed in range(40) for fault in TorturePlan(seed).schedule}
    assert drawn == set(FAULT_KINDS)


def test_fewer_faults_are_the_first_ones() -> None:
    assert TorturePlan(1, faults=5).schedule == TorturePlan(1).schedule[:5]


def assert_caught(name: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_judge, "MAX_EXPLANATION_STEPS", 10_000)
    monkeypatch.setattr("raftserver.torture.checks.MIN_CONFIGURATIONS", 10_000)
    servers, judge = CAUGHT[name]
    part = torture_library if judge in LIBRARY_CHECKS else torture_servers

    def failed_checks(seed: int) -> set[str]:
        run = part(TorturePlan(1 + seed, servers, mutant_named(name)), directory)
        return {violation.check for violation in run.violations if not violation.is_inconclusive}

    seeds = RARE_SEEDS.get(name, range(RUNS))
    discover(failed_checks, lambda checks: judge in checks, start=seeds.start, of=len(seeds))


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    sized(["commit-unwritten-entries", "learner-never-campaigns"], [name for name in CAUGHT if name in CORE_MUTANTS]),
)
def test_a_core_mutant_is_caught(tmp_path: Path, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert_caught(name, tmp_path, monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    sized(["confirms-reads-at-once", "applies-late-retries"], [name for name in CAUGHT if name not in CORE_MUTANTS]),
)
def test_a_server_mutant_is_caught(tmp_path: Path, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert_caught(name, tmp_path, monkeypatch)


@pytest.mark.slow
def test_a_history_that_is_too_hard_ends_its_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A faulty store may fit no order of the writes that time out. Without a limit, the search fills the memory."""
    monkeypatch.setattr("raftserver.torture.checks.MIN_CONFIGURATIONS", 20)
    monkeypatch.setattr("raftserver.torture.checks.CONFIGURATIONS_PER_EVENT", 0)
    mutant = mutant_named("forgets-sessions-at-snapshot")
    run = discover(
        lambda seed: torture(TorturePlan(1 + seed, 3, mutant), tmp_path), lambda run: run.verdict == "violated", of=RUNS
    )
    assert [violation.is_inconclusive for violation in run.violations if violation.check == "history"] == [True]


def test_every_mutant_of_the_driver_is_caught_somewhere() -> None:
    assert set(DRIVER_MUTANTS) <= set(CAUGHT) | TOO_RARE


def test_mutants_of_the_driver_override_existing_methods() -> None:
    for mutant in DRIVER_MUTANTS.values():
        broken = getattr(mutant, "timers", mutant)
        for name, value in vars(broken).items():
            if callable(value) and name != "__annotate_func__":  # since Python 3.14, it holds the annotations
                assert any(hasattr(base, name) for base in broken.__mro__[1:]), (broken, name)


@pytest.mark.slow
def test_the_command(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["torture", "--simulated", "--seed", "1", "--runs", "1", "--keep", str(tmp_path), "--verbose"]) == 0
    shown = capsys.readouterr().out
    assert shown.startswith("NOT VIOLATED: 3 servers, simulated, 1 run")
    assert "linearizable, including its revision numbers" in shown
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_a_violation_found_by_the_command_is_reproducible(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    options = ["torture", "--simulated", "--seed", "1", "--mutant", "forgets-vote", "--keep", str(tmp_path)]
    assert main([*options, "--runs", str(RUNS)]) == 1
    shown = capsys.readouterr().out
    assert shown.startswith("VIOLATED")
    again = next(line.split()[1:] for line in shown.splitlines() if line.startswith("    raftserver torture"))
    assert int(again[again.index("--faults") + 1]) < FAULTS_PER_SIMULATION
    assert main([*again, "--keep", str(tmp_path / "again")]) == 1
    judge = next(line.split()[1:] for line in shown.splitlines() if line.startswith("    raftproof judge trace"))
    assert raftproof_main(judge) == 1


@pytest.mark.parametrize(
    ("options", "what"),
    [
        (["--servers", "0"], "invalid --servers 0: expected 1 to 9"),
        (["--seconds", "-1"], "invalid --seconds -1: expected a number above 0"),
        (["--seconds", "0"], "invalid --seconds 0: expected a number above 0"),
        (["--seconds", "nan"], "invalid --seconds nan: expected a number above 0"),
        (["--seconds", "inf"], "invalid --seconds inf: expected a number above 0"),
        (["--runs", "-3"], "invalid --runs -3: expected at least 1"),
        (["--runs", "0"], "invalid --runs 0: expected at least 1"),
        (["--faults", "-1"], "invalid --faults -1: expected at least 0"),
        (["--mutant", "nobody"], "unknown mutant 'nobody': raftserver torture --mutant list"),
        (["--keep", "/dev/null/x"], "--keep: cannot write to /dev/null/x: Not a directory"),
    ],
)
def test_bad_requests(options: list[str], what: str, capsys: pytest.CaptureFixture[str]) -> None:
    for kind in ([], ["--simulated"]):
        assert main(["torture", *kind, *options]) == 2
        assert what in capsys.readouterr().err


def test_mutants_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["torture", "--mutant", "list"]) == 0
    assert re.findall(r"^\S+$", capsys.readouterr().out, re.MULTILINE) == list(MUTANTS)


@pytest.mark.slow
def test_the_error_for_an_impossible_directory_contains_its_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(
        "raftserver.torture.runs.MAX_STEPS_PER_SERVER", 1_000
    )  # now any seed fails, and keeps its files
    (tmp_path / "seed-1").touch()
    one = ["torture", "--simulated", "--seed", "1", "--runs", "1", "--workers", "1"]
    assert main([*one, "--keep", str(tmp_path)]) == 2
    assert capsys.readouterr().err == f"raftserver: --keep: cannot write to {tmp_path}/seed-1: File exists\n"
    monkeypatch.setattr("tempfile.tempdir", "/nowhere")
    assert main(one) == 2
    assert re.fullmatch(
        r"raftserver: cannot create a temporary directory: .*No such file or directory: '/nowhere/.*';"
        r" give --keep DIR\n",
        capsys.readouterr().err,
    )


@pytest.mark.parametrize(("error", "code"), [(KeyboardInterrupt(), 3), (RuntimeError("a bug"), 70)])
def test_a_run_that_does_not_end_leaves_no_directory_or_says_where_it_is(
    error: BaseException, code: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fails(plan: TorturePlan, directory: Path, max_violations: int | None) -> None:
        (directory / TRACE_FILE).touch()
        raise error

    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("raftserver.torture.series.torture", fails)
    assert main(["torture", "--simulated", "--seed", "1"]) == code
    said = capsys.readouterr().err
    left = list(tmp_path.iterdir())
    if code == 3:
        assert left == []
    else:
        assert f"raftserver: the run of seed 1 failed; its files are in {left[0]}\n" in said
