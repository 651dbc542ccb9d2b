"""The checker and the judge of histories work without the modules and calls that only Unix has.

They are blocked in a child process. This is no test on Windows.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import ROOT

WITHOUT_UNIX = """
import os, signal, sys

import asyncio, numpy  # they ask the real system about itself

for module in ("resource", "fcntl", "pwd", "grp", "termios"):
    sys.modules[module] = None
for name in ("sysconf", "uname", "sched_getaffinity", "fork", "killpg", "set_blocking", "O_NONBLOCK"):
    delattr(os, name)
for name in ("SIGKILL", "SIGALRM", "SIGSTOP"):
    delattr(signal, name)
"""


def output_without_unix(code: str, cache: Path) -> list[str]:
    environment = os.environ | {"RAFTPROOF_CACHE": str(cache)}
    command = [sys.executable, "-c", WITHOUT_UNIX + code]
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.mark.costly
def test_check_and_judge_history(tmp_path: Path) -> None:
    code = """
from pathlib import Path
import raftproof
from examples.two_phase_commit import PROPERTIES, two_phase_commit
from raftproof.common.resource_limits import default_memory
from raftproof.checking.engine.jit.cache import locked
from raftproof.checking.engine.jit.kernel import interpreting
from raftproof.common.files import read_file

for mode in ("abstraction", "bfs", "reference"):
    with interpreting():  # the cache is empty
        result = raftproof.check(two_phase_commit(2), PROPERTIES, mode=mode, workers=1)
    print(raftproof.describe(result).split()[0])
history = Path("tests/data/histories/stale-read.log")
print(raftproof.judge_history(history).verdict)
with locked("test"):
    print(default_memory(), read_file(history) == history.read_bytes())
"""
    assert output_without_unix(code, tmp_path) == ["HOLDS:"] * 3 + ["reject", "None", "True"]


def test_a_memory_limit_that_cannot_be_measured_is_refused(tmp_path: Path) -> None:
    code = """
from unittest.mock import patch
from raftproof.common.resource_limits import SearchLimits
from raftproof.common.errors import UsageError

with patch("builtins.open", side_effect=FileNotFoundError):  # no /proc
    try:
        SearchLimits(max_memory=2**30)
    except UsageError:
        print("refused")
"""
    assert output_without_unix(code, tmp_path) == ["refused"]
