"""The compiler in the background."""

import os
import subprocess
import sys
import time
from pathlib import Path

from tests.conftest import ROOT

# The real compiler takes many seconds. This one waits until the test says that the searching program has ended.
FAKE_COMPILER = """#!/bin/sh
for attempt in $(seq 300); do
    [ -e "$0.go" ] && exec touch "$0.finished"
    sleep 0.1
done
"""

SHORT_SEARCH = """
import sys
from examples.two_phase_commit import check, two_phase_commit
from raftproof.engine.jit import tiering

tiering.LOAD_AFTER_S = 0
tiering.COMPILE_AFTER_S = 0
sys.executable = sys.argv[1]
print(check(two_phase_commit(2), []).verdict)
"""


def test_the_compiler_outlives_a_short_search(tmp_path: Path) -> None:
    compiler = tmp_path / "compiler"
    compiler.write_text(FAKE_COMPILER)
    compiler.chmod(0o755)
    environment = os.environ | {"RAFTPROOF_CACHE": str(tmp_path), "RAFTPROOF_KERNELS": ""}
    command = [sys.executable, "-c", SHORT_SEARCH, compiler]
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=True, timeout=25)
    assert done.stdout == "holds\n"

    (tmp_path / "compiler.go").touch()
    deadline = time.monotonic() + 10
    while not (tmp_path / "compiler.finished").exists():
        assert time.monotonic() < deadline, "the compiler was stopped"
        time.sleep(0.05)
