"""`pytest --cpu-times` shows where the time goes. Unlike --durations, it hardly depends on the machine's load.

A test's time includes its fixtures, and the child processes for which it has waited. Time alone fails no test.
"""

import os
from collections import Counter
from collections.abc import Generator
from itertools import chain

import pytest

LISTED_SECONDS = 20

STARTED_AT = pytest.StashKey[float]()


def function_of(test_id: str) -> str:
    return test_id.partition("[")[0]


def cpu_seconds() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    item.stash[STARTED_AT] = cpu_seconds()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.when == "teardown":
        report.cpu_seconds = cpu_seconds() - item.stash[STARTED_AT]
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not config.getoption("--cpu-times"):
        return
    directories: Counter[str] = Counter()
    functions: Counter[str] = Counter()
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if hasattr(report, "cpu_seconds"):
            folders = report.fspath.split("/")[:-1]
            directories["/".join(folders[:3])] += report.cpu_seconds
            functions[function_of(report.nodeid)] += report.cpu_seconds
    terminalreporter.section(f"CPU seconds: {functions.total():.0f} in all")
    for name, seconds in (*directories.most_common(), *functions.most_common()):
        if seconds >= LISTED_SECONDS:
            terminalreporter.line(f"{seconds:6.0f}  {name}")
