"""`raftproof prove quorum` reads a cluster from the output of etcdctl and kubectl.

The member lists in files were recorded with etcdctl 3.4.23.
"""

import io
import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from raftproof.cli.main import main
from raftproof.cli.prove.quorum.member_and_node_lists import ClusterDocuments
from raftproof.common.errors import UsageError
from tests.conftest import ROOT
from tests.support.screens import assert_fits_the_screen, run_on_screen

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


def node(name: str, labels: dict[str, str], ready: str = "True", ip: str = "") -> Any:
    conditions = [{"type": "DiskPressure", "status": "False"}, {"type": "Ready", "status": ready}]
    return {
        "kind": "Node",
        "metadata": {"name": name, "labels": labels},
        "status": {"conditions": conditions, "addresses": [{"type": "InternalIP", "address": ip}]},
    }


@pytest.mark.parametrize(
    ("options", "code", "says"),
    [
        ("--servers members.json", 0, "servers cp-a, cp-b, cp-c quorum"),
        ("--zones nodes.json --survive zone", 2, "does not say which members"),
        ("--servers members.json --zones nodes.json --down eu-1c", 1, "zone eu-1c cp-c (down)"),
        ("--servers cp-a,cp-b,worker-1 --zones nodes.json --survive zone", 1, "Without eu-1a"),
        (f"--servers members.json --zones x=cp-a+127.0.8.2,y={CP_C_ID}", 0, "zone x cp-a, cp-b zone y cp-c"),
        ("--servers members.json --zones nodes.json --zones eu-1a=cp-c", 0, "zone eu-1a cp-a, cp-c"),
        (f"--servers members.json --down {CP_C_ID}", 1, "while cp-c is down"),
        ("--servers members-learner.json --down 127.0.8.3:2379", 1, "cp-c (down), cp-d (learner) quorum"),
        ("--servers members-unstarted.json", 2, f"has not started: add --down {CP_D_ID}"),
        (f"--servers members-unstarted.json,nodes.json --down {CP_D_ID}", 0, f"unknown {CP_D_ID} (learner) (down)"),
        ("--servers members-learner.json --promote 127.0.8.4", 0, "1. promote cp-d"),
        ("--servers members.json,nodes.json --down cp-c --replace cp-c", 0, "2. add s0 in eu-1c"),
        ("--servers members.json,nodes.json --replace cp-c", 1, "With a weaker requirement, the plan 'add first'"),
        ("--servers members.json,nodes.json --replace cp-c=worker-1", 2, "in the zone 'eu-1a', not in 'eu-1c'"),
        ("--servers members.json,nodes.json --down cp-a --replace cp-a=worker-1", 0, "add worker-1 in eu-1a"),
        ("--servers missing.json", 2, "cannot read missing.json: No such file"),
        ("--servers some/members", 2, "cannot read some/members"),
        ("--zones nodes.yaml", 2, "cannot read nodes.yaml"),
        ("--servers 3 --down -", 2, "not a file"),
        (f"--servers members.json,nodes.json --down cp-c --replace {CP_C_ID}=cp-d", 0, "2. add cp-d in eu-1c"),
        ("--servers members-learner.json --to cp-a,cp-b,cp-c,127.0.8.4:7000", 0, "1. add 127.0.8.4:7000"),
        ("--servers members.json --replace cp-a=cp-b", 2, "the name cp-b is in use"),
        ("--servers 3 --to members.json", 2, "not a file"),
        ("--servers 3 --down health.json", 2, "expected the names of failed servers"),
        ("--servers 3 --zones nodes.json", 2, "add --down s0,s1,s2"),
        ("--servers members.json --zones x=cp-a,y=cp-b", 2, "the zone of cp-c is unknown"),
        ("--servers members.json,members-learner.json", 2, "second, different list"),
        ("--servers members-learner.json,nodes.json", 2, "the node of cp-d is missing"),
        ("--servers members-learner.json --zones x=cp-a,y=cp-b,z=cp-c --promote cp-d", 3, "zone of cp-d is unknown"),
        ("--servers members.json --zones nodes.json --survive region", 2, "topology.kubernetes.io/region"),
        ("--servers members.json,nodes.json --to 5", 2, "such as eu-1a=1,eu-1b=1,eu-1c=1"),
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
        (b'{"members":\n[', "lines 1-2: expected only a complete member list"),
        (b'{"members": []}', "line 1: expected only"),
        (b"\xff\x80", "line 1: expected only"),
        pytest.param(b"[" * 100_000, "cannot read standard input", id="deep"),
        ({"members": [{"ID": 1}], "health": []}, "unknown field `health`"),
        ({"members": [{"ID": 1, "is_learner": True}]}, "unknown field `is_learner`"),
        ({"members": [{"name": "a"}]}, "field `ID`"),
        ({"members": [{"ID": 2**64}]}, "64 bits"),
        ({"members": [{"ID": 1.4e19}]}, "members[0].ID"),
        ({"members": [{"ID": 10}, {"ID": "a"}]}, "the same ID"),
        ({"header": {"member_id": 2}, "members": [{"ID": 1}]}, "expected the whole member list"),
        ({"items": [{"kind": "Pod", "metadata": {"name": "a"}}]}, "got a Pod"),
        ({"items": [node("a", {}, ready="False"), node("a", {})]}, "two different entries"),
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
    _, text = prove("--servers - --down h:2,3e", listing)
    assert "servers 10, 2f (down), 3e (down)" in text
    assert "does not always mark learners" in text


@pytest.mark.parametrize(("header", "first_id"), [({"raft_term": "2"}, 16), ({}, 2**63)])
def test_the_json_gateway_quotes_decimal_ids(header: dict[str, str], first_id: int, prove: Prove) -> None:
    members = [{"ID": str(first_id + number), "name": f"m{number}"} for number in range(3)]
    code, text = prove("--servers - --replace m0", {"header": header, "members": members})
    assert code == 0
    assert f"check_members voters {first_id:x} " in text


@pytest.mark.parametrize("question", ["", "--zones nodes.json", "--down cp-c", "--down cp-c --replace cp-c"])
@pytest.mark.usefixtures("prove")
def test_the_report_shows_the_assumption_and_the_members(question: str, capsys: pytest.CaptureFixture[str]) -> None:
    _, text = run_on_screen(f"prove quorum --servers members.json {question}", capsys)
    assert "all members not named in --down assumed to run" in text.splitlines()[0]
    assert "Read 3 members: cp-a (127.0.8.1), cp-b (127.0.8.2), cp-c (127.0.8.3)." in text
    assert_fits_the_screen(text)


def test_a_missing_zone_label_is_named(prove: Prove) -> None:
    code, text = prove("--servers a,b,c --zones - --survive zone", *(node(name, {}) for name in "abc"))
    assert code == 2
    assert ZONE in text


def test_nodes_match_by_name_address_or_short_name(prove: Prove) -> None:
    nodes = [
        node("cp-a", {"failure-domain.beta.kubernetes.io/zone": "1"}),
        node("other", {ZONE: "2"}, ip="127.0.8.2"),
        node("cp-c.example.org", {ZONE: "cp-c"}),
    ]
    _, text = prove("--servers members.json --zones -", *nodes)
    assert "zone 1 cp-a zone 2 cp-b zone zone-cp-c cp-c" in text
    assert "cp-a (127.0.8.1), cp-b (127.0.8.2, node other)" in text


def test_etcd_nodes_in_several_regions(prove: Prove) -> None:
    regions = {"a": "eu", "b": "eu", "c": "us"}
    nodes = [node(name, {ZONE: "1", "topology.kubernetes.io/region": regions[name]}) for name in regions]
    code, text = prove(
        "--servers a,b,c --zones - --survive region", {"kind": "NodeList", "items": [*nodes, node("api", {})]}
    )
    assert code == 1
    assert "zone eu/1 a, b zone us/1 c quorum" in text


def table(header: str, *rows: str) -> str:
    """Return a table like etcdctl's, from rows whose cells are separated by semicolons."""
    lines = ["| " + " | ".join(row.split(";")) + " |" for row in (header, *rows)]
    return "\n".join(["+--+--+", lines[0], "+--+--+", *lines[1:], "+--+--+", ""])


def for_each_member(template: str) -> list[str]:
    return [template.format(id=id, leads=str(id == 1).lower()) for id in (1, 2, 3)]


def as_text(template: str) -> str:
    return "".join(f"{row.replace(';', ', ')}\n" for row in for_each_member(template))


MEMBER_HEADER = "ID;STATUS;NAME;PEER ADDRS;CLIENT ADDRS"
MEMBER_3_3 = "{id};started;m{id};http://h{id}:2380;http://h{id}:2379,http://h{id}:4001"
MEMBER_TEXT = as_text(f"{MEMBER_3_3};false")
MEMBER_TABLE = table(f"{MEMBER_HEADER};IS LEARNER", *for_each_member(f"{MEMBER_3_3};false"))


@pytest.mark.parametrize(
    "pasted",
    [
        MEMBER_TEXT,
        MEMBER_TABLE,
        as_text(MEMBER_3_3),
        table(MEMBER_HEADER, *for_each_member(MEMBER_3_3)),
        as_text("{id}: name=m{id} peerURLs=http://h{id}:2380 clientURLs=http://h{id}:2379 isLeader={leads}"),
        MEMBER_TEXT + "4, started, m4, http://h4:2380, http://h4:2379, true",
        MEMBER_TABLE.replace("\n", "\r\n    "),
        MEMBER_TEXT + MEMBER_TABLE,
        MEMBER_TEXT.replace("\n", "\n\n"),
    ],
)
def test_the_forms_of_a_member_list(pasted: str, prove: Prove) -> None:
    code, text = prove("--servers -", pasted.encode())
    assert code == 0
    assert "majority(m1, m2, m3)" in text


def test_no_beginning_of_a_member_table_is_accepted() -> None:
    for length in range(len(MEMBER_TABLE) - len("--+\n")):
        with pytest.raises(UsageError):
            ClusterDocuments({"input": MEMBER_TABLE[:length]})


@pytest.mark.parametrize(
    ("pasted", "says"),
    [
        (MEMBER_TEXT[:-3], "line 3: expected only"),
        (MEMBER_TEXT[:-12], "line 3: the member list is interrupted or cut off"),
        (MEMBER_TEXT * 2, "the same ID"),
        (MEMBER_TEXT + "4, started, m4, http://h3:2380, http://h3:2379, false", "or peer URL"),
        (MEMBER_TABLE.replace("| 3 | started", "| 3 | ..."), "lines 1-7: expected only"),
        (MEMBER_TEXT + table("ENDPOINT;HEALTH", "h1:2379;true"), "lines 4-8: expected only"),
        (f'[root@h1]# etcdctl\n{MEMBER_TEXT}[\n{{"health": true}}]\n\nmemberID:2 alarm:NOSPACE', "lines 1, 5-6 and 8:"),
        (as_text(MEMBER_3_3) + "4, unstarted, , http://h4:2380, ", "4 has not started"),
        ("4[unstarted]: peerURLs=http://h4:2380", "4 has not started"),
    ],
)
def test_damaged_text_gets_one_line(pasted: str, says: str, prove: Prove) -> None:
    code, text = prove("--servers -", pasted.encode())
    assert code == 2
    assert says in text


@pytest.mark.parametrize("question", ["", "--replace m1=m4"])
def test_a_dead_member_that_advertises_the_loopback_address(question: str, prove: Prove) -> None:
    members = MEMBER_TEXT.replace("h3:4001", "127.0.0.1:2379").encode()
    health = b"http://127.0.0.1:2379 is healthy: took = 2ms\nhttp://h3:2379 is unhealthy: timeout\n"
    code, text = prove(f"--servers - {question}", members, health)
    assert code == 2
    assert "lines 4-5: " in text
    assert "`etcdctl member list | raftproof prove quorum --servers -`" in text
    assert prove(f"--servers - --down 127.0.0.1:2379 {question}", members)[0] == 2


@pytest.mark.parametrize(
    ("nodes", "says"),
    [
        ([], "the node of m3 is missing"),
        ([node("proxy", {})], "the node of m3 is missing"),
        ([node("other", {}, ip="127.0.0.1")], "the node of m3 is missing"),
        ([node("m3", {}, ready="False")], "the node of m3 is not Ready"),
        ([node("m3", {}, ready="Unknown")], "the node of m3 is not Ready"),
        ([node("m3", {}) | {"status": {}}], "the node of m3 is not Ready"),
        ([node("m3", {}), node("h3", {}, ready="False")], "m3 matches several nodes (m3 and h3)"),
    ],
)
def test_a_member_without_a_ready_node_must_be_named_as_down(nodes: list[Any], says: str, prove: Prove) -> None:
    members = MEMBER_TEXT.replace("h3:4001", "proxy:2379").replace("h3:2380", "h3:2380,http://127.0.0.1:2380")
    piped = (members.encode(), {"items": [node("m1", {}), node("m2", {}), *nodes]})
    code, text = prove("--servers -", *piped)
    assert code == 2
    assert says in text
    assert prove("--servers - --down m3", *piped)[0] == 1


@pytest.mark.parametrize("prefix", ["10.0.0.", "fd00::"])
@pytest.mark.parametrize(("name", "host", "code"), [("m3", 3, 0), ("m3", 9, 2), ("worker", 3, 2)])
def test_a_new_machine_is_not_the_node_of_a_member(prefix: str, name: str, host: int, code: int, prove: Prove) -> None:
    url = "http://[fd00::{id}]" if ":" in prefix else "http://10.0.0.{id}"
    members = as_text(f"{{id}};started;m{{id}};{url}:2380;{url}:2379;false").encode()
    nodes = [node(each, {}, ip=f"{prefix}{number}") for each, number in (("m1", 1), ("m2", 2), (name, host))]
    assert prove("--servers -", members, *nodes)[0] == code


def test_a_plan_cannot_rely_on_a_temporary_server_in_an_unknown_zone(prove: Prove) -> None:
    options = "--servers members-learner.json --zones x=cp-a,y=cp-b,z=cp-c --to x=new,y=cp-b,z=cp-c --survive zone"
    code, text = prove(options)
    assert code == 3
    assert "the zone of temp0 is unknown" in text


OPEN_CONDITIONS = {
    "run on the same node (h1)": MEMBER_TEXT.replace("h2:2380", "h1:2381").encode(),
    "a learner may have been counted": {"members": [{"ID": digit, "name": f"m{digit}"} for digit in "123"]},
}


@pytest.mark.parametrize("question", ["", "--replace m1=new"])
@pytest.mark.parametrize("condition", OPEN_CONDITIONS)
def test_an_open_condition_is_in_every_form_of_the_verdict(condition: str, question: str, prove: Prove) -> None:
    code, text = prove(f"--servers - {question} --json report.json --picture picture.svg", OPEN_CONDITIONS[condition])
    document = json.loads(Path("report.json").read_text())
    assert (code, document["verdict"]) == (3, "inconclusive")
    assert condition in "; ".join(document["open_conditions"])
    assert condition in text
    assert "PROVED" not in text
    assert "INCONCLUSIVE" in Path("picture.svg").read_text(encoding="utf-8")
