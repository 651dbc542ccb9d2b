"""`raftproof check --adapter`: explore small clusters of another Raft library."""

import gc
import shlex
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import typer

from raftproof.checking.raft.bounds import Bounds
from raftproof.cli.check.options import CheckOptions
from raftproof.cli.exit_codes import SUCCESS, exit_code
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import progress_on_stderr
from raftproof.common.errors import UsageError
from raftproof.common.files import write_file
from raftproof.judging.adapter.capabilities import capabilities_of
from raftproof.judging.adapter.child_process import RESPONSE_TIMEOUT_S
from raftproof.judging.adapter.model_checking.api import check_adapter
from raftproof.judging.adapter.model_checking.result import AdapterResult
from raftproof.judging.adapter.model_checking.search import ExplorationSummary
from raftproof.judging.adapter.model_checking.supported_features import (
    DEFAULT_EXPLORATIONS,
    OF_OUR_CORE,
    explorations_for,
)
from raftproof.judging.adapter.reproductions.saved_schedules import write_schedule
from raftproof.judging.adapter.startup import running
from raftproof.judging.report import explorations as report
from raftproof.narration.html_page import Page, html
from raftproof.oracle.errors import InconclusiveError

NOT_FOR_ADAPTERS = {
    ("model", "settings", "rules", "mutant"): "which checks the adapter's library instead",
    ("properties",): "which checks all safety properties; for liveness, use raftproof judge adapter",
    ("cases", "checkpoint", "ray"): "whose search cannot be split",
    ("graph", "graph_max_states"): "which draws no graph; to browse the states, use raftproof explorer --adapter",
    OF_OUR_CORE: "because it applies only to raftproof's own Raft",
}
"""Maps the options of `check` that cannot be combined with --adapter to the reason that the error message gives."""


def check_library(command: str, bounds: Bounds, options: CheckOptions) -> int:
    """Run `check --adapter` within the given bounds, or else the built-in explorations. Return the exit code."""
    for names, reason in NOT_FOR_ADAPTERS.items():
        options.refuse(names, f"--adapter, {reason}")
    if options.mode == "variables":
        raise UsageError("--mode variables cannot be combined with --adapter: omit the mode")
    if options.list_only:
        typer.echo("\n".join(list_explorations(command)))
        return SUCCESS
    gc.enable()  # `check` turns the collector off for our own model, but each replay leaves cycles behind
    named = options.named_bounds

    def announce(summary: ExplorationSummary) -> None:
        if not named:
            print_text(report.exploration_line(summary), options.json)

    with progress_on_stderr("check") as progress:
        result = check_adapter(
            command,
            bounds if named else None,
            explorations=options.exploration or (),
            network=bounds.network if "network" in named else None,
            allow=options.allow or (),
            mode=options.mode,
            symmetry=options.symmetry,
            progress=progress,
            on_explored=announce,
            **asdict(options.limits),
        )
    code = exit_code(result.conclusion)
    print_text(("" if named else "\n") + report.result_text(result, options.verbose), options.json)
    write_document("check adapter", report.result_document(result), options.json)
    if result.findings:
        print_text(save_counterexamples(result, options.save), options.json)
    return code


def list_explorations(command: str) -> Iterator[str]:
    """Yield a shell script with one `check` command for each built-in exploration that the adapter supports."""
    with running(command, RESPONSE_TIMEOUT_S) as adapter:
        try:
            capabilities = capabilities_of(adapter)
        except InconclusiveError as error:
            raise UsageError(f"cannot list the explorations: {error}") from error
    for exploration in explorations_for(capabilities):
        remark = " (runs by default)" if exploration.name in DEFAULT_EXPLORATIONS else ""
        yield f"# {exploration.bounds.in_brief()}{remark}"
        yield shlex.join(["raftproof", "check", "--adapter", command, "--exploration", exploration.name])


def save_counterexamples(result: AdapterResult, directory: Path | None) -> str:
    """Save each counterexample as a schedule and an HTML page, if --save is given. Return the suggested next steps."""
    if directory is None:
        return "To step through it in a browser, and to replay it, add --save DIR."
    findings = report.counterexamples_of(result)
    for finding in findings:
        path = directory / report.file_name(finding)
        if finding.main.saved and finding.main.narration:
            write_schedule(finding.main.saved, path)
            write_file(path.with_suffix(".html"), html(Page(finding.main.narration)))
    first = directory / report.file_name(findings[0])
    replay = shlex.join(["raftproof", "judge", "adapter", result.command, "--replay", str(first)])
    return f"To see it: open {first.with_suffix('.html')}\nTo repeat it: {replay}"
