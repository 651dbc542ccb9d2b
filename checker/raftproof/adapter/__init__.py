"""Drive another implementation of Raft through its adapter, and list its bugs: `raftproof judge adapter`.

From the outside in:

- `api` and `verdict`: the call and its answer. The `suite` spends one budget on all methods.
- `self_check` tests the adapter, whose `capabilities` say what is possible. `schedules` and `explore` choose events.
- `recovery` decides liveness.
- `findings` explains the faults, with `replay` and `shrinking`. `descriptions` puts events into words.
- `coverage` finds the inputs that were never sent, and the library's code that never ran.
- `cluster` is the one driver: it sends each event to the adapter, and each step of the response to the oracle.
  `network` has its messages.
- `protocol` has the requests and responses, `process` the child process that answers them.
- `reference` is the adapter of our own implementation, `queued_reference` the same with pending writes.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from raftproof.adapter.api import judge_adapter, replay_schedule
    from raftproof.adapter.schedules.scripted import ScriptedCluster, scripted
    from raftproof.adapter.verdict import AdapterJudgement

__all__ = ["AdapterJudgement", "ScriptedCluster", "judge_adapter", "replay_schedule", "scripted"]

_MODULES = ("schedules.scripted", "api")


def __getattr__(name: str) -> Any:
    """Import the judge on first use: `python -m raftproof.adapter.reference` does not need it."""
    for module in map(import_module, (f"{__name__}.{each}" for each in _MODULES if name in __all__)):
        if hasattr(module, name):
            return getattr(module, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
