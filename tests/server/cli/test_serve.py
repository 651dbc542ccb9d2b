"""`raftserver serve` as a process."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_server_that_is_still_loading_ends_as_asked(number: signal.Signals, tmp_path: Path) -> None:
    """The signal arrives before any module of the server is loaded."""
    program = (
        "import os, sys; from raftserver.cli.main import main; sys.argv = ['raftserver', 'serve'];"
        f"main.__globals__['has_extra'] = lambda: os.kill(os.getpid(), {int(number)}); sys.exit(main())"
    )
    assert subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=False).returncode == 0
