"""What each isolation level requires."""

from enum import IntEnum
from typing import Literal, NamedTuple

from raftproof.judging.history.models.base import SEQUENTIAL


class Isolation(IntEnum):
    """The cycles of dependencies that are forbidden, in Adya's terms. Each member also forbids those before it."""

    READ_UNCOMMITTED = 1  # G0: only ww edges
    READ_COMMITTED = 2  # G1: no rw edge
    CONSISTENT_VIEW = 3  # G-single: one rw edge
    SNAPSHOT = 4  # G-nonadjacent: no two rw edges in a row
    SERIAL = 5  # G2: all cycles


class IsolationLevel(NamedTuple):
    """An isolation level. `order` names the further edges that a forbidden cycle may contain."""

    isolation: Isolation
    order: Literal["realtime", "process"] | None = None


ISOLATION_LEVELS = {
    "strict-serializable": IsolationLevel(Isolation.SERIAL, "realtime"),
    "strong-session-serializable": IsolationLevel(Isolation.SERIAL, "process"),
    SEQUENTIAL: IsolationLevel(Isolation.SERIAL, "process"),
    "serializable": IsolationLevel(Isolation.SERIAL),
    # Adya's PL-2.99 differs from serializability only for predicate reads, which these models lack.
    "repeatable-read": IsolationLevel(Isolation.SERIAL),
    "strong-snapshot-isolation": IsolationLevel(Isolation.SNAPSHOT, "realtime"),
    "strong-session-snapshot-isolation": IsolationLevel(Isolation.SNAPSHOT, "process"),
    "snapshot-isolation": IsolationLevel(Isolation.SNAPSHOT),
    "strong-session-consistent-view": IsolationLevel(Isolation.CONSISTENT_VIEW, "process"),
    "consistent-view": IsolationLevel(Isolation.CONSISTENT_VIEW),
    "strong-read-committed": IsolationLevel(Isolation.READ_COMMITTED, "realtime"),
    "strong-session-read-committed": IsolationLevel(Isolation.READ_COMMITTED, "process"),
    "read-committed": IsolationLevel(Isolation.READ_COMMITTED),
    "strong-read-uncommitted": IsolationLevel(Isolation.READ_UNCOMMITTED, "realtime"),
    "strong-session-read-uncommitted": IsolationLevel(Isolation.READ_UNCOMMITTED, "process"),
    "read-uncommitted": IsolationLevel(Isolation.READ_UNCOMMITTED),
}
