"""The tests of Kubernetes' storage layer, unchanged, each on a new cluster of three (see go/external).

As a program, this module starts such a cluster.
"""

import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.server.system.differential.systems import SYSTEMS, cluster, program_of
from tests.support.sizes import sized
from tests.support.toolchains import go_program

pytestmark = pytest.mark.external

PACKAGE = "k8s.io/apiserver/pkg/storage/etcd3"

TESTS = sized("^Test(Create|Get|GuaranteedUpdate|ConditionalDelete|List|Watch)$", ".")


@pytest.mark.parametrize("system", sized(["raftproof"], SYSTEMS))
def test_the_tests_of_the_storage_layer_pass(system: str) -> None:
    program = go_program(Path(__file__).parent / "go", "storage.test", PACKAGE, ("test", "-c", "-vet=off"))
    program_of(system)
    environment = os.environ | {"START_CLUSTER": shlex.join([sys.executable, "-m", __name__, system])}
    command = [program, "-test.v", "-test.timeout=30m", f"-test.run={TESTS}"]
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    results = Counter(re.findall(r"--- (PASS|FAIL|SKIP)", done.stdout))
    print(done.stdout, done.stderr, system, results)
    assert done.returncode == 0, re.findall(r"--- FAIL: (\S+)", done.stdout)
    assert results["PASS"] > sized(30, 300)


if __name__ == "__main__":
    name, directory, interval = sys.argv[1:]
    with cluster(name, 3, Path(directory), f"--experimental-watch-progress-notify-interval={interval}") as running:
        print(*(f"http://{member.client}" for member in running.members), flush=True)
        sys.stdin.read()
