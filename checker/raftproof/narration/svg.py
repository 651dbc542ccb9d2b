"""A narration as an SVG file: the sequence diagram, a sentence beside each step, and the logs at the end."""

import textwrap
from collections.abc import Sequence
from html import escape

from raftproof.common.report.wrapping import wrapped
from raftproof.common.wording import printable
from raftproof.narration.records import NarratedStep, Narration, Place, ShownState
from raftproof.narration.sequence_diagram import PALETTE, Diagram, Theme, definitions, term_class
from raftproof.narration.text_direction import left_to_right

# Sizes in pixels
LANE_WIDTH = 56
NUMBER_WIDTH = 30
TEXT_WIDTH = 440
HEADER_HEIGHT = 34
ROW_HEIGHT = 32
LINE_HEIGHT = 19
ENTRY_SIZE = 26
INDENT_WIDTH = 8
BASELINE = 5
"""The distance in pixels from the middle of a line of text down to its baseline."""

MAX_LINE_LENGTH = 56
"""How many characters fit into TEXT_WIDTH. This is an estimate, because SVG cannot wrap text and fonts vary."""

FONT = "-apple-system,BlinkMacSystemFont,'Segoe UI',Helvetica,Arial,sans-serif"
LOGS_CAPTION = "The final logs. Each box shows an entry's term; filled boxes are committed."


def svg(narration: Narration, theme: Theme | None = None) -> str:
    """Return a narration as an SVG file.

    Args:
        narration: The behaviour to draw.
        theme: The colours, for a transparent picture on a light or a dark page. Without a theme, the picture has a
            background, and follows the reader's setting.
    """
    sheet = Sheet(narration)
    return svg_file(printable(narration.title), sheet.width, sheet.height, [definitions(), *sheet.elements], theme)


def svg_file(title: str, width: int, height: int, elements: Sequence[str], theme: Theme | None = None) -> str:
    """Wrap SVG elements in a file with the colours of PALETTE. Sizes are in pixels; `theme` is as in `svg`."""
    size = f'width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
    if theme is None:
        style = f"{colour_rules('light')} @media (prefers-color-scheme: dark) {{ {colour_rules('dark')} }}"
        background = ['<rect class="paper" width="100%" height="100%" fill="currentColor"/>']
    else:
        style = colour_rules(theme)
        background = []
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="{FONT}" font-size="15" role="img">',
        f"<title>{escape(title)}</title>",
        f"<style>{style}</style>",
        *background,
        *elements,
        "</svg>",
    ]
    return "\n".join(lines) + "\n"


def colour_rules(theme: Theme) -> str:
    """Return the CSS rules for the colours. They avoid CSS variables, which many SVG converters do not support."""
    return " ".join(f".{name}{{color:{colour.in_theme(theme)}}}" for name, colour in PALETTE.items())


