"""`raftproof prove quorum` reads a cluster from the output of etcdctl and kubectl.

The member lists and health checks in files were recorded with etcdctl 3.4.23, the latter after cp-c was killed.
session.txt was recorded with etcdctl 3.4.16.
"""

import io
import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from raftproof.cli.main import main
from raftproof.cli.prove_quorum.documents import ClusterDocuments
from raftproof.errors import UsageError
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
        ("--zones nodes.json --survive zone", 3, "zone eu-1a cp-a zone eu-1b cp-b zone eu-1c cp-c"),
        ("--servers health.json", 3, "while 127.0.8.3:2379 is down"),
        ("--servers members.json --zones nodes.json --down health.json", 1, "zone eu-1c cp-c (down)"),
        ("--servers health.json,nodes.json --servers members.json", 1, "zone eu-1c cp-c (down)"),
        ("--zones nodes.json --down health.json", 3, "while cp-c is down"),
        ("--zones a=127.0.8.1+127.0.8.2,b=127.0.8.3 --down health.json", 1, "zone b 127.0.8.3 (down)"),
        ("--servers cp-a,cp-b,worker-1 --zones nodes.json --survive zone", 1, "Without eu-1a"),
        (f"--servers members.json --zones x=cp-a+127.0.8.2,y={CP_C_ID}", 0, "zone x cp-a, cp-b zone y cp-c"),
        ("--servers members.json --zones nodes.json --zones eu-1a=cp-c", 0, "zone eu-1a cp-a, cp-c"),
        (f"--servers members.json --down {CP_C_ID}", 1, "while cp-c is down"),
        ("--servers members-learner.json --down health-learner.txt", 1, "cp-c (down), cp-d (learner) quorum"),
        ("--servers health-learner.txt", 3, "3 voters tolerate no more failures"),
        ("--servers members-unstarted.json --zones nodes.json", 0, f"zone unknown {CP_D_ID} (learner) (down)"),
        ("--servers members-learner.json --promote 127.0.8.4", 0, "1. promote cp-d"),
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
        ("--servers members-learner.json,nodes.json --promote cp-d --survive zone", 3, "zone of cp-d is unknown"),
        ("--servers members.json --zones nodes.json --survive region", 2, "topology.kubernetes.io/region"),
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


def test_the_verdict_says_that_a_hexadecimal_list_may_hide_a_learner(prove: Prove) -> None:
    listing = {"members": [{"ID": name, "name": name} for name in "abc"]}
    assert prove("--servers -", listing)[1].startswith("INCONCLUSIVE: a learner may have been counted as a voter")
    checks = [{"endpoint": name, "health": True} for name in "abc"]
    assert prove("--servers -", listing, checks)[1].startswith("PROVED: 3 servers")


def test_the_verdict_names_a_node_that_runs_several_voters(prove: Prove) -> None:
    _, text = prove("--servers a:1,a:2,b:1 --zones -", node("a", {}), node("b", {}))
    assert text.startswith("INCONCLUSIVE: several voters run on the same node (a)")


def test_a_missing_zone_label_is_named(prove: Prove) -> None:
    code, text = prove("--zones - --survive zone", *(node(name, {}) for name in "abc"))
    assert code == 2
    assert ZONE in text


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
    assert code == 3
    assert "the etcd nodes (3 of 4 nodes) may not be the members" in text
    assert "zone eu/1 a, b zone us/1 c quorum" in text


# Open conditions


def members(count: int = 3, **header: int) -> Any:
    """Return the list of the members m1, m2, ..., whose ids are their numbers."""
    entries = [{"ID": id, "name": f"m{id}", "clientURLs": [f"http://h{id}:2379"]} for id in range(1, count + 1)]
    return {"header": header, "members": entries}


def health(*ids: int, error: str = "", port: int = 2379) -> Any:
    return [{"endpoint": f"http://h{id}:{port}", "health": not error, "error": error} for id in ids]


def status(*ids: int, cluster: int = 7, **fields: object) -> Any:
    fields = {"version": "3.5.30", "leader": 1, "raftTerm": 2} | fields
    return [
        {"Endpoint": f"h{id}:2379", "Status": {"header": {"cluster_id": cluster, "member_id": id}, **fields}}
        for id in ids
    ]


def on_host_9(member: dict[str, Any]) -> dict[str, Any]:
    return member | {"peerURLs": [f"http://h9:238{member['ID']}"]}


NOSPACE = ["memberID:2 alarm:NOSPACE "]
NO_STATUS = b"Failed to get the status of endpoint h3:2379 (context deadline exceeded)\n"

