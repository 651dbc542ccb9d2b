"""Chooses which diagnoses to try for each violated property."""

from collections.abc import Callable, Iterator

from raftproof.judging.threads.diagnosis import applies, commits, elections
from raftproof.judging.threads.diagnosis.deviations import relevant_deviations
from raftproof.judging.threads.diagnosis.evidence import RunCause, RunEvidence
from raftspec import properties

Diagnosis = Callable[[RunEvidence], Iterator[RunCause]]

STATE_MACHINE_DIAGNOSES: dict[str, list[Diagnosis]] = {
    properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER.name: [applies.explain_order],
    properties.SNAPSHOTS_ONLY_ADVANCE.name: [applies.explain_old_snapshot],
    properties.SNAPSHOTS_MATCH_THEIR_ENTRIES.name: [applies.explain_snapshot_data],
}

DIAGNOSES: dict[str, list[Diagnosis]] = {
    **STATE_MACHINE_DIAGNOSES,
    properties.ONE_VOTE_PER_TERM.name: [elections.explain_votes, relevant_deviations],
    properties.ELECTION_SAFETY.name: [elections.explain_leaders, elections.explain_votes, relevant_deviations],
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name: [commits.explain_commit, relevant_deviations],
    properties.STATE_MACHINE_SAFETY.name: [
        commits.explain_command,
        commits.explain_append,
        relevant_deviations,
        commits.explain_commit,
    ],
    properties.LOG_MATCHING.name: [commits.explain_index, commits.explain_append, relevant_deviations],
    properties.REQUESTS_ARE_EXECUTED_FAITHFULLY.name: [
        commits.explain_index,
        commits.explain_command,
        relevant_deviations,
    ],
    properties.NO_DISRUPTIVE_ELECTION.name: [],
}
"""For each property, the diagnoses to try when it is violated, starting with the most specific."""


def find_cause(run: RunEvidence) -> RunCause | None:
    """Return the step that most likely caused the run to fail, or None if no cause is found.

    For a panic or a stall, this is the first unsafe deviation from the specification that is connected with it.
    """
    diagnoses = DIAGNOSES.get(run.violation.symptom.requirement, [relevant_deviations])
    return next((cause for diagnose in diagnoses for cause in diagnose(run)), None)
