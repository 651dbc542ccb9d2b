"""The files that a release has saved stay readable: docs/reference/stability.md."""

from pathlib import Path

import pytest

from raftproof import replay_schedule
from raftproof.checking.raft import mutant_named
from raftproof.cli.main import main
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.threads.reproductions import read_saved_run
from raftproof.proving.liveness import state_proofs
from raftproof.proving.safety.portfolio import BUILT_IN_CERTIFICATE, certificate_text, load_certificate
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
