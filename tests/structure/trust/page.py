"""Read the lists of files in the two pages about trust."""

import re
from pathlib import Path
from typing import NamedTuple

from tests.conftest import ROOT
from tests.structure.test_source_conventions import PACKAGES

PAGES = (ROOT / "docs/design/trust.md", ROOT / "docs/server/trust.md")
EXCUSES = "what-you-need-not-trust"
SOURCE_SUFFIXES = {".py", ".go", ".rs", ".java", ".js", ".c", ".h"}


class TrustedRow(NamedTuple):
    claim: str
    files: set[Path]
    tests: list[str]


def anchor_of(heading: str) -> str:
    return "-".join(re.findall(r"\w+", heading.lower()))


SECTIONS = {
    anchor_of(text.partition("\n")[0]): text
    for page in PAGES
    for text in page.read_text(encoding="utf-8").split("\n## ")[1:]
}


def table_rows(anchor: str) -> list[list[str]]:
    lines = SECTIONS[anchor].splitlines()
    return [line.strip("| ").split(" | ") for line in lines if line.startswith("| ") and "`" in line]


def linked_anchors(text: str) -> list[str]:
    return re.findall(r"\]\((?:[./a-z]*trust\.md)?#(.+?)\)", text)


def files_in(cell: str) -> set[Path]:
    """Return the files that a cell names. A directory excludes its subdirectories, so that no entry covers much."""
    files = set()
    for name in re.findall(r"`(.+?)`", cell):
        path = PACKAGES.get(name.partition("/")[0], ROOT / "checker/raftproof") / name
        assert path.exists(), f"trust.md names {name}, which does not exist"
        files |= {file for file in path.iterdir() if file.suffix in SOURCE_SUFFIXES} if path.is_dir() else {path}
    return files


def trusted_rows(anchor: str) -> list[TrustedRow]:
    """Return the rows of a section. Each file belongs to the first row that names it."""
    rows: list[TrustedRow] = []
    for claim, names, _, evidence in table_rows(anchor):
        files = files_in(names).difference(*(row.files for row in rows))
        rows.append(TrustedRow(claim, files, re.findall(r"`(tests/.+?)`", evidence)))
    return rows


def all_trusted_rows() -> list[TrustedRow]:
    return [row for anchor in SECTIONS if anchor != EXCUSES for row in trusted_rows(anchor)]


def trusted_for(anchor: str) -> set[Path]:
    """Return the files of a section, of "Every verdict", and of the sections that it "also rests on"."""
    files = {file for row in (*trusted_rows("every-verdict"), *trusted_rows(anchor)) for file in row.files}
    sentences = re.findall(r"also\s+rests\s+on(?:[^.(]|\(.*?\))+", SECTIONS[anchor])
    return files.union(*map(trusted_for, linked_anchors(" ".join(sentences))))


def excused_for(anchor: str) -> set[Path]:
    cells = [names for verdicts, names, _reason in table_rows(EXCUSES) if anchor in linked_anchors(verdicts)]
    return files_in(" ".join(cells))
