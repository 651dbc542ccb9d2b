"""A quorum register (Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing Systems", 1995).

    python examples/abd.py [--wrong]

With --wrong, a read does not write its value back, as in many quorum stores, so a later read can return an older value.
With two servers and two clients, Stateright's example has 544 states.
"""

import sys
from typing import NamedTuple

from raftproof import DEFER, Network, Send, Step, System, check, describe
from raftproof.clients import Client, RecordCalls, Register, Request, answered, linearizable


class State(NamedTuple):
    pid: int
    copy: tuple  # counter, writer, value: the greater copy is the newer one
    request: Request | None = None
    copies: frozenset = frozenset()  # in the first phase: (server, its copy)
    stored: frozenset = frozenset()  # in the second phase: servers
    result: int | None = None


class Server:
    def __init__(self, servers, wrong):
        self.servers = servers
        self.quorum = servers // 2 + 1
        self.wrong = wrong

    def initial(self, pid):
        return State(pid, (0, pid, None))

    def inputs(self, state):
        return []

    def step(self, state, input):
        match input.message:
            case Request() as request if state.request is None:
                state = state._replace(request=request, copies=frozenset({(state.pid, state.copy)}))
                return Step(state, self.to_others(state, "query", request))
            case "query", request:
                return Step(state, [Send(input.sender, ("copy", request, state.copy))])
            case "copy", state.request, copy if state.copies:
                state = state._replace(copies=state.copies | {(input.sender, copy)})
                return self.store(state) if len(state.copies) == self.quorum else Step(state)
            case "store", request, copy:
                return Step(state._replace(copy=max(state.copy, copy)), [Send(input.sender, ("stored", request))])
            case "stored", state.request:
                state = state._replace(stored=state.stored | {input.sender})
                return self.answer(state, state.result) if len(state.stored) == self.quorum else Step(state)
        return DEFER

    def store(self, state):
        """Begin the second phase: store the new value, or the newest one that was read, on a majority."""
        copy = max(copy for _, copy in state.copies)
        counter, _, result = copy
        if state.request.function == "write":
            copy = (counter + 1, state.pid, state.request.value)
            result = None
        elif self.wrong:
            return self.answer(state, result)
        state = State(state.pid, max(state.copy, copy), state.request, stored=frozenset({state.pid}), result=result)
        return Step(state, self.to_others(state, "store", state.request, copy))

    def answer(self, state, result):
        return Step(State(state.pid, state.copy), [state.request.answer(result)])

    def to_others(self, state, *message):
        return [Send(pid, message) for pid in range(self.servers) if pid != state.pid]


def abd(servers, clients, wrong=False):
    processes = [Server(servers, wrong)] * servers + clients
    return System(processes, Network.UNORDERED, lossy=False, constraint=RecordCalls())


TWO_WRITERS = [Client((n, "write", n + 1), (1 - n, "read"), eager=True) for n in range(2)]
WRITER_AND_READER = [Client((0, "write", 1), eager=True), Client((1, "read"), (2, "read"), eager=True)]

SYSTEM = abd(2, TWO_WRITERS)
WRONG = abd(3, WRITER_AND_READER, wrong=True)  # of two servers, a majority is all
PROPERTIES = [linearizable(Register()), answered("read")]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))
