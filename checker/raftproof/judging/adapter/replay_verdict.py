"""The adapter judge's verdict on one replayed schedule."""

from collections import Counter
from collections.abc import Sequence

from raftproof.judging.adapter.baseline.comparison import CheckedEntry, final_entries, new_failures_in, patterns_of
from raftproof.judging.adapter.baseline.file_format import AcceptedDeviation
from raftproof.judging.adapter.replay import FinishedRun
from raftproof.judging.adapter.reproductions.reproduction import (
    Reproduction,
    deviation_symptoms,
    find_turning_point,
    reproduction_of,
)
from raftproof.judging.adapter.result import AdapterData
from raftproof.judging.adapter.verdict import deviations_of, lacking_requests, waived_property_caveats
from raftproof.judging.findings.deduplication import merge_findings
from raftproof.judging.findings.symptoms import REPLAY, VIOLATIONS
from raftproof.judging.monitors.validator import AGAINST


def judgement_of_replay(
    run: FinishedRun,
    accepted: tuple[AcceptedDeviation, ...],
    entries: Sequence[CheckedEntry] = (),
    shrunk: Reproduction | None = None,
) -> AdapterData:
    """Build the judgement for a replayed schedule. `shrunk` is the reproduction if the schedule was also shrunk."""
    cluster = run.cluster
    counts = Counter(symptom.deviation for symptom, _ in deviation_symptoms(run.record) if symptom.deviation)
    reproductions = []
    for failure in new_failures_in(run, accepted, patterns_of(entries)):
        if shrunk and shrunk.symptom == failure.symptom:
            reproductions.append(shrunk)
        else:
            turning_point = None if failure.symptom.deviation else find_turning_point(failure.run)
            reproductions.append(reproduction_of(failure.run, failure.symptom, REPLAY, turning_point))
    findings = merge_findings(reproductions)
    errors = tuple(finding.main.violation.reason for finding in findings if finding.kind == "adapter")
    return AdapterData(
        subject=f"{cluster.support.implementation} (replay)",
        checked=cluster.checker.validator.checked,
        unit="steps",
        against=AGAINST,
        design=cluster.support.contract.design,
        contract=cluster.support.contract,
        assumptions=cluster.checker.validator.assumptions,
        violation=next((finding.main.violation for finding in findings if finding.kind in VIOLATIONS), None),
        open_conditions=(*errors, *lacking_requests(cluster.support.unsupported)),
        deviations=deviations_of(
            cluster.checker.deviations, counts, {found.symptom.requirement for found in reproductions}
        ),
        findings=tuple(findings),
        queue_steps=cluster.checker.validator.queue_steps,
        deviation_counts=dict(counts),
        duty_counts=cluster.record.duty_counts,
        accepted=accepted,
        entries=tuple(final_entries(entries, reproductions)),
        reproductions=tuple(reproductions),
        adapter_errors=errors,
        caveats=("the test was limited to one schedule", *waived_property_caveats(cluster.checker.deviations.values())),
    )
