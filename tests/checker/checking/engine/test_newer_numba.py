"""The compiled search does not depend on numba's private names."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import numpy
from numba.core.registry import cpu_target

for base in cpu_target.options.__mro__:
    if "_nrt" in vars(base):
        del base._nrt

from raftproof.checking.engine.jit.kernel import kernel

print(kernel(lambda numbers: numbers[1])(numpy.arange(5, 8)))
"""


@pytest.mark.slow
def test_a_kernel_runs_without_the_option_that_ends_reference_counting(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    environment = os.environ | {"RAFTPROOF_CACHE": str(tmp_path / "cache")}
    assert subprocess.check_output([sys.executable, tmp_path / "program.py"], env=environment).strip() == b"6"
