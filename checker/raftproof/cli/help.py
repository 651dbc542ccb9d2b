"""Format the help for the program, for a command group, and for a single command.

`-h` prints a short help that fits on one screen, and `--help` prints everything. Typer's plain help cannot group
options, and its rich help draws boxes that cannot be pasted or searched well, so we use our own layout.
"""

import re
from collections.abc import Iterable, Sequence
from inspect import cleandoc
from typing import Any, NamedTuple

from typer.core import TyperArgument, TyperOption

from raftproof.cli.exit_codes import MEANINGS
from raftproof.cli.program import Command, Program
from raftproof.common.report.wrapping import SCREEN_LINES, text_columns, wrapped, wrapped_list

MAX_TERM_SHARE = 0.3
"""The largest fraction of the help's width that the column of option names may take. Longer names get a full line."""

MAX_UNGROUPED_OPTIONS = 8

MAX_SHORT_EXAMPLES = 3

EXAMPLES = "Examples"

BREAKING_SPACE = r""" (?=--\w|".{40})(?=(?:[^"']|"[^"]*"|'[^']*')*$)"""
"""Matches the spaces at which a shell command may be wrapped: outside quotes, before an option or a long string."""


class HelpRow(NamedTuple):
    """A row of a table with two columns."""

    term: str
    description: str


class Docstring(NamedTuple):
    """The parts of a command's docstring."""

    prose: list[str]
    """The paragraphs of the description, wrapped to the terminal."""
    sections: dict[str, list[str]]
    """The entries of each titled paragraph, such as "Examples:", by its title."""


def program_help(program: Program) -> str:
    tables = {use: command_rows(commands) for use, commands in program.uses.items()}
    tables["Options"] = [
        HelpRow("-h", "Print short help for the program, or for a command"),
        HelpRow("--help", "Print full help for the program, or for a command"),
        HelpRow("--version", "Print the version"),
    ]
    exit_codes = {"Exit codes": [HelpRow(str(code), meaning) for code, meaning in MEANINGS.items()]}
    return paragraphs(introduction(program), *layout(tables), *layout(exit_codes))


def short_program_help(program: Program) -> str:
    commands = program.commands
    everyday = layout({"Everyday commands": command_rows(commands[name] for name in program.everyday_commands)})
    others = wrapped_list((name for name in commands if name not in program.everyday_commands), ",", "Other commands: ")
    more = f"`{program.name} --help` describes all commands, and `{program.name} COMMAND -h` shows how to use one."
    return paragraphs(introduction(program), *everyday, "\n".join(others), wrap(more))


def introduction(program: Program) -> str:
    return paragraphs(f"Usage: {program.name} COMMAND [OPTIONS]", wrap(program.description))


def group_help(program: Program, group: str, is_short: bool) -> str:
    docstring = parse_docstring(program.groups[group])
    commands = layout({"Commands": command_rows(program.commands_in(group))})
    sections = [] if is_short else section_texts(docstring.sections)
    more = wrap(f"`{program.name} {group} COMMAND -h` shows how to use a command.")
    return paragraphs(f"Usage: {program.name} {group} COMMAND [OPTIONS]", *docstring.prose, *commands, *sections, more)


def command_help(program: Program, name: str, text: str, parameters: Sequence[Any]) -> str:
    """Return the full help of a command, from its docstring and the parameters that typer found in its signature."""
    docstring = parse_docstring(text)
    options = visible_options(parameters)
    tables = {"Arguments": rows} if (rows := argument_rows(parameters)) else {}
    for option in options:
        title = str(option.rich_help_panel) if len(options) > MAX_UNGROUPED_OPTIONS else "Options"
        tables.setdefault(title, []).append(option_row(option))
    return paragraphs(
        usage(program, name, parameters), *docstring.prose, *layout(tables), *section_texts(docstring.sections)
    )


