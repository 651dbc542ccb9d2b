"""Check that an implementation refuses the features that its design omits, since it may be unsafe with them."""

from collections.abc import Iterator

from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.oracle import trace_format as msg
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.guards import OMITTED_FEATURES, SERVED_FEATURE
from raftproof.oracle.server_state import SpecServer

FEATURE_OF_MESSAGE: dict[type, str] = {
    msg.InstallSnapshot: "snapshots",
    msg.TimeoutNow: "leadership transfers",
    msg.PreVote: "PreVote",
}


class OmittedFeatures:
    """Reports each step that uses an omitted feature. A single step shows neither forwarding nor postponed writes."""

    def __init__(self, cluster: ClusterState) -> None:
        self._omits = cluster.contract.omits
        self._deviations = cluster.deviations

    def check(self, before: SpecServer, step: msg.TraceStep, after: SpecServer) -> None:
        for feature in features_in(before, step, after) if self._omits else ():
            if feature in self._omits:
                reason = f"it uses {feature}, which the design omits"
                self._deviations.note(StepViolation(OMITTED_FEATURES, reason, SERVED_FEATURE))


def features_in(before: SpecServer, step: msg.TraceStep, after: SpecServer) -> Iterator[str]:
    yield from (FEATURE_OF_MESSAGE[type(sent)] for sent in step.sends if type(sent) in FEATURE_OF_MESSAGE)
    if step.answers:
        yield "reads"
    if step.event == "check_quorum" and before.leader and not after.leader:
        yield "CheckQuorum"
    for index, members in after.log.changes if after.leader and step.event != "start" else ():
        if index > before.log.last and members != after.first_configuration:
            yield "membership changes"
            if members.learners - after.first_configuration.learners:
                yield "learners"
            if members.outgoing:
                yield "joint consensus"
