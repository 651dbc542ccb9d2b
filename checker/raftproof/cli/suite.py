"""`raftproof check` without bounds: a line for each exploration of the suite, and one verdict."""

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import typer

from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.results import LABELS, report
from raftproof.engine import Result
from raftproof.engine.checking import verdict_of
from raftproof.engine.partitions import combined
from raftproof.errors import UsageError
from raftproof.raft.coverage import DIFFERS
from raftproof.raft.suite import SUITE, Exploration
from raftproof.report import result_document
from raftproof.report.text import counted
from raftproof.tasks import WorkerLostError

NAME_WIDTH = max(len(part.name) for part in SUITE)


def explorations_with(names: Sequence[str] | None) -> list[Exploration]:
    """Return the explorations that have one of these properties, by default all. Raises UsageError."""
    known = dict.fromkeys(name for part in SUITE for name in (*part.properties, *part.witnesses))
    for name in names or ():
        if name not in known:
            raise UsageError(f"there is no property {name!r} in the suite; there are: {', '.join(known)}")
    return [part for part in SUITE if not names or {*part.properties, *part.witnesses} & set(names)]


def print_suite(suite: Sequence[Exploration]) -> None:
    for part in suite:
        also = "".join(f", also --property {name}" for name in part.also)
        typer.echo(f"# {part.name}{also}\nraftproof check --mode merging {part.bounds.as_options()}")


def report_suite(
    suite: Sequence[Exploration],
    running: Iterator[tuple[Exploration, Result | None]],
    variant: str | None,
    json: str | None,
    save: Path | None,
) -> int:
    """Print the explorations as they end, then the verdict; return the exit code."""
    results: dict[str, Result | None] = dict.fromkeys(part.name for part in suite)
    began = time.monotonic()
    stop = "out of memory, or its workers were killed"
    title = f"Exploring {counted(len(suite), 'small cluster')} (* limits who is elected, or cuts links):"
    typer.echo(title, err=json == "-")
    try:
        for part, result in running:
            results[part.name] = result
            typer.echo(line_of(part, result), err=json == "-")
    except KeyboardInterrupt:
        if not any(results.values()):
            raise
        stop = "interrupted"
    if not any(results.values()):
        raise WorkerLostError(f"the check ran {stop}")
    typer.echo(err=json == "-")
    fields = {"explorations": [document_of(part, results[part.name]) for part in suite]}
    for part in suite:
        if (result := results[part.name]) and result.counterexample:
            report(result, part.bounds, variant, json, save, fields)
            return EXIT_CODES[result.verdict]
    total = combined(list(results.values()), stop, time.monotonic() - began, "explorations")
    report(replace(total, bounds={}, partitions=1, symmetry=False), None, variant, json, save, fields)
    return EXIT_CODES[total.verdict]


def own_verdict(result: Result) -> Result:
    """Return a result without the witness of a difference: one exploration with it is enough."""
    properties = tuple(each for each in result.properties if each.name != DIFFERS)
    verdict = verdict_of(result.counterexample, result.complete, properties)
    return replace(result, properties=properties, verdict=verdict)


def line_of(part: Exploration, result: Result | None) -> str:
    if result is None:
        return f"  ? {part.name:{NAME_WIDTH}}  its workers died"
    verdict = own_verdict(result).verdict
    if result.counterexample:
        mark, text = "✗", f"{result.counterexample.violated} is violated"
    elif verdict == "holds":
        mark, text = "✓", part.bounds.in_brief()
    else:
        mark, text = "?", f"{verdict}: {result.limit or 'a situation that should occur never did'}"
    return f"  {mark} {part.name:{NAME_WIDTH}} {result.states:7,} states {result.seconds:4.0f} s  {text}"


def document_of(part: Exploration, result: Result | None) -> dict[str, Any]:
    return {"name": part.name, "result": result and result_document(own_verdict(result), LABELS)}
