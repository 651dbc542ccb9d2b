"""Merge the trace files of the servers (`raftserver.node.driver.trace_recorder`) into one trace."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing

import msgspec

from raftimpl import trace_encoding
from raftproof.judging.trace.server_files import OUTLINE, ServerFiles, StepOutline


def merge_traces(parts: Sequence[Iterable[bytes]], names: Sequence[str], source: str) -> Iterator[bytes]:
    """Yield the lines of a trace in the format raftproof/trace/1. `parts` are the lines of each server's file.

    The files are complete, because all servers have stopped. So the trace ends with an idle step of each server, which
    keeps the judge from excusing a bug by steps that might have followed.

    Raises ValueError for an invalid line. The last line of a file may be torn; it is ignored.
    """
    yield msgspec.json.encode(trace_encoding.header(names, source=source)) + b"\n"
    with closing(ServerFiles()) as files:
        for line in (line for part in parts for line in part if line.endswith(b"\n")):
            files.add(line)
        last_steps = {}
        for _, text in files.steps():
            step = OUTLINE.decode(text)
            last_steps[step.server] = step
            yield f"{text}\n".encode()
    for server, step in last_steps.items():
        yield msgspec.json.encode(StepOutline(server, "other", step.state)) + b"\n"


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
