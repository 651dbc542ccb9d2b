"""Files that contain the former name of a property or a lemma are still understood."""

import json
from pathlib import Path

import pytest

from raftproof.cli.main import main
from raftproof.judging.threads.reproductions import read_saved_run
from raftproof.proving.liveness import state_proofs
from raftproof.proving.safety.obligations import obligations
from raftproof.proving.safety.portfolio import BUILT_IN_CERTIFICATE, Portfolio, certificate_text, load_certificate
from raftspec.proof import RAFT
from raftspec.properties import PERSIST_FIRST, REQUESTS_ARE_EXECUTED_FAITHFULLY
from tests.conftest import ROOT

OLD_FILES = ROOT / "tests/data/former_names"


def test_an_old_counterexample_still_violates_its_property(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["replay", str(OLD_FILES / "counterexample.json")]) == 1
    out = capsys.readouterr().out
    assert PERSIST_FIRST.name in out
    assert "Persist First" not in out


def test_an_old_threads_schedule_gets_the_current_name(tmp_path: Path) -> None:
    saved = json.loads((ROOT / "tests/data/go/figure-8.json").read_text())
    file = tmp_path / "schedule.json"
    file.write_text(json.dumps(saved | {"rule": "Does as Requested"}))
    assert read_saved_run(file).requirement == REQUESTS_ARE_EXECUTED_FAITHFULLY.name


def test_the_proofs_of_an_old_certificate_replay() -> None:
    by_key = {obligation.key: obligation for obligation in obligations(RAFT)}
    portfolio = Portfolio(RAFT)
    for key, proof in load_certificate(OLD_FILES / "certificate.json").items():
        assert portfolio.replay(by_key[key], proof), key


@pytest.mark.parametrize("file", [BUILT_IN_CERTIFICATE, state_proofs.CERTIFICATE], ids=["safety", "liveness"])
def test_reading_and_writing_changes_no_proof_of_a_current_certificate(file: Path) -> None:
    _, _, written = certificate_text(load_certificate(file)).partition('"proofs"')
    _, _, stored = file.read_text().partition('"proofs"')
    assert written.splitlines() == stored.splitlines()
