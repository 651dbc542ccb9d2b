"""`raftproof explorer`: step through a cluster, or through a saved file, in the browser."""

from pathlib import Path
from typing import Annotated, Any

import typer

from raftproof.cli import options as o
from raftproof.cli.bounds import parse_bounds, with_bounds
from raftproof.cli.exits import SUCCESS
from raftproof.errors import UsageError
from raftproof.files import require_writable, write_file
from raftproof.raft import Bounds
from raftproof.raft.rules import variant_name
from raftproof.report.commands.explorer import cluster_page, counterexample_page, kind_of, recording_page
from raftproof.report.web.page import html
from raftproof.report.web.raft_explorer import RaftExplorer
from raftproof.report.web.server import serve

DEFAULT_BOUNDS: dict[str, Any] = {"crashes": 1}

PAGE = o.OptionGroup("Page")

FILE = typer.Argument(metavar="[FILE]", help="A counterexample, a schedule of `judge lockstep`, or a trace.")
AT = PAGE.option("ADDRESS", "Begin at this address of the page (after #), or at this step of a trace.")
HTML = PAGE.option("FILE", "Write the behaviour as an HTML file, and start no server.", "--html")


@with_bounds(DEFAULT_BOUNDS)
def explorer(
    file: Annotated[Path | None, FILE] = None,
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    at: Annotated[str | None, AT] = None,
    html_file: Annotated[Path | None, HTML] = None,
    port: Annotated[int, PAGE.option("PORT", "Port on 127.0.0.1; 0 takes a free one.")] = 0,
    browser: Annotated[bool, PAGE.flag("Open the page in a browser.")] = True,
    **bound_options: Any,
) -> int:
    """Step through a cluster, or a saved file, in the browser.

    Each click executes one step of the implementation. The page shows the servers, their messages, and the properties.
    It can search for a state that you describe. The bounds limit the possible steps, as in `raftproof check`.

    From a counterexample, you can go back and try other steps. Traces and schedules can only be read.

    Examples:
      raftproof explorer
      raftproof explorer --servers 5 --terms 4 --mutant commit-old-terms
      raftproof explorer found/count-old-votes-election-safety.json
      raftproof explorer cluster.jsonl --html cluster.html
    """
    require_writable(html_file)
    bounds = parse_bounds(bound_options)
    is_live = html_file is None
    if file is None:
        shown = cluster_page(RaftExplorer(bounds, variant_name(mutant, rules)), at, is_live)
    else:
        kind = kind_of(file)
        # A counterexample takes --rules, because a file alone must never cause the import of a module.
        if mutant or bounds != Bounds(**DEFAULT_BOUNDS) or (rules and kind != "counterexample"):
            raise UsageError(f"{file} has its own rules and bounds: leave out these options")
        if kind == "counterexample":
            shown = counterexample_page(file, rules, at, is_live)
        else:
            shown = recording_page(file, kind, at)
    if html_file:
        write_file(html_file, html(shown.page))
        typer.echo(f"{html_file}: {shown.page.narration.title}")
    else:
        serve(shown.page, shown.explorer, port, browser)
    return SUCCESS
