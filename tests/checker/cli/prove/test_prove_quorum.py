"""`raftproof prove quorum`: questions that operators and designers have asked in public, each by one command."""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from raftproof.cli.main import main
from tests.support.screens import assert_fits_the_screen, last_screen, run_on_screen, too_wide
from tests.support.sizes import sized

REGIONS = "majority(z0), majority(z1), majority(z2)"
ROWS = "any(all(a,b,c), all(d,e,f), all(g,h,i))"
COLUMNS = "any(all(a,d,g), all(b,e,h), all(c,f,i))"

QUESTIONS = {
    "Commit with half of an even cluster? (rabbitmq/ra #500)": [
        ("--commit-rule (n+1)//2 --fixed-members", 0, ["PROVED for fixed members only"]),
        ("--commit-rule (n+1)//2", 1, ["also happens for cluster sizes 3, 5,", "also happens for cluster sizes 4, 6,"]),
    ],
    "Five servers in two sites? (etcd-io/website #779)": [
        ("--zones 3,2 --survive zone", 1, ["✗ Without z0, the cluster has no quorum and may lose data"]),
    ],
    "2-2-1 in three zones? (hashicorp/web-unified-docs #1705)": [
        ("--zones 2,2,1 --survive zone", 0, ["does not survive the loss of a zone and a server", "no (lose z0, s2)"]),
    ],
    "Add first or remove first? (cockroach #12768)": [
        ("--zones 1,1,1 --replace s0", 0, ["✗ add first", "✗ remove first", "✓ joint consensus"]),
        ("--zones 1,1,1 --replace s0 --no-joint", 1, ["✗ every other order"]),
    ],
    "And if the server is dead? (etcd's FAQ)": [
        ("--zones 1,1,1 --replace s0 --no-joint --survive server", 0, ["that all servers are running", "--down"]),
        (
            "--zones 1,1,1 --replace s0 --down s0",
            0,
            [
                "PROVED: the plan 'remove first'",
                "This assumes that only s0 is down.",
                "2. add s3 in z0",
                "✗ add first",
                "If s3 fails or does not start",
            ],
        ),
        (
            "--zones 1,1,1 --replace s0 --down s0 --survive server",
            1,
            ["With a weaker requirement, the plan 'remove first'"],
        ),
        ("--zones 1,1,1 --replace s0 --down s1 --no-joint", 1, ["Consider --replace s1 first"]),
        ("--zones 2,2,1 --down s0 --to 1,2,1", 0, ["1. remove s0"]),
        ("--servers 5 --down s0 --to 3", 0, ["1. remove s0", "2. remove s4"]),
        ("--servers 5 --down s0 --replace s4", 0, ["s0 is down, but stays in the cluster"]),
        ("--servers 3 --down s0,s1 --replace s0", 1, ["server/recover"]),
        ("--zones eu/a=1,eu/b=1,us/a=1 --replace s0 --no-joint", 1, ["--temporary other/other"]),
        ("--zones site1=3,site2=2 --down site1", 1, ["server/recover"]),
        ("--rule 'any(a, b, majority(0*c))' --servers a,b,c", 1, ["any(a, b, no_votes())"]),
        ("--rule 'any(a, b, no_votes())'", 1, ["any(a, b, no_votes())"]),
        ("--zones 2,2,1 --down s4", 0, ["while s4 is down, 5 servers tolerate 1 more failure"]),
        ("--zones 2,2,1 --down z0,s4", 1, ["✗ Without s0, s1 and s4, the cluster has no quorum"]),
        ("--zones 2,2,1 --down z0 --replace s0 --replace s1", 0, ["1. remove s0", "2. remove s1"]),
    ],
    "Will etcd accept the plan?": [
        ("--servers 5 --replace s0 --down s0,s1", 0, ["PROVED: ", "In case you use etcd", "every safe plan"]),
        ("--servers 5 --replace s0 --down s0,s1 --no-joint", 3, ["INCONCLUSIVE: by default, older etcd (before"]),
        ("--servers 5 --replace s0 --down s0", 0, ["PROVED: ", "refuses to add s5 while s0 is down"]),
        ("--servers 4 --learner s3 --replace s0", 0, ["In case you use etcd", "learner besides s3"]),
        ("--servers 4 --learner s3 --replace s0 --no-joint", 3, ["INCONCLUSIVE: by default, etcd refuses to add s4"]),
        ("--servers 3 --down s0 --to 4 --learner s3", 0, ["PROVED: ", "etcd refuses to add s3 while s0"]),
    ],
    "No order works?": [
        ("--zones 2,2,1 --replace s0 --no-joint --survive zone", 0, ["1. add temp0 in z2", "4. remove temp0"]),
        ("--zones 2,2,1 --replace s0 --no-joint --survive zone --temporary none", 1, ["may use: none"]),
        ("--zones 1,1,1 --replace s0 --no-joint --temporary cloud", 0, ["1. add temp0 in cloud"]),
    ],
    "Without zones, or with more levels": [
        ("--servers 4", 0, ["failures tolerated 1 1 2"]),
        ("--servers a,b,c --to a,b,d", 0, ["1. add d:"]),
        ("--servers 3 --to 5", 0, ["2. add s4"]),
        (
            "--zones eu/a=2,eu/b=1,us/a=2 --survive region",
            1,
            ["Without eu, the cluster has no quorum", "a zone yes yes yes"],
        ),
        ("--zones eu/a/r1=1,eu/a/r2=1,eu/b/r1=1 --survive rack", 0, ["a zone no (lose eu/a)"]),
        ("--zones eu/a=2,eu/b=1,us/a=2 --rule \"all(majority(eu), any('us/a'))\"", 0, ["majority(s0, s1, s2)"]),
        ("--zones eu/a=1,us/a=1,ap/a=1 --replace s0 --no-joint --temporary sa/a", 0, ["of a region during the change"]),
    ],
    "Does the data survive one of two sites? (etcd #11506)": [
        ("--zones 2,2", 0, ["a zone no (lose z0) no (lose z0) yes"]),
        ("--zones 3,2", 0, ["a zone no (lose z0) no (lose z0) no (lose z0)"]),
    ],
    "2-2 and a witness? (dragonboat #106)": [
        ("--zones 2,2,1 --witness s4", 0, ["a zone no (lose z0) no (lose z0) no (lose z0)"])
    ],
    "Is 2f+1 a Byzantine quorum? (celo-blockchain #253)": [
        ("--rule 2*((n-1)//3)+1 --byzantine (n-1)//3", 1, ["also happens for cluster sizes 3, 5, 6"]),
        ("--rule '2*((n-1)//3)+1 if n>3 else n' --byzantine (n-1)//3", 1, ["of 5 servers", "which may be faulty"]),
        ("--rule (2*n+2)//3 --byzantine (n-1)//3", 0, ["overlap in a correct server in clusters of every size"]),
    ],
    "Is (n+1)/2 a majority? (docker/docs #10290)": [("--rule (n+1)//2", 1, ["2 servers, the quorums {s0} and {s1}"])],
    "Aurora": [("--zones 2,2,2 --read-rule 3 --write-rule 4", 0, ["a zone and a server yes no (lose z0, s2) yes"])],
    "ZooKeeper's three groups of three": [
        (f"--zones 3,3,3 --rule 'majority({REGIONS})' --survive zone+server", 0, ["PROVED"]),
        ("--zones g1=1+2+3,g2=4+5+6,g3=7+8+9 --down 4", 0, ["zone g2 4 (down), 5, 6"]),
        ("--zones g1=1+2,g2=3+4,g3=5 --survive zone", 0, ["5 servers tolerate 2 failures", "zone g3 5"]),
        ("--servers 1001,1002,1003 --replace 1001=1004", 0, ["1. add 1004"]),
        ("--rule 'majority(majority(a,b,c), majority(d,e,f), majority(g,h,i))'", 0, ["failures tolerated 3 3 3"]),
    ],
    "FlexiRaft: one of three regions commits": [
        (f"--zones 3,3,3 --commit-rule 'any({REGIONS})' --election-rule 'all({REGIONS})'", 0, ["PROVED"]),
        (f"--zones 3,3,3 --commit-rule 'any({REGIONS})' --election-rule 'at_least(2, {REGIONS})'", 1, ["disjoint"]),
    ],
    "Flexible Paxos: a grid": [
        (f"--read-rule '{ROWS}' --write-rule '{COLUMNS}'", 0, ["✓ Any read quorum and any write quorum"]),
        (
            f"--election-rule '{ROWS}' --commit-rule '{COLUMNS}'",
            1,
            ['✗ "Any two election quorums', "✓ Any election quorum and any commit quorum"],
        ),
    ],
    "Fast Paxos": [("--fast-rule (3*n+3)//4", 0, ["PROVED"]), ("--fast-rule 2*n//3+1", 1, ["of 7 servers"])],
    "Others": sized(
        [
            ("--smallest --survive zone+server --max-zones 3", 0, ["has 9 servers (per zone: 3,3,3)"]),
            ("--smallest --survive zone --max-zones 2", 1, ["impossible with any number of servers"]),
            ("--zones 1,1,1 --server-failure 1%", 0, ["Availability: 99.9702%", "2.61 hours per year"]),
            ("--zones 1,1,1 --server-failure s0=1,0.5 --zone-failure z1=0", 0, ["Availability: 25%"]),
            ("--zones 2,2 --learner s3 --weights 2,1,2,1", 0, ["majority(2*s0, s1, 2*s2)"]),
            ("--zones us-1a=2,us-1b=1 --rule \"any('us-1a') and s2\"", 1, ["all(any(s0, s1), s2)"]),
            ("--rule 'majority(a,b,c)' --to-rule 'majority(a,b,c,d,e)' --no-joint", 0, ["✓ one at a time"]),
            ("--rule 'majority(a,b,c)' --replace a --no-joint", 0, ["✓ add first"]),
            ("--zones 1,1,1 --to 2,2,1 --to-rule n//2+1 --no-joint --survive server", 0, ["✓ one at a time"]),
            ("--zones 1,1,1,1 --rule 'majority(s0,s1,s2,s3)' --replace s0 --no-joint", 0, ["1. add s4"]),
            ("--rule 'all(any(a,b),c)' --replace a --no-joint", 3, ["the quorums in between are unknown"]),
            ("--zones 2,2 --to 2,2,1 --witness s4", 0, ["1. add s4"]),
            ("--zones 1,1,1,1 --learner s3 --promote s3", 0, ["1. promote s3"]),
            ("--zones 2,0,1 --to 2,1,1", 0, ["1. add s3"]),
            ("--zones 2,1 --witness s2 --election-rule 'all(s0,s1)' --commit-rule 1 --survive 0", 0, ["PROVED"]),
            ("--zones 3 --rule majority", 0, ["majority(s0, s1, s2)"]),
            ("--zones 3 --to 3,3,3 --survive zone", 1, ["✗ the first deployment"]),
            ("--rule 'majority(a,b,c)' --to-rule 'majority(b,c,d)'", 0, ["✗ in one step", "✓ add first"]),
            ("--rule 'majority(a,b,c)' --replace a", 0, ["2. remove a: majority(b, c, s0)"]),
            ("--zones 9,9,9,9,9 --survive 2zones+4servers", 0, ["failures tolerated 22 22 22"]),
        ],
        plus=[
            ("--zones 9,9,9,9,9 --to a=9,b=9,c=9,d=9,e=9", 0, ["✓ add first"]),
            ("--zones 9,9,9,9,9 --server-failure 1e-99", 0, ["PROVED"]),
        ],
    ),
}


