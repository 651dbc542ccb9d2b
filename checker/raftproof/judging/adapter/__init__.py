"""Drive another implementation of Raft through its adapter, and list its bugs: `raftproof judge adapter`.

From the outside in:

- `api` and `verdict`: the entry point and the result type. The `suite` divides one budget among all test methods.
- `self_check` tests the adapter, whose `capabilities` list the supported features. `schedules` and `tapes` choose
  events.
- `duties` checks in each step what a server must do, and `liveness test` whether the whole cluster makes progress.
- `reproductions` explains failed runs, using `replay` and `shrinking`. `descriptions` describes events for reports.
- `coverage` finds the inputs that were never sent, and the library's code that never ran.
- `cluster` is the only driver: it sends each event to the adapter, and each step of the response to the oracle.
  `network` stores the messages in flight.
- `protocol` defines the requests and responses, and `process` manages the child process that answers them.
  `starting` creates an adapter from a command or a server class.
- `reference` is the adapter for our own implementation, and `queued_reference` is a variant with pending writes.

`model_checking` is no part of the judge. It searches small clusters exhaustively, for `raftproof check --adapter`.
"""

from typing import TYPE_CHECKING

from raftproof.common.imports import lazy_exports

if TYPE_CHECKING:
    from raftproof.judging.adapter.api import judge_adapter, replay_schedule, write_baseline
    from raftproof.judging.adapter.model_checking.api import check_adapter
    from raftproof.judging.adapter.model_checking.result import AdapterResult
    from raftproof.judging.adapter.schedules.scripted import ScriptedCluster, scripted
    from raftproof.judging.adapter.verdict import AdapterJudgement

__all__ = [
    "AdapterJudgement",
    "AdapterResult",
    "ScriptedCluster",
    "check_adapter",
    "judge_adapter",
    "replay_schedule",
    "scripted",
    "write_baseline",
]

# `python -m raftproof.judging.adapter.reference` does not need the judge.
__getattr__ = lazy_exports(__name__, __all__, ("schedules.scripted", "api", "model_checking.api"))
