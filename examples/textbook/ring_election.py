"""Leader election in a ring (Chang and Roberts, 1979).

Any node may be a candidate and send its id around the ring. Candidates discard larger ids, so the smallest id wins.
"""

from functools import partial
from itertools import product
from typing import NamedTuple

from raftproof import always, leads_to, shared_variables

N = 3


class Node(NamedTuple):
    was_candidate: bool
    role: str
    has_begun: bool = False
    inbox: frozenset = frozenset()


def after(nodes, me, node, sent):
    """Return the nodes after a step of one, which sends a set of ids to the next."""
    changed = [*nodes[:me], node, *nodes[me + 1 :]]
    receiver = changed[(me + 1) % N]
    changed[(me + 1) % N] = receiver._replace(inbox=receiver.inbox | sent)
    return tuple(changed)


def step(me, nodes):
    node = nodes[me]
    if not node.has_begun:
        yield after(nodes, me, node._replace(has_begun=True), {me} if node.was_candidate else set())
        return
    for id in node.inbox:
        role = "lost" if node.role == "lost" or id < me else "won" if id == me else node.role
        yield after(nodes, me, node._replace(role=role, inbox=node.inbox - {id}), {id} if role == "lost" else set())


def only_the_least_wins(nodes):
    candidates = [id for id, node in enumerate(nodes) if node.was_candidate]
    left = [id for id, node in enumerate(nodes) if node.role != "lost"]
    return not has("won", nodes) or left == candidates[:1]


def has(role, nodes):
    return any(node.role == role for node in nodes)


SYSTEM = shared_variables(
    product([Node(True, "candidate"), Node(False, "lost")], repeat=N),
    {f"node({me})": partial(step, me) for me in range(N)},
)
PROPERTIES = [
    always("Only the least candidate wins", only_the_least_wins),
    leads_to("A candidate wins", partial(has, "candidate"), partial(has, "won")),
]
