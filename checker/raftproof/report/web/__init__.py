"""Behaviours in the browser: the live explorer, and reports in one HTML file.

Python writes all sentences (`report.narration`) and draws the diagram (`report.drawing`). The scripts in `static/` only
lay them out, and let the reader move through the steps.
"""

from collections.abc import Sequence

from raftproof.engine import Counterexample
from raftproof.model import Property, System
from raftproof.report.labels import labels_for
from raftproof.report.narration.narrator import Draw, Narrator
from raftproof.report.web.page import Page, html
from raftproof.report.web.server import serve
from raftproof.report.web.system_explorer import Explorer, first_steps_of

__all__ = ["explorer", "html_report"]


def explorer(
    system: System,
    properties: Sequence[Property] = (),
    *,
    counterexample: Counterexample | None = None,
    draw: Draw | None = None,
    port: int = 0,
    browser: bool = True,
) -> None:
    """Serve a page on 127.0.0.1 on which you choose each step of a system. Return after Ctrl-C.

    Args:
        system: The model.
        properties: Invariants are checked in every step. The page can search for their violations, and for the
            situations of `sometimes`.
        counterexample: Begin at its end, instead of at the start.
        draw: Returns the state of a process as a text, or as named values. By default, its fields are shown.
        port: The port to listen on; 0 is any free one.
        browser: Open the page in the default browser.

    Raises:
        UsageError: The extra `explorer` is not installed, the port is busy, or the counterexample is of another system.
        ModelError: `draw` raises an exception.

    Examples:
        >>> from raftproof.raft import Bounds, raft_system
        >>> explorer(raft_system(Bounds()), draw=lambda node: {"term": node.server.current_term})  # doctest: +SKIP
        The explorer is at http://127.0.0.1:40123/ (Ctrl-C stops it)
    """
    live = Explorer(system, properties, Narrator(properties, labels_for(system), draw))
    address = live.address_of(counterexample) if counterexample else ""
    serve(live.page(address), live, port, browser)


def html_report(
    system: System, properties: Sequence[Property], counterexample: Counterexample, *, draw: Draw | None = None
) -> str:
    """Return a counterexample as a page with a sequence diagram, and the state after each step.

    Args:
        system: The model that was checked.
        properties: Each of their invariants is marked at the step that breaks it.
        counterexample: From the result of `check` or `simulate`.
        draw: As for `explorer`.

    Returns:
        The text of an HTML file that needs no server and no network.

    Raises:
        ModelError: `draw` raises an exception.

    Examples:
        >>> from raftproof import always, check
        >>> from raftproof.raft import Bounds, raft_system
        >>> system = raft_system(Bounds(servers=1))
        >>> properties = [always("No election", lambda node: node.server.current_term == 0)]
        >>> found = check(system, properties, mode="reference").counterexample
        >>> "Step 1 breaks No election" in html_report(system, properties, found)
        True
    """
    narrator = Narrator(properties, labels_for(system), draw)
    narration = narrator.counterexample(counterexample, first_steps=first_steps_of(system))
    return html(Page(narration))
