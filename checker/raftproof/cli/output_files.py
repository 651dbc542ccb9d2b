"""Keep every command from writing over its own input, and from writing two outputs to one file."""

import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import combinations
from pathlib import Path
from typing import Any

from raftproof.cli.options import OUTPUT
from raftproof.common.errors import RaftproofError, UsageError
from raftproof.common.files import is_special_file
from raftproof.common.saved_files import FileKind, identify_file

OTHER_OUTPUTS = {"--html": None, "--write-baseline": "--baseline", "--write-certificate": "--certificate"}
"""The options outside the group "Output" that name a file to write, each with the input that it is meant to update."""

PICTURE_SUFFIXES = (".html", ".svg", ".xml", ".dot", ".mmd")
"""The suffixes of files that commands write, but never look for in a folder."""

STDIN = 0


def require_separate_outputs(parameters: Iterable[Any], values: Mapping[str, Any]) -> None:
    """Raise UsageError if an output file of a command is also one of its inputs or other outputs.

    Every other argument that names a file counts as an input, so that a new option needs no declaration.
    """
    outputs: dict[str, Path] = {}
    inputs: dict[str, list[str]] = {}
    for parameter in parameters:
        option = parameter.opts[0]
        value = values.get(parameter.name)
        is_in_output_group = getattr(parameter, "rich_help_panel", None) == OUTPUT.title
        if option in OTHER_OUTPUTS or (is_in_output_group and parameter.metavar == "FILE"):
            if value and not (option == "--json" and value == "-") and not is_special_file(Path(value)):
                outputs[option] = Path(value)
        elif not is_in_output_group:
            items = value if isinstance(value, list | tuple) else [value]
            inputs[option] = [str(item) for item in items if isinstance(item, str | Path)]
    for (option, path), (other_option, other) in combinations(outputs.items(), 2):
        if os.path.realpath(path) == os.path.realpath(other) or is_same_file(path, other):
            raise UsageError(f"{option} and {other_option} name the same file: expected a different file for each")
    for option, path in outputs.items():
        arguments = (text for name, texts in inputs.items() if name != OTHER_OUTPUTS.get(option) for text in texts)
        if os.path.isfile(path) and any(is_read_through(text, path, option) for text in arguments):
            raise UsageError(f"{option} {path} would replace an input of this command: expected another file")


def is_read_through(argument: str, file: Path, option: str) -> bool:
    """Return whether a command may read a file because of one of its arguments."""
    if any(is_same_file(name, file) for name in files_named_in(argument)):
        return True
    if option in OTHER_OUTPUTS or not os.path.isdir(argument):
        return False
    folder = Path(argument).resolve()
    is_inside = any(parent.resolve() == folder for parent in (*file.absolute().parents, *file.resolve().parents))
    return is_inside and not is_earlier_output(file)


def files_named_in(argument: str) -> Iterator[str | int]:
    """Yield the files that an argument may name: as a whole, in a list, in a command, as FILE:NAME or as a module."""
    words = [argument, *argument.split(",")]
    with suppress(ValueError):  # an unbalanced quote
        words += shlex.split(argument)
    for word in words:
        before_name = re.sub(r":[\w.]+$", "", word)
        yield from (word, word.partition("=")[2], before_name, before_name.replace(".", os.sep) + ".py")
        if word == "-":
            yield STDIN


def is_same_file(name: str | int | Path, file: Path) -> bool:
    try:
        return os.path.samestat(os.stat(name), os.stat(file))
    except OSError:
        return False


def is_earlier_output(file: Path) -> bool:
    if file.suffix.lower() in PICTURE_SUFFIXES or not file.stat().st_size:
        return True
    try:
        return identify_file(file) is FileKind.REPORT
    except RaftproofError:
        return False
