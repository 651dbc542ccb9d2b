"""Termination detection in a ring (Dijkstra, Feijen and van Gasteren, EWD 840, 1983).

Node 0 sends a token around the ring. A node turns black, which invalidates the round, if it may have woken a node that
the token has already passed. Only the token is required to move: nodes may send or go idle at any time.
"""

from functools import partial
from itertools import product
from typing import NamedTuple

from raftproof import always, leads_to, shared_variables

N = 3


class State(NamedTuple):
    active: frozenset
    black: frozenset
    token_at: int
    is_token_black: bool


def probe(state):
    if state.token_at == 0 and (state.is_token_black or 0 in state.black):
        return state._replace(black=state.black - {0}, token_at=N - 1, is_token_black=False)
    return None


def pass_token(state):
    me = state.token_at
    is_spoilt = state.is_token_black or me in state.black
    if me != 0 and (is_spoilt or me not in state.active):
        return state._replace(black=state.black - {me}, token_at=me - 1, is_token_black=is_spoilt)
    return None


def send(me, state):
    for other in set(range(N)) - {me} if me in state.active else ():
        yield state._replace(active=state.active | {other}, black=state.black | {me} if other > me else state.black)


def rest(me, state):
    return state._replace(active=state.active - {me})


def is_detected(state):
    return state.token_at == 0 and not (state.is_token_black or 0 in state.black | state.active)


SETS = [frozenset(node for node in range(N) if bits >> node & 1) for bits in range(2**N)]
ACTIONS = {"probe": probe, "pass_token": pass_token}
ACTIONS |= {f"{action.__name__}({me})": partial(action, me) for me in range(N) for action in (send, rest)}

SYSTEM = shared_variables(
    [State(*values, is_token_black=True) for values in product(SETS, SETS, range(N))],
    ACTIONS,
    fairness={("probe", "pass_token"): "weak"},
)
PROPERTIES = [
    always("No false detection", lambda s: not (is_detected(s) and s.active)),
    leads_to("Termination is detected", lambda s: not s.active, is_detected),
]