OPEN_CONDITIONS = {
    "there is no member list": [health(1, 2, 3)],
    "the checked endpoints may not be the members": [health(1, 2, 3), health(1, 2, 3, port=4001)],
    "and the checked endpoints may not": [status(1, 2)],
    "the health of m2 and m3 was not checked": [members(), health(1)],
    "the health of m3 was not checked": [members(), status(1, 2)],
    "active alarm (CORRUPT)": [members(), health(1, 2, 3, error="Active Alarm(s): CORRUPT ")],
    "active alarm (NOSPACE)": [members(), health(1, 2, 3), status(1, errors=NOSPACE)],
    "so it refuses writes": [members(), b"\nmemberID:2 alarm:NOSPACE"],
    "matches no single member (http://h4:2379)": [members(), health(1, 2, 3, 4)],
    "not in the member list (3)": [members(2), status(1, 2, 3)],
    "not in the member list (4)": [members(), status(1, 2, 3, leader=4)],
    "not in the member list (5)": [members(member_id=5)],
    "different clusters, with the ids 7 and 8": [members(cluster_id=8), status(1, 2, 3)],
    "the status of m3 shows no leader": [members(), status(1, 2), status(3, leader=0)],
    "disagree on the leader": [members(), status(1, 2), status(3, leader=3)],
    "or on the term": [members(), status(1, 2), status(3, raftTerm=9)],
    "the leader m3 counts as down": [members(5), status(1, 2, 4, 5, leader=3), NO_STATUS],
    "no running voter reports that it is the leader": [members(), status(1, 2, 3, leader=None)],
    "an error (\\x07)": [members(), status(1, 2, 3, errors=["\a"])],
    "m3 passed one check and failed another": [members(), health(1, 2, 3), NO_STATUS],
    "names no endpoint that has failed": [members(), b"\nError: unhealthy cluster"],
    "`endpoint health`, but not its result": [members(), status(1, 2, 3), b"\n$ etcdctl endpoint health --cluster"],
    "`endpoint status`, but not its result": [members(), b"\n$ etcdctl endpoint status"],
    "a failed request, but no check": [members(), {"level": "warn", "msg": "retrying of unary invoker failed"}],
    "m1, m2 and m3 must still store": [members(), status(1, 2, 3, raftIndex=9_000, raftAppliedIndex=9)],
    "has an active alarm (CORRUPT)": [members(), {"alarms": [{"memberID": 1, "alarm": 2}]}],
    "m3 must still store or apply more than 5,000 entries": [members(), status(1, 2, raftIndex=9_000), status(3)],
    "run on the same node (h9)": [{"members": [on_host_9(member) for member in members()["members"]]}],
    "the node of m1 is not Ready": [members(), health(1, 2, 3), node("m1", {}, ready="False")],
}


@pytest.mark.parametrize("question", ["", "--replace h1:2379=new"])
@pytest.mark.parametrize("condition", OPEN_CONDITIONS)
def test_an_open_condition_is_in_every_form_of_the_verdict(condition: str, question: str, prove: Prove) -> None:
    code, text = prove(f"--servers - {question} --json report.json --picture picture.svg", *OPEN_CONDITIONS[condition])
    document = json.loads(Path("report.json").read_text())
    assert (code, document["verdict"]) == (3, "inconclusive")
    assert condition in "; ".join(document["open_conditions"])
    assert text.startswith(f"INCONCLUSIVE: {'; '.join(document['open_conditions'])}. ")
    assert "PROVED" not in text
    assert "INCONCLUSIVE" in Path("picture.svg").read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("options", "piped", "code"),
    [
        ("--servers -", [members(), health(1, 2, 3), status(1, 2, 3)], 0),
        ("--servers -", [members(), health(1, 2, 3), status(2)], 0),
        ("--servers -", [members(), status(1, 2, 3), status(1, 2, 3, raftIndex=9_000)], 0),
        ("--servers -", [members(5), status(1, 2, 4, 5), NO_STATUS], 0),
        ("--servers -", [members(5), health(1, 2, 3, 4), health(5, error="timeout"), status(5, leader=0)], 0),
        ("--servers - --down m1", [members(5), status(1, 2, 3, 4, 5)], 0),
        ("--servers - --down m5", [members(5), health(1, 2, 3, 4)], 0),
        ("--servers h1,h2,h3 --down -", [health(1, 2, 3), status(1, 2, 3)], 0),
        ("--servers h1,h2,h3 --down -", [status(1, 2, 3, leader=4)], 3),
        ("--servers -", [members(), status(1, 2, errors=NOSPACE), NO_STATUS], 1),
        ("--servers - --replace m1=new", [members(), status(1, 2, 3, version="3.3.27")], 3),
    ],
)
def test_only_what_the_guarantee_needs_is_a_condition(options: str, piped: list[Any], code: int, prove: Prove) -> None:
    assert prove(options, *piped)[0] == code


@pytest.mark.parametrize(("version", "code"), [("3.5.30", 0), ("3.6.11", 0), ("3.6.10", 1), ("3.7.0-rc.0", 3)])
def test_the_versions_in_the_status_settle_whether_etcd_refuses(version: str, code: int, prove: Prove) -> None:
    running = status(1, 2, 3, version=version)
    assert prove("--servers - --down m4,m5 --replace m5=new", members(5), running)[0] == code