def short_command_help(program: Program, name: str, text: str, parameters: Sequence[Any]) -> str:
    """Return a command's summary, its everyday options and as many of its first examples as fit on the screen."""
    docstring = parse_docstring(text)
    options = visible_options(parameters)
    everyday = options
    if name in program.everyday_options:
        by_name = {spelling: option for option in options for spelling in option.opts}
        everyday = [by_name[spelling] for spelling in program.everyday_options[name].split()]
    rows = [*argument_rows(parameters), *map(option_row, everyday)]
    title = "Options" if everyday == options else "Everyday options"
    tables = layout({title if everyday else "Arguments": rows}) if rows else []
    more = (
        "--help says more."
        if everyday == options
        else f"--help gives more detail, and lists all {len(options)} options."
    )
    for count in range(MAX_SHORT_EXAMPLES, 0, -1):
        examples = section_texts({EXAMPLES: docstring.sections[EXAMPLES][:count]})
        short = paragraphs(usage(program, name, parameters), docstring.prose[0], *tables, *examples, more)
        if len(short.splitlines()) < SCREEN_LINES:
            break
    return short


def usage(program: Program, name: str, parameters: Sequence[Any]) -> str:
    arguments = [row.term for row in argument_rows(parameters)]
    return wrap(" ".join(["Usage:", program.name, name, "[OPTIONS]", *arguments]), indent="  ")


def visible_options(parameters: Sequence[Any]) -> list[TyperOption]:
    return [option for option in parameters if isinstance(option, TyperOption) and not option.hidden]


def argument_rows(parameters: Sequence[Any]) -> list[HelpRow]:
    arguments = [argument for argument in parameters if isinstance(argument, TyperArgument)]
    return [HelpRow(str(argument.metavar), argument.help or "") for argument in arguments]


def command_rows(commands: Iterable[Command]) -> list[HelpRow]:
    return [HelpRow(command.name, command.summary) for command in commands]


def option_row(option: TyperOption) -> HelpRow:
    return HelpRow(option_term(option), option_description(option))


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
    docstring = Docstring(prose=[], sections={})
    for paragraph in cleandoc(text).strip().split("\n\n"):
        if section := re.fullmatch(r"([A-Z][a-z ]+):\n(.*)", paragraph, re.DOTALL):
            # A line that is indented further continues the entry above it.
            entries = re.sub(r" *\\?\n {3,}", " ", section[2])
            docstring.sections[section[1]] = [entry.strip() for entry in entries.splitlines()]
        else:
            docstring.prose.append(wrap(paragraph.replace("\n", " ")))
    return docstring


def section_texts(sections: dict[str, list[str]]) -> list[str]:
    """Format each section of a docstring, such as "Examples:", whose entries are commands or two-column rows."""
    texts = []
    for title, entries in sections.items():
        if title == EXAMPLES:
            texts.append("\n".join([f"{title}:", *map(example_text, entries)]))
        else:
            cells = (entry.partition("  ") for entry in entries)
            texts += layout({title: [HelpRow(term, description.strip()) for term, _, description in cells]})
    return texts


def example_text(command: str) -> str:
    """Indent a shell command. If it is too long, break it before options, so that it can still be pasted."""
    first, *options = re.split(BREAKING_SPACE, command)
    lines = [f"  {first}"]
    for position, option in enumerate(options, 1):
        backslash = "" if position == len(options) else " \\"
        if len(f"{lines[-1]} {option}{backslash}") <= text_columns():
            lines[-1] += f" {option}"
        else:
            lines.append(f"    {option}")
    return " \\\n".join(lines)


def layout(tables: dict[str, list[HelpRow]]) -> list[str]:
    """Format each table of the help under its title, with all descriptions starting in the same column."""
    widths = [len(row.term) for rows in tables.values() for row in rows]
    term_width = max((width for width in widths if width <= MAX_TERM_SHARE * text_columns()), default=0)
    indent = " " * (term_width + 4)
    texts = []
    for title, rows in tables.items():
        lines = [wrap(f"{title}:")]
        for row in rows:
            if len(row.term) > term_width or not row.description:
                lines += [wrap(row.term, "  ", "    "), wrap(row.description, indent, indent)]
            else:
                lines.append(wrap(row.description, f"  {row.term}".ljust(len(indent)), indent))
        texts.append("\n".join(filter(None, lines)))
    return texts


def wrap(text: str, first_indent: str = "", indent: str = "") -> str:
    """Wrap text at spaces, but not within the name of an option, nor after "[default:"."""
    joined = text.replace("[default: ", "[default:\N{NO-BREAK SPACE}")
    return "\n".join(wrapped(joined, first_indent, indent)).replace("\N{NO-BREAK SPACE}", " ")


def paragraphs(*texts: str) -> str:
    return "\n\n".join(texts)
