"""Chooses which of a variant's own fields become part of a server's abstraction key.

Any key is sound, so this choice only weighs states against false alarms. The first search keeps the durable fields
apart, because a server writes to disk what others rely on, whereas most volatile fields are bookkeeping. If that search
raises an alarm that no real behaviour confirms, the next one keeps all own fields apart: see `every_own_field`.
"""

from collections.abc import Iterable
from typing import Any

from msgspec import Struct
from msgspec.structs import astuple

from raftimpl.core import types as core
from raftimpl.design import NamedValues, named_values, own_on_disk
from raftproof.checking.engine.permutations import Permutation
from raftproof.checking.raft.own_values import own_names
from raftproof.checking.raft.process import ModelNode
from raftproof.checking.raft.symmetry import permute_server

MAX_NUMBER = 12
"""The largest number or length that a key tells apart, which is above the terms and indexes of any feasible search.

A field may count events that the search does not limit. In a key, it would create abstract states without end. Left
out, it runs away within one abstract state, where the search soon notices that and falls back to exact counts.
"""

SOURCES_OF_OWN_FIELDS = ("current_term", "voted_for", "leader_id")
"""The core's fields from which a server may compute its own fields when it leaves a term, as in a history of votes."""


class KeptFields(core.Value, frozen=True):
    """Some fields of a server's state. Their class is needed to find the server ids in them."""

    state_class: type[core.ServerState]
    values: NamedValues


def durable_own_fields(node: ModelNode) -> KeptFields | None:
    """Return the own fields that a server keeps on disk, or None if there are none."""
    stored = own_on_disk(node.disk)
    if not stored:
        return None
    own = own_names(type(node.server))
    return kept_fields(node.server, (name for name, _ in stored if name in own))


def every_own_field(node: ModelNode) -> KeptFields:
    """Return all own fields of a server, and the core's fields from which it may still compute them."""
    own = own_names(type(node.server))
    return kept_fields(node.server, (*own, *SOURCES_OF_OWN_FIELDS))


def kept_fields(server: core.ServerState, names: Iterable[str]) -> KeptFields:
    small = (name for name in names if magnitude(getattr(server, name)) <= MAX_NUMBER)
    return KeptFields(type(server), named_values(server, small))


def magnitude(value: object) -> float:
    """Return the largest number or length within a value.

    >>> magnitude((1, frozenset({-7}), None)), magnitude((None,) * 3)
    (7, 3)
    """
    if isinstance(value, Struct):
        return max(map(magnitude, astuple(value)), default=0)
    if isinstance(value, tuple | frozenset):
        return max([len(value), *map(magnitude, value)])
    return abs(value) if isinstance(value, int | float) else 0


def permute_kept_fields(kept: KeptFields | None, permutation: Permutation) -> KeptFields | None:
    if kept is None:
        return None
    values = dict(kept.values)
    required: dict[str, Any] = dict.fromkeys(own_names(kept.state_class))  # an own field need not have a default
    server = permute_server(kept.state_class(id=0, **required | values), permutation)
    return KeptFields(kept.state_class, named_values(server, values))
