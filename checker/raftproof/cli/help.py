"""Format the help for the program, for a command group, and for a single command.

Typer's plain help cannot group options, and its rich help draws boxes that cannot be pasted or searched well. We
therefore use our own layout, which is the same on a terminal, in a pipe and on the site.
"""

import re
import textwrap
from collections.abc import Iterable, Sequence
from inspect import cleandoc
from typing import Any, NamedTuple

from typer.core import TyperArgument, TyperOption

from raftproof.cli.catalogue import GROUPS, USES, Command, commands_in
from raftproof.cli.exits import MEANINGS

WIDTH = 100

MAX_TERM_WIDTH = 30
"""A longer option gets a line of its own, so that it does not narrow the descriptions of all others."""

MAX_UNGROUPED_OPTIONS = 8

PROGRAM_DESCRIPTION = """\
A Raft that is model-checked and proved, runs as a key-value store, and judges other Rafts.
`raftproof COMMAND -h` has the options and examples of a command."""


class HelpRow(NamedTuple):
    """A row of a table with two columns."""

    term: str
    description: str


class Docstring(NamedTuple):
    """The parts of a command's docstring, each ready to print."""

    prose: list[str]
    """The paragraphs of the description, wrapped anew."""
    sections: list[str]
    """Paragraphs such as "Examples:", whose first line is a title. They keep their lines."""


def program_help() -> str:
    tables = {use: command_rows(commands) for use, commands in USES.items()}
    tables["Options"] = [HelpRow("-h, --help", "Print this help"), HelpRow("--version", "Print the version")]
    exit_codes = {"Exit codes": [HelpRow(str(code), meaning) for code, meaning in MEANINGS.items()]}
    return paragraphs("Usage: raftproof COMMAND [OPTIONS]", PROGRAM_DESCRIPTION, *layout(tables), *layout(exit_codes))


def group_help(group: str) -> str:
    docstring = parse_docstring(GROUPS[group])
    commands = layout({"Commands": command_rows(commands_in(group))})
    more = f"`raftproof {group} COMMAND -h` has the options and examples of a command."
    return paragraphs(
        f"Usage: raftproof {group} COMMAND [OPTIONS]", *docstring.prose, *commands, *docstring.sections, more
    )


def command_help(name: str, text: str, parameters: Sequence[Any]) -> str:
    """Return the help of a command, from its docstring and from the parameters that typer has made of its signature."""
    docstring = parse_docstring(text)
    arguments = [each for each in parameters if isinstance(each, TyperArgument)]
    options = [each for each in parameters if isinstance(each, TyperOption) and not each.hidden]
    tables: dict[str, list[HelpRow]] = {}
    if arguments:
        tables["Arguments"] = [HelpRow(str(each.metavar), each.help or "") for each in arguments]
    for option in options:
        title = str(option.rich_help_panel) if len(options) > MAX_UNGROUPED_OPTIONS else "Options"
        tables.setdefault(title, []).append(HelpRow(option_term(option), option_description(option)))
    usage = " ".join(["Usage: raftproof", name, "[OPTIONS]", *(str(each.metavar) for each in arguments)])
    return paragraphs(usage, *docstring.prose, *layout(tables), *docstring.sections)


def command_rows(commands: Iterable[Command]) -> list[HelpRow]:
    return [HelpRow(command.name, command.summary) for command in commands]


def option_term(option: TyperOption) -> str:
    """Return an option as a user types it. The negation of a flag is shown only if it is not the default."""
    names = ", ".join(option.opts)
    if not option.is_flag:
        return f"{names} {option.metavar}"
    if option.secondary_opts and option.default is not False:
        return f"--[no-]{names.removeprefix('--')}"
    return names


def option_description(option: TyperOption) -> str:
    if option.default is None or option.default is False:
        return option.help or ""
    default = "on" if option.default is True else option.default
    return f"{option.help} [default: {default}]"


def parse_docstring(text: str) -> Docstring:
    docstring = Docstring(prose=[], sections=[])
    for paragraph in cleandoc(text).strip().split("\n\n"):
        if re.match(r"[A-Z][a-z ]+:\n", paragraph):
            docstring.sections.append(paragraph)
        else:
            docstring.prose.append(wrap(paragraph))
    return docstring


def layout(tables: dict[str, list[HelpRow]]) -> list[str]:
    """Return a paragraph for each table, under its title. The descriptions of all tables start in the same column."""
    widths = [len(row.term) for rows in tables.values() for row in rows]
    term_width = max((width for width in widths if width <= MAX_TERM_WIDTH), default=0)
    indent = " " * (term_width + 4)
    texts = []
    for title, rows in tables.items():
        lines = [f"{title}:"]
        for row in rows:
            if len(row.term) > term_width:
                lines += [f"  {row.term}", wrap(row.description, indent, indent)]
            else:
                lines.append(wrap(row.description, f"  {row.term}".ljust(len(indent)), indent))
        texts.append("\n".join(lines))
    return texts


def wrap(text: str, first_indent: str = "", indent: str = "") -> str:
    """Wrap text at spaces, but not within the name of an option, nor after "[default:"."""
    joined = text.replace("[default: ", "[default:\N{NO-BREAK SPACE}")
    lines = textwrap.fill(joined, WIDTH, initial_indent=first_indent, subsequent_indent=indent, break_on_hyphens=False)
    return lines.replace("\N{NO-BREAK SPACE}", " ")


def paragraphs(*texts: str) -> str:
    return "\n\n".join(texts)
