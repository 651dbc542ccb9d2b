"""Draws a narration as a sequence diagram: a lane for each process, a row for each step, an arrow for each message.

An arrow leads from the step that sent the message to the step that received it. It is straight, unless it would run
through the symbol of another step, which would look like a relay. Messages that never arrive are not drawn.

The SVG file and the web page show the same drawing. But only the browser knows the height of the page's rows, because
their text wraps. So the drawing has no absolute positions. It is a list of `Shape`s that each span some rows, with
coordinates in percent; `svg` and `html_page` only put each shape into a box of the right size.
"""

from collections.abc import Iterator
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftproof.narration.records import DOWN, NarratedStep, Narration, ShownMessage, ShownState

Theme = Literal["light", "dark"]


class Colour(NamedTuple):
    """A colour in each theme."""

    light: str
    dark: str

    def in_theme(self, theme: Theme) -> str:
        return self.light if theme == "light" else self.dark


PALETTE = {
    "paper": Colour("#ffffff", "#16181b"),
    "ink": Colour("#1a1d21", "#e6e8ea"),
    "quiet": Colour("#5a6169", "#a0a7ae"),
    "bad": Colour("#b3171b", "#ff8a84"),
    "t0": Colour("#aab1b8", "#656c74"),
    "t1": Colour("#2246b8", "#6a9bff"),
    "t2": Colour("#b05a0c", "#ff9a3d"),
    "t3": Colour("#33806a", "#7fe0b5"),
    "t4": Colour("#870f74", "#d873b5"),
    "t5": Colour("#1f7ba5", "#4cc3ee"),
}
"""The diagram's colours, by CSS class. The colours of terms suit colour-blind readers; red is only for faults."""

TERM_CLASSES = ("t0", "t1", "t2", "t3", "t4", "t5")
"""The CSS classes that colour terms. The first (grey) is for term 0, and later terms cycle through the others."""

LANE_STYLES = {
    "leader": 'stroke-width="8"',
    "candidate": 'stroke-width="2.5" stroke-dasharray="3 4"',
    "pre-candidate": 'stroke-width="2.5" stroke-dasharray="1.5 4"',
    DOWN: 'stroke-width="1" stroke-dasharray="1 5"',
}
PAUSED_LANE_STYLE = 'stroke-width="8" stroke-dasharray="1.5 2.5"'
PLAIN_LANE_STYLE = 'stroke-width="2.5"'

# Horizontal distances from a lane, as fractions of the distance between two lanes. They keep an arrow that takes many
# rows, and is nearly vertical, clear of the lanes.
TAIL_GAP = 0.13
HEAD_GAP = 0.21
LOOP_WIDTH = 0.45
"""The width of the arrow for a message that a process sends to itself, as a fraction of the distance between lanes."""

RISE = 3
"""How many pixels above the middle of a step's symbol an arrow ends, and how far below it the reply's arrow begins."""

LOST_GAP = 0.41
"""The distance from the receiver's lane at which the arrow of a lost message ends. A cross on a lane is a crash."""

BEND_GAP = 0.72
BEND_DEPTH = 15
"""A bent arrow crosses the lanes above the next row, and turns this many pixels down, BEND_GAP before its receiver."""

ROW_HEIGHT_RATIO = 2.5
"""How much taller than others a row is assumed to become when its text wraps."""

CROSS = '<path d="M-5 -5l10 10m0 -10l-10 10" stroke="currentColor" stroke-width="2"/>'


class Shape(NamedTuple):
    """SVG elements in a box that is as wide as all lanes, from the symbol of one row to that of a later one.

    Row 0 is the start, row n is step n, and one more row is the end. The elements may overflow the box.
    """

    first_row: int
    last_row: int
    markup: str


def term_class(term: int) -> str:
    return TERM_CLASSES[1 + (term - 1) % (len(TERM_CLASSES) - 1)] if term > 0 else TERM_CLASSES[0]