# Pasted text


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
RAFT_HEADER = "IS LEADER;IS LEARNER;RAFT TERM;RAFT INDEX;RAFT APPLIED INDEX;ERRORS"
STATUS_LAYOUTS = {
    "ENDPOINT;ID;VERSION;DB SIZE;IS LEADER;RAFT TERM;RAFT INDEX": "h{id}:2379;{id};3.3.27;20 kB;{leads};2;8",
    f"ENDPOINT;ID;VERSION;DB SIZE;{RAFT_HEADER}": "h{id}:2379;{id};3.5.9;20 kB;{leads};false;2;8;8;ERRORS",
    f"ENDPOINT;ID;VERSION;STORAGE VERSION;DB SIZE;IN USE;PERCENTAGE NOT IN USE;QUOTA;{RAFT_HEADER};TARGET;ENABLED": (
        "[::{id}]:2379;{id};3.6.4;3.6.0;20 kB;16 kB;20%;2.1 GB;{leads};false;2;8;8;ERRORS;;false"
    ),
}


@pytest.mark.parametrize(
    "pasted",
    [
        MEMBER_TEXT,
        MEMBER_TABLE,
        as_text(MEMBER_3_3),
        table(MEMBER_HEADER, *for_each_member(MEMBER_3_3)),
        as_text("{id}: name=m{id} peerURLs=http://h{id}:2380 clientURLs=http://h{id}:2379 isLeader={leads}"),
        MEMBER_TEXT + "4, unstarted, , http://h4:2380, , true",
        MEMBER_TABLE.replace("\n", "\r\n    "),
        f"\x1b[32mroot@h1\x1b[0m:~# etcdctl \\\n  member list\n{MEMBER_TEXT}[root@h1 ~]# history\n{MEMBER_TABLE}/ # ",
        MEMBER_TEXT + table("ENDPOINT;HEALTH;TOOK;ERROR", *for_each_member("h{id}:2379;true;9ms;")),
    ],
)
def test_the_forms_of_a_member_list(pasted: str, prove: Prove) -> None:
    code, text = prove("--servers -", pasted.encode())
    assert code == 0
    assert "majority(m1, m2, m3)" in text


@pytest.mark.parametrize("header", STATUS_LAYOUTS, ids=["3.3", "3.4", "3.6"])
@pytest.mark.parametrize("errors", ["", "etcdserver: no leader, memberID:2 alarm:CORRUPT "])
def test_the_layouts_of_the_status(header: str, errors: str, prove: Prove) -> None:
    row = STATUS_LAYOUTS[header].replace("ERRORS", errors)
    has_errors = "CORRUPT" in row
    for pasted in (as_text(row), table(header, *for_each_member(row))):
        code, text = prove("--servers -", (MEMBER_TEXT + pasted).encode())
        assert (code, "(CORRUPT)" in text, "no leader" in text) == (3 * has_errors, has_errors, has_errors)


def test_a_recorded_session_with_a_learner_an_alarm_and_a_stopped_member(prove: Prove) -> None:
    code, text = prove("--servers session.txt --survive 0")
    assert code == 3
    assert text.startswith("INCONCLUSIVE: etcd has an active alarm (NOSPACE), so it refuses writes. ")
    assert "servers m1, m2, m3 (down), m4 (learner) quorum" in text


def test_no_beginning_of_a_member_table_is_accepted() -> None:
    for length in range(len(MEMBER_TABLE) - len("--+\n")):
        with pytest.raises(UsageError):
            ClusterDocuments().read(MEMBER_TABLE[:length].encode(), "input")


@pytest.mark.parametrize(
    ("pasted", "says"),
    [
        (MEMBER_TEXT[:-3], "the column IS LEARNER in line 3 is 'fal'; expected true or false"),
        (MEMBER_TEXT[:-12], "the member in line 3 is incomplete"),
        (MEMBER_TEXT + "...", "line 4 is '...'"),
        (f"$ etcdctl member list | head -3\n{MEMBER_TEXT}", "line 1 filters the members with head"),
        (MEMBER_TABLE.split("\n", 3)[3], "line 1 lacks the header"),
        (table("ID;NAME", "1;m1"), "line 4 lacks the column PEER ADDRS"),
        (MEMBER_TEXT + "h1:2379, 1, 3.5.9, 20 kB, true, false, 2, 8, 8", "the status in line 4 is incomplete"),
        (MEMBER_TEXT + "> h1:2379 is unhealthy: timeout", "line 4 is '> h1"),
        ("\x1b]0;title\a", "line 1 is '\\x1b]0;title\\x07'"),
    ],
)
def test_damaged_text_gets_one_line(pasted: str, says: str, prove: Prove) -> None:
    code, text = prove("--servers -", pasted.encode())
    assert code == 2
    assert says in text
