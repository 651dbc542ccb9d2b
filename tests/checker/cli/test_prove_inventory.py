"""`raftproof prove quorum` reads a cluster from the output of etcdctl and kubectl.

The member lists and health checks in files were recorded with etcdctl 3.4.23, the latter after cp-c was killed.
"""

import io
import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from raftproof.cli.main import main
from tests.conftest import ROOT

Prove = Callable[..., tuple[int, str]]

CP_C_ID = f"{14246594908996541119:x}"
CP_D_ID = f"{17556585793093789392:x}"
ZONE = "topology.kubernetes.io/zone"


@pytest.fixture
def prove(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Prove:
    """Run the command next to the recorded files. Further arguments are piped to it, as bytes or as JSON."""
    for directory in ("examples", "tests/data"):
        shutil.copytree(ROOT / directory / "inventory", tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)

    def run(options: str, *piped: object) -> tuple[int, str]:
        content = b"".join(part if isinstance(part, bytes) else json.dumps(part).encode() for part in piped)
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(content)))
        code = main(["prove", "quorum", "--verbose", *options.split()])
        out, err = capsys.readouterr()
        assert (out, len(err.splitlines())) == ("", 1) if code == 2 else err == ""
        return code, " ".join((out + err).split())

    return run


def node(name: str, labels: dict[str, str], role: str = "control-plane", ready: str = "True", ip: str = "") -> Any:
    conditions = [{"type": "DiskPressure", "status": "False"}, {"type": "Ready", "status": ready}]
    return {
        "kind": "Node",
        "metadata": {"name": name, "labels": labels | {f"node-role.kubernetes.io/{role}": ""}},
        "status": {"conditions": conditions, "addresses": [{"type": "InternalIP", "address": ip}]},
    }


@pytest.mark.parametrize(
    ("options", "code", "says"),
    [
        ("--servers members.json", 0, "servers cp-a, cp-b, cp-c quorum"),
        ("--zones nodes.json --survive zone", 0, "zone eu-1a cp-a zone eu-1b cp-b zone eu-1c cp-c"),
        ("--servers health.json", 1, "while 127.0.8.3:2379 is down"),
        ("--servers members.json --zones nodes.json --down health.json", 1, "zone eu-1c cp-c (down)"),
        ("--servers health.json,nodes.json --servers members.json", 1, "zone eu-1c cp-c (down)"),
        ("--zones nodes.json --down health.json", 1, "while cp-c is down"),
        ("--zones a=127.0.8.1+127.0.8.2,b=127.0.8.3 --down health.json", 1, "zone b 127.0.8.3 (down)"),
        ("--servers cp-a,cp-b,worker-1 --zones nodes.json --survive zone", 1, "Without eu-1a"),
        (f"--servers members.json --zones x=cp-a+127.0.8.2,y={CP_C_ID}", 0, "zone x cp-a, cp-b zone y cp-c"),
        ("--zones nodes.json --zones eu-1a=cp-c", 0, "zone eu-1a cp-a, cp-c"),
        (f"--servers members.json --down {CP_C_ID}", 1, "while cp-c is down"),
        ("--servers members-learner.json --down health-learner.txt", 1, "cp-c (down), cp-d (learner) quorum"),
        ("--servers health-learner.txt", 1, "3 voters tolerate no more failures"),
        ("--servers members-unstarted.json --zones nodes.json", 0, f"zone unknown {CP_D_ID} (learner) (down)"),
        ("--servers members-learner.json --promote 127.0.8.4", 0, "1. add cp-d"),
        ("--servers members.json,nodes.json,health.json --replace cp-c", 0, "2. add s0 in eu-1c"),
        ("--servers members.json,nodes.json --replace cp-c", 1, "With a weaker requirement, the plan 'add first'"),
        ("--servers missing.json", 2, "cannot read missing.json: No such file"),
        ("--servers some/members", 2, "cannot read some/members"),
        ("--zones nodes.yaml", 2, "cannot read nodes.yaml"),
        ("--servers 3 --down ./health", 2, "cannot read health"),
        (f"--servers members.json,nodes.json,health.json --replace {CP_C_ID}=cp-d", 0, "2. add cp-d in eu-1c"),
        ("--servers members-unstarted.json --to cp-a,cp-b,cp-c,127.0.8.4:7000", 0, "1. add 127.0.8.4:7000"),
        ("--servers members.json --replace cp-a=cp-b", 2, "the name cp-b is in use"),
        ("--servers 3 --to members.json", 2, "not a file"),
        ("--servers 3 --down health.json", 2, "unhealthy endpoint http://127.0.8.3:2379"),
        ("--servers 3 --zones nodes.json", 2, "no node has the name or address"),
        ("--servers members.json --zones x=cp-a,y=cp-b", 2, "the zone of cp-c is unknown"),
        ("--servers members.json,members-learner.json", 2, "second member list"),
        ("--zones nodes.json --to 5", 2, "such as eu-1a=1,eu-1b=1,eu-1c=1"),
    ],
)
def test_files(options: str, code: int, says: str, prove: Prove) -> None:
    found, text = prove(options)
    assert says in text
    assert found == code