def definitions() -> str:
    """Return the SVG definitions of the arrow heads, one per colour, because in Safari they cannot inherit it."""
    markers = [
        f'<marker id="head-{name}" class="{name}" viewBox="0 0 8 8" refX="6" refY="4" markerWidth="8" markerHeight="8" '
        'orient="auto" markerUnits="userSpaceOnUse"><path d="M0 0L8 4L0 8z" fill="currentColor"/></marker>'
        for name in TERM_CLASSES
    ]
    return "\n".join(["<defs>", *markers, "</defs>"])


class Diagram:
    """The shapes of a narration."""

    def __init__(self, narration: Narration) -> None:
        self._narration = narration

    def shapes(self) -> list[Shape]:
        """Return the diagram's lanes, arrows and symbols in drawing order, from the back to the front."""
        rows = list(enumerate(self._narration.steps, 1))
        shapes = list(self._lanes())
        for row, step in rows:
            if step.message is not None:
                message = self._narration.messages[step.message]
                shapes.append(Shape(message.sent, row, self._arrow(message, step, self._is_obstructed(message, row))))
        shapes += [Shape(row, row + 1, self._symbol(step)) for row, step in rows]
        return shapes

    def idle_lanes(self) -> str:
        """Return SVG that continues each process's vertical line below the last step, to any height."""
        return "".join(self._lane(lane, state) for lane, state in enumerate(self._narration.final_states()))

    def legend(self) -> list[tuple[str, str]]:
        """Return the legend: for each kind of symbol, its meaning and an SVG sample as high as a line of text."""
        state = next(iter(self._narration.start), ShownState("follower", 0))
        alone = Diagram(Narration("", ["one"], [state]))
        is_raft = state.fields is None

        def symbol(kind: Literal["input", "receive", "crash"], badge: int | None = None) -> str:
            return alone._symbol(NarratedStep(0, kind, "", "", replace(state, term=1), badge=badge), y="50%")

        if self._narration.has_variables:
            return [("an action", symbol("input"))]
        items = [("a timeout or a request" if is_raft else "an input", symbol("input"))]
        items += [
            ("a message arrives", symbol("receive")),
            ("between lanes: a lost message", alone._at(0, "50%", "ink", CROSS)),
        ]
        if is_raft:
            items += [
                ("on a lane: a crash and restart", symbol("crash")),
                ("elected leader of this term", symbol("input", 1)),
            ]
            items += [(role, alone._lane(0, ShownState(role, 1))) for role in ("follower", "candidate", "leader")]
        states = [*self._narration.start, *(step.state for step in self._narration.steps)]
        if any(shown.role == DOWN for shown in states):
            items.append((DOWN, alone._lane(0, ShownState(DOWN, 0))))
        if any(shown.is_paused for shown in states):
            items.append(("paused", alone._lane(0, ShownState("follower", 1, is_paused=True))))
        return items

    def possible_step(self, step: NarratedStep) -> str:
        """Return SVG for a step that the explorer offers next: its symbol, and a short arrow for its message.

        The arrow does not start at the step that sent the message, because so many long arrows would be a tangle.
        """
        arrow = "" if step.message is None else self._arrow(self._narration.messages[step.message], step)
        return arrow + self._symbol(step, y="100%")

    def _lanes(self) -> Iterator[Shape]:
        """Yield the pieces of each process's vertical line, one for each period with the same style and term."""
        states = list(self._narration.start)
        since = [0] * len(states)
        for row, step in enumerate(self._narration.steps, 1):
            lane, new = step.lane, step.state
            if self._lane(lane, states[lane]) != self._lane(lane, new) or states[lane].term != new.term:
                yield Shape(since[lane], row, self._lane(lane, states[lane]))
                states[lane] = new
                since[lane] = row
        end = len(self._narration.steps) + 1
        for lane, state in enumerate(states):
            yield Shape(since[lane], end, self._lane(lane, state))

    def _lane(self, lane: int, state: ShownState) -> str:
        x = self._x(lane)
        style = PAUSED_LANE_STYLE if state.is_paused else LANE_STYLES.get(state.role, PLAIN_LANE_STYLE)
        colour = "quiet" if state.role == DOWN else term_class(state.term)
        return f'<line class="{colour}" x1="{x}" x2="{x}" y2="100%" stroke="currentColor" {style}/>'

    def _is_obstructed(self, message: ShownMessage, row: int) -> bool:
        """Return whether a straight arrow to a row might touch the symbol of a step on a lane that it crosses.

        The heights of the rows are unknown. So an arrow keeps a wide distance from the other receivers of a broadcast,
        whose arrows it would cover.
        """
        for passed, step in enumerate(self._narration.steps[message.sent : row - 1], message.sent + 1):
            if min(message.source, message.to) < step.lane < max(message.source, message.to) and step.kind != "loss":
                share = (step.lane - message.source) / (message.to - message.source)
                is_near = abs(message.sent + share * (row - message.sent) - passed) < 0.5
                is_broadcast = step.message is not None and self._narration.messages[step.message].sent == message.sent
                ratio = (passed - message.sent) / (row - passed) * (1 - share) / share
                if is_near or (is_broadcast and 1 / ROW_HEIGHT_RATIO <= ratio <= ROW_HEIGHT_RATIO):
                    return True
        return False

    def _arrow(self, message: ShownMessage, step: NarratedStep, is_bent: bool = False) -> str:
        colour = term_class(message.term)
        line = f'<line class="arrow {colour}" stroke="currentColor" stroke-width="1.5" transform="translate(0 -{RISE})"'
        side = 1 if message.to >= message.source else -1
        tail = message.source + side * TAIL_GAP
        head = message.to - side * HEAD_GAP
        markup = ""
        start = f'x1="{self._x(tail)}" y1="{2 * RISE}"'
        if message.to == message.source:
            turn = self._x(message.source + LOOP_WIDTH)
            markup = f'{line} {start} x2="{turn}" y2="50%"/>'
            start = f'x1="{turn}" y1="50%"'
            head = message.to + HEAD_GAP
        elif is_bent:
            turn = self._x(message.to - side * BEND_GAP)
            markup = f'{line} {start} x2="{turn}" y2="{BEND_DEPTH}" stroke-linecap="round"/>'
            start = f'x1="{turn}" y1="{BEND_DEPTH}"'
        if step.kind == "loss":
            end = head if message.to == message.source else message.to - side * LOST_GAP
            return f'{markup}{line} {start} x2="{self._x(end)}" y2="100%"/>{self._at(end, "100%", "ink", CROSS)}'
        return f'{markup}{line} {start} x2="{self._x(head)}" y2="100%" marker-end="url(#head-{colour})"/>'

    def _symbol(self, step: NarratedStep, y: str = "0") -> str:
        """Return a step's symbol: a square for a won election, a cross for a crash, a dot for a message, or a ring."""
        colour = term_class(step.state.term) if step.state.fields is None else "t1"
        square = 'x="-10" y="-10" width="20" height="20" rx="4" fill="currentColor"'
        if step.badge is not None:
            font = 'font-size="13" font-weight="700" text-anchor="middle" fill="currentColor"'
            markup = f'<rect {square}/><text class="paper" y="4.5" {font}>{step.badge}</text>'
        elif step.kind == "crash":
            colour = "ink"
            markup = f'<rect class="paper" {square}/>{CROSS}'
        elif step.kind == "outage":
            colour = "ink"
            markup = '<path d="M-9 0h18" stroke="currentColor" stroke-width="3"/>'
        elif step.kind == "loss":
            return ""
        elif step.kind == "receive":
            markup = '<circle r="5.5" fill="currentColor"/>'
        else:
            markup = '<circle r="6" fill="currentColor"/><circle class="paper" r="3.5" fill="currentColor"/>'
        return self._at(step.lane, y, colour, markup)

    def _at(self, lane: float, y: str, colour: str, markup: str) -> str:
        """Wrap SVG elements that use pixel coordinates, so that they appear at a position given in percent."""
        return f'<svg class="{colour}" x="{self._x(lane)}" y="{y}" overflow="visible">{markup}</svg>'

    def _x(self, lane: float) -> str:
        return f"{(lane + 0.5) / len(self._narration.lanes):.1%}"
