"""Behaviours in the browser: the live explorer, and reports in one HTML file.

Python writes all sentences (`page` has the data); the scripts in `static/` only draw.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from raftproof.engine import Counterexample
from raftproof.model import Property, System
from raftproof.report.web.narrator import Narrator
from raftproof.report.web.page import html
from raftproof.report.web.server import serve

__all__ = ["explorer", "html_report"]

Draw = Callable[[Any], str | Mapping[str, Any]]


def explorer(
    system: System,
    properties: Sequence[Property] = (),
    *,
    counterexample: Counterexample | None = None,
    draw: Draw | None = None,
    port: int = 0,
    browser: bool = True,
) -> None:
    """Let a browser step through a system, from its start or from the end of a counterexample, until Ctrl-C.

    `draw` returns the state of a process as a text, or as named values; by default its fields are shown. The page is
    served on 127.0.0.1; port 0 is any free one. Raises UsageError without the extra `explorer`, or for a busy port.
    """
    narrator = Narrator(system, properties, draw)
    serve(narrator.page(narrator.address(counterexample.events if counterexample else ())), narrator, port, browser)


def html_report(
    system: System, properties: Sequence[Property], counterexample: Counterexample, *, draw: Draw | None = None
) -> str:
    """Return a counterexample as an HTML page that needs no server and no network. For `draw`, see `explorer`."""
    return html(Narrator(system, properties, draw).report(counterexample))
