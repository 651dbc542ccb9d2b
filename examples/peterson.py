"""Peterson's lock for two threads ("Myths about the mutual exclusion problem", 1981), on shared variables.

    raftproof check examples/peterson.py
    raftproof check examples/peterson.py:WRONG

In WRONG, a thread gives up its turn before it raises its flag, as a processor may reorder the two writes.
"""

import sys
from functools import partial
from typing import NamedTuple

from raftproof import always, check, describe, leads_to, shared_variables


class State(NamedTuple):
    at: tuple = ("idle", "idle")
    wants: tuple = (False, False)
    turn: int = 0


def with_item(pair, me, value):
    return (value, pair[1]) if me == 0 else (pair[0], value)


def raise_flag(me, before, after, state):
    if state.at[me] != before:
        return None
    return state._replace(at=with_item(state.at, me, after), wants=with_item(state.wants, me, True))


def give_turn(me, before, after, state):
    if state.at[me] != before:
        return None
    return state._replace(at=with_item(state.at, me, after), turn=1 - me)


def enter(me, state):
    if state.at[me] != "waiting" or (state.wants[1 - me] and state.turn != me):
        return None
    return state._replace(at=with_item(state.at, me, "critical"))


def leave(me, state):
    if state.at[me] != "critical":
        return None
    return state._replace(at=with_item(state.at, me, "idle"), wants=with_item(state.wants, me, False))


def peterson(first, second):
    actions = {}
    for me in (0, 1):
        actions[f"{first.__name__}({me})"] = partial(first, me, "idle", "asking")
        actions[f"{second.__name__}({me})"] = partial(second, me, "asking", "waiting")
        actions[f"enter({me})"] = partial(enter, me)
        actions[f"leave({me})"] = partial(leave, me)
    return shared_variables(State(), actions)


def is_served(me):
    return leads_to(f"Thread {me} is served", lambda s: s.at[me] == "asking", lambda s: s.at[me] == "critical")


SYSTEM = peterson(raise_flag, give_turn)
WRONG = peterson(give_turn, raise_flag)
PROPERTIES = [always("Mutual exclusion", lambda s: s.at != ("critical", "critical")), is_served(0), is_served(1)]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))
