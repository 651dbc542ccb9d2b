"""Judge whether the histories of a store's clients are linearizable."""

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
