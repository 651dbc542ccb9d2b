"""Runs that need no Go."""

from typing import Any

from raftproof.judging.threads.events import FIRST_COMMAND, RunEvent
from raftproof.judging.threads.program import SimulatedRun
from raftproof.judging.threads.schedules import FaultSchedule

X1, X2, X3 = range(FIRST_COMMAND, FIRST_COMMAND + 3)


def run_of(*events: RunEvent, features: tuple[str, ...] = (), failure: str = "", servers: int = 3) -> SimulatedRun:
    return SimulatedRun(FaultSchedule(servers, 0, ()), [RunEvent("library", features=features), *events], failure)


def leads(server: int, term: int) -> RunEvent:
    return RunEvent("leadership", server=server, term=term, is_leader=True)


def applies(server: int, index: int, command: int, **fields: Any) -> RunEvent:
    return RunEvent("apply", server=server, index=index, command=command, **fields)


def restores(server: int, index: int, content: int | None = None) -> RunEvent:
    return RunEvent("restore", server=server, index=index, content=index if content is None else content)
