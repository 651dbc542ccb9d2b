"""`raftproof judge trace`: check the recorded steps of a cluster against the specification."""

from typing import Annotated

import typer

from raftproof.cli import options as o
from raftproof.cli.bounds import parse_network
from raftproof.cli.judge.options import JUDGING, AllowOption, NetworkOption
from raftproof.cli.output import print_judgement
from raftproof.cli.progress import counter_on_stderr
from raftproof.files import require_writable
from raftproof.oracle.trace.api import judge_trace
from raftproof.oracle.trace.formats import FORMATS
from raftproof.oracle.trace.guards import allowed_guards

FILE = typer.Argument(metavar="FILE", help='The trace, plain or gzipped; "-" reads stdin.')
FORMAT = JUDGING.option(
    "FORMAT", "raftproof (see `raftproof docs reference/traces`), or etcd (etcd's raft). Default: detected."
)
STRICT = JUDGING.flag("Reject the first deviation that --allow does not name.", "--strict")


def trace(
    file: Annotated[str, FILE],
    format: Annotated[str | None, FORMAT] = None,
    network: NetworkOption = None,
    allow: AllowOption = None,
    strict: Annotated[bool, STRICT] = False,
    json: o.JsonOption = None,
) -> int:
    """Check whether Raft allows the recorded trace of a cluster.

    Every event should be an action of the specification. State that the trace does not contain is inferred. A violated
    property, such as two leaders in a term, is rejected. The report names the event, the property, and the known
    state of the server before it.

    Other steps that are not in the specification are listed as deviations. If the proof needs the guard from which
    a step deviates, the first line says "unsafe". In the format etcd, the first deviation is rejected.

    Exit codes:
      0  accept
      1  reject
      2  invalid options, or an unreadable file
      3  inconclusive: the trace has too little data
      5  deviates: some steps are not in the specification, but no property is violated

    Examples:
      raftproof judge trace cluster.jsonl
      raftproof judge trace etcd.ndjson --network unordered
      raftproof judge trace huge.ndjson.gz
    """
    require_writable(json)
    allowed = allowed_guards(allow or ())
    trace_format = o.one_of("format", format, FORMATS) if format is not None else None
    chosen_network = parse_network(network) if network else None
    with counter_on_stderr("judge trace", "events") as progress:
        judgement = judge_trace(file, trace_format, chosen_network, progress, allow=allowed, strict=strict)
    return print_judgement(judgement, json)
