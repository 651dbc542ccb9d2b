"""A register on a chain of three servers; the middle one may fail (van Renesse and Schneider, OSDI 2004).

    python examples/chain_replication.py [--wrong]

Writes enter at the head; the tail answers all requests. As in the paper, links are reliable queues, and failures are
detected. With --wrong, the head does not resend its writes after the failure. That is safe, but clients wait forever.
"""

import sys
from typing import NamedTuple

from raftproof import Deliver, Network, Send, Step, System, check, describe, eventually
from raftproof.clients import Client, RecordCalls, Register, Request, answered, linearizable

HEAD, MIDDLE, TAIL = range(3)


class State(NamedTuple):
    pid: int
    successor: int | None
    writes: tuple = ()


def append(state, write):
    send = write.answer() if state.successor is None else Send(state.successor, (len(state.writes), write))
    return Step(state._replace(writes=(*state.writes, write)), [send])


class Server:
    def __init__(self, wrong):
        self.wrong = wrong

    def initial(self, pid):
        return State(pid, None if pid == TAIL else pid + 1)

    def inputs(self, state):
        return ["fails"] if state != "failed" and state.pid == MIDDLE else []

    def step(self, state, input):
        match input:
            case _ if state == "failed":
                return None
            case "fails":
                return Step("failed", [Send(HEAD, "failure")])  # the message of the failure detector
            case Deliver(_, "failure"):
                repeated = [] if self.wrong else [Send(TAIL, numbered) for numbered in enumerate(state.writes)]
                return Step(state._replace(successor=TAIL), repeated)
            case Deliver(_, Request(function="read") as read):
                return Step(state, [read.answer(state.writes[-1].value if state.writes else None)])
            case Deliver(_, Request() as write):
                return append(state, write)
            case Deliver(_, (position, write)) if position == len(state.writes):
                return append(state, write)
        return None


def chain_replication(wrong=False):
    clients = [Client((HEAD, "write", value), (TAIL, "read")) for value in (1, 2)]
    return System([Server(wrong)] * 3 + clients, Network.FIFO, lossy=False, constraint=RecordCalls())


def all_answered(states, ghost):
    return all(client.answered == 2 for client in states[TAIL + 1 :])


SYSTEM = chain_replication()
WRONG = chain_replication(wrong=True)
PROPERTIES = [
    linearizable(Register()),
    answered("read"),
    eventually("All requests are answered", all_answered, over="cluster", unfair=lambda input: input == "fails"),
]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))
