"""The files that a release has saved stay readable: docs/reference/stability.md."""

import ast
import inspect
from pathlib import Path

import pytest

from raftproof import replay_schedule
from raftproof.checking.raft import mutant_named
from raftproof.cli.main import main
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.liveness import stall_causes
from raftproof.judging.adapter.protocol import MODES
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.reproductions import failure_patterns, ingredients
from raftproof.judging.findings.symptoms import DeviationKind
from raftproof.judging.threads.reproductions import read_saved_run
from raftproof.judging.trace.guards import GUARDS
from raftproof.proving.liveness import state_proofs
from raftproof.proving.safety.portfolio import BUILT_IN_CERTIFICATE, certificate_text, load_certificate
from raftspec.properties import CATALOGUE
from tests.conftest import ROOT

RELEASES = ROOT / "tests/data/releases"


@pytest.mark.parametrize("folder", sorted(RELEASES.iterdir()), ids=lambda folder: folder.name)
def test_the_files_of_a_release_keep_their_meaning(folder: Path) -> None:
    assert main(["replay", str(folder / "counterexample.json")]) == 1
    assert read_saved_run(folder / "threads-schedule.json").requirement == "State Machine Safety"
    adapter = ReferenceAdapter(mutant_named("half-rounded-down").variant)
    assert replay_schedule(adapter, folder / "adapter-schedule.json").verdict == "reject"
    assert replay_schedule(adapter, folder / "adapter-schedule.json", baseline=folder / "baseline.toml")


@pytest.mark.parametrize("judge", ["adapter", "threads"])
def test_a_schedule_from_before_the_first_release_is_refused_in_one_line(
    judge: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "old.json"
    file.write_text((RELEASES / f"0.1.0/{judge}-schedule.json").read_text().replace('"requirement"', '"rule"'))
    assert main(["judge", judge, "unused", "--replay", str(file)]) == 2
    (error,) = capsys.readouterr().err.splitlines()
    assert "saved before version 0.1.0" in error


@pytest.mark.parametrize("file", [BUILT_IN_CERTIFICATE, state_proofs.CERTIFICATE], ids=["safety", "liveness"])
def test_reading_and_writing_changes_no_proof_of_a_certificate(file: Path) -> None:
    _, _, written = certificate_text(load_certificate(file)).partition('"proofs"')
    _, _, stored = file.read_text().partition('"proofs"')
    assert written.splitlines() == stored.splitlines()


def test_a_counterexample_from_before_the_first_release_is_refused_with_advice(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "old.json"
    file.write_text((RELEASES / "0.1.0/counterexample.json").read_text().replace("Election Safety", "Persist First"))
    assert main(["replay", str(file)]) == 2
    (error,) = capsys.readouterr().err.splitlines()
    assert error.startswith(f"raftproof: {file}")
    assert error.endswith("run its check again")


def stable_names() -> set[str]:
    """Return the names that baselines may contain, and the strings from which their `cause` and `needs` are built."""
    names = {*GUARDS, *DUTIES, *CATALOGUE, *(mode.title for mode in MODES.values())}
    for code in (stall_causes, ingredients, failure_patterns, DeviationKind):
        nodes = list(ast.walk(ast.parse(inspect.getsource(code))))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        constants = (str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)
        names.update(text.strip() for text in constants if " " in text)
    return names - {""}


def test_the_names_in_the_baselines_of_a_release_still_exist() -> None:
    released = {name for file in RELEASES.glob("*/names.txt") for name in file.read_text().splitlines()}
    assert released - stable_names() == set(), "the users' baselines contain these names, so they must not change"
