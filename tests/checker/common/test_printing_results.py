"""A result imports its report only when it is printed, because reports load slowly."""

import pickle
import subprocess
import sys

import pytest

from raftproof import check_quorum_rule

PRINT_PICKLED = """
import pickle, sys
result = pickle.load(sys.stdin.buffer)
assert "raftproof.proving.report" not in sys.modules
sys.stdout.buffer.write(str(result).encode())
"""


@pytest.mark.slow
def test_an_unpickled_result_loads_its_report_only_when_it_is_printed() -> None:
    result = check_quorum_rule("n // 2 + 1")
    printed = subprocess.check_output([sys.executable, "-c", PRINT_PICKLED], input=pickle.dumps(result))
    assert printed.decode().split() == str(result).split()
