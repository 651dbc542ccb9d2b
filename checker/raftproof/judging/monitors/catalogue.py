"""The monitors, in the order in which they check a step. CONTRIBUTING.md says how to add one."""

from collections.abc import Callable
from typing import Protocol

from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.judging.monitors.linearizable_reads import LinearizableReads
from raftproof.judging.monitors.omitted_features import OmittedFeatures
from raftproof.judging.monitors.read_quorums import ReadConfirmations
from raftproof.judging.monitors.safety import Acknowledgements, Safety, SentEntries, StoredEntries
from raftproof.oracle.server_state import SpecServer
from raftproof.oracle.trace_format import TraceStep


class Monitor(Protocol):
    """Judges the steps of one run. It is created with the run's `ClusterState`."""

    def check(self, before: SpecServer, step: TraceStep, after: SpecServer) -> None:
        """Check a step, given the states of its server before and after it.

        Raise StepViolation to reject the step. To report a deviation and go on, pass one to `cluster.deviations.note`.
        """


DEVIATION_MONITORS: tuple[Callable[[ClusterState], Monitor], ...] = (ReadConfirmations, OmittedFeatures)
"""The monitors that only report deviations. They come first, so that a rejected step has its deviations."""

SAFETY_MONITORS: tuple[Callable[[ClusterState], Monitor], ...] = (
    StoredEntries,
    Safety,
    LinearizableReads,
    SentEntries,
    Acknowledgements,
)
"""The monitors that can reject a step. Only the first violation is reported, and baselines match on it."""