def run(options: str, capsys: pytest.CaptureFixture[str]) -> tuple[int, str, str]:
    code = main(["prove", "quorum", *shlex.split(options)])
    return code, *capsys.readouterr()


@pytest.mark.slow
@pytest.mark.parametrize(("options", "code", "says"), [each for commands in QUESTIONS.values() for each in commands])
def test_a_question(options: str, code: int, says: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    found, out, err = run(f"{options} --verbose", capsys)
    assert (found, err) == (code, "")
    verdict = re.split(r"\n\s", out)[0]
    assert not (verdict.startswith("PROVED") and re.search(r"(?i)\b(no|not|but|cannot|never|refuse)\b", verdict))
    for text in [*says, "Assumed: -"]:
        assert text in " ".join(out.split())
    found, out, _ = run(f"{options} --json -", capsys)
    assert found == code
    document = json.loads(out)
    assert document["assumptions"]
    assert (document["established"] == document["claim"], bool(document["open_conditions"])) == (code == 0, code == 3)


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ("--zones 2,2,2 --read-rule 3 --write-rule 4", "Assumed: there are no elections"),
        ("--zones 1,1,1,1,1 --server-failure 1%", "correlated failures"),
        ("--zones 2,2,1 --witness s4 --down s0 --survive 0", "Assumed: s0 is down permanently"),
        (
            "--zones 2,2,1 --replace s0 --no-joint --survive zone",
            "'add first' fails at 'add s5 in z0': if z0 fails next",
        ),
        ("--servers 5 --replace s0 --down s0,s1", "Warning: another failure"),
        ("--election-rule n --commit-rule 2 --fixed-members", "membership changes"),
        ("--smallest --survive zone+server", "3,3,3"),
    ],
)
def test_a_proof_and_its_limits_fit_the_screen(options: str, says: str, capsys: pytest.CaptureFixture[str]) -> None:
    code, out = run_on_screen(f"prove quorum {options}", capsys)
    assert code == 0
    assert_fits_the_screen(out)
    for text in (says, "Not covered: ", "--verbose"):
        assert text in " ".join(out.split())


