"""Schedules by hand for libraries that the judge rejects: confirmations without the judge, and controls."""

import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from adapters import faulty
from raftproof.refinement.steps import TraceStep
from tests.system.adapters.driving import Driven, driven


class UnjudgedCluster(Driven):
    """A cluster whose steps no judge sees. `states` and `logs` are those of the library."""

    def write(self, leader: str, value: str, *followers: str) -> None:
        """Append a value and replicate it to some followers. All other messages are lost."""
        self.ask("propose", leader, value=value)
        self.replicate(leader, *followers)

    def replicate(self, leader: str, *followers: str) -> None:
        for _ in range(5):
            for follower in followers:
                self.exchange(leader, follower)
            self.ask("heartbeat", leader)
        self.waiting.clear()

    def values(self, server: str) -> list[str | None]:
        return [entry.data for entry in self.logs[server]]

    def committed(self, server: str) -> list[str | None]:
        return self.values(server)[: self.states[server].commit]

    def leader_terms(self) -> dict[str, int]:
        return {server: state.term for server, state in self.states.items() if state.role == "leader"}

    def _take(self, steps: Sequence[TraceStep]) -> None:
        for step in steps:
            self.states[step.server] = step.state
            if step.log is not None:
                self.logs[step.server][step.log.keep :] = step.log.entries
            self.waiting += step.sends


@contextmanager
def unjudged(command: Sequence[str], servers: str = "123") -> Iterator[UnjudgedCluster]:
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield UnjudgedCluster(process, list(servers))


def is_one_write_accepted(command: Sequence[str], fault: str | None = None) -> bool:
    """Judge one election and one commit strictly. This schedule avoids the library's own bugs."""
    with driven([sys.executable, faulty.__file__, fault, *command] if fault else command) as cluster:
        cluster.elect("1", "2", "3")
        cluster.ask("heartbeat", "1")
        cluster.ask("propose", "1", value="a")
        cluster.ask("heartbeat", "1")
        cluster.exchange("1", "2")
        cluster.exchange("1", "3")
        assert cluster.states["1"].commit == 1
        return cluster.rejection is None


def is_deterministic(command: Sequence[str]) -> bool:
    responses = []
    for hash_seed in "12":
        with driven(command, PYTHONHASHSEED=hash_seed) as cluster:
            cluster.wander(300, seed=5)
            responses.append(cluster.said)
    return responses[0] == responses[1]
