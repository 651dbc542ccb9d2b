"""Printed plans run unattended on etcd and on our server, and end with the planned members.

To test another version of etcd than the pinned one as well, put it on the PATH. It is the system "installed".
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from raftserver.torture.processes.ports import free_ports
from tests.server.system.cluster.processes import Client
from tests.server.system.differential.systems import SYSTEMS, program_of, server_at, started
from tests.support import toolchains
from tests.support.sizes import sized
from tests.system.plans.scripts import printed_script, run_script

pytestmark = pytest.mark.external


NAMES = [*(f"s{number}" for number in range(7)), "temp0"]


class PlannedCluster:
    """Server processes, of which a script starts the new ones."""

    def __init__(self, system: str, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self.stack = stack
        self.pids: dict[str, int] = {}
        self.variables = {"ETCDCTL_API": "3"}
        if system == "installed":
            self.program = ["etcd"]
        else:
            self.program = program_of(system)
            self.variables["PATH"] = f"{toolchains.etcdctl().parent}{os.pathsep}{os.environ['PATH']}"
        addresses = (f"127.0.0.1:{port}" for port in free_ports(2 * len(NAMES)))
        self.clients = {name: next(addresses) for name in NAMES}
        self.peers = {name: next(addresses) for name in NAMES}

    def start(self, size: int, down: list[str]) -> None:
        """Start a cluster. Its first running server is the leader, and the only endpoint that a script is given."""
        peers = {name: self.peers[name] for name in NAMES[:size]}
        places = [(name, self.clients[name], peer) for name, peer in peers.items()]
        servers = [server_at(place, self.program, peers, self.directory) for place in places]
        members = self.stack.enter_context(started(servers, self.directory)).members
        self.client("s0").put("before", "kept")
        first = min((member for member in members if member.name not in down), key=lambda member: member.name)
        self.client(members[0].name).call("maintenance/transfer-leadership", {"targetID": str(first.id)})
        self.variables["ETCDCTL_ENDPOINTS"] = first.client
        self.pids = {member.name: member.pid for member in members}
        for name in down:
            os.kill(self.pids[name], signal.SIGKILL)

    def client(self, name: str) -> Client:
        return Client(f"http://{self.clients[name]}")

    def run_plan(self, options: str) -> subprocess.CompletedProcess[str]:
        """Fill in the peer URLs and the start commands, as an operator would, and run the script."""
        script = printed_script(options)
        script = re.sub(r"https?://(\w+):2380", lambda found: f"http://{self.peers[found[1]]} >settings", script)
        script = re.sub(r"# Start (\w+).*", lambda found: self.start_command(found[1]), script)
        return run_script(script, self.directory, **self.variables)

    def start_command(self, name: str) -> str:
        server = server_at((name, self.clients[name], self.peers[name]), self.program, {}, self.directory)
        command = shlex.join(word for word in server.command if word != "--initial-cluster=")
        joining = '--initial-cluster="$ETCD_INITIAL_CLUSTER" --initial-cluster-state="$ETCD_INITIAL_CLUSTER_STATE"'
        return f". ./settings; {command} {joining} >{name}.log 2>&1 & echo $! >{name}.pid"

    def assert_voters(self, names: str) -> None:
        for name in names.split():
            assert self.client(name).get("before") == "kept"
            members = self.client(name).call("cluster/member/list", {})["members"]
            assert sorted(member["name"] for member in members) == names.split()
            assert not any(member.get("isLearner") for member in members)


@pytest.fixture(params=[*SYSTEMS, "installed"] if shutil.which("etcd") and shutil.which("etcdctl") else SYSTEMS)
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[PlannedCluster]:
    with ExitStack() as stack:
        yield PlannedCluster(request.param, tmp_path, stack)
    for file in tmp_path.glob("*.pid"):
        with suppress(ProcessLookupError):
            os.kill(int(file.read_text()), signal.SIGKILL)


PLANS = {
    "grow": (1, "", "--servers 1 --to 3", "s0 s1 s2"),
    "shrink": (3, "", "--servers 3 --to s2", "s2"),
    "replace": (3, "", "--servers 3 --replace s0", "s1 s2 s3"),
    "replace_the_only_server": (1, "", "--servers 1 --replace s0", "s1"),
    "grow_with_dead": (3, "s0", "--servers 3 --to s1,s2,s3,s4", "s1 s2 s3 s4"),
    "shrink_with_dead": (5, "s0", "--servers 5 --to 3", "s1 s2 s3"),
    "replace_two_dead": (5, "s0 s1", "--servers 5 --replace s0 --replace s1", "s2 s3 s4 s5 s6"),
    "temporary": (5, "", "--zones 2,2,1 --replace s0 --survive zone", "s1 s2 s3 s4 s5"),
}


@pytest.mark.parametrize("plan", sized(["replace"], PLANS))
def test_a_plan_ends_with_the_planned_members(cluster: PlannedCluster, plan: str) -> None:
    size, down, options, voters = PLANS[plan]
    cluster.start(size, down.split())
    done = cluster.run_plan(" --down ".join([options, *down.split()]))
    assert done.returncode == 0, done.stderr
    cluster.assert_voters(voters)
    if plan == "replace":
        assert "Leadership transferred" in done.stdout


def test_a_plan_from_the_real_member_list(cluster: PlannedCluster, tmp_path: Path) -> None:
    """The cluster has a dead voter, and a learner that never started and therefore has no name."""
    cluster.start(3, [])
    aborted = run_script(printed_script("--servers 3 --to 4"), tmp_path, **cluster.variables, JOIN_ATTEMPTS="1")
    assert "s3 has not started" in aborted.stderr
    os.kill(cluster.pids["s2"], signal.SIGKILL)
    listing = run_script("etcdctl member list | tee members.txt", tmp_path, **cluster.variables).stdout
    [learner] = re.findall(r"(\w+), unstarted", listing)
    done = cluster.run_plan(f"--servers {tmp_path}/members.txt --down s2,{learner} --to s0,s1,s4")
    assert done.returncode == 0, done.stderr
    cluster.assert_voters("s0 s1 s4")


def test_only_an_older_etcd_refuses_to_add_while_a_voter_is_down(cluster: PlannedCluster) -> None:
    cluster.start(5, ["s0", "s1"])
    version = tuple(map(int, re.findall(r"\d+", cluster.client("s2").status()["version"])))
    is_older = cluster.program == ["etcd"] and (version < (3, 5, 30) or (3, 6) < version < (3, 6, 11))
    done = cluster.run_plan("--servers 5 --replace s0 --down s0,s1")
    assert done.returncode == is_older, done.stderr
    assert bool(re.search('STOPPED at "add s5".*unhealthy cluster', done.stderr)) == is_older
