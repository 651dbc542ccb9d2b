"""The oracle: judges whether the behaviour of another implementation is allowed.

It judges traces of whole clusters, histories of clients, and peers that it controls step by step. Every answer is
accept, differs, reject or undecided: see `Judgement`.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from raftproof.history import judge_history
from raftproof.judgement import Judgement, Rejection, UnreadableError

if TYPE_CHECKING:
    from raftproof.conformance.lockstep.api import judge_lockstep, replay_lockstep
    from raftproof.conformance.trace.api import judge_trace

__all__ = [
    "Judgement",
    "Rejection",
    "UnreadableError",
    "judge_history",
    "judge_lockstep",
    "judge_trace",
    "replay_lockstep",
]


def __getattr__(name: str) -> Any:
    """Import the judges of Raft on their first use: histories and linearizable models do not need them."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{name.partition('_')[2]}.api"), name)
