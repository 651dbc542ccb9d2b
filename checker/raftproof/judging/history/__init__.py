"""The history checker: decides whether a client history is linearizable or serializable, independently of Raft.

Start at `judge`. A file goes through these modules:

- `loading` parses the file into `events`, using one of the `formats`, and chooses one of the `models` from the
  `catalogue`.
- `parts` splits the history by key, and `linearizability` searches each part; `unique_values` is a fast path.
  `sequential` searches all parts together.
- `explanation` finds the few operations that cause a violation, and `details` describes the `result`.
- `gaps` finds what was not covered in an accepted history.
"""

from raftproof.judging.history.events import UNKNOWN, ClientCall, ClientEvent, ClientHistory, Operation
from raftproof.judging.history.judge import judge_history
from raftproof.judging.history.models.base import KeyValue, Model, Register
from raftproof.judging.history.models.unknown_start import ARBITRARY
from raftproof.judging.history.refusals import Refusal
from raftproof.judging.history.result import HistoryJudgement

__all__ = [
    "ARBITRARY",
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