def report_of(options: str, capsys: pytest.CaptureFixture[str]) -> str:
    return " ".join(run(options, capsys)[1].split())


def test_no_election_is_promised_that_a_witness_can_block(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    picture = tmp_path / "witness.svg"
    report = report_of(f"4 --witness s3 --server-failure 1% --picture {picture}", capsys)
    assert "a server no (lose s0) no (lose s0) yes" in report
    assert "can block the election, and commits need a leader" in report
    assert "Availability: at least" in report
    for text in (report, picture.read_text()):
        assert ("may elect" in text, "no quorum" in text) == (True, False)
    plan = report_of("3 --to 4 --witness s3 --survive 1", capsys)
    assert plan.startswith("REFUTED")
    assert "if s0 fails next, the cluster may elect no leader" in plan


def test_the_table_promises_no_commit_without_an_election(capsys: pytest.CaptureFixture[str]) -> None:
    report = report_of("5 --election-rule 4 --commit-rule 2 --survive 2", capsys)
    assert "can it elect? commit quorum? is data durable?" in report
    assert "2 servers no (lose s0, s1) yes" in report


def test_disjoint_quorums_are_not_said_to_keep_data(capsys: pytest.CaptureFixture[str]) -> None:
    report = report_of("4 --rule 2 --verbose", capsys)
    assert ("are disjoint" in report, "durable" in report, "survives" in report) == (True, False, False)


def test_the_verdict_follows_a_long_script(capsys: pytest.CaptureFixture[str]) -> None:
    _, out = run_on_screen("prove quorum --servers 3 --to 5 --no-joint --verbose", capsys)
    assert "#!/bin/sh" in out
    assert last_screen(out).split("\n\n")[-1].startswith("PROVED: the plan ")


def test_the_table_does_not_truncate_long_names(capsys: pytest.CaptureFixture[str]) -> None:
    names = ",".join(f"[fd00::{number}]:2379" for number in (1, 2, 3))
    _, out = run_on_screen(f"prove quorum --servers {names} --survive 2", capsys)
    table = out[out.index("after the loss of") :]
    assert ("[fd00::1]:2379" in table, "…" in table, too_wide(out)) == (True, False, [])


VERDICTS = {
    "--servers 3": "PROVED: 3 servers tolerate 1 failure; a quorum is 2.",
    "--servers 6": "PROVED: 6 servers tolerate 2 failures (just like 5 servers); a quorum is 4.",
    "--servers 7 --survive 2": "PROVED: 7 servers tolerate 3 failures; a quorum is 4.",
    "--servers 4 --survive 2": "REFUTED: 4 servers tolerate 1 failure, not 2; a quorum is 3. Tolerating 2 failures",
    "--servers 1": "REFUTED: 1 server tolerates no failures; a quorum is 1.",
    "--servers 2": "REFUTED: 2 servers tolerate no failures (just like 1 server); a quorum is 2.",
    "--servers 2 --survive 0": "PROVED: the quorums overlap, and the running servers form a quorum; a quorum is 2.",
    "--servers 4 --learner s3": "PROVED: 3 voters tolerate 1 failure; a quorum is 2.",
    "--servers 3 --down s0": "REFUTED: while s0 is down, 3 servers tolerate no more failures; a quorum is 2.",
    "--servers 3 --down s1,s2": "REFUTED: without s1 and s2, the cluster has no quorum",
    "--servers 5 --witness s3 --witness s4": "REFUTED: 5 servers tolerate no failures",  # a write may have one copy
    "--servers 6 --rule 5": "PROVED: 6 servers tolerate 1 failure; a quorum is 5.",
    "--weights 2,1,1,1": "PROVED: 4 servers tolerate 1 failure; a quorum is 3 of 5 votes.",
    "--servers 6 --read-rule 3 --write-rule 4": "PROVED: 6 servers tolerate 2 failures; a quorum is 3 for reads and 4",
    "--zones 3,2 --survive zone": "REFUTED: the cluster does not survive the loss of a zone. 5 servers tolerate 2",
    "--survive 2": "PROVED: the smallest deployment that survives the loss of 2 servers has 5 servers.",
    "--servers 10.0.0.1,10.0.0.2:2379,[::1]:2379,https://e.example:2379,8e9e05c52164694d": "PROVED: 5 servers",
    "--zones 1a=10.0.0.1,1b=fd00::2,1c=1234567890123456 --survive zone": "PROVED: 3 servers",
    "--servers 1234567890e12345,8e9e05c52164694d,inf": "PROVED: 3 servers",
    "--servers 100,200,10000000": "PROVED: 3 servers",
    "--servers 001,002,003": "PROVED: 3 servers",
    "--servers 4 --witness s3": "REFUTED: 4 servers tolerate no failures",  # the data is safe, but no leader is certain
    "--servers 5 --witness s4": "PROVED: 5 servers tolerate 1 failure",
    "--servers 3 --witness s2 --down s2 --survive 0": "PROVED: the quorums overlap",
}

NOT_COUNTS = ["1000", "10000000", "1" + "0" * 15, "9" * 30, "1e9", "1E3", "1_000", "1,000", "5k", "0xff", "inf"]


@pytest.mark.parametrize(("options", "verdict"), VERDICTS.items(), ids=list(VERDICTS))
def test_the_verdict_counts_the_failures(options: str, verdict: str, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(options, capsys)
    assert " ".join(out.split()).startswith(verdict)
    assert code == verdict.startswith("REFUTED")


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ("--zones ''", "invalid zone ''"),
        ("--zones 2,,1", "invalid zone '' in '2,,1'"),
        ("--zones 2,-1", "invalid zone '-1'"),
        ("--zones 0", "at least one server"),
        ("--zones 99,99", "expected 1 to 100 servers, got 198"),
        ("--zones a+b,a", "a occurs twice"),
        ("--zones x=1,x=1", "the zone x occurs twice"),
        ("--zones n+m", "invalid name 'n'"),
        ("--zones 2,1 --witness s3", "unknown server 's3'"),
        ("--zones 2,1 --witness s1 --learner s1", "not both"),
        ("--zones 1 --witness s0", "no server has a vote"),
        ("--zones 2,1 --weights 1,2", "one for each of 3 servers"),
        ("--zones 2,1 --rule 'majority(s0, s1, t2)'", "unknown server or zone in a rule 't2'"),
        ("--zones 2,1 --rule 'any(s0, s1)' --learner s1", "names the learner s1"),
        ("--zones 2,1 --rule z0", "does not say how many"),
        ("--zones 2,1 --rule '1//(n-3)'", "divides by zero"),
        ("--rule 'majority(a, b'", "syntax error"),
        ("--rule 'majority()'", "expected majority(...)"),
        ("--rule 'most(a, b)'", "expected majority(...)"),
        ("--rule 'majority(a, 2)'", "invalid '2' in the rule"),
        ("--rule 'at_least(a, b)'", "invalid 'a' in the rule"),
        ("--rule 'any(\"a b\")'", "invalid name 'a b'"),
        (f"--rule '{'any(' * 30}a{')' * 30}'", "at most 20 levels"),
        ("--rule 'any(a, b)' --survive zone", "the deployment has no zones"),
        ("--zones 2,1 --survive planet", "invalid loss 'planet'"),
        ("--zones 2,1 --survive rack", "the deployment has no racks"),
        ("--smallest --survive region", "expected zones and servers"),
        ("--zones eu/a=1,us=1", "the same form for all names"),
        ("--zones eu/a=2,eu/b=1 --to x=3", "of domains before and after"),
        ("--zones 2,1 --down s7", "unknown server or zone 's7'"),
        ("--down s0", "give --zones"),
        ("--servers 0", "invalid --servers '0'"),
        ("--servers 3 --to 2,2", "invalid --to '2,2'"),
        ("--servers 3 --zones 3", "cannot be combined"),
        ("--servers 3 --replace s0 --temporary z0", "invalid --temporary"),
        ("--servers 4 --learner s3 --down s3 --promote s3", "s3 is down, so it cannot catch up"),
        ("--zones 3 --replace s0 --temporary 'a b'", "invalid zone 'a b'"),
        ("--zones 2,1 --survive zone+zone", "invalid loss"),
        ("--zones 2,1 --server-failure 2", "invalid probability '2'"),
        ("--zones 2,1 --server-failure nan", "invalid probability"),
        ("--zones 2,1 --zone-failure east=0.1", "unknown zone 'east'"),
        ("--rule n --survive zone", "give --zones"),
        ("--servers 1000", "invalid --servers '1000'"),
        *((f"--servers {count}", "from 1 to 100") for count in NOT_COUNTS),
        *((f"--servers 3 --to {count}", "from 1 to 100") for count in NOT_COUNTS),
        *((f"--zones east=2,west={count}", "at most 100 servers") for count in NOT_COUNTS),
        ("--weights 1,1,000", "invalid --weights"),
        ("--weights 1,1,99999999999", "from 0 to 1,000,000"),
        ("--servers 3 --survive 1000", "a number below 1000"),
        ("--smallest --survive 1 --max-zones 21", "number of zones 21: expected 1 to 20"),
        ("--zones 2+2+1", "invalid zone '2+2+1'"),
        ("--servers 3 --to 3,2", "invalid --to '3,2'"),
        ("--zones 2-2-1", "invalid zone '2-2-1'"),
        ("--witness s0", "give --zones"),
        ("--replace s0", "give --zones"),
        ("--smallest", "expected a loss to survive"),
        ("--smallest --survive zone --zones 1,1", "--zones is for one deployment"),
        ("--smallest --survive zone --rule 'any(a, b)'", "expected an expression of n"),
        ("--zones 2,1 --byzantine 1", "--byzantine is for every size"),
        ("--zones 2,1 --no-joint", "--no-joint is for a change"),
        ("--zones 1,1,1 --zone-failure 30%,2%,1%", "expected one default"),
        ("--zones 3 --server-failure 0,01", "expected one default"),
        ("--commit-rule half", "invalid rule 'half'"),
        ("--zones east=a,b,west=c", "b has no zone"),
        ("--zones '2 2'", "invalid zone '2 2'"),
        ("--zones 3 --promote s0", "given as --learner"),
        ("--zones 2,1 --to 2,1", "expected different voters"),
        ("--zones a+b,c --to a,b+c", "b cannot change its zone"),
        ("--zones 2,1 --replace s7", "unknown server 's7'"),
        ("--zones 2,1 --replace s0 --to 1,1", "cannot be combined"),
        ("--rule 'any(a, b)' --to a,b", "zones in both or none"),
        ("--rule n --write-rule 1", "without elections"),
        ("--zones 2,1 --picture /dev/null/x.svg", "cannot write"),
    ],
)
def test_invalid_input_gets_one_line(options: str, says: str, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, err = run(options, capsys)
    assert (code, out, len(err.splitlines())) == (2, "", 1)
    assert says in err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "violated"),
    sized(
        [
            ("--rule (n+1)//2", "Election Safety"),
            ("--commit-rule (n+1)//2", "Leader Completeness"),
            ("--weights 3,1,1,1 --rule n//2", "Election Safety"),
        ],
        plus=[
            ("--rule 0", "Election Safety"),
            ("--rule 'n//2+1 if n<8 else 4'", "Election Safety"),
            ("--commit-rule '(n+1)//2 if n>=4 else n//2+1'", "Leader Completeness"),
            ("--commit-rule 1", "Leader Completeness"),
            ("--election-rule n-1 --commit-rule 1 --fixed-members", "Election Safety"),
            (f"--election-rule '{ROWS}' --commit-rule '{COLUMNS}'", "Election Safety"),
            (
                f"--zones 3,3,3 --commit-rule 'any({REGIONS})' --election-rule 'majority({REGIONS})'",
                "Leader Completeness",
            ),
        ],
    ),
)
def test_the_printed_command_shows_the_harm(
    options: str, violated: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, out, _ = run(options, capsys)
    [command] = [line for line in out.splitlines() if line.startswith("  raftproof check ")]
    assert code == main([*shlex.split(command)[1:], "--save", str(tmp_path)]) == 1
    assert f"{violated} is violated after" in capsys.readouterr().out
    [saved] = [file for file in tmp_path.glob("*.json") if ".itf" not in file.name]
    assert main(["replay", str(saved)]) == 1


@pytest.mark.parametrize(
    ("options", "commands"),
    [
        ("--servers 3 --replace s0 --down s0", ["remove s0", "add s3", "promote s3"]),
        ("--servers 4 --learner s3 --promote s3", ["promote s3"]),
        ("--servers 4 --learner s3 --to s0,s1,s2,x", ["remove s3", "add x", "promote x"]),
        ("--servers 4 --learner s3 --down s3 --replace s3", ["remove s3", "add s4"]),
        ("--servers 4 --learner s3 --promote s3 --to x,s0,s1,s2,s3", ["promote s3", "add x", "promote x"]),
        ("--servers 5 --down s1 --to s2,s3,s4,x", ["remove s1", "add x", "promote x", "remove s0"]),
        ("--servers 4 --learner s3 --replace s0", None),
        ("--zones 1,1,1 --replace s0", None),
        ("--weights 2,1,1,1 --replace s3", None),
    ],
)
def test_the_commands_of_a_plan(options: str, commands: list[str] | None, capsys: pytest.CaptureFixture[str]) -> None:
    script = json.loads(run(f"{options} --json -", capsys)[1])["commands"]
    found = script and re.findall(r"^(add|remove|promote)\w* (\w+)", "\n".join(script), re.M)
    assert (found and [" ".join(each) for each in found]) == commands


@pytest.mark.slow
def test_safe_rules_hold_in_the_core(capsys: pytest.CaptureFixture[str]) -> None:
    bounds = ["--terms", "1", "--writes", "0", "--crashes", "0"]
    assert main(["check", *bounds, "--election-rule", "n", "--commit-rule", "any(s0, s1)"]) == 0
    assert "Refines the Specification" not in capsys.readouterr().out


@pytest.mark.parametrize("options", ["--zones 2,2,1 --witness s4", "--rule 'any(a, b)'", "--zones 1,1,1 --replace s0"])
def test_a_picture_shows_the_cause(options: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run(f"{options} --picture {tmp_path}/picture.svg", capsys)
    texts = {element.text for element in ElementTree.parse(tmp_path / "picture.svg").iter()}
    assert texts & {"✗ z0", "quorum 2"}


@pytest.mark.slow  # it starts a new interpreter
def test_a_question_about_a_deployment_loads_no_prover_of_the_code() -> None:
    code = "import sys, raftproof.cli; raftproof.cli.main(['prove', 'quorum', '--servers', '3']); print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert {"raftproof.proving.code", "raftproof.proving.liveness", "raftserver.node", "structlog"}.isdisjoint(loaded)


@pytest.mark.parametrize("verbose", ["", "--verbose"])
def test_the_report_says_who_counts(verbose: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert "counts towards a commit" in " ".join(run(f"--servers p,s,a --witness a {verbose}", capsys)[1].split())
    for options in ("--zones 3,3,3", "--servers 5", "--smallest --survive 1"):
        assert "one Raft group" in " ".join(run(f"{options} {verbose}", capsys)[1].split()), options
