"""The formats of traces, and a hint for a file that is read in the wrong one."""

from typing import Literal, get_args

import msgspec

from raftproof.refinement.steps import FORMAT

FormatName = Literal["raftproof", "etcd"]

FORMATS: tuple[FormatName, ...] = get_args(FormatName)


def format_of(first_line: str) -> FormatName | None:
    """Return the format that a trace with this first line seems to have, None if it resembles neither."""
    try:
        record = msgspec.json.decode(first_line)
    except (msgspec.DecodeError, RecursionError):
        return None
    if not isinstance(record, dict):
        return None
    if record.get("format") == FORMAT:
        return "raftproof"
    return "etcd" if {"tag", "event"} <= record.keys() else None
