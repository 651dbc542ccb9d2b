"""Detect when a rejected counter or set may only promise to converge, as a CRDT does."""

from collections.abc import Callable
from dataclasses import replace

from raftproof.common.resource_limits import LimitError
from raftproof.judging.history.events import ClientHistory
from raftproof.judging.history.key_groups import parts_of
from raftproof.judging.history.models.base import FINAL_READS, INVARIANTS, StepCounter
from raftproof.judging.history.models.workloads import GrowingSet
from raftproof.judging.history.models.workloads.base import Workload, answered, by_key
from raftproof.judging.history.result import HistoryData


def convergence_advice(rejected: HistoryData, passes: Callable[[ClientHistory, str], bool], count: StepCounter) -> str:
    """Return advice to check only the final reads if they are right and the others merely lag, and otherwise "".

    `passes` says whether a history is accepted at a consistency level.
    """
    history, model = rejected.history, rejected.model
    if not isinstance(model, Workload) or FINAL_READS not in model.consistencies or rejected.consistency == FINAL_READS:
        return ""
    try:
        if not all(model.explains_reads(part.calls, count) for part in parts_of(model, history.calls)):
            return ""
    except LimitError:
        return ""
    condition = "so if the store only promises to converge"
    option = f"use --consistency {FINAL_READS}"
    if any(call.is_final for call in history.calls):
        return f"the final reads are right, {condition}, {option}" if passes(history, FINAL_READS) else ""
    if not passes(with_last_reads_final(history), FINAL_READS):
        return ""
    advice = f"the last read is right, {condition}, mark the final reads and {option}"
    # Maelstrom marks no reads of a set, so its users need a level that works without marks.
    if isinstance(model, GrowingSet) and passes(history, INVARIANTS):
        advice += f", or use --consistency {INVARIANTS}"
    return advice


def with_last_reads_final(history: ClientHistory) -> ClientHistory:
    """Return a copy of `history` in which the last read of each key is final."""
    last_reads = {read.number for calls in by_key(history) for read in answered(calls, "read")[-1:]}
    return replace(history, calls=[replace(call, is_final=call.number in last_reads) for call in history.calls])
