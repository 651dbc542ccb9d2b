"""What makes a command start quickly must not make a long command keep more garbage."""

import subprocess
import sys

import pytest

PROGRAM = """
import gc, sys
import raftproof.cli.progress
from raftproof.cli.main import START_UP_OBJECTS, prepare_own_process

assert "rich.live" not in sys.modules
usual = gc.get_threshold()
prepare_own_process(["explorer"])
assert gc.get_threshold()[0] == START_UP_OBJECTS
objects = [[] for _ in range(2 * START_UP_OBJECTS)]
assert gc.isenabled() and gc.get_threshold() == usual
"""


@pytest.mark.slow
def test_only_the_first_collection_is_postponed() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)
