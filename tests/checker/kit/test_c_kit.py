"""The kit for C and C++, and the template on it, through the JSON protocol."""

import json
import random
import resource
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from examples.libraries import toolchains
from tests.conftest import ROOT
from tests.support.sizes import sized
from tests.support.toolchains import adapter, building

Json = dict[str, Any]

STUB = ROOT / "tests/data/c_kit/stub.c"
BEGIN: Json = {"do": "begin", "servers": ["1", "2", "3"], "spares": ["4"], "seed": 1}
DISTURBANCES = ["timeout", "change"] * 3 + ["change_voters", "heartbeat", "compact", "transfer", "crash"]


class Program:
    """A running adapter."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def ask(self, do: str, **fields: Any) -> Any:
        assert self.process.stdin
        assert self.process.stdout
        print(json.dumps({"do": do, **fields}), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def step(self, do: str, **fields: Any) -> Any:
        [step] = self.ask(do, **fields)["steps"]
        return step


@contextmanager
def running(path: str | Path) -> Iterator[Program]:
    with subprocess.Popen([path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        program = Program(process)
        program.ask(**BEGIN)
        yield program
    assert process.returncode == 0


def build_stub(directory: Path, name: str, *flags: str) -> Path:
    shutil.copyfile(STUB, directory / name)
    with pytest.MonkeyPatch.context() as patch, building():
        patch.setattr(toolchains, "BUILD", directory / "build")
        return toolchains.c_program(directory, ("-Wall", "-Wextra", "-Werror", *flags))


@pytest.fixture(scope="module")
def stub_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_stub(tmp_path_factory.mktemp("stub"), "stub.c", "-std=c23", "-pedantic", "-O0")


@pytest.fixture
def stub(stub_path: Path) -> Iterator[Program]:
    with running(stub_path) as program:
        yield program


@pytest.fixture
def template() -> Iterator[Program]:
    with running(adapter("templates/c")[0]) as program:
        yield program


def proposal(value: str) -> Json:
    return {"do": "propose", "value": value}


def lines_of(*requests: Json) -> str:
    return "".join(json.dumps(request) + "\n" for request in requests)


# Failures


@pytest.mark.slow
@pytest.mark.parametrize(
    ("value", "error"),
    [
        ("assert", 'strcmp(value, "assert") != 0'),
        ("segfault", "SIGSEGV"),
        ("recurse", "SIGSEGV"),
        ("divide", "SIGFPE"),
        ("exit", "exit code 3"),
        ("fail", 'cannot "go" on, 7'),
    ],
)
def test_a_failure_is_an_error_and_loses_nothing(stub: Program, value: str, error: str) -> None:
    [sent] = stub.step("propose", server="1", value="a")["sends"]

    assert error in stub.ask("propose", server="1", value=value)["error"]

    assert stub.step("deliver", message=sent["id"])["log"]["entries"] == [{"term": 1, "data": "a"}]
    assert stub.step("propose", server="1", value="d")["state"]["last"] == 2


def test_the_output_of_a_library_goes_to_stderr_and_not_into_later_errors(stub_path: Path) -> None:
    requests = lines_of(BEGIN, *(proposal(value) | {"server": "1"} for value in ("print", "exit", "a")))
    done = subprocess.run([stub_path], input=requests, capture_output=True, text=True, check=True)
    _, printed, failed, later = map(json.loads, done.stdout.splitlines())
    assert printed["steps"]
    assert failed == {"error": "exit code 3"}
    assert later["steps"][0]["state"]["last"] == 2
    assert done.stderr.startswith("to stdout\nto stderr\n")


@pytest.mark.parametrize("line", ["", "[", '{"do"', '{"do": "tick", "server": "0"}', '{"do": "deliver", "message": 5}'])
def test_an_invalid_request_is_an_error(stub_path: Path, line: str) -> None:
    requests = lines_of(BEGIN) + line + "\n"
    done = subprocess.run([stub_path], input=requests, capture_output=True, text=True, check=True)
    assert json.loads(done.stdout.splitlines()[1])["error"].startswith("kit: ")


def test_leaks_of_a_library_are_bounded(stub_path: Path) -> None:
    def limit_heap() -> None:
        resource.setrlimit(resource.RLIMIT_DATA, (100 << 20, 100 << 20))

    leak_1_mib = proposal("leak") | {"server": "1"}
    requests = lines_of(*[BEGIN, leak_1_mib] * 200)
    done = subprocess.run(
        [stub_path], input=requests, capture_output=True, text=True, check=True, preexec_fn=limit_heap
    )
    responses = done.stdout.splitlines()[1::2]
    assert responses == [responses[0]] * 200
    assert "steps" in responses[0]


@pytest.mark.slow
def test_an_adapter_in_cpp(tmp_path: Path) -> None:
    with running(build_stub(tmp_path, "stub.cpp", "-std=c++23")) as program:
        assert "thrown" in program.ask("propose", server="1", value="throw")["error"]
        assert program.step("propose", server="1", value="a")


@pytest.mark.slow
def test_the_kit_is_valid_in_the_c11_of_an_old_library(tmp_path: Path) -> None:
    with running(build_stub(tmp_path, "stub.c", "-std=c11", "-pedantic", "-O0")) as program:
        assert program.step("propose", server="1", value="a")


@pytest.mark.slow
def test_the_kit_is_valid_in_the_cpp11_of_an_old_library(tmp_path: Path) -> None:
    with building():
        toolchains.require_tools(tmp_path, "c++")
    flags = ["-std=c++11", "-Wall", "-Wextra", "-Werror", "-pedantic", "-I", str(toolchains.C_KIT), "-x", "c++"]
    subprocess.run(["c++", *flags, STUB, *toolchains.C_KIT.glob("*.c"), "-o", tmp_path / "stub"], check=True)
    with running(tmp_path / "stub") as program:
        assert "thrown" in program.ask("propose", server="1", value="throw")["error"]


# Members and snapshots


def test_single_changes_become_whole_configurations(stub: Program) -> None:
    for member, to, expected in (
        ("4", "learner", {"voters": ["1", "2", "3"], "learners": ["4"]}),
        ("3", "removed", {"voters": ["1", "2"], "learners": ["4"]}),
        ("4", "voter", {"voters": ["1", "2", "4"]}),
    ):
        step = stub.step("change", server="1", member=member, to=to)
        [message] = step["sends"]
        assert step["log"]["entries"][0]["configuration"] == expected
        assert message["entries"] == step["log"]["entries"] == step["applied"]["entries"]
        assert stub.step("deliver", message=message["id"])["log"] == step["log"]


def test_a_message_of_the_library_has_its_name(stub: Program) -> None:
    own, *others = stub.step("propose", server="1", value="join")["sends"]
    assert (own["type"], own["what"]) == ("Other", "Join")
    assert not any("what" in message for message in others)
    assert stub.step("deliver", message=own["id"])["message"] == own


def test_a_snapshot_keeps_the_log_whole(stub: Program) -> None:
    entries = stub.step("change", server="1", member="3", to="removed")["log"]["entries"]
    compaction = stub.step("compact", server="1")
    assert "log" not in compaction
    [snapshot] = compaction["sends"]
    assert snapshot["configuration"] == {"voters": ["1", "2"]}
    installed = stub.step("deliver", message=snapshot["id"])
    assert installed["log"] == installed["applied"] == {"keep": 0, "entries": entries}
    stub.ask("crash", server="2")
    started = stub.step("restart", server="2")
    assert (started.get("log"), started["applied"]) == (None, installed["applied"])


def test_a_spare_has_no_timers_until_it_has_joined(stub: Program) -> None:
    assert stub.ask("timeout", server="4") == {"steps": []}
    stub.step("change", server="4", member="4", to="learner")
    assert stub.step("timeout", server="4")["state"]["term"] == 1


def test_a_server_that_has_shut_down_takes_no_steps(stub: Program) -> None:
    assert stub.step("propose", server="1", value="shut down")
    assert stub.ask("timeout", server="1") == {"steps": []}
    stub.ask("crash", server="1")
    assert stub.step("restart", server="1")["event"] == "start"
    assert stub.ask("propose", server="1", value="a") == {"steps": []}


# The template


@pytest.mark.slow
def test_the_template_has_most_capabilities(template: Program) -> None:
    can = set(template.ask("begin", servers=["1"])["can"])
    requests = {"read", "compact", "transfer", "check_quorum", "change", "change_voters"}
    others = {"applied", "learners", "pre_vote", "batch", "hears_leader", "crash_after", "lease_free_reads"}
    assert can == requests | others


def test_a_crash_within_a_step(template: Program) -> None:
    assert template.step("timeout", server="1", crash_after=0)["lost_write"]
    assert template.step("restart", server="1")["state"]["term"] == 0
    assert [message["to"] for message in template.step("timeout", server="1", crash_after=2)["sends"]] == ["2"]

    template.ask("begin", servers=["1"])
    assert template.step("timeout", server="1", crash_after=1)["lost_write"]  # it leads, but loses its no-op
    start = template.step("restart", server="1")
    assert (start["state"]["term"], start["log"]) == (1, {"keep": 0, "entries": []})


class RandomCluster:
    """Random faults and membership changes, and then a liveness test without some servers."""

    def __init__(self, program: Program, seed: int) -> None:
        self.program = program
        self.random = random.Random(seed)
        self.names = ["1", "2", "3", "4", "5"]
        self.voters = self.names[: self.random.randint(1, 4)]
        self.states: dict[str, Json] = {}
        self.logs: dict[str, list[Json]] = {name: [] for name in self.names}
        self.messages: list[Json] = []
        self.committed: list[Json] = []
        spares = self.names[len(self.voters) :]
        self.ask("begin", servers=self.voters, spares=spares, pre_vote=bool(seed % 2), batch=1 + seed % 3)

    def ask(self, do: str, **fields: Any) -> None:
        for step in self.program.ask(do, **fields)["steps"]:
            self.states[step["server"]] = step["state"]
            self.messages += step["sends"]
            if "log" in step:
                self.logs[step["server"]][step["log"]["keep"] :] = step["log"]["entries"]
            self.committed = max(self.committed, self.logs[step["server"]][: step["state"]["commit"]], key=len)

    def leaders(self, group: set[str]) -> list[str]:
        return [name for name in sorted(group) if self.states[name]["role"] == "leader"]

    def deliver(self, group: set[str], limit: int = 10_000) -> None:
        for _ in range(limit):
            if not self.messages:
                return
            message = self.messages.pop(0)
            if {message["from"], message["to"]} <= group:
                self.ask("deliver", message=message["id"])

    def disturb(self) -> None:
        group = set(self.random.sample(self.names, self.random.randint(2, 5)))
        member, other = self.random.sample(self.names, 2)
        server = self.random.choice(self.leaders(group) or self.names)
        do = self.random.choice(DISTURBANCES)
        to = self.random.choice(["voter", "learner", "removed"])
        self.ask(do, server=other if do == "timeout" else server, member=member, to=to, add=[member], remove=[other])
        if do == "crash":
            self.ask("restart", server=server)
        self.deliver(group, self.random.choice([1, 3, 10, 100]))

    def majority(self) -> set[str]:
        """Return a minimal group with a quorum of the committed configuration, and of all that may follow it."""
        entries = [{"configuration": {"voters": self.voters}}, *self.committed]
        entries = [entry for entry in entries if "configuration" in entry][-1:]
        for log in self.logs.values():
            entries += [entry for entry in log[len(self.committed) :] if "configuration" in entry]
        voter_sets = [set(entry["configuration"].get(kind, ())) for entry in entries for kind in ("voters", "outgoing")]
        group = set(self.names)
        for name in self.random.sample(self.names, len(self.names)):
            if all(2 * len(voters & group - {name}) > len(voters) for voters in voter_sets if voters):
                group.remove(name)
        return group

    def recovers(self, group: set[str]) -> bool:
        goal = len(self.committed) + 1
        for _ in range(100):
            self.ask("timeout", server=self.random.choice(sorted(group)))
            for do in ("propose", "heartbeat", "heartbeat"):
                self.deliver(group)
                for leader in self.leaders(group):
                    self.ask(do, server=leader, value="w")
            self.deliver(group)
            for leader in self.leaders(group):
                members = self.states[leader]["configuration"]
                reachable = group & {*members["voters"], *members.get("learners", ())}
                if "outgoing" not in members and all(self.states[name]["commit"] >= goal for name in reachable):
                    return True
        return False


@pytest.mark.parametrize("runs", sized([20], plus=[1000]))
def test_a_connected_majority_of_the_template_recovers(template: Program, runs: int) -> None:
    for seed in range(runs):
        cluster = RandomCluster(template, seed)
        for _ in range(10 + seed % 50):
            cluster.disturb()
        assert cluster.recovers(cluster.majority()), f"seed {seed}"
        assert cluster.recovers(set(cluster.names)), f"seed {seed}"
