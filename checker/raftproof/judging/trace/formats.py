"""Define and detect the trace formats, and give a hint when a file is read in the wrong format."""

import re
from typing import Literal, get_args

from raftproof.common.line_reader import Lines
from raftproof.common.saved_files import FileKind, parse_signature

FormatName = Literal["raftproof", "etcd"]

FORMATS: tuple[FormatName, ...] = get_args(FormatName)

SUPPORTED_FORMATS = (
    "the supported formats are raftproof's own and the trace of etcd's raft library: to convert another trace, see "
    "`raftproof docs reference/traces`"
)

HISTORY_SIGNS = re.compile(
    r"""
    "process"\s*: | "raftproof/history/   # an event or the header in JSON
    | :invoke\b | \{\s*:\w | \bjepsen\.   # an event in EDN or in Jepsen's log
    | ^\s*[\[(]\s*$ | ^\s*;               # the start of a list of events, or a comment in EDN
    """,
    re.VERBOSE,
)


def detect_format(lines: Lines) -> FormatName:
    """Detect a trace's format from its first line, without consuming the line. Raises FormatError if it is empty."""
    if not (first := lines.peek()):
        raise lines.error("the trace has no steps", 0)
    return "etcd" if parse_signature(first).file_kind is FileKind.ETCD_TRACE else "raftproof"


def require_no_history(lines: Lines, text: str) -> None:
    """Raise a helpful FormatError if the file's first line looks like a client history rather than a trace."""
    if lines.number == 1 and HISTORY_SIGNS.search(text):
        raise lines.error("this looks like a history of clients, not a trace of servers: use raftproof judge history")
