"""Judge whether the histories of a store's clients are linearizable or serializable. This package knows no Raft.

Start at `judge`. A file goes through these modules:

- `loading` reads it in one of the `formats` as `events`, and chooses one of the `models` from the `catalogue`.
- `parts` splits it by keys, and `linearizability` searches each part; `unique_values` is its shortcut.
  `sequential` searches all parts together.
- `explanation` finds the few operations that cause a violation, and `details` puts the `result` into words.
- `gaps` finds what an accept does not cover.
"""

from raftproof.history.events import UNKNOWN, ClientCall, ClientEvent, ClientHistory, Operation
from raftproof.history.judge import judge_history
from raftproof.history.models.base import KeyValue, Model, Register
from raftproof.history.refusals import Refusal
from raftproof.history.result import HistoryJudgement

__all__ = [
    "UNKNOWN",
    "ClientCall",
    "ClientEvent",
    "ClientHistory",
    "HistoryJudgement",
    "KeyValue",
    "Model",
    "Operation",
    "Refusal",
    "Register",
    "judge_history",
]
