"""A plugin of pytest that runs one part, and writes down each result at once: a run that is killed loses none."""

import re
import shlex
from collections import defaultdict
from pathlib import Path

import pytest

from tests.thorough.parts import PARTS, select, subject_of

EXPECTED_SKIPS = re.compile("shared/data|only root|may not mount|of .make release")
"""Reasons for a skip that no installed tool would remove. Any other skip leaves a part incomplete."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", choices=PARTS, help="run only the tests of this part of `make thorough`")
    parser.addoption("--results", type=Path, help="the directory for the result files")


def pytest_configure(config: pytest.Config) -> None:
    is_worker = hasattr(config, "workerinput")  # of xdist, which passes its reports on
    if config.getoption("--results") and not is_worker:
        options = map(config.getoption, ("--results", "--hypothesis-seed", "--part"))
        config.pluginmanager.register(Results(*options))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if name := config.getoption("--part"):
        chosen = set(select(PARTS[name], [item.nodeid for item in items]))
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in chosen])
        items[:] = [item for item in items if item.nodeid in chosen]


class Results:
    """Writes failures.txt, with the command that repeats each failure, skipped.txt and durations.txt."""

    def __init__(self, directory: Path, seed: str | None, part: str | None) -> None:
        self._subject = PARTS[part].subject if part else None
        self._skipped = directory / "skipped.txt"
        self._failures = directory / "failures.txt"
        self._durations = directory / "durations.txt"
        self._options = [] if seed is None else [f"--hypothesis-seed={seed}"]
        self._seconds: defaultdict[str, float] = defaultdict(float)
        directory.mkdir(parents=True, exist_ok=True)
        for file in (self._failures, self._skipped, self._durations):
            file.unlink(missing_ok=True)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self._write_outcome(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._write_outcome(report)
        self._seconds[report.nodeid] += report.duration
        if report.when == "teardown":
            append(self._durations, f"{self._seconds[report.nodeid]:8.2f} s  {report.nodeid}\n")

    def _write_outcome(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.failed:
            self._write_failure(report)
        elif report.skipped and isinstance(report.longrepr, tuple):
            _, _, reason = report.longrepr
            # Modules that belong to other parts are collected too, and may skip themselves.
            if subject_of(report.nodeid) == self._subject and not EXPECTED_SKIPS.search(reason):
                append(self._skipped, f"{report.nodeid}: {reason}\n")

    def _write_failure(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        command = shlex.join(["pytest", *self._options, report.nodeid])
        output = "".join(f"--- {title}\n{text}\n" for title, text in report.sections)
        append(self._failures, f"=== THOROUGH=1 {command}\n{report.longreprtext}\n{output}\n")


def append(file: Path, text: str) -> None:
    with file.open("a", encoding="utf-8") as opened:
        opened.write(text)
