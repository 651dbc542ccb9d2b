"""The adapters in Java: their commands, and schedules that run on them without the judge."""

import json
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from tests.conftest import ROOT
from tests.support.toolchains import java_command

SHARED = ROOT / "adapters/common/java"


def adapter(library: str, *options: str) -> list[str]:
    java, *arguments = java_command(ROOT / "adapters" / library, "Peer", *sorted(SHARED.glob("*.java")))
    return [java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", *arguments, *options]


def with_fault(fault: str, command: Sequence[str]) -> list[str]:
    return [sys.executable, str(ROOT / "adapters" / "faulty.py"), fault, *command]


class UnjudgedCluster:
    """A cluster that is driven by hand. A group of servers is a text with one character for each."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.states: dict[str, dict[str, Any]] = {}
        self.waiting: list[dict[str, Any]] = []

    def ask(self, do: str, server: str = "", **fields: Any) -> Any:
        assert self._process.stdout is not None
        print(json.dumps({"do": do, "server": server, **fields}), file=self._process.stdin, flush=True)
        response = json.loads(self._process.stdout.readline())
        assert "error" not in response, response
        for step in response.get("steps", ()):
            self.states[step["server"]] = step["state"]
            self.waiting += step["sends"]
        return response

    def flow(self, group: str, until_leader: str = "") -> None:
        """Deliver the messages within a group in order, until there are none or a server leads. Lose the others."""
        while self.waiting and not (until_leader and self.states[until_leader]["role"] == "leader"):
            message = self.waiting.pop(0)
            if message["from"] in group and message["to"] in group:
                self.ask("deliver", message=message["id"])

    def elect(self, server: str, group: str) -> None:
        """Elect a server within a group. Its first entries wait."""
        for _ in range(3):
            if self.states[server]["role"] != "leader":
                self.ask("timeout", server)
                self.flow(group, until_leader=server)
        assert self.states[server]["role"] == "leader"

    def replicate(self, leader: str, group: str, *values: str) -> None:
        """Propose values, and let the leader bring a group up to date."""
        for value in values:
            self.ask("propose", leader, value=value)
        for _ in range(6):
            self.flow(group)
            self.ask("heartbeat", leader)
        self.flow(group)

    def reboot(self, server: str) -> None:
        self.ask("crash", server)
        self.ask("restart", server)

    def applied(self, server: str) -> list[str]:
        """Return the values that the library has given to the state machine of a server."""
        return str(self.ask("applied", server)["applied"]).split()


@contextmanager
def unjudged(command: Sequence[str], servers: str, spares: str = "") -> Iterator[UnjudgedCluster]:
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        cluster = UnjudgedCluster(process)
        cluster.ask("begin", servers=list(servers), spares=list(spares))
        yield cluster
