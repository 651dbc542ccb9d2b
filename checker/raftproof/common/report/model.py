"""What a report consists of: sections, which contain paragraphs, rows and lists.

A report keeps its text unwrapped, so that a command can still add to it. `render` fits it to the terminal.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from raftproof.common.report.wrapping import wrapped, wrapped_list
from raftproof.common.verdict import Conclusion

LABEL_WIDTH = 10


class Paragraph(NamedTuple):
    """Text to wrap. Its first line starts with `first`, and the others with `rest`, by default as many spaces."""

    text: str
    first: str = ""
    rest: str | None = None


class ReportRow(NamedTuple):
    """A fact with a short label in front, such as "bounds"."""

    label: str
    text: str


class InlineList(NamedTuple):
    """Items that follow each other after the prefix `first`. Lines break between the items if possible."""

    items: Sequence[str]
    separator: str
    first: str


Block = Paragraph | ReportRow | InlineList | str
"""One element of a report section. A plain string is printed without wrapping, which suits tables and commands."""


@dataclass
class Report:
    """The answer of a command: its conclusion, its JSON document, and the sections of its text."""

    conclusion: Conclusion
    document: dict[str, Any]
    sections: list[list[Block]] = field(default_factory=list)
    ending: list[Block] = field(default_factory=list)
    """The section that is always printed last, so that its verdict stays on the screen however long the report is."""

    def add_section(self, *blocks: Block) -> None:
        self.sections.append(list(blocks))

    @property
    def text(self) -> str:
        return render(*self.sections, self.ending)


def render(*sections: Iterable[Block]) -> str:
    """Return sections as text, with an empty line between them. Sections without text are omitted."""
    texts = ("\n".join(lines_of(section)) for section in sections)
    return "\n\n".join(filter(None, texts))


def lines_of(blocks: Iterable[Block]) -> Iterator[str]:
    """Wrap blocks to the width of the terminal. A paragraph, row or list without text yields no line."""
    for block in blocks:
        match block:
            case Paragraph(text, first, rest):
                yield from wrapped(text, first, rest)
            case ReportRow(label, text):
                yield from wrapped(text, row_prefix(label))
            case InlineList(items, separator, first):
                yield from wrapped_list(items, separator, first)
            case _:
                yield block


def row_prefix(label: str) -> str:
    return f"  {label:{LABEL_WIDTH}}"
