"""Count the elections, writes, restarts and similar events that really happened in the test runs.

An adapter that ignored all requests would never violate safety. These counts show whether a run that passed has tested
anything.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping

from raftproof.judging.adapter.coverage.inputs import BASIC_REQUESTS
from raftproof.judging.adapter.record import RunRecord
from raftproof.judging.adapter.suite.totals import Totals
from raftproof.oracle.trace_format import InstallSnapshot, Other, TimeoutNow, TraceState, TraceStep

WRITES_ACKNOWLEDGED = "writes acknowledged"

WRITES_COMPLETED = "writes completed late"
WRITES_FAILED = "writes failed"

NEEDED_REQUESTS: Mapping[str, str] = {
    "elections won": "timeout",
    "writes appended": "propose",
    "entries committed": "propose",
    "logs truncated": "propose",
    "restarts": "restart",
    "membership changes": "change",
    "joint changes": "change_voters",
    "transfers": "transfer",
    "lost quorums": "check_quorum",
    "snapshots installed": "compact",
    "reads answered": "read",
    WRITES_COMPLETED: "pending_writes",
    WRITES_FAILED: "pending_writes",
}
"""For each statistic, the request or capability that an adapter must support for it to be counted."""

WRITE_STATISTICS = {"complete": WRITES_COMPLETED, "fail": WRITES_FAILED}


def statistics_of(record: RunRecord) -> Counter[str]:
    statistics = Counter({"entries committed": len(record.committed_log)})
    for executed in record.executed:
        before = executed.before
        if executed.event.do in WRITE_STATISTICS:
            statistics[WRITE_STATISTICS[executed.event.do]] += 1
        for step in executed.steps:
            for name in activities_of(step, before):
                statistics[name] += 1
            if step.acknowledged:
                statistics[WRITES_ACKNOWLEDGED] += len(step.acknowledged)
            before = step.state
        if executed.event.do == "change_voters" and any(step.log for step in executed.steps):
            statistics["joint changes"] += 1
    return statistics


def activities_of(step: TraceStep, before: TraceState) -> Iterator[str]:
    state = step.state
    if state.role == "leader" and (before.role != "leader" or before.term != state.term):
        yield "elections won"
    if step.event == "start":
        yield "restarts"
    elif step.log is not None and step.log.keep < before.last:
        yield "logs truncated"
    elif step.log is not None and step.event == "propose":
        yield "membership changes" if any(entry.configuration for entry in step.log.entries) else "writes appended"
    if step.event == "check_quorum" and before.role == "leader" and state.role != "leader":
        yield "lost quorums"
    if type(step.message) in (TimeoutNow, Other) and before.role == "follower" and state.role != "follower":
        yield "transfers"
    if step.answers:
        yield "reads answered"
    if type(step.message) is InstallSnapshot and state.commit > before.commit:
        yield "snapshots installed"


def never_happened(totals: Totals, can: frozenset[str], waived: Collection[str]) -> list[str]:
    """Return what the adapter supports but no run has shown, such as "snapshots installed" or "reads answered".

    This may mean that the adapter silently ignores some requests.
    """
    undeclared = set(NEEDED_REQUESTS.values()) - BASIC_REQUESTS - can
    lacking = {*undeclared, *totals.unsupported, *(["restart"] if "crash" in totals.unsupported else [])}
    expected = (name for name, do in NEEDED_REQUESTS.items() if do not in lacking and name not in waived)
    return [name for name in expected if not totals.statistics[name]]
