"""A plan's script retries a bounded number of times, repeats no change, and stops at the first error."""

import json
import re
from pathlib import Path
from typing import NamedTuple

import pytest

from raftproof.cli.main import main
from tests.system.plans.scripts import printed_script, run_script

FAKE = Path(__file__).with_name("fake_etcdctl.sh").read_text()
REPLACE = "--servers 3 --replace s0"
CHANGES = ["add", "promote", "remove"]

# As numbers, which awk might take them for, the three ids are equal.
MEMBERS = """\
1e2, started, s0, http://10.0.0.1:2380, http://s0:2379, false
100, started, s1, http://10.0.0.11:2380,http://b:2380, http://s1:2379, false
10e1, started, s2, http://[fd00::2]:2380, http://s2:2379, false
"""


class ScriptRun(NamedTuple):
    """What a script has done. `stop` is the message about its error, or empty after a success."""

    requests: list[str]
    names: list[str]
    settings: str
    stop: str


def run(directory: Path, options: str = REPLACE, start: str = r"start \1", **faults: str) -> ScriptRun:
    (directory / "members").write_text(MEMBERS)
    (directory / "requests").touch()
    script = FAKE + re.sub(r"# Start (\w+).*", start, printed_script(options))
    done = run_script(script, directory, ETCDCTL_ENDPOINTS="http://s0:2379", ATTEMPTS="3", JOIN_ATTEMPTS="3", **faults)
    stop = done.stderr.partition("STOPPED at ")[2]
    assert done.returncode == bool(stop), done.stderr
    members = (directory / "members").read_text()
    assert not stop or members in stop
    names = [line.split(", ")[2] for line in members.splitlines()]
    return ScriptRun((directory / "requests").read_text().split(), names, done.stdout, stop)


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
def test_a_temporary_refusal_is_retried(change: str, tmp_path: Path) -> None:
    done = run(tmp_path, FAILING=change, FAILURES="2", ERROR="unhealthy cluster")
    assert (done.stop, done.names, done.requests.count(change)) == ("", ["s1", "s2", "s3"], 3)


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize(("error", "attempts"), [("unhealthy cluster", 3), ("permission denied", 1)])
def test_nothing_follows_an_error(change: str, error: str, attempts: int, tmp_path: Path) -> None:
    done = run(tmp_path, FAILING=change, ERROR=error)
    assert done.requests == CHANGES[: CHANGES.index(change)] + [change] * attempts
    assert re.match(f'"{change} s.*{error}', done.stop)


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_whose_answer_is_lost_is_not_repeated(change: str, tmp_path: Path) -> None:
    done = run(tmp_path, FAILING=change, APPLIED="yes", ERROR="request timed out")
    assert (done.stop, done.requests) == ("", CHANGES)
    assert ',s1=http://b:2380,s2=http://[fd00::2]:2380,s3=https://s3:2380"' in done.settings


def test_a_server_that_never_starts_is_not_promoted(tmp_path: Path) -> None:
    done = run(tmp_path, start="")
    assert done.requests == ["add"]
    assert "s3 has not started" in done.stop


@pytest.mark.parametrize("servers", ["2", "4", "s0,s1,x", "s0,s1,b", "3 --learner s2 --promote s2"])
def test_a_plan_for_other_members_changes_nothing(servers: str, tmp_path: Path) -> None:
    done = run(tmp_path, f"--servers {servers} --to 5")
    assert not done.requests
    assert "other voters than the plan" in done.stop


@pytest.mark.slow
@pytest.mark.parametrize("name", ["10e1", "fd00::2", "[fd00::2]:2380", "http://s2:2379"])
def test_members_are_found_by_id_or_address(name: str, tmp_path: Path) -> None:
    (tmp_path / "f:2380").touch()  # the name in brackets would match this file if it were not quoted
    done = run(tmp_path, f"--servers 10.0.0.1,10.0.0.11,{name} --to 10.0.0.11")
    assert (done.stop, done.names) == ("", ["s1"])


@pytest.mark.parametrize(("first_id", "requests"), [(0x1E2, CHANGES), (0xBAD, [])])
def test_a_plan_from_a_member_list_needs_the_same_ids(first_id: int, requests: list[str], tmp_path: Path) -> None:
    ids = {"s0": first_id, "s1": 0x100, "s2": 0x10E1}
    members = [{"ID": ids[name], "name": name, "peerURLs": [f"http://{name}:2380"]} for name in ids]
    (tmp_path / "list.json").write_text(json.dumps({"members": members}))
    done = run(tmp_path, f"--servers {tmp_path}/list.json --replace s0")
    assert done.requests == requests
    assert done.stop or "s3=http://s3:2380" in done.settings


def test_a_change_that_etcd_must_refuse_is_refuted(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    members = [{"ID": n, "name": f"s{n}", "peerURLs": [f"http://s{n}:2380"], "isLearner": n == 4} for n in (1, 2, 3, 4)]
    (tmp_path / "list.json").write_text(json.dumps({"members": members}))
    assert main(["prove", "quorum", "--servers", str(tmp_path / "list.json"), "--replace", "s1"]) == 1
    report = capsys.readouterr().out
    assert "etcd refuses every safe plan" in report.splitlines()[0]
    assert "The commands" not in report


def test_an_unexpected_failure_changes_nothing(tmp_path: Path) -> None:
    done = run(tmp_path, DEAD="http://s2:2379")
    assert not done.requests
    assert "s2 is running" in done.stop


@pytest.mark.slow
def test_the_endpoint_moves_when_all_members_are_replaced(tmp_path: Path) -> None:
    done = run(tmp_path, "--servers 3 --to x,y,z")
    assert (done.stop, done.names) == ("", ["x", "y", "z"])
