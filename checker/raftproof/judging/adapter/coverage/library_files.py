"""Separate the library's files from generated code, the kit and the adapter, which coverage tools also measure."""

import re
from collections.abc import Sequence
from functools import cache
from pathlib import PurePath

from raftproof.judging.adapter.coverage.uncovered_code import LeftOutReason, MeasuredFile
from raftproof.kit.projects import KITS, LANGUAGES

HEADER = re.compile(r'(?:\s|//.*|#.*|(?s:/\*.*?\*/|""".*?"""))*+')
"""Matches the comments before the first line of code."""

GENERATOR_NOTICE = re.compile(
    r"@generated|auto(matically)?[- ]?generated (by|from|file|code)|(?s:^(?=.*generated).*do not (edit|modify))",
    re.IGNORECASE,
)

GENERATED_ANNOTATION = re.compile(r"^@([\w.]+\.)?Generated\b", re.MULTILINE)

C_KIT_USE = r'^\s*#\s*include\s*["<](.*/)?kit\.h[">]'
JAVASCRIPT_KIT_USE = r"""(require\(|from )\s*["']\.[^"']*/kit(/kit\.js|/javascript)?/?["']"""
KIT_USES = {
    **dict.fromkeys([".c", ".h", ".cc", ".cpp", ".cxx", ".hh", ".hpp"], C_KIT_USE),
    **dict.fromkeys([".js", ".cjs", ".mjs", ".ts"], JAVASCRIPT_KIT_USE),
    ".go": r'"raftproof/kit"',
    ".java": r"\A(?!(?s:.*)^package )(?s:.*)\bextends (EventLoop|Tested)?Server\b",  # the kit has no package
    ".py": r"^\s*(from|import) raftproof\.kit\b",
    ".rs": r"(?<![\w:])kit::",
}
"""How a file in each language refers to the kit, which only an adapter does."""

MIN_KIT_SHARE = 0.75
"""A directory is a copy of a kit if it has this share of the kit's file names."""


def find_left_out(files: Sequence[MeasuredFile]) -> dict[str, LeftOutReason]:
    """Return the files that are not part of the library, each with the reason.

    Go's package `main` counts as the adapter only if another package was measured. Likewise, if all files use the kit,
    the library must be in the same files as the adapter.
    """
    left_out: dict[str, LeftOutReason] = {}
    for file in files:
        if is_in_kit(file):
            left_out[file.name] = "kit"
        elif is_generated(file.source):
            left_out[file.name] = "generated"
    for is_in_adapter in (uses_kit, MeasuredFile.is_in_main):
        remaining = [file for file in files if file.name not in left_out]
        adapter = [file.name for file in remaining if is_in_adapter(file)]
        if len(adapter) < len(remaining):
            left_out |= dict.fromkeys(adapter, "adapter")
    return left_out


def is_generated(source: Sequence[str]) -> bool:
    text = "\n".join(source)
    header = HEADER.match(text)
    return bool((header and GENERATOR_NOTICE.search(header[0])) or GENERATED_ANNOTATION.search(text))


def uses_kit(file: MeasuredFile) -> bool:
    pattern = KIT_USES.get(PurePath(file.name).suffix)
    return bool(pattern and re.search(pattern, "\n".join(file.source), re.MULTILINE))


def is_in_kit(file: MeasuredFile) -> bool:
    """Recognize a copy of a kit by the names of its files, because the copy may be anywhere, and may be older."""
    name = PurePath(file.name).name
    directory = file.directory
    return directory is not None and any(
        name in names and sum((directory / sibling).is_file() for sibling in names) >= MIN_KIT_SHARE * len(names)
        for names in kit_file_names()
    )


@cache
def kit_file_names() -> list[set[str]]:
    """Return the names of the files in each kit's source directory."""
    directories = [KITS / language / ("src" if language == "rust" else "") for language in LANGUAGES]
    return [{file.name for file in directory.iterdir() if file.is_file()} for directory in directories]
