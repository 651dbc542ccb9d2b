"""Output of the commands: reports, files, and progress on stderr."""

import json
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryFile, mkdtemp
from typing import Any

import msgspec
import typer
from rich.console import Console
from rich.live import Live
from rich.text import Text

from raftproof.budget import Progress
from raftproof.errors import UsageError
from raftproof.report import SCHEMA
from raftproof.version import __version__

PLAIN_INTERVAL_SECONDS = 10.0


def write_json(document: dict[str, Any], target: str | None) -> None:
    """Write a document as --json says: to a file, to stdout for "-", or not at all. Raises UsageError if that fails."""
    if target:
        write_or_print(json_text(document), None if target == "-" else Path(target))


def write_document(kind: str, fields: dict[str, Any], target: str | None) -> None:
    """Write a document like `write_json`, after its schema, its kind and the version."""
    write_json({"schema": SCHEMA, "kind": kind, "version": __version__, **fields}, target)


def json_text(document: dict[str, Any]) -> str:
    try:
        return msgspec.json.format(msgspec.json.encode(document), indent=2).decode() + "\n"
    except UnicodeEncodeError:  # a file name may be invalid Unicode
        return json.dumps(document, indent=2, default=asdict) + "\n"


def json_lines(documents: Iterable[dict[str, Any]]) -> str:
    return "".join(msgspec.json.encode(document).decode() + "\n" for document in documents)


def write_or_print(text: str, path: Path | None) -> None:
    """Write text to a file, or to stdout without one. Raises UsageError if the file cannot be written."""
    if path:
        write_file(path, text)
    else:
        typer.echo(text, nl=False)


def write_file(path: Path, text: str) -> None:
    """Write a text file and create its folders. Raises UsageError if that fails."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", errors="replace")
    except OSError as error:
        raise UsageError(f"cannot write {path}: {error.strerror}") from error


def require_writable(*targets: str | Path | None) -> None:
    """Raise UsageError if a file cannot be written. Changes no file.

    Called before a long run, so that its result is not lost.
    """
    for path in (Path(target) for target in targets if target not in (None, "-")):
        try:
            if path.is_file() or path.is_dir():
                path.open("a", encoding="utf-8").close()
            elif not path.exists():  # do not open a pipe: its reader would see the end of the file
                folder = next(parent for parent in path.parents if parent.exists())
                TemporaryFile(dir=folder).close()
        except OSError as error:
            raise UsageError(f"cannot write {path}: {error.strerror}") from error


def require_folder(folder: Path | None, option: str) -> None:
    """Create the folder of an option. Raises UsageError if no file can be written there."""
    try:
        if folder:
            folder.mkdir(parents=True, exist_ok=True)
            TemporaryFile(dir=folder).close()
    except OSError as error:
        raise UsageError(f"{option}: cannot write to {folder}: {error.strerror}") from error


def temporary_folder(prefix: str, option: str) -> Path:
    """Return a new temporary folder. Raises UsageError, naming the option for another folder, if that fails."""
    try:
        return Path(mkdtemp(prefix=prefix))
    except OSError as error:
        raise UsageError(f"cannot create a temporary folder: {error}; give {option} DIR") from error


def stdout() -> Console:
    """Return a console for tables, wide enough for them when stdout is not a terminal."""
    return Console() if sys.stdout.isatty() else Console(width=160)


def progress_line(progress: Progress) -> str:
    if progress.note:
        return f"{progress.note} ({progress.seconds:.0f} s)"
    rate = progress.states / progress.seconds if progress.seconds else 0.0
    again = f"round {progress.round}: " if progress.round > 1 else ""
    return (
        f"{again}{progress.states:,} states so far ({rate:,.0f}/s), {progress.frontier:,} to explore, "
        f"{progress.transitions:,} transitions, depth {progress.depth}, {progress.seconds:.0f} s"
    )


@contextmanager
def progress_on_stderr(
    title: str, line: Callable[[Progress], str] = progress_line, may_redraw: bool = True
) -> Iterator[Callable[[Progress], None]]:
    """Show progress while the block runs: a live line on a terminal, otherwise a new line at intervals."""
    console, printed = Console(stderr=True), time.monotonic()
    live = Live(console=console, transient=True, auto_refresh=False) if may_redraw and console.is_terminal else None

    def show(progress: Progress) -> None:
        nonlocal printed
        text = f"{title}: {line(progress)}"
        if live:
            live.update(Text(text, no_wrap=True, overflow="ellipsis"), refresh=True)
        elif progress.note or time.monotonic() - printed >= PLAIN_INTERVAL_SECONDS:
            printed = time.monotonic()
            print(text, file=sys.stderr, flush=True)

    with live or nullcontext():
        yield show


@contextmanager
def counter_on_stderr(title: str, unit: str) -> Iterator[Callable[[int, float], None]]:
    """Show a count and its rate while the block runs."""
    with progress_on_stderr(title, lambda p: f"{p.states:,} {unit} ({p.states / p.seconds:,.0f}/s)") as show:
        yield lambda count, seconds: show(Progress(count, 0, 0, 0, max(seconds, 1e-9)))
