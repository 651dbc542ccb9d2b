"""Draw a history: each operation is a bar over time, and each process has a horizontal lane.

The picture of a rejected history shows only the operations that contradict each other, so that it fits on one screen.
Read `content` first: it chooses the operations and the labels. `layout` positions them, and `drawing` writes the SVG.
`shortening` cuts the texts that are too wide.
"""

from html import escape
from pathlib import Path
from xml.etree import ElementTree

from raftproof.common.errors import UsageError
from raftproof.judging.history.report.picture.content import content_of, headline
from raftproof.judging.history.report.picture.drawing import svg_of
from raftproof.judging.history.report.picture.layout import layout_of
from raftproof.judging.history.report.text import history_report
from raftproof.judging.history.result import HistoryData
from raftproof.judging.report.judgements import printed_text
from raftproof.narration.text_direction import left_to_right

__all__ = ["page", "picture", "require_picture"]

SUFFIXES = (".svg", ".html", ".htm")

PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'; img-src data:">
<meta name="viewport" content="width=device-width">
<link rel="icon" href="data:,">
<title>{title} · raftproof</title>
<style>
:root {{ color-scheme: light dark; background: light-dark(#fff, #16181b); color: light-dark(#1a1d21, #e6e8ea); }}
body {{ margin: 0 auto; max-width: 1240px; font: 14px/20px system-ui, sans-serif; }}
figure {{ margin: 0; overflow-x: auto; }}
h2 {{ margin: 24px 20px 8px; font-size: 14px; }}
pre {{ margin: 0 20px 32px; font-size: 12px; white-space: pre-wrap; overflow-wrap: anywhere; }}
header {{ display: none; margin: 16px 20px 8px; }}
h1 {{ margin: 0 0 8px; font-size: 18px; line-height: 24px; }}
/* On a narrow screen, the picture shrinks to an overview until the reader asks for its full size. */
@media screen and (max-width: 900px) {{
  header {{ display: block; }}
  figure {{ border-block: 1px solid light-dark(#d9dce0, #363b41); }}
  body:not(:has(:checked)) figure > svg {{ max-width: 100%; height: auto; }}
  body:has(:checked) figure > svg {{ max-width: none !important; }}
}}
</style>
<header><h1>{title}</h1><label><input type="checkbox"> Show the picture at full size</label></header>
<figure>{picture}</figure>
<h2>Full report</h2>
<pre>{report}</pre>
</html>
"""


def picture(judgement: HistoryData) -> str:
    """Draw a judged history.

    Args:
        judgement: A result of `judge_history`.

    Returns:
        The content of an SVG file, for light and dark mode.

    Examples:
        >>> from raftproof.judging.history import ClientEvent, judge_history
        >>> events = [ClientEvent("invoke", 0, "read"), ClientEvent("ok", 0, "read", result=7)]
        >>> "The history is not linearizable" in picture(judge_history(events, model="register"))
        True
    """
    content = content_of(judgement)
    return ElementTree.tostring(svg_of(content, layout_of(content)), encoding="unicode") + "\n"


def page(judgement: HistoryData) -> str:
    """Draw a judged history as a web page.

    Args:
        judgement: A result of `judge_history`.

    Returns:
        The content of an HTML file without scripts: the SVG of `picture`, then the report as text.
    """
    report = escape(left_to_right(printed_text(history_report(judgement))))
    return PAGE.format(title=escape(headline(judgement)), picture=picture(judgement), report=report)


def require_picture(target: str | Path | None) -> None:
    """Validate a picture's file name, so that a mistake is reported before the history is checked.

    Args:
        target: The name of the file, or None for no picture.

    Raises:
        UsageError: The name does not end with .svg, .html or .htm.
    """
    if target is not None and Path(target).suffix.lower() not in SUFFIXES:
        raise UsageError(f"invalid picture name {target}: it should end with .svg or .html")
