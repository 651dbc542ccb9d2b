"""Does Raft eventually elect a leader? The servers run the code of `raftimpl`, until one of them leads.

    python examples/election.py [--wrong]

The assumptions: no server fails, no message is lost, and messages are faster than election timeouts (Raft paper,
section 5.6). Timeouts are random, so eventually one expires alone: here after at most three rounds with collisions.
With --wrong, timeouts are not random. They may collide in every round, and the votes are split forever.
"""

import sys
from typing import NamedTuple

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import FORBID, Deliver, Network, Send, Step, System, check, describe, eventually

SERVERS = 3

TERMS = 3
"""Terms are counted modulo 3, so that the states are finite. In a round, no two terms differ by more than one."""


class Server:
    raft = Raft(SERVERS)

    def initial(self, pid):
        return self.raft.start(pid)

    def inputs(self, state):
        return ["times out"]

    def step(self, state, input):
        term = state.current_term + TERMS  # so that the term before it is positive too
        given = core.ElectionTimeout()
        if isinstance(input, Deliver):
            nearest = term + (input.message.term - term + 1) % TERMS - 1
            given = core.Receive(input.sender, replace(input.message, term=nearest))
        after, outputs = self.raft.step(replace(state, current_term=term), given)
        sent = [output for output in outputs if isinstance(output, core.Send)]
        sends = [Send(each.to, replace(each.message, term=each.message.term % TERMS)) for each in sent]
        return Step(replace(after, current_term=after.current_term % TERMS), sends)


def leads(state):
    return state.role is core.Role.LEADER


class Round(NamedTuple):
    collisions_left: float
    in_flight: int = 0
    timed_out: frozenset = frozenset()  # empty again when the first message has arrived


class Timing:
    """A round begins when all messages have arrived. Timeouts collide if they expire before the next one arrives."""

    def __init__(self, collisions):
        self.initial = Round(collisions)

    def observe(self, ghost, pid, before, input, step):
        if ghost == "elected":
            return FORBID
        if leads(step.state):
            return "elected"
        left, in_flight, timed_out = ghost
        if isinstance(input, Deliver):
            collisions = 1 if len(timed_out) > 1 else 0
            return Round(left - collisions, in_flight - 1 + len(step.sends))
        if in_flight == 0 or (left and timed_out and pid not in timed_out):
            return Round(left, in_flight + len(step.sends), timed_out | {pid})
        return FORBID


def election(collisions):
    return System([Server()] * SERVERS, Network.UNORDERED, lossy=False, constraint=Timing(collisions))


SYSTEM = election(3)
WRONG = election(float("inf"))
PROPERTIES = [eventually("A leader is elected", leads)]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))
