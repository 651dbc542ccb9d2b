"""Get the printed script of a plan, and run it."""

import io
import os
import re
import shlex
import subprocess
from contextlib import redirect_stdout
from pathlib import Path
from textwrap import dedent

from raftproof.cli.main import main


def printed_script(options: str) -> str:
    with redirect_stdout(io.StringIO()) as report:
        code = main(["prove", "quorum", "--no-joint", "--verbose", *shlex.split(options)])
    assert code == (3 if report.getvalue().startswith("INCONCLUSIVE: by default, older etcd") else 0)
    [script] = re.findall(r"^The commands.*\n((?:  .*\n)+)", report.getvalue(), re.M)
    return dedent(script)


def run_script(script: str, directory: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["sh", "-c", script], cwd=directory, env=os.environ | variables, capture_output=True, text=True, timeout=600
    )
