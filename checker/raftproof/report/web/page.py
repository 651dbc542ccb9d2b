"""The data of a page, and the HTML file around it. `static/types.d.ts` has the same types."""

import json
import re
from base64 import b64encode
from hashlib import sha256
from importlib.resources import files
from typing import Literal

import msgspec
from msgspec import Struct, field

Entries = tuple[tuple[int, str], ...]
"""The term and the command of each entry."""


class Picture(Struct, frozen=True, omit_defaults=True):
    """The state of a process. `role` and `term` give its lane a width and a colour.

    A Raft server has a `log`, which begins after index `offset`. Other processes have `fields` instead.
    """

    role: str
    term: int
    vote: str = ""
    log: Entries = ()
    offset: int = 0
    commit: int = 0
    fields: dict[str, str] | None = None

    @property
    def last(self) -> int:
        return self.offset + len(self.log)


class Arrow(Struct):
    """A message: its lanes, and the step that sent it (0: before the first)."""

    source: int
    to: int
    sent: int
    term: int
    text: str


class Note(Struct):
    """A fault in a step. `places` are (lane, log index); lane -1 is the committed log, index 0 the server itself."""

    property: str
    title: str
    text: str
    places: list[tuple[int, int]] = field(default_factory=list)


class PageStep(Struct, omit_defaults=True):
    """One step of one process. `text` is a sentence without the name of the process; `detail` has the exact input.

    `message` is the position of the received one in `Page.messages`. `id` is the step's part of an address. `badge` is
    a number to draw on the lane. A step `is_key` if it belongs in a summary, `is_minor` if it is hardly worth taking.
    """

    lane: int
    kind: Literal["input", "receive", "crash", "loss"]
    text: str
    state: Picture
    detail: str = ""
    message: int | None = None
    id: str = ""
    badge: int | None = None
    is_key: bool = False
    is_minor: bool = False
    committed: Entries | None = None
    actions: list[str] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)


class Page(Struct):
    """A behaviour. `skipped` steps before it are not shown. Only live pages have `options`, the possible next steps.

    `properties` has the description of each property that is checked in every step. `goals` are suggested conditions.
    """

    title: str
    lanes: list[str]
    start: list[Picture]
    steps: list[PageStep] = field(default_factory=list)
    messages: list[Arrow] = field(default_factory=list)
    paragraphs: list[str] = field(default_factory=list)
    footer: str = ""
    skipped: int = 0
    properties: dict[str, str] = field(default_factory=dict)
    options: list[PageStep] | None = None
    goals: list[str] = field(default_factory=list)


def to_json(page: Page) -> str:
    """Return a page as JSON that cannot end a script element."""
    return json.dumps(msgspec.to_builtins(page), separators=(",", ":")).replace("<", "\\u003c")


def html(page: Page) -> str:
    """Return a complete HTML file. Its policy lets only its own script run, and only a live page make requests."""
    is_live = page.options is not None
    modules = ("diagram.js", "panel.js", "explorer.js" if is_live else "report.js")
    script = re.sub(r"^import .*\n", "", "\n".join(map(static_file, modules)), flags=re.MULTILINE)
    digest = b64encode(sha256(script.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'unsafe-inline'; img-src data:; script-src 'sha256-{digest}'"
    policy += "; connect-src 'self'" if is_live else ""
    return static_file("page.html").format(
        policy=policy, style=static_file("page.css"), data=to_json(page), script=script
    )


def static_file(name: str) -> str:
    return (files(__package__) / "static" / name).read_text(encoding="utf-8")
