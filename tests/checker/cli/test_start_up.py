"""A command starts without work that it does not need."""

import subprocess
import sys

import pytest

PROGRAM = """
import gc, sys
import raftproof.cli.progress
from raftproof.cli.main import prepare_own_process

assert "rich.live" not in sys.modules
prepare_own_process(["explorer"])
assert gc.isenabled() and not gc.callbacks
"""


@pytest.mark.slow
def test_a_long_command_collects_garbage_without_a_callback() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)