@pytest.mark.parametrize(
    ("content", "says"),
    [
        (b" \n", "it is empty"),
        (b'{"members": [', "malformed or incomplete JSON at line 1"),
        (b"{}", "unknown kind"),
        (b"null", "line 1 is 'null'"),
        (b"[]", "the list is empty"),
        (b"\xff\x80", "expected the output of"),
        pytest.param(b"[" * 100_000, "cannot read standard input", id="deep"),
        (b"Error: unhealthy cluster", "only log lines"),
        (b'{"members": [{"ID": 1}]}\nError: failed to fetch endpoints', "line 2 is 'Error: failed"),
        (b"8e9e05c52164694d, started, a, http://a:2380, http://a:2379, false", "-w json"),
        ({"members": [{"name": "a"}]}, "field `ID`"),
        ({"members": [{"ID": 2**64}]}, "members[0]"),
        ({"members": [{"ID": 1.4e19}]}, "members[0].ID"),
        ({"members": [{"ID": 10}, {"ID": "a"}]}, "the same ID"),
        ([{"endpoint": "a", "health": "false"}], "[0].health"),
        ({"items": [{"kind": "Pod", "metadata": {"name": "a"}}]}, "got a Pod"),
        (node("a", {}, "worker"), "no node has the role"),
    ],
)
def test_invalid_input_gets_one_line(content: object, says: str, prove: Prove) -> None:
    code, text = prove("--servers -", content)
    assert code == 2
    assert says in text


def test_hexadecimal_ids_name_ambiguous_and_unstarted_members(prove: Prove) -> None:
    listing = (
        b'{"header":{"raft_term":1a},"members":[{"ID":"10","name":"default","clientURLS":["http://h:1"]},'
        b'{"ID":"2f","name":"default","clientURLS":["http://h:2"]},{"ID":"3e","name":"","clientURLS":null}]}'
    )
    _, text = prove("--servers - --down -", listing, [{"endpoint": "h:2", "health": False}])
    assert "servers 10, 2f (down), 3e (down)" in text
    assert "do not mark learners" in text


def test_the_verdict_names_the_members_that_a_health_check_left_out(prove: Prove) -> None:
    _, text = prove("--servers members.json --down -", b"127.0.8.1:2379 is healthy: successfully committed proposal")
    assert text.startswith("PROVED: if cp-b and cp-c are running, 3 servers tolerate 1 failure")


def test_members_with_an_alarm_still_vote(prove: Prove) -> None:
    checks = [{"endpoint": host, "health": False, "error": "Active Alarm(s): NOSPACE "} for host in "abc"]
    code, text = prove("--servers -", checks)
    assert code == 0
    assert "NOSPACE" in text
    assert text.startswith("PROVED: if etcd's alarm is disarmed, 3 servers")


def test_the_verdict_says_that_a_hexadecimal_list_may_hide_a_learner(prove: Prove) -> None:
    listing = {"members": [{"ID": name, "name": name} for name in "abc"]}
    assert prove("--servers -", listing)[1].startswith("PROVED: if no learner was mistaken for a voter, 3 servers")
    checks = [{"endpoint": name, "health": True} for name in "abc"]
    assert prove("--servers -", listing, checks)[1].startswith("PROVED: 3 servers")


def test_the_verdict_names_a_node_that_runs_several_voters(prove: Prove) -> None:
    _, text = prove("--servers a:1,a:2,b:1 --zones -", node("a", {}), node("b", {}))
    assert text.startswith("PROVED: if the servers on a do not fail together, 3 servers")


def test_nodes_match_by_name_address_or_short_name(prove: Prove) -> None:
    nodes = [
        node("cp-a", {"failure-domain.beta.kubernetes.io/zone": "1"}, "master", ready="Unknown"),
        node("other", {ZONE: "2"}, "worker", ip="127.0.8.2"),
        node("cp-c.example.org", {ZONE: "cp-c"}),
    ]
    assert "zone 1 cp-a (down) zone 2 cp-b zone zone-cp-c cp-c" in prove("--servers members.json --zones -", *nodes)[1]
    assert "cp-a (down)" not in prove("--servers members.json,health.json --zones -", *nodes)[1]


def test_etcd_nodes_in_several_regions(prove: Prove) -> None:
    regions = {"a": "eu", "b": "eu", "c": "us"}
    nodes = [node(name, {ZONE: "1", "topology.kubernetes.io/region": regions[name]}, "etcd") for name in regions]
    code, text = prove("--zones - --survive region", {"kind": "NodeList", "items": [*nodes, node("api", {})]})
    assert code == 1
    assert "zone eu/1 a, b zone us/1 c quorum" in text
