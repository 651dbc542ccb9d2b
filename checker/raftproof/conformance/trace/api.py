"""judge_trace: judge the trace in a file."""

import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Literal, get_args

from raftproof.conformance.trace.etcd.validator import EtcdTraceValidator
from raftproof.conformance.trace.network import InconclusiveError, network_named
from raftproof.conformance.trace.validator import TraceValidator, read_header
from raftproof.errors import FormatError, UsageError
from raftproof.judgement import Judgement
from raftproof.lines import open_lines
from raftproof.model import Network

FormatName = Literal["raftproof", "etcd"]

PROGRESS_EVERY = 1_000
"""Number of events between two calls of the progress function."""

FORMATS: tuple[FormatName, ...] = get_args(FormatName)


def judge_trace(
    file: str | Path,
    format: FormatName = "raftproof",
    network: Network | str | None = None,
    progress: Callable[[int, float], None] | None = None,
    *,
    allow: Collection[str] = (),
    strict: bool = False,
    observe: Callable[[TraceValidator | EtcdTraceValidator, str], None] | None = None,
) -> Judgement:
    """Judge the recorded trace of a cluster; `file` may be "-" for stdin.

    `network` is the kind of network between the servers; by default the one named in the trace, or the least reliable.
    Steps that differ from the specification, but break no promise of Raft, are listed. `allow` names the conditions
    that may be false; the name of an action stands for its harmless ones. The first other difference is rejected if
    `strict`, and always in the format etcd.
    `observe` is called after each line, with the judge and the line.
    `progress` is called with the number of events and the seconds. The time is linear in the number of events, memory
    is bounded. Raises FormatError, with the line, for an invalid trace.
    """
    if format == "etcd" and allow:
        raise UsageError("the format etcd does not support --allow")
    network = network_named(network)
    started = time.monotonic()
    rejection, why = None, ""
    with open_lines(str(file)) as lines:
        judge: TraceValidator | EtcdTraceValidator
        if format == "etcd":
            judge = EtcdTraceValidator(network or Network.DUPLICATING)
        else:
            judge = TraceValidator(read_header(lines), network, allow=allow, strict=strict)
        try:
            for text in lines:
                rejection = judge.line(lines, text)
                if observe:
                    observe(judge, text)
                if rejection is not None:
                    break
                if progress and lines.number % PROGRESS_EVERY == 0:
                    progress(judge.checked, time.monotonic() - started)
        except InconclusiveError as inconclusive:
            why = f"{inconclusive} (line {lines.number})"
    if not (rejection or why or judge.checked):
        raise FormatError(lines.name, 0, f"the trace has no {judge.unit}")
    return Judgement(
        lines.name,
        judge.checked,
        judge.unit,
        judge.against,
        judge.assumptions,
        rejection,
        why,
        judge.details,
        time.monotonic() - started,
        tuple(judge.differences.values()),
    )
