"""`raftproof explorer`: step through a cluster, or through a saved file, in the browser."""

from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import typer

from raftproof.checking.explorer.http_server import serve
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.rules_loader import design_from_options
from raftproof.checking.report.raft_model_narrator import narrator_for
from raftproof.cli import options as o
from raftproof.cli.check.cluster_options import (
    BoundOptions,
    bound_defaults,
)
from raftproof.cli.check.explorer.pages import (
    ExplorerPage,
    cluster_page,
    counterexample_page,
    recording_page,
)
from raftproof.cli.exit_codes import SUCCESS
from raftproof.common.errors import UsageError
from raftproof.common.files import require_writable, write_file
from raftproof.common.saved_files import FileKind, identify_file, wrong_kind
from raftproof.common.wording import printable
from raftproof.model.model_loader import blaming, is_model_file, load_model
from raftproof.narration.html_page import html

DEFAULT_BOUNDS: dict[str, Any] = {"crashes": 1}

PAGE = o.OptionGroup("Page")


@dataclass(frozen=True)
class ExplorerOptions(BoundOptions):
    """The options of `explorer`."""

    DEFAULTS = bound_defaults(**DEFAULT_BOUNDS)

    file: Path | None = o.argument(
        "[FILE]",
        "A saved counterexample, a run saved by `judge adapter`, a trace, or a model's .py file.",
        default=None,
    )
    rules: str | None = o.RULES
    mutant: str | None = o.MUTANT
    settings: list[str] | None = o.SET
    at: str | None = PAGE.option(
        "ADDRESS",
        "Open the explorer at this state. To get a state's ADDRESS, view that state in the explorer and copy what "
        "follows the # in the URL. For a trace, ADDRESS is a step number.",
    )
    html_file: Path | None = PAGE.option(
        "FILE", "Write a standalone HTML page that shows the steps, instead of starting a web server.", "--html"
    )
    port: int = PAGE.option("PORT", "Port to listen on at 127.0.0.1; 0 picks a free port.", default=0)
    browser: bool = PAGE.flag("Open the page in your default browser.", default=True)


def explorer(options: ExplorerOptions) -> int:
    """Step through a Raft cluster, or a saved counterexample, in your browser.

    Each click runs one step of the real implementation, and the page shows the servers, their messages, and which
    properties hold. You can also let the cluster run by itself, take servers down, cut links, and search for steps that
    lead to a given state.

    Stepping by hand allows any number of terms, writes, crashes and heartbeats. Searching for a state uses the default
    limits shown below. A limit that you set, such as --terms 3, applies in both cases. Some events must be enabled
    first: for example, reads need --reads.

    In a saved counterexample, you can go back to any step and try a different one. You can also view a run that
    `judge adapter` has saved, or a trace (a log of the servers' steps), but you cannot change their steps.

    Examples:
      raftproof explorer
      raftproof explorer --servers 5 --mutant commit-old-terms
      raftproof explorer found/count-old-votes-election-safety.json
      raftproof explorer my_model.py
      raftproof explorer cluster.jsonl --html cluster.html
    """
    require_writable(options.html_file)
    bounds = options.parse_bounds()
    named = options.named_bounds if options.file is None else set()
    is_live = options.html_file is None
    is_model = is_model_file(str(options.file))
    if is_model:
        options.refuse_for_model({"file", "settings", "at", "html_file", "port", "browser"})
    elif options.settings:
        raise UsageError("--set needs a user-defined model: give the model's file")
    if options.file is not None:
        recorded = f"{options.file}, which shows a recorded run"
        options.refuse(["mutant", *(options.named_bounds if bounds != Bounds(**DEFAULT_BOUNDS) else ())], recorded)
    with ExitStack() as running:
        if is_model:
            model = load_model(str(options.file), options.settings or ())
            running.enter_context(blaming(model))
            narrator = narrator_for(model.system, model.properties)
            shown = cluster_page(Explorer(model.system, model.properties, narrator), options.at, is_live)
        elif options.file is None:
            design = design_from_options(options.mutant, options.rules)
            shown = cluster_page(RaftExplorer(bounds, design, named=named), options.at, is_live)
        else:
            shown = page_of_file(options.file, options.rules, options.at, is_live)
        if options.html_file:
            write_file(options.html_file, html(shown.page))
            typer.echo(printable(f"{options.html_file}: {shown.page.narration.title}"))
        else:
            serve(shown.page, shown.explorer, options.port, options.browser)
    return SUCCESS


def page_of_file(file: Path, rules: str | None, at: str | None, is_live: bool) -> ExplorerPage:
    kind = identify_file(file)
    if kind is None:
        raise UsageError(
            f"cannot show {file}: expected a counterexample, a schedule or a trace; histories need judge history"
        )
    if kind not in (FileKind.COUNTEREXAMPLE, FileKind.ADAPTER_SCHEDULE, FileKind.TRACE, FileKind.ETCD_TRACE):
        raise wrong_kind(file, kind, "a file that the explorer can show")
    # A counterexample takes --rules, because a file alone must never cause the import of a module.
    if kind is FileKind.COUNTEREXAMPLE:
        return counterexample_page(file, rules, at, is_live)
    if rules:
        raise UsageError(f"{file} has its own rules and bounds: omit these options")
    return recording_page(file, kind, at)
