"""Models for Jepsen's tests of locks, counters, queues, sets and banks. Read `base` first.

Most of them also define invariants like those of Jepsen's checkers, which follow from linearizability but can be
checked without a search.
"""

from raftproof.judging.history.models.workloads.bank import Bank, OverdraftBank
from raftproof.judging.history.models.workloads.counter import Counter
from raftproof.judging.history.models.workloads.growing_set import GrowingSet
from raftproof.judging.history.models.workloads.mutex import Mutex
from raftproof.judging.history.models.workloads.queue import Queue

__all__ = ["Bank", "Counter", "GrowingSet", "Mutex", "OverdraftBank", "Queue"]
