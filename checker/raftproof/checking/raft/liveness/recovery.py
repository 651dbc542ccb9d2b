"""Recovery: while a fault lasts, a fully connected quorum soon commits writes again, and keeps committing.

It is not enough that some order of timeouts commits a write. The real timers must bring such an order about, while
the other servers may still interfere. `timed_cluster` defines the model.
"""

from collections.abc import Collection, Hashable
from functools import cached_property, partial

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.failed_recovery import explain_failed_recovery
from raftproof.checking.raft.liveness.recovery_survey import Measurement, RecoverySurvey, kind_of_state
from raftproof.checking.raft.liveness.timed_cluster import Servers
from raftproof.checking.raft.membership import has_majorities, members_in, members_rule
from raftproof.checking.raft.property_views import entries_committed
from raftproof.checking.raft.rule_effects import StepWatch, watched_rules
from raftproof.checking.raft.state_machine import whole
from raftproof.model import Property, always
from raftspec import properties

RECOVERY = properties.RECOVERY.name

RANDOM_FAULTS = 40
"""The number of random lasting faults to try from each kind of start state."""

RANDOM_FAULTS_WITH_CHANGES = 4
"""The value that replaces RANDOM_FAULTS with membership changes, which give ten times as many kinds of start state."""


class RecoveryMonitor:
    """Tries the first state of each kind, and accepts later states of a kind that has recovered."""

    def __init__(self, bounds: Bounds, design: Description, watch: StepWatch | None = None) -> None:
        self._watch = watch
        self._bounds = bounds
        self._design = design
        flexible = design.quorums
        self._elects = flexible.elects if flexible else has_majorities
        self._recovered: set[Hashable] = set()
        self._failures: dict[tuple[Servers, core.Entries], Measurement] = {}

    @cached_property
    def survey(self) -> RecoverySurvey:
        random_faults = RANDOM_FAULTS_WITH_CHANGES if self._bounds.changes else RANDOM_FAULTS
        return RecoverySurvey(watched_rules(self._bounds, self._design, self._watch), random_faults)

    def _is_quorum(
        self, servers: Servers, committed: core.Entries, group: Collection[int], down: frozenset[int]
    ) -> bool:
        """Return whether a group is a quorum as in `has_live_quorum`, counting other live servers' pending changes."""
        if self._design.has_own_members:
            members_of = members_rule(self._bounds, self._design)
            return all(self._elects(group, members_of(server)) for server in servers if server.id not in down)
        logs = [whole(server.log) for server in servers if server.id not in down]
        complete_logs = [log for log in logs if log[: len(committed)] == committed]
        return all(self._elects(group, members_in(log, self._bounds)) for log in (committed, *complete_logs))

    def recovers(self, servers: Servers, committed: core.Entries) -> bool:
        if (servers, committed) in self._failures:
            return False
        kind = kind_of_state(servers), len(members_in(committed, self._bounds).all_voters)
        if kind in self._recovered:
            return True
        if failure := self.survey.find_failure(servers, partial(self._is_quorum, servers, committed)):
            self._failures[servers, committed] = failure
            return False
        self._recovered.add(kind)
        return True

    def explain(self, servers: Servers, committed: core.Entries) -> str | None:
        """Return the fault and what the servers do under it, or None if they recover."""
        if self.recovers(servers, committed):
            return None
        failure = self._failures[servers, committed]
        fault = failure.trial.fault
        groups = fault.connected_groups(len(servers))
        quorum = max((group for group in groups if self._is_quorum(servers, committed, group, fault.down)), key=len)
        return explain_failed_recovery(failure, quorum, self._bounds.raft(self._design), self._bounds.raft())

    def as_property(self) -> Property:
        """Return the property. Check it without symmetry, because the draws depend on the order of the servers."""
        return always(
            RECOVERY,
            self.recovers,
            "cluster",
            source=properties.RECOVERY.description,
            view=lambda node: node.server,
            ghost_view=entries_committed,
            explain=self.explain,
        )
