"""Send a report to stdout or to a file, depending on the options."""

import json
import re
from pathlib import Path
from typing import Any

import typer

from raftproof.common.files import write_file
from raftproof.common.report.json_text import json_text
from raftproof.common.report.model import Report
from raftproof.common.saved_files import FileKind
from raftproof.common.version import __version__

STDOUT = "-"
"""The value of --json that prints the JSON document on stdout instead of the text report."""


def print_text(text: str, json_target: str | None) -> None:
    """Print a part of the text report, unless --json prints its document on stdout."""
    if json_target != STDOUT:
        typer.echo(text)


def print_report(report: Report, json_target: str | None) -> None:
    write_json(report.document, json_target)
    print_text(report.text, json_target)


def write_json(document: dict[str, Any], target: str | None) -> None:
    """Write a JSON document to the file or stdout that --json names, if any. Raises UsageError if that fails."""
    if target == STDOUT:  # JSON must be UTF-8, whatever the encoding of stdout is, so it gets only ASCII
        typer.echo(re.sub(r"[^\0-\x7f]+", lambda text: json.dumps(text[0])[1:-1], json_text(document)), nl=False)
    elif target:
        write_file(Path(target), json_text(document))


def write_document(kind: str, fields: dict[str, Any], target: str | None) -> None:
    """Write a document like `write_json`, with a header that names its schema, its kind and raftproof's version."""
    write_json({"schema": FileKind.REPORT.format, "kind": kind, "version": __version__, **fields}, target)


def write_or_print(text: str, path: Path | None) -> None:
    """Write text to a file, or to stdout without one. Raises UsageError if the file cannot be written."""
    if path:
        write_file(path, text)
    else:
        typer.echo(text, nl=False)
