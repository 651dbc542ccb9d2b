"""Dijkstra's token ring ("Self-stabilizing systems in spite of distributed control", 1974).

Each machine has a counter, and sees only its own and its left neighbour's. From any initial values, the ring converges
to a single token. With --set M=2, the counters are too small to guarantee convergence.
"""

from functools import partial
from itertools import product

from raftproof import eventually_always, shared_variables

N = 6
M = 6


def create(counters):
    return ((counters[0] + 1) % M, *counters[1:]) if counters[0] == counters[-1] else None


def pass_on(me, counters):
    return (*counters[:me], counters[me - 1], *counters[me + 1 :]) if counters[me] != counters[me - 1] else None


def has_one_token(counters):
    """The first machines have the new value, and the others still have the one before it."""
    new = counters.count(counters[0])
    return counters == (counters[0],) * new + ((counters[0] - 1) % M,) * (N - new)


ACTIONS = {"create": create} | {f"pass({me})": partial(pass_on, me) for me in range(1, N)}
SYSTEM = shared_variables(product(range(M), repeat=N), ACTIONS, fairness={tuple(ACTIONS): "weak"})
PROPERTIES = [eventually_always("Stabilizes", has_one_token)]
