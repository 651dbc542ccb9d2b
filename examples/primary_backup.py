"""A register on a primary and a backup. A view service removes a server that it suspects, perhaps wrongly.

    python examples/primary_backup.py [--wrong]

With --wrong, the primary answers reads without asking the backup, although it may have been removed without knowing.
"""

import sys
from typing import NamedTuple

from raftproof import DEFER, Network, Send, Step, System, check, describe
from raftproof.clients import Client, RecordCalls, Register, Request, answered, linearizable


class View(NamedTuple):
    primary: int = 0
    backup: int | None = 1


class ViewService:
    def initial(self, pid):
        return View()

    def inputs(self, view):
        return [] if view.backup is None else ["suspects the primary", "suspects the backup"]

    def step(self, view, input):
        view = View(view.backup if input == "suspects the primary" else view.primary, None)
        return Step(view, [Send(0, view), Send(1, view)])


class State(NamedTuple):
    pid: int
    view: View = View()
    value: int | None = None
    pending: Request | None = None  # it waits for the backup


def applied(state, request):
    return state._replace(value=request.value) if request.function == "write" else state


def execute(state, request):
    result = state.value if request.function == "read" else None
    return Step(applied(state, request)._replace(pending=None), [request.answer(result)])


class Server:
    def __init__(self, wrong):
        self.wrong = wrong

    def initial(self, pid):
        return State(pid)

    def inputs(self, state):
        return []

    def step(self, state, input):
        match input.message:
            case View() as view:
                state = state._replace(view=view)
                return execute(state, state.pending) if state.pending and view.primary == state.pid else Step(state)
            case Request() if state.pending or state.view.primary != state.pid:
                return DEFER
            case Request() as request if state.view.backup is None or (self.wrong and request.function == "read"):
                return execute(state, request)
            case Request() as request:
                return Step(state._replace(pending=request), [Send(state.view.backup, ("forward", request))])
            case "forward", request if state.view.backup == state.pid:
                return Step(applied(state, request), [Send(input.sender, ("done", request))])
            case "done", state.pending:
                return execute(state, state.pending)
        return None


def primary_backup(wrong=False):
    clients = [Client((0, "write", 1), (0, "read")), Client((1, "write", 2), (1, "read"), (0, "read"))]
    return System([*[Server(wrong)] * 2, ViewService(), *clients], Network.UNORDERED, constraint=RecordCalls())


SYSTEM = primary_backup()
WRONG = primary_backup(wrong=True)
PROPERTIES = [linearizable(Register()), answered("read")]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))
