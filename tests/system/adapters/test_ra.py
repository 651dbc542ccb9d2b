"""Two bugs of Ra on real Erlang nodes, without an adapter. docs/findings/ra.md explains them."""

import os
import subprocess
from pathlib import Path

import pytest

from examples.libraries.catalogue import CASE_STUDIES
from tests.support.toolchains import missing

pytestmark = pytest.mark.external

SCRIPT = CASE_STUDIES / "ra" / "split_brain" / "run.sh"
CANNOT_INSTALL_EXIT_CODE = 3


# A single test, because parallel workers would otherwise install Ra into the same directory at the same time.
def test_bugs_1_and_3_give_two_leaders_but_their_controls_do_not(tmp_path: Path) -> None:
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    done = subprocess.run([SCRIPT], env=environment, capture_output=True, text=True, check=False)
    if done.returncode == CANNOT_INSTALL_EXIT_CODE:
        missing(done.stderr.strip())
    assert done.returncode == 0, done.stdout + done.stderr
    _, unelected, without_transfer, removed, removing_another = done.stdout.split("\n\n")

    assert "TWO LEADERS: A and B" in unelected
    assert "MISSING WRITE: That leader has applied [first,y], without x." in unelected
    assert "Only B leads" in without_transfer
    assert "That leader has applied [first,x,y]." in without_transfer

    assert "TWO LEADERS: A and C" in removed
    assert "MISSING WRITE: B has applied [first,y,z], without x." in removed
    assert "Only C leads" in removing_another
    assert "A has applied [first,x,z]." in removing_another
