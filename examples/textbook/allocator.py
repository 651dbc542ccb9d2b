"""A resource allocator (Merz, "The specification language TLA+", 2008).

Clients request sets of resources, and return them. A waiting client's resource may be free only now and then, so the
allocator needs strong fairness: with --set ALLOCATION=weak, a client starves.
"""

from functools import partial
from itertools import combinations
from typing import NamedTuple

from raftproof import always, always_eventually, leads_to, shared_variables

CLIENTS = 3
RESOURCES = "ab"
ALLOCATION = "strong"

NOTHING = frozenset()


class State(NamedTuple):
    wanted: tuple = (NOTHING,) * CLIENTS
    held: tuple = (NOTHING,) * CLIENTS

    def with_client(self, me, wanted, held):
        return State((*self.wanted[:me], wanted, *self.wanted[me + 1 :]), (*self.held[:me], held, *self.held[me + 1 :]))


def parts_of(resources):
    return (frozenset(part) for size in range(len(resources)) for part in combinations(resources, size + 1))


def request(me, state):
    if not (state.wanted[me] or state.held[me]):
        yield from (state.with_client(me, part, NOTHING) for part in parts_of(RESOURCES))


def allocate(me, state):
    for part in parts_of(state.wanted[me].difference(*state.held)):
        yield state.with_client(me, state.wanted[me] - part, state.held[me] | part)


def return_some(me, state):
    for part in parts_of(state.held[me]):
        yield state.with_client(me, state.wanted[me], state.held[me] - part)


def return_all(me, state):
    return state.with_client(me, state.wanted[me], NOTHING) if state.held[me] else None


def liveness(me):
    yield leads_to(f"Client {me} returns all", lambda s: not s.wanted[me], lambda s: not s.held[me])
    yield always_eventually(f"Client {me} is satisfied again and again", lambda s: not s.wanted[me])
    for each in RESOURCES:
        yield leads_to(
            f"Client {me} gets {each}", lambda s, r=each: r in s.wanted[me], lambda s, r=each: r in s.held[me]
        )


ACTIONS = {
    f"{action.__name__}({me})": partial(action, me)
    for me in range(CLIENTS)
    for action in (request, allocate, return_some, return_all)
}
FAIRNESS = {f"return_all({me})": "weak" for me in range(CLIENTS)}
FAIRNESS |= {f"allocate({me})": ALLOCATION for me in range(CLIENTS)}

SYSTEM = shared_variables(State(), ACTIONS, FAIRNESS)
PROPERTIES = [always("Mutual exclusion", lambda s: not any(a & b for a, b in combinations(s.held, 2)))]
PROPERTIES += [each for me in range(CLIENTS) for each in liveness(me)]
