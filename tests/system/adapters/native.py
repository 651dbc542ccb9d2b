"""Commands of the adapters in Go and Rust, and a cluster that executes a fixed schedule without the judge."""

import json
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from tests.conftest import ROOT
from tests.support.toolchains import rust_program

PEERS = ROOT / "adapters"


def crate(name: str, *options: str) -> list[str]:
    """Return the command of the adapter for a Rust crate."""
    return [str(rust_program(PEERS / name.replace("-", "_"), f"{name}-adapter")), *options]


def with_fault(fault: str, command: Sequence[str]) -> list[str]:
    return [sys.executable, str(PEERS / "faulty.py"), fault, *command]


class ScriptedCluster:
    """The reported states and the data in the logs. The name of a server is one digit: "23" means two servers."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.states: dict[str, dict[str, Any]] = {}
        self.logs: dict[str, list[str]] = {}
        self.waiting: list[dict[str, Any]] = []

    def ask(self, do: str, server: str = "", **fields: Any) -> None:
        assert self._process.stdout is not None
        print(json.dumps({"do": do, "server": server, **fields}), file=self._process.stdin, flush=True)
        for step in json.loads(self._process.stdout.readline())["steps"]:
            self.states[step["server"]] = step["state"]
            self.waiting += step["sends"]
            if log := step.get("log"):
                self.logs.setdefault(step["server"], [])[log["keep"] :] = [entry["data"] for entry in log["entries"]]

    def deliver(self, sender: str, to: str) -> None:
        """Deliver the oldest message on a link."""
        message = next(one for one in self.waiting if (one["from"], one["to"]) == (sender, to))
        self.waiting.remove(message)
        self.ask("deliver", message=message["id"])

    def settle(self, servers: str) -> None:
        """Deliver the messages among some servers in order, until there are none. All others are lost."""
        while self.waiting:
            message = self.waiting.pop(0)
            if message["from"] in servers and message["to"] in servers:
                self.ask("deliver", message=message["id"])

    def ask_among(self, servers: str, do: str, **fields: Any) -> None:
        """Send a request to the first of some servers, which reach only each other."""
        self.ask(do, servers[0], **fields)
        self.settle(servers)

    def leaders(self) -> dict[str, int]:
        """Return the leaders with their terms."""
        return {server: state["term"] for server, state in self.states.items() if state["role"] == "leader"}

    def committed(self, server: str) -> list[str]:
        return self.logs[server][: self.states[server]["commit"]]


@contextmanager
def scripted(command: Sequence[str], servers: str = "123", spares: str = "") -> Iterator[ScriptedCluster]:
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        cluster = ScriptedCluster(process)
        cluster.ask("begin", servers=list(servers), spares=list(spares), seed=1)
        yield cluster
