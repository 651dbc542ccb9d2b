"""The samples in tests/data/coverage, whose comments mark the gaps that a report must list."""

import re
from collections.abc import Mapping
from pathlib import Path, PurePath
from typing import Any

from tests.conftest import ROOT

SAMPLES = ROOT / "tests/data/coverage"
RECORDING = "recorded.lcov"


def source_files(language: str) -> list[Path]:
    """Return the generated file and the library."""
    return sorted(path for path in (SAMPLES / language).iterdir() if path.stem.lower() in ("generated", "sample"))


def check_sample(language: str, coverage: Mapping[str, Any]) -> None:
    """Assert that the `code_coverage` of a JSON report is right about a sample."""
    assert not coverage["not_measured"]
    generated, library = source_files(language)
    lines = library.read_text(encoding="utf-8").split("\n")
    marks = ((number, re.search(r"gap: (\w+) (.+)", line)) for number, line in enumerate(lines, 1))
    gaps = [gap for gap in coverage["gaps"] if gap["file"] == library.name]
    assert sorted((gap["line"], gap["kind"], gap["function"]) for gap in gaps) == [
        (number, mark[1], mark[2]) for number, mark in marks if mark
    ]
    assert gaps[0]["function"].endswith("large")
    assert gaps[0]["statements"] >= 3
    for gap in gaps:
        assert {int(number): text for number, text in gap["excerpt"].items()}[gap["line"]] == lines[gap["line"] - 1]
    assert {PurePath(file).name: reason for file, reason in coverage["left_out"].items()}[generated.name] == "generated"
    assert not coverage["without_source"]
    assert not coverage["lost_processes"]
