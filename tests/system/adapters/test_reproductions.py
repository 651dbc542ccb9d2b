"""`examples/libraries/reproduce.sh` runs a library with nothing but its toolchain."""

import json
import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from examples.libraries.catalogue import CASE_STUDIES
from examples.libraries.toolchains import BUILD
from raftproof.judging.adapter.child_process import AdapterProcess
from tests.support.toolchains import adapter

pytestmark = pytest.mark.external

SCRIPT = CASE_STUDIES / "reproduce.sh"

ONE_FOR_EACH_TOOLCHAIN = [
    ("dragonboat", "a-majority-elects-no-leader-if-an-observer-missed-its-promotion", ["-observers"]),
    ("etcd_raft", "a-repeated-read-confirms-a-stale-read", ["-step-down-on-removal", "-check-quorum"]),
    ("raft_rs", "a-removed-leader-panics-when-it-commits", []),
    ("microraft", "a-removed-candidate-counts-its-own-vote", []),
    ("liferaft", "a-candidate-without-a-committed-entry-is-elected", []),
    ("raftos", "a-restart-erases-the-vote", []),
]


@pytest.mark.parametrize(("library", "name", "options"), ONE_FOR_EACH_TOOLCHAIN)
def test_the_script_gets_the_responses_of_the_test(library: str, name: str, options: list[str]) -> None:
    command = adapter(library, *options)
    without_raftproof = [
        directory for directory in os.get_exec_path() if Path(directory) != Path(sys.executable).parent
    ]
    environment = os.environ | {"PATH": os.pathsep.join(without_raftproof), "CARGO_TARGET_DIR": str(BUILD / "cargo")}
    file = CASE_STUDIES / library / "reproductions" / f"{name}.txt"
    output = subprocess.run([SCRIPT, file], env=environment, capture_output=True, text=True, check=True).stdout

    lines = [line for line in output.splitlines() if not line.startswith("#")]
    requests = [json.loads(line.partition("  #")[0]) for line in lines[::2]]
    assert len(requests) == file.read_text(encoding="utf-8").count('\n{"do"')
    with closing(AdapterProcess(command)) as process:
        assert [json.loads(line) for line in lines[1::2]] == [process.ask(request) for request in requests]


def test_the_script_needs_a_file() -> None:
    done = subprocess.run([SCRIPT, "missing.txt"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.count("\n")) == (2, 1)
