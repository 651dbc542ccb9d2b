"""Drive another implementation of Raft through its adapter, and list its bugs: `raftproof judge adapter`.

From the outside in:

- `api` and `verdict`: the call and its answer. `suite` spends one budget on the `parts`, in `batches`.
- `self_check` tests the adapter. `schedules` and `explore` choose the events for its library.
- `recovery` decides liveness, from the states that `situations` chooses.
- `reproductions` shrinks and explains a fault, with `replay`, `shrinking` and `causes`. `findings` merges those of one
  cause, and a `baseline` accepts known deviations. `saved` is a schedule as a file.
- `cluster` is the one driver: it sends each event to the adapter, and each step of the response to the oracle.
  `network` has its messages.
- `protocol` has the requests and responses, `process` the child process that answers them.
- `reference` is the adapter of our own implementation.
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
