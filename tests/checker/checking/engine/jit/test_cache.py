"""Compiled kernels: a machine compiles each of them once."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import ROOT

MODULE = """
from raftproof.checking.engine.jit.kernel import kernel

@kernel
def twice(number):
    return 2 * number

print(twice(21), sum(twice.stats.cache_misses.values()))
"""


@pytest.mark.slow
def test_installations_that_start_together_compile_a_kernel_once(tmp_path: Path) -> None:
    processes = []
    for installation in ("one", "another", "third"):
        file = tmp_path / installation / "module.py"
        file.parent.mkdir()
        file.write_text(MODULE)
        environment = {"RAFTPROOF_CACHE": str(tmp_path / "cache"), "PYTHONPATH": ":".join(sys.path)}
        processes.append(subprocess.Popen([sys.executable, file], env=environment, stdout=subprocess.PIPE, text=True))
    assert sorted(process.communicate()[0] for process in processes) == ["42 0\n", "42 0\n", "42 1\n"]


def test_kernels_have_distinct_names() -> None:
    """numba names a cache file after the module and the function, without the package. Several are `kernels.py`."""
    sources = [path.read_text(encoding="utf-8") for path in ROOT.glob("checker/raftproof/checking/engine/*/kernels.py")]
    names = re.findall(r"^@kernel\ndef (\w+)", "".join(sources), re.MULTILINE)
    assert len(names) == len(set(names)) > 0