class Sheet:
    """Lays out a narration from the top to the bottom. The result is `elements`, `width` and `height`."""

    def __init__(self, narration: Narration) -> None:
        self._narration = narration
        self._lanes_width = LANE_WIDTH * len(narration.lanes)
        self._text_x = self._lanes_width + NUMBER_WIDTH + 12
        self._y = HEADER_HEIGHT  # the middle of the next line
        self.elements: list[str] = []
        for lane, name in enumerate(narration.lanes):
            self._add_text(lane_x(lane), HEADER_HEIGHT // 2, name, "ink", anchor="middle", is_bold=True)
        row_ys = [self._y]
        self._y += LINE_HEIGHT
        for number, step in enumerate(narration.steps, narration.skipped + 1):
            self._add_heading(step.heading)
            row_ys.append(self._y)
            self._add_step(number, step)
        row_ys.append(self._y - LINE_HEIGHT // 2)
        self._shade_loop(row_ys)
        self._add_diagram(row_ys)
        self._add_logs()
        self._add_verdict()
        self._add_stuck_run()
        if design := narration.design:
            self._add_paragraph(f"{design.name} {design.terms}", "quiet")
        self.width = self._text_x + TEXT_WIDTH
        self.height = self._y + BASELINE

    def _add_heading(self, heading: str) -> None:
        if heading:
            y = self._y - LINE_HEIGHT + BASELINE
            self.elements.append(f'<line class="t0" x2="100%" y1="{y}" y2="{y}" stroke="currentColor"/>')
            self._add_paragraph(heading, "ink", is_bold=True)
            self._y += ROW_HEIGHT - LINE_HEIGHT

    def _shade_loop(self, row_ys: list[int]) -> None:
        rows = [row for row, step in enumerate(self._narration.steps, 1) if step.repeats]
        if rows:
            top = row_ys[rows[0]] - ROW_HEIGHT - LINE_HEIGHT + BASELINE
            box = f'y="{top}" width="100%" height="{row_ys[-1] - top - BASELINE}"'
            self.elements.insert(0, f'<rect class="bad" {box} fill="currentColor" opacity=".07"/>')

    def _add_step(self, number: int, step: NarratedStep) -> None:
        is_key = step.is_key or bool(step.notes)
        self._add_text(self._lanes_width + NUMBER_WIDTH, self._y, str(number), "quiet", anchor="end")
        self._add_paragraph(self._narration.sentence(step), "ink" if is_key else "quiet", is_key)
        if self._narration.has_variables:
            self._add_paragraph("; ".join(step.changes), "quiet")
        for difference in step.differences:
            self._add_paragraph(f"≠ {difference.summary}", "ink")
        for note in step.notes:
            is_verdict = step is self._narration.steps[-1] and note is step.notes[0]
            name = f" ({note.property})" if is_verdict and note.property not in note.title else ""
            self._add_paragraph(f"✗ {note.title}{name}", "bad", is_bold=True)
            self._add_paragraph(note.text, "bad")
        self._y += ROW_HEIGHT - LINE_HEIGHT

    def _add_verdict(self) -> None:
        """Draw the verdict and its explanation, unless a note on one of the steps already shows that explanation."""
        narration = self._narration
        texts = [note.text for step in narration.steps for note in step.notes if note.text]
        is_shown = any(text in narration.explanation for text in texts)
        if narration.explanation and not is_shown:
            self._add_paragraph(f"✗ {narration.title}", "bad", is_bold=True)
            self._add_paragraph(narration.explanation, "bad")

    def _add_stuck_run(self) -> None:
        """Draw the text on how a stalled run continues. Leading spaces become an offset, because SVG drops them."""
        narration = self._narration
        columns = MAX_LINE_LENGTH * (self._text_x + TEXT_WIDTH - 2 * INDENT_WIDTH) // TEXT_WIDTH
        for paragraph in (*narration.stuck_run, *narration.remarks) if narration.stuck_run else ():
            starts_section = not paragraph.startswith(" ")
            is_heading = starts_section and paragraph not in narration.remarks
            self._y += LINE_HEIGHT // 2 if starts_section else 0
            for line in wrapped(paragraph, columns=columns):
                x = INDENT_WIDTH * (1 + len(line) - len(line.lstrip()))
                self._add_text(x, self._y, line.lstrip(), "ink", is_bold=is_heading)
                self._y += LINE_HEIGHT

    def _add_diagram(self, row_ys: list[int]) -> None:
        for shape in Diagram(self._narration).shapes():
            top = row_ys[shape.first_row]
            box = f'y="{top}" width="{self._lanes_width}" height="{row_ys[shape.last_row] - top}"'
            self.elements.append(f'<svg {box} overflow="visible">{shape.markup}</svg>')

    def _add_logs(self) -> None:
        """Add each log as a column below its lane, with equal indexes side by side."""
        states = self._narration.final_states()
        indexes = sorted({index for state in states for index in state.entries()})
        if not indexes:
            return
        notes = self._narration.steps[-1].notes if self._narration.steps else []
        faulty = {place for note in notes for place in note.places}
        top = self._y + ENTRY_SIZE // 2
        for position, index in enumerate(indexes):
            y = top + position * (ENTRY_SIZE + 4)
            for lane, state in enumerate(states):
                self._add_entry(state, Place(lane, index), y, Place(lane, index) in faulty)
        self._y = top
        self._add_paragraph(LOGS_CAPTION, "quiet")
        for has_snapshot in sorted({state.has_snapshot for state in states if state.offset >= indexes[0]}):
            self._add_paragraph("▪ is an entry in a snapshot." if has_snapshot else "… is an omitted entry.", "quiet")
        self._y = max(self._y, top + len(indexes) * (ENTRY_SIZE + 4))

    def _add_entry(self, state: ShownState, place: Place, y: int, is_faulty: bool) -> None:
        x = lane_x(place.lane)
        entry = state.entries().get(place.log_index)
        if entry is None:
            if place.log_index <= state.offset:
                self._add_text(x, y, "▪" if state.has_snapshot else "…", "quiet", anchor="middle")
            return
        colour = term_class(entry.term)
        is_committed = place.log_index <= state.commit
        box = f'x="{x - ENTRY_SIZE // 2}" y="{y - ENTRY_SIZE // 2}" width="{ENTRY_SIZE}" height="{ENTRY_SIZE}" rx="3"'
        fill = "currentColor" if is_committed else "none"
        self.elements.append(f'<rect class="{colour}" {box} stroke="currentColor" stroke-width="2" fill="{fill}"/>')
        self._add_text(x, y, str(entry.term), "paper" if is_committed else colour, anchor="middle", is_bold=True)
        if is_faulty:
            self._add_text(x + ENTRY_SIZE // 2 + 3, y, "✗", "bad", is_bold=True)

    def _add_paragraph(self, text: str, colour: str, is_bold: bool = False) -> None:
        for line in textwrap.wrap(text, MAX_LINE_LENGTH, break_on_hyphens=False):
            self._add_text(self._text_x, self._y, line, colour, is_bold=is_bold)
            self._y += LINE_HEIGHT

    def _add_text(self, x: int, y: int, text: str, colour: str, anchor: str = "start", is_bold: bool = False) -> None:
        weight = ' font-weight="600"' if is_bold else ""
        attributes = f'class="{colour}" x="{x}" y="{y + BASELINE}" fill="currentColor" text-anchor="{anchor}"{weight}'
        self.elements.append(f"<text {attributes}>{escape(left_to_right(printable(text)), quote=False)}</text>")


def lane_x(lane: int) -> int:
    return LANE_WIDTH * lane + LANE_WIDTH // 2
