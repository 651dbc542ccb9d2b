"""Checks of a run: the clients' history, the servers' trace, and whether acknowledged writes are still there."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple, TypeVar

from raftimpl.store.errors import RequestError
from raftimpl.store.machine import Machine
from raftimpl.store.requests import Range
from raftimpl.store.store import Store
from raftproof.conformance import judge_trace
from raftproof.errors import FormatError
from raftproof.history import judge_history
from raftproof.torture.requests import result_of, written_keys
from raftproof.torture.workload import CompletedOperation, HistoryRecorder

POLL_INTERVAL_S = 0.05

T = TypeVar("T")


class Finding(NamedTuple):
    """A failed check. `is_inconclusive`: the check could neither confirm nor exclude a violation."""

    judge: str
    what: str
    is_inconclusive: bool = False


HISTORY, TRACE, FAULTS = "history.jsonl", "trace.jsonl", "faults.txt"
"""The files of a run."""

LOG = "servers.log"
"""In a simulated run: the logs of all servers, the faults and the calls of operators, in virtual time."""


async def remaining(problem: Callable[[], Awaitable[T]], timeout_s: float) -> T:
    """Wait until there is no problem; return the one that remains after the timeout."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_s
    while (found := await problem()) and loop.time() < deadline:
        await asyncio.sleep(POLL_INTERVAL_S)
    return found


def judge_files(folder: Path) -> Iterator[Finding]:
    """Judge the trace of the servers, then the history of the clients, in a folder."""
    try:
        trace = judge_trace(folder / TRACE)
    except FormatError as error:
        yield Finding("trace", f"contradictory trace: {error}")
    else:
        if not trace.is_accepted:
            yield Finding("trace", str(trace), trace.verdict == "inconclusive")
    history = judge_history(folder / HISTORY, format="json", model="etcd")
    if not history.is_accepted:
        yield Finding("history", str(history), history.verdict == "inconclusive")


def store_findings(machines: Sequence[Machine], history: HistoryRecorder) -> Iterator[Finding]:
    """Yield the differences between the servers' state machines after a run, then the lost writes and wrong reads."""
    for what, values in (
        ("hashes of the stores", [machine.store.hash() for machine in machines]),
        ("revisions", [machine.store.revision for machine in machines]),
        ("sessions", [sorted(machine.sessions.items()) for machine in machines]),
    ):
        if any(value != values[0] for value in values):
            yield Finding("stores", f"the {what} differ at the end: {values}")
    if machines:
        store = max(machines, key=lambda machine: machine.applied_index).store
        yield from missing_writes(history.successful, store)
        yield from wrong_reads(history, store)


def missing_writes(acknowledged: Sequence[CompletedOperation], store: Store) -> Iterator[Finding]:
    """Yield the first acknowledged write that the store does not have at the acknowledged revision."""
    for write in acknowledged:
        if written := written_keys(write.operation, write.result):
            events = dict(store.changes(write.revision, 1)).get(write.revision, ())
            stored = {e.kv.key.decode(): None if e.is_deletion else e.kv.value.decode() for e in events}
            if not written.items() <= stored.items():
                what = f"line {write.line} of the history: write of {written} at revision {write.revision}"
                yield Finding("acknowledged writes", f"{what} was acknowledged; the store has: {stored or 'nothing'}")
                return


def wrong_reads(history: HistoryRecorder, store: Store) -> Iterator[Finding]:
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
            what = f"line {read.line} of the history: read at revision {read.revision} returned {read.result}"
            yield Finding("reads of the past", f"{what}; the store had: {stored}")
            return
