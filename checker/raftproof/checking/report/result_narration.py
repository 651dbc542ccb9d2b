"""Choose the narrator for the counterexample of a result."""

from raftproof.checking.engine import Counterexample, ResultData, SimulationData
from raftproof.checking.report.labels import ActionLabels, Labels
from raftproof.checking.report.model_narrator import Narrator
from raftproof.common.errors import UsageError
from raftproof.narration.records import Narration

RAFT_STATE_MODULE = "raftproof.checking.raft.process"
"""The module of the Raft model's states. Comparing its name saves user-defined models from importing it."""


def narration_of(
    result: ResultData | SimulationData, found: Counterexample, labels: Labels | None = None, ghost: bool = False
) -> Narration:
    """Narrate the counterexample of a result, for either a user-defined model or the Raft model."""
    source = next((checked.source for checked in result.properties if checked.name == found.violated), "")
    start = found.states[0]
    if not all(type(state).__module__ == RAFT_STATE_MODULE for state in start.processes):
        if labels is None and isinstance(result, ResultData) and result.mode == "variables":
            labels = ActionLabels()
        return Narrator(labels=labels, ghost=ghost).counterexample(found, source)

    from raftimpl.description import STANDARD
    from raftproof.checking.raft import Bounds
    from raftproof.checking.raft.coverage.result import RaftResult
    from raftproof.checking.raft.system import HistoryVariables
    from raftproof.checking.report.raft_model_narrator import LABELS, RaftNarrator, narrator_without_bounds

    if not isinstance(start.ghost, HistoryVariables):  # Raft's servers in a custom constraint
        return Narrator(labels=labels or LABELS, ghost=ghost).counterexample(found, source)
    design = result.design if isinstance(result, RaftResult) else STANDARD
    try:
        narrator = RaftNarrator(Bounds.from_dict(dict(result.bounds)), design, ghost=ghost)
    except UsageError:  # `check` was not given the bounds
        narrator = narrator_without_bounds(len(start.processes), ghost)
    return narrator.counterexample(found, source)
