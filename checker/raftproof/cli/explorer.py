"""`raftproof explorer`: step through a cluster, or through a saved file, in the browser."""

import re
from pathlib import Path
from typing import Annotated, Any

import msgspec
import typer

from raftproof.cli import options as o
from raftproof.cli.bounds import with_bounds
from raftproof.cli.output import require_writable, write_file
from raftproof.conformance.lockstep.schedules import read_schedule
from raftproof.errors import UsageError
from raftproof.files import read_file
from raftproof.lines import open_lines
from raftproof.raft import Bounds
from raftproof.raft.rules import variant_name
from raftproof.report import counterexample_file
from raftproof.report.web.page import Page
from raftproof.report.web.page import html as html_of
from raftproof.report.web.raft import RaftNarrator
from raftproof.report.web.recordings import schedule_page, trace_page
from raftproof.report.web.server import serve

DEFAULTS: dict[str, Any] = {"crashes": 1}


@with_bounds(DEFAULTS)
def explorer(
    file: Annotated[
        Path | None, typer.Argument(metavar="[FILE]", help="A counterexample, a schedule of lockstep, or a trace.")
    ] = None,
    mutant: o.MutantOption = None,
    rules: o.RulesOption = None,
    at: Annotated[
        str | None, o.option("Begin at this address of the page (after #), or at this step of a trace.", "ADDRESS")
    ] = None,
    html: Annotated[Path | None, o.option("Write the behaviour as an HTML file, and start no server.", "FILE")] = None,
    port: Annotated[int, o.option("Port on 127.0.0.1; by default, a free one.")] = 0,
    browser: Annotated[bool, o.option("Open the page in a browser.")] = True,
    **limits: Any,
) -> int:
    """Step through a cluster, or a saved file, in the browser.

    Each click executes one step of the implementation. The page shows the servers, their messages, and the properties.
    It can search for a state that you describe. The bounds limit the possible steps, as in raftproof check.

    From a counterexample, you can go back and try other steps. Traces and schedules can only be read.

    \b
    Examples:
      raftproof explorer
      raftproof explorer --servers 5 --terms 4 --mutant commit-old-terms
      raftproof explorer found/count-old-votes-election-safety.json
      raftproof explorer cluster.jsonl --html cluster.html
    """
    require_writable(html)
    bounds, kind, narrator = Bounds(**limits), kind_of(file) if file else None, None
    if file and (mutant or bounds != Bounds(**DEFAULTS) or (rules and kind != "counterexample")):
        raise UsageError(f"{file} has its own rules and bounds: leave out these options")
    if file is None:
        narrator = RaftNarrator(bounds, variant_name(mutant, rules))
    elif kind == "counterexample":
        read = counterexample_file.load(file)
        narrator = RaftNarrator(
            Bounds.from_dict(read.bounds), counterexample_file.variant_of(read, rules), read.property
        )
        at = at or narrator.address(counterexample_file.events_of(read))
    else:
        page = recording_page(file, kind, at)
    if narrator:
        page = narrator.page((at or "").rpartition("#")[2].removeprefix("start"), is_live=html is None)
    if html:
        write_file(html, html_of(page))
        typer.echo(f"{html}: {page.title}")
    else:
        serve(page, narrator, port, browser)
    return 0


def kind_of(file: Path) -> str:
    """Return the kind of a file, by the keys of its first line or of its whole content. Raises UsageError."""
    if not file.is_file():
        raise UsageError(f"cannot read {file}: expected a file")
    with open_lines(str(file)) as lines:
        keys = keys_of(next(iter(lines), "")) or keys_of(read_file(file))
    for key, kind in (("schema", "counterexample"), ("trace", "schedule"), ("format", "trace"), ("tag", "etcd")):
        if key in keys:
            return kind
    raise UsageError(
        f"cannot show {file}: expected a counterexample, a schedule or a trace; histories need judge history"
    )


def keys_of(text: str | bytes) -> set[str]:
    try:
        return set(msgspec.json.decode(text, type=dict[str, msgspec.Raw]))
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return set()


def recording_page(file: Path, kind: str | None, at: str | None) -> Page:
    if at is not None and (kind == "schedule" or not re.fullmatch(r"[1-9][0-9]{0,17}", at)):
        raise UsageError(f"invalid --at {at!r}: expected the number of a step in a trace")
    if kind == "schedule":
        return schedule_page(read_schedule(file))
    return trace_page(file, "etcd" if kind == "etcd" else "raftproof", int(at) if at else None)
