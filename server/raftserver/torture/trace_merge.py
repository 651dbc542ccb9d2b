"""Merge the trace files of the servers (`raftserver.node.driver.trace_recorder`) into one trace.

The lines are ordered by logical clock, so a message is sent before it is received. Steps that waited for records which
did not survive a crash are omitted: no other server can have seen their effects.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge

import msgspec

from raftimpl import trace_encoding
from raftserver.node.driver.trace_recorder import Line

DECODER = msgspec.json.Decoder(Line)

START = b'"event":"start"'


def merge_traces(parts: Sequence[Iterable[bytes]], names: Sequence[str], source: str) -> Iterator[bytes]:
    """Yield the lines of a trace in the format raftproof/trace/1. `parts` are the lines of each server's file.

    Raises msgspec.DecodeError for an invalid line. The last line of a file may be torn; it is ignored.
    """
    yield msgspec.json.encode(trace_encoding.header(names, source=source)) + b"\n"
    steps_by_server = []
    for server, part in enumerate(parts):
        steps_by_server.append([(line.clock, server, line.step) for line in durable_lines(part)])
    for _clock, _server, step in merge(*steps_by_server):
        yield bytes(step) + b"\n"


def durable_lines(part: Iterable[bytes]) -> list[Line]:
    """Return the lines of a server's file, without the steps that a crash has undone."""
    kept: list[Line] = []
    for text in part:
        if not text.endswith(b"\n"):
            break
        line = DECODER.decode(text)
        if START in bytes(line.step)[:64]:  # the fields of a step have a fixed order
            # A start says how many log records the server has recovered. Steps that needed more are undone.
            while kept and kept[-1].records > line.records:
                kept.pop()
        kept.append(line)
    return kept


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
