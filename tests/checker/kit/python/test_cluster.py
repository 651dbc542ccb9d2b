"""The Python kit reports each failure of a library, and survives it."""

from collections.abc import Mapping
from typing import Any, ClassVar

import pytest

from raftproof.kit import Cluster, Host, Json, Server

BEGIN = {"do": "begin", "servers": ["1"], "seed": 1}
TIMEOUT = {"do": "timeout", "server": "1"}


class Counter(Server):
    """A timeout asks for two iterations, and each of them raises the term."""

    def __init__(self, host: Host, failing: set[str]) -> None:
        super().__init__(host)
        self.failing = failing

    def fail_if_asked(self, method: str) -> None:
        if method in self.failing:
            raise ValueError(method)

    def start(self) -> None:
        self.fail_if_asked("start")
        self.term = 0
        self.pending_iterations = 0

    def crash(self) -> None:
        self.fail_if_asked("crash")

    def timeout(self) -> None:
        self.fail_if_asked("timeout")
        self.pending_iterations = 2

    def heartbeat(self) -> None:
        self.pending_iterations = 10**9

    def propose(self, value: str) -> None:
        raise SystemExit(value)

    def receive(self, sender: str, message: Any) -> None:
        pass

    def run_once(self) -> bool:
        if not self.pending_iterations:
            return False
        self.pending_iterations -= 1
        self.term += 1
        return True

    def state(self) -> Json:
        return {"term": self.term, "vote": None, "role": "follower", "commit": 0, "last": 0}

    def log(self) -> list[Json]:
        return []

    def describe(self, message: Any) -> Json:
        return {}


def begun_cluster(failing: set[str], server: type[Counter] = Counter) -> Cluster:
    cluster = Cluster("counter", lambda host: server(host, failing))
    cluster.ask(BEGIN)
    return cluster


def events_and_terms(response: Json) -> list[tuple[str, int]]:
    return [(step["event"], step["state"]["term"]) for step in response["steps"]]


def test_each_iteration_is_a_step() -> None:
    assert events_and_terms(begun_cluster(set()).ask(TIMEOUT)) == [("other", 1), ("other", 2)]


@pytest.mark.parametrize(
    ("asked", "error"),
    [
        (TIMEOUT, "ValueError: timeout"),
        (BEGIN, "ValueError: start"),
        ({"do": "propose", "server": "1", "value": "exit"}, "SystemExit: exit"),
        ({"do": "heartbeat", "server": "1"}, "RuntimeError: server 1 is not idle after 100 iterations"),
    ],
)
def test_begin_after_a_failure_gives_a_fresh_cluster(asked: Json, error: str) -> None:
    failing: set[str] = set()
    cluster = begun_cluster(failing)
    cluster.ask(TIMEOUT)
    failing.update(("start", "timeout", "crash"))
    assert cluster.ask(asked)["error"] == error
    failing.remove("start")
    assert events_and_terms(cluster.ask(BEGIN)) == [("start", 0)]


def test_an_unsupported_request_gets_its_reason() -> None:
    class WithoutDisk(Counter):
        unsupported: ClassVar[Mapping[str, str]] = {"crash": "no disk"}

    assert begun_cluster(set(), WithoutDisk).ask({"do": "crash", "server": "1"}) == {"unsupported": "no disk"}
