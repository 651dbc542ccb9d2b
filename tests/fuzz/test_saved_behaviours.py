"""Files that `replay` reads."""

from pathlib import Path

import pytest

from raftproof.checking.report import counterexample_file
from raftproof.cli.main import main
from raftproof.common.errors import RaftproofError
from tests.support.fuzzing import fuzz


@pytest.mark.slow
def test_saved_behaviours(tmp_path: Path) -> None:
    bounds = ["--terms", "1", "--writes", "0", "--property", "Election Safety"]
    assert main(["check", "--mutant", "half-rounded-down", *bounds, "--save", str(tmp_path)]) == 1
    file = tmp_path / "damaged.json"

    def read(content: bytes) -> None:
        file.write_bytes(content)
        counterexample_file.replay(counterexample_file.load(file))

    samples = [path.read_bytes() for path in tmp_path.glob("*.json") if not path.name.endswith(".itf.json")]
    assert samples
    fuzz(read, samples, (RaftproofError,))
