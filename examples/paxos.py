"""Single-decree Paxos as a write-once register (Lamport, "Paxos Made Simple", 2001).

    python examples/paxos.py [--wrong]

With --wrong, a proposer ignores the values that were accepted before. The clients and the network are those of
Stateright's example, which has 16,668 states for two clients, and 1,194,428 for three.
"""

import sys
from typing import NamedTuple

from raftproof import DEFER, Network, Send, Step, System, check, describe
from raftproof.clients import Client, RecordCalls, Register, Request, answered, linearizable

SERVERS = 3
QUORUM = 2


class State(NamedTuple):
    pid: int
    ballot: tuple = (0, 0)  # number, proposer
    accepted: tuple = ()  # ballot, request
    is_decided: bool = False
    proposal: Request | None = None
    promises: frozenset = frozenset()  # (server, its `accepted`)
    accepts: frozenset = frozenset()


def to_others(state, *message):
    return [Send(pid, message) for pid in range(SERVERS) if pid != state.pid]


class Server:
    def __init__(self, wrong):
        self.wrong = wrong

    def initial(self, pid):
        return State(pid)

    def inputs(self, state):
        return []

    def step(self, state, input):
        match input.message:
            case Request(function="read") as read if state.is_decided:
                return Step(state, [read.answer(state.accepted[1].value)])
            case _ if state.is_decided:
                return DEFER
            case Request(function="write") as write if state.proposal is None:
                ballot = (state.ballot[0] + 1, state.pid)
                own = frozenset({(state.pid, state.accepted)})
                state = state._replace(ballot=ballot, proposal=write, promises=own)
                return Step(state, to_others(state, "prepare", ballot))
            case "prepare", ballot if ballot > state.ballot:
                return Step(state._replace(ballot=ballot), [Send(input.sender, ("promise", ballot, state.accepted))])
            case "promise", state.ballot, accepted:
                return self.propose(state._replace(promises=state.promises | {(input.sender, accepted)}))
            case "accept", ballot, write if ballot >= state.ballot:
                state = state._replace(ballot=ballot, accepted=(ballot, write))
                return Step(state, [Send(input.sender, ("accepted", ballot))])
            case "accepted", state.ballot:
                return self.decide(state._replace(accepts=state.accepts | {input.sender}))
            case "decided", ballot, write:
                return Step(state._replace(ballot=ballot, accepted=(ballot, write), is_decided=True))
        return DEFER

    def propose(self, state):
        """With a quorum of promises, propose the value of the highest accepted ballot: it may be chosen already."""
        if len(state.promises) != QUORUM:
            return Step(state)
        highest = max(accepted for _, accepted in state.promises)
        write = highest[1] if highest and not self.wrong else state.proposal
        state = state._replace(proposal=write, accepted=(state.ballot, write), accepts=frozenset({state.pid}))
        return Step(state, to_others(state, "accept", state.ballot, write))

    def decide(self, state):
        if len(state.accepts) != QUORUM:
            return Step(state)
        sends = [*to_others(state, "decided", state.ballot, state.proposal), state.proposal.answer()]
        return Step(state._replace(is_decided=True), sends)


class User(Client):
    def step(self, state, input):
        return super().step(state, input) or DEFER  # as in Stateright, an ignored message stays in the network


def paxos(clients=2, wrong=False):
    """Return the system. Each client writes at one server, then reads at the next."""
    users = [User((n % SERVERS, "write", n + 1), ((n + 1) % SERVERS, "read"), eager=True) for n in range(clients)]
    return System([Server(wrong)] * SERVERS + users, Network.UNORDERED, lossy=False, constraint=RecordCalls())


SYSTEM = paxos()
WRONG = paxos(wrong=True)
PROPERTIES = [linearizable(Register()), answered("read")]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))
