"""Check a finished run: the client history, the server trace, and the durability of acknowledged writes."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from raftimpl.description import STANDARD, Description
from raftproof import FormatError, judge_trace
from raftproof.server_support.judges import judge_etcd_history
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import Range
from raftserver.etcd.store.store import Store
from raftserver.node.replica import Replica
from raftserver.torture.requests import result_of, written_keys
from raftserver.torture.violations import TortureViolation
from raftserver.torture.workload import CompletedOperation, HistoryRecorder

Changes = Mapping[int, Mapping[str, str | None]]
"""The keys that each revision has written, with their values; None for a deletion."""

MIN_CONFIGURATIONS = 100_000
CONFIGURATIONS_PER_EVENT = 100
"""How many configurations the linearizability check may explore per history event, above MIN_CONFIGURATIONS."""

# The files of a run
HISTORY_FILE = "history.jsonl"
TRACE_FILE = "trace.jsonl"
FAULTS_FILE = "faults.txt"
LOG_FILE = "servers.log"
"""The file in which a simulated run logs its servers, faults and administrative calls, in virtual time."""
LIBRARY_LOG_FILE = "library.log"
"""The file in which a simulated run logs its library nodes and their faults, in virtual time."""


def judge_files(
    directory: Path, changes: Changes | None = None, design: Description = STANDARD
) -> Iterator[TortureViolation]:
    """Judge the trace of the servers, then the history of the clients, in a directory.

    The `design` is the contract for the trace, but no design changes what clients may see.

    After an outage, many writes that have timed out take effect at once. The store's `changes` tell their order.
    If a faulty store fits no order, there can be too many to try. Then the history is inconclusive.
    """
    try:
        trace = judge_trace(directory / TRACE_FILE, rules=design)
    except FormatError as error:
        yield TortureViolation("trace", f"contradictory trace: {error}")
    else:
        if not trace.is_accepted:
            yield TortureViolation("trace", str(trace), trace.conclusion.outcome == "accept")
    file = directory / HISTORY_FILE
    lines = file.read_bytes().splitlines()
    if len(lines) <= 1:  # only the header
        yield TortureViolation("history", "no client sent a request", is_inconclusive=True)
        return
    limit = max(MIN_CONFIGURATIONS, CONFIGURATIONS_PER_EVENT * len(lines))
    history = judge_etcd_history(file, changes, limit)
    if not history.is_accepted:
        yield TortureViolation("history", str(history), history.verdict == "inconclusive")


def count_events(trace: Iterable[bytes]) -> Counter[str]:
    """Return the number of steps, of elections won, and of snapshots received in a merged trace."""
    counts: Counter[str] = Counter()
    roles: dict[str, str] = {}
    for step in map(msgspec.json.decode, trace):
        if "state" not in step:  # the header
            continue
        role = step["state"]["role"]
        becomes_leader = role == "leader" and roles.get(step["server"]) != "leader"
        receives_snapshot = step.get("message", {}).get("type") == "InstallSnapshot"
        counts["steps"] += 1
        counts["elections won"] += int(becomes_leader)
        counts["snapshots received"] += int(receives_snapshot)
        roles[step["server"]] = role
    return counts


def changes_of(replicas: Sequence[Replica]) -> Changes | None:
    """Return what each revision has written, according to the newest replica."""
    if not replicas:
        return None
    store = max(replicas, key=lambda replica: replica.applied_index).machine.store
    return {revision: changes_at(store, revision) for revision in range(2, store.revision + 1)}


def store_violations(replicas: Sequence[Replica], history: HistoryRecorder) -> Iterator[TortureViolation]:
    """Yield the differences between the servers' replicas after a run, then the wrong writes and reads."""
    compared: dict[str, Sequence[object]] = {
        "hashes of the stores": [replica.machine.store.hash() for replica in replicas],
        "revisions": [replica.machine.store.revision for replica in replicas],
        "sessions": [sorted(replica.sessions.items()) for replica in replicas],
    }
    for name, values in compared.items():
        if any(value != values[0] for value in values):
            yield TortureViolation("stores", f"the {name} differ at the end: {values}")
    if replicas:
        store = max(replicas, key=lambda replica: replica.applied_index).machine.store
        yield from missing_writes(history.successful, store)
        yield from repeated_writes(store)
        yield from wrong_reads(history, store)


def missing_writes(acknowledged: Sequence[CompletedOperation], store: Store) -> Iterator[TortureViolation]:
    """Yield the first acknowledged write that the store does not have at the acknowledged revision."""
    for write in acknowledged:
        written = written_keys(write.operation, write.result)
        if not written:
            continue
        stored = changes_at(store, write.revision)
        if not written.items() <= stored.items():
            subject = f"line {write.line} of the history: write of {written} at revision {write.revision}"
            yield TortureViolation(
                "acknowledged writes", f"{subject} was acknowledged; the store has: {stored or 'nothing'}"
            )
            return


def repeated_writes(store: Store) -> Iterator[TortureViolation]:
    """Yield the first request that has taken effect twice. Clients never send a value again."""
    first_revisions: dict[str, int] = {}
    for revision in range(2, store.revision + 1):
        for key, value in changes_at(store, revision).items():
            if value is not None and (first := first_revisions.setdefault(value, revision)) != revision:
                subject = f"{key} = {value} was requested once"
                yield TortureViolation("repeated writes", f"{subject}, and written at revisions {first} and {revision}")
                return


def changes_at(store: Store, revision: int) -> dict[str, str | None]:
    """Return the keys that a revision has written, with their values; None for a deletion."""
    events = dict(store.changes(revision, 1)).get(revision, ())
    return {event.kv.key.decode(): None if event.is_deletion else event.kv.value.decode() for event in events}


def wrong_reads(history: HistoryRecorder, store: Store) -> Iterator[TortureViolation]:
    """Yield the first read whose result differs from the store at the revision of its response."""
    for read in history.successful:
        request = read.operation.request
        if not isinstance(request, Range):
            continue
        try:
            response = store.read(Range(request.key, request.range_end, revision=read.revision))
            stored = result_of(read.operation.function, None, response)
        except RequestError as error:
            stored = error.text
        if stored != read.result:
            subject = f"line {read.line} of the history: read at revision {read.revision} returned {read.result}"
            yield TortureViolation("reads of the past", f"{subject}; the store had: {stored}")
            return
