"""Judge whether the histories of a store's clients are linearizable."""

from raftcheck.oracle.history.events import UNKNOWN, ClientCall, ClientEvent, ClientHistory, Operation
from raftcheck.oracle.history.judge import HistoryJudgement, judge_history
from raftcheck.oracle.history.models import KeyValue, Model, Register
from raftcheck.oracle.history.refusals import Refusal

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
