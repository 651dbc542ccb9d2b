"""Random walks of a cluster: event rates, budgets, statistics to report, and recording as a trace."""

from collections.abc import Iterator, Mapping
from typing import Any

from raftimpl import trace_encoding
from raftimpl.core import types as core
from raftimpl.description import STANDARD, Description
from raftimpl.timed_design import TimerExpired
from raftproof.checking.engine import GlobalState
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.own_timers import LateExpiry
from raftproof.checking.raft.process import (
    Crash,
    CrashWithin,
    ExtraRequest,
    HearsLeader,
    ModelNode,
    NondeterministicChoice,
    Resume,
    core_input,
)
from raftproof.checking.raft.system import HistoryVariables
from raftproof.model import Step, Value

RATES: Mapping[Value, float] = {
    core.ClientRequest: 1.0,
    core.ReadRequest: 0.5,
    core.HeartbeatTimeout: 0.3,
    core.Compact: 0.1,
    core.TransferLeadership: 0.05,
    core.CheckQuorum: 0.02,
    core.ElectionTimeout: 0.05,
    TimerExpired: 0.3,
    LateExpiry: 0.1,
    Resume: 0.1,
    Crash: 0.03,
    CrashWithin: 0.01,
    HearsLeader: 0.05,
}
"""The relative rate of each kind of input in random walks. Timeouts are rare, so that leaders have time to work."""

SHARES = {
    "terms": 20,
    "writes": 20,
    "crashes": 40,
    "reads": 40,
    "heartbeats": 10,
    "compactions": 40,
    "transfers": 40,
    "quorum_timeouts": 80,
}
"""For each bound, the number of walk steps per allowed event. This allows about twice what an average walk needs."""

LEAST_BUDGET = 5
GREATEST_BUDGET = 300


def budgets(steps: int) -> dict[str, int]:
    """Return bounds that a walk of `steps` steps rarely exhausts; beyond 10,000 steps it may."""
    return {name: min(max(steps // share, LEAST_BUDGET), GREATEST_BUDGET) for name, share in SHARES.items()}


def statistics(state: GlobalState) -> dict[str, int]:
    history: HistoryVariables = state.ghost  # type: ignore[assignment]
    nodes: tuple[ModelNode, ...] = state.processes  # type: ignore[assignment]
    return {
        "terms": max(node.server.current_term for node in nodes),
        "elections won": len(history.elected),
        "writes appended": history.writes,
        "entries committed": len(history.committed),
        "reads answered": sum(read.answered_from is not None for read in history.reads),
        "crashes": history.crashes,
        "compactions": history.compactions,
        "leadership transfers": history.transfers,
        "quorum timeouts": history.quorum_timeouts,
        "membership changes": history.changes,
    }


class WalkRecorder:
    """Records the steps of one walk as a trace (docs/reference/traces.md)."""

    def __init__(self, bounds: Bounds, design: Description = STANDARD, source: str = "") -> None:
        self._names = [RaftLabels().process(pid) for pid in range(bounds.all_servers)]
        raft = bounds.raft(design)
        members = self._names[: bounds.servers]
        starts = [trace_encoding.start_record(self._names, raft.start(pid)) for pid in range(bounds.all_servers)]
        self.lines: list[dict[str, Any]] = [trace_encoding.header(members, bounds.network.value, source), *starts]

    def __call__(self, pid: int, before: Value, input: Value, step: Step) -> None:
        self.lines += self._records(before, input, step)  # type: ignore[arg-type]

    def _records(self, before: ModelNode, input: Any, step: Step) -> Iterator[dict[str, Any]]:
        """Yield the observable records of a step: for a crash, only the restart.

        A step that ends at a crash point is recorded with the messages that it sent, followed by a restart from disk.
        """
        after: ModelNode = step.state  # type: ignore[assignment]
        if isinstance(input, NondeterministicChoice | ExtraRequest | Resume):
            return
        if isinstance(input, Crash):
            yield trace_encoding.start_record(self._names, after.server, before.server.log)
            return
        input = core_input(before, input)
        done: Any = step.outputs
        if before.crash_after is None:
            yield trace_encoding.step_record(self._names, before.server, input, after.server, done)
            return
        *done, lost = done
        known = trace_encoding.known_at_crash_point(before.server, lost.server, after.disk, done)
        yield trace_encoding.step_record(
            self._names, before.server, input if known is lost.server else None, known, done
        )
        yield trace_encoding.start_record(self._names, after.server, known.log)
