"""Draw a history: operations as bars over time, one row for each process, and the moments when they took effect.

The picture is an SVG for light and dark mode. The HTML page has the same SVG, and the report.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from html import escape
from itertools import groupby
from pathlib import Path
from typing import Any
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from raftproof.errors import UsageError
from raftproof.history.details import call_line
from raftproof.history.events import ClientCall, cut, process_text
from raftproof.history.result import HistoryJudgement

MAX_DRAWN = 150
"""Maximum number of operations in a picture."""

ROW, BAR, LEFT, TOP = 40, 22, 110, 64
"""In pixels: distance between processes, height of a bar, left and top margin."""

NARROWEST, WIDEST, WIDTH = 44.0, 150.0, 3600.0
"""In pixels: minimum and maximum distance between events, and preferred width of the picture."""

CHARACTER = 6.3
"""Width of a character in pixels."""

STYLE = """
svg { font: 11px ui-monospace, Menlo, Consolas, monospace; --ink: #1c2733; --paper: #ffffff; --line: #d4dae1;
      --bar: #cfe3f7; --needed: #ffe2a8; --impossible: #f6a6a0; --point: #14508c; }
@media (prefers-color-scheme: dark) {
  svg { --ink: #e4eaf1; --paper: #14191f; --line: #313b46; --bar: #24486b; --needed: #6b4f12; --impossible: #8f2d28;
        --point: #9cd0ff; } }
.paper { fill: var(--paper); } text { fill: var(--ink); } .title { font-size: 14px; font-weight: bold; }
.row { stroke: var(--line); } .bar { fill: var(--bar); stroke: var(--ink); stroke-width: 0.6; }
.needed .bar { fill: var(--needed); } .impossible .bar { fill: var(--impossible); stroke-width: 2; }
.unknown .bar { stroke-dasharray: 4 3; fill-opacity: 0.5; } .point { fill: var(--point); }
.order { fill: var(--point); font-size: 9px; text-anchor: middle; }
"""

SUFFIXES = (".svg", ".html", ".htm")


@dataclass(frozen=True)
class Scene:
    """The content of a picture: operations, the order in which they took effect, and the marked ones."""

    title: str
    calls: tuple[ClientCall, ...]
    order: tuple[ClientCall, ...]
    needed: frozenset[int] = frozenset()
    impossible: int | None = None
    left_out: int = 0


def picture(judgement: HistoryJudgement) -> str:
    """Return the content of an SVG file."""
    return ElementTree.tostring(svg_of(scene_of(judgement)), encoding="unicode") + "\n"


def page(judgement: HistoryJudgement) -> str:
    """Return the content of an HTML file: the picture, then the report."""
    return f'<!doctype html>\n<meta charset="utf-8">\n{picture(judgement)}<pre>{escape(str(judgement))}</pre>\n'


def require_picture(target: str | Path | None) -> None:
    """Raise UsageError unless a file name ends with .svg, .html or .htm."""
    if target is not None and Path(target).suffix.lower() not in SUFFIXES:
        raise UsageError(f"invalid picture name {target}: it should end with .svg or .html")


def scene_of(judgement: HistoryJudgement) -> Scene:
    """Return the content of a picture: for a rejection, the operations of its explanation and those around them."""
    title = str(judgement).splitlines()[0]
    explanation = judgement.explanation
    if judgement.anomaly:
        calls = tuple(sorted(set(judgement.anomaly.calls), key=lambda call: call.number)[-MAX_DRAWN:])
        last, left_out = max(calls, key=lambda call: call.completed or 0), len(judgement.history.calls) - len(calls)
        return Scene(title, calls, (), frozenset(call.number for call in calls), last.number, left_out)
    if not explanation:
        calls = tuple(judgement.history.calls)
        order = judgement.parts[0][1].order if len(judgement.parts) == 1 else ()
        return Scene(title, calls[:MAX_DRAWN], order, left_out=max(0, len(calls) - MAX_DRAWN))
    calls = tuple(cut(explanation.part.calls, explanation.position))
    needed = frozenset(call.number for call in explanation.needed)
    ranked = sorted(calls, key=lambda call: (call.number not in needed, -call.invoked))[:MAX_DRAWN]
    drawn = tuple(sorted(ranked, key=lambda call: call.number))
    return Scene(title, drawn, explanation.found.order, needed, explanation.call.number, len(calls) - len(drawn))


def svg_of(scene: Scene) -> Element:
    rows = {process: row for row, process in enumerate(dict.fromkeys(call.process for call in scene.calls))}
    heights = {process: TOP + ROW * row for process, row in rows.items()}
    ends = {call.completed for call in scene.calls if call.completed is not None}
    moments = sorted(ends | {call.invoked for call in scene.calls})
    step = min(WIDEST, max(NARROWEST, WIDTH / (len(moments) + 1)))
    places = {moment: LEFT + step * number for number, moment in enumerate(moments)}
    height, explained = TOP + ROW * len(rows) + 20, legend(scene)
    width = int(max(LEFT + step * (len(moments) + 1), 24 + 8.6 * len(scene.title), 24 + 6.8 * len(explained)))
    xmlns = "http://www.w3.org/2000/svg"
    root = Element("svg", xmlns=xmlns, viewBox=f"0 0 {width} {height}", width=f"{width}", height=f"{height}")
    add(root, "title", scene.title)
    add(root, "style").text = STYLE
    add(root, "rect", css="paper", width="100%", height="100%")
    add(root, "text", scene.title, css="title", x=12, y=22)
    add(root, "text", explained, x=12, y=40)
    for process, y in heights.items():
        middle = y + BAR / 2
        add(root, "line", css="row", x1=LEFT - 8, x2=width, y1=middle, y2=middle)
        add(root, "text", shortened(f"process {process_text(process)}", LEFT - 24), x=12, y=middle + 4)
    for call in scene.calls:
        draw_call(root, scene, call, heights[call.process], places, width)
    draw_points(root, scene, heights, places, step)
    return root


def legend(scene: Scene) -> str:
    parts = ["a bar is an operation from invocation to completion, dashed if its outcome is unknown"]
    if scene.order:
        parts.append("numbered points: a possible order in which they took effect")
    if scene.impossible is not None:
        parts.append("red: the impossible operation; yellow: those that contradict it")
    if scene.left_out:
        parts.append(f"{scene.left_out} operations are not drawn")
    return "; ".join(parts)


def draw_call(root: Element, scene: Scene, call: ClientCall, y: int, places: Mapping[Any, float], width: int) -> None:
    is_impossible = call.number == scene.impossible
    styles = {"needed": call.number in scene.needed, "impossible": is_impossible, "unknown": call.completed is None}
    group = add(root, "g", css=" ".join(["call", *(style for style, is_set in styles.items() if is_set)]))
    add(group, "title", call_line(call))
    start = places[call.invoked]
    length = (width - 4 if call.completed is None else places[call.completed]) - start
    add(group, "rect", css="bar", x=start, y=y, width=length, height=BAR, rx=3)
    text = ("✗ " if is_impossible else "") + call.summary
    add(group, "text", shortened(text, length - 6), x=start + 4, y=y + BAR - 7)


def draw_points(
    root: Element, scene: Scene, heights: Mapping[Any, int], places: Mapping[Any, float], step: float
) -> None:
    """Draw the moments when operations take effect: each after all invocations that precede it in the order."""
    drawn = {call.number for call in scene.calls}
    latest, slots = 0.0, []
    for number, call in enumerate(scene.order, start=1):
        if call.number in drawn:
            latest = max(latest, places[call.invoked])
            slots.append((latest, number, call))
    for slot, group in groupby(slots, key=lambda item: item[0]):
        together = list(group)
        for place, (_, number, call) in enumerate(together, start=1):
            x, y = slot + step * place / (len(together) + 1), heights[call.process] + BAR
            add(add(root, "circle", css="point", cx=x, cy=y, r=3.5), "title", f"{number}. {call}")
            add(root, "text", str(number), css="order", x=x, y=y + 12)


def add(parent: Element, tag: str, text: str = "", css: str = "", **attributes: Any) -> Element:
    """Add an element with a text, without the characters that XML does not allow. `css` is its class."""
    values = {name: f"{value:.1f}" if isinstance(value, float) else str(value) for name, value in attributes.items()}
    element = ElementTree.SubElement(parent, tag, values | ({"class": css} if css else {}))
    element.text = "".join(c if c in "\n" or (c >= " " and not "\ud800" <= c <= "\udfff") else "�" for c in text)
    return element


def shortened(text: str, width: float) -> str:
    """Return a text, shortened to a width in pixels."""
    most = max(1, int(width / CHARACTER))
    return text if len(text) <= most else text[: most - 1] + "…"
