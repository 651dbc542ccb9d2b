"""We are a guest in the user's process: neither an import nor a call leaves its global state changed."""

import subprocess
from pathlib import Path

import pytest

from raftproof.common.safe_imports import interpreter_command
from tests.support.systems import needs_unix


@needs_unix
@pytest.mark.slow
def test_a_public_call_of_each_kind_restores_the_global_state(tmp_path: Path) -> None:
    """The calls run in a new process, because earlier tests would already have made any one-time change here."""
    command = interpreter_command(str(Path(__file__).with_name("global_state.py")))
    output = subprocess.check_output(command, cwd=tmp_path, text=True)
    assert " has changed " not in output, output
