import gc
import os
import re
import shlex
import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings, strategies

from raftproof.common.capacity import available_cores, default_memory, workers_within
from raftproof.common.verdict import HasVerdict
from tests.support import cpu_times
from tests.support.seeds import SEED_OFFSET
from tests.support.sizes import IS_SOAK, SOAK_ONLY, sized
from tests.support.systems import IS_UNIX, LACKS_UNIX
from tests.support.truth import guarded_bool

settings.register_profile(
    "default",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=not IS_SOAK,
    max_examples=sized(20, 100),
)
settings.load_profile("default")

ALLOWED_SKIPS = os.environ.get("ALLOWED_SKIPS")
"""If set, a regular expression: a test that is skipped for any other reason fails. CI must not lose tests unnoticed."""


MAX_PROCESSES = 8
"""Each process collects all tests, so further processes save little time."""

PROCESS_BYTES = 2**30
"""A process grows to about 840 MB, and its tests start servers and workers."""

ROOT = Path(__file__).parent.parent

# Otherwise NumPy starts a busy thread per core in every process, for linear algebra that nothing uses.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(cpu_times)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """Start one process more than there are cores, because some tests wait for servers."""
    return workers_within(default_memory(), min(available_cores() + 1, MAX_PROCESSES), PROCESS_BYTES)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hide the modules and the collected tests from the garbage collector, which would scan them again and again."""
    # In its first test, Hypothesis asks the collector who refers to its random generator, and warns if that is hidden.
    settings(database=None)(given(strategies.none())(lambda _: None))()
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000)  # most objects of a test are gone by then, and are never scanned
        gc.enable()


@pytest.fixture(scope="session", autouse=True)
def wide_terminal() -> Iterator[None]:
    """Make outputs independent of the developer's window, and wrap few lines. Tests of the layout set COLUMNS anew."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COLUMNS", "160")
        yield


@pytest.fixture(scope="session", autouse=True)
def own_code_takes_no_truth_of_a_result() -> Iterator[None]:
    """Fail any test during which our own code writes `if result:` for `if result is not None:`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(HasVerdict, "__bool__", guarded_bool)
        yield


@pytest.fixture(scope="module", autouse=True)
def survivors_are_frozen() -> Iterator[None]:
    """Hide later survivors too, above all numba's. With them, each full collection takes half a second."""
    yield
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="module", autouse=True)
def logging_is_reset() -> Iterator[None]:
    """Undo what a test of the logs has configured. Otherwise nodes would log into the output of later tests."""
    yield
    if structlog := sys.modules.get("structlog"):
        structlog.reset_defaults()


def pytest_itemcollected(item: pytest.Item) -> None:
    if not IS_SOAK and cpu_times.function_of(item.nodeid) in SOAK_ONLY:
        item.add_marker(pytest.mark.skip("only `make soak` has time for this: see tests/soak_only.toml"))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """After `make soak`, print the command that repeats each failure with the same size and seeds."""
    failures = [*terminalreporter.getreports("failed"), *terminalreporter.getreports("error")]
    if IS_SOAK and failures:
        command = ["SOAK=1", f"SEED_OFFSET={SEED_OFFSET}", sys.executable, "-m", "pytest"]
        if seed := config.getoption("--hypothesis-seed", None):
            command.append(f"--hypothesis-seed={seed}")
        terminalreporter.section("to repeat a failure")
        for report in failures:
            terminalreporter.line(shlex.join([*command, report.nodeid]))


def apply_skip_rules(report: pytest.TestReport | pytest.CollectReport) -> pytest.TestReport | pytest.CollectReport:
    if not IS_UNIX and report.failed and LACKS_UNIX.search(report.longreprtext + report.capstderr):
        report.outcome = "skipped"
        report.longrepr = (report.fspath, 0, "Skipped: needs Unix")
    if ALLOWED_SKIPS is not None and report.skipped and isinstance(report.longrepr, tuple):
        _, _, reason = report.longrepr
        if not re.search(ALLOWED_SKIPS, reason):
            report.outcome = "failed"
            report.longrepr = f"{reason} (ALLOWED_SKIPS does not allow this)"
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, object]:
    return apply_skip_rules((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, object]:
    return apply_skip_rules((yield))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--rewrite", action="store_true", help="write the outputs of the scenario files anew")
    parser.addoption(
        "--cpu-times", action="store_true", help="list the CPU time of directories and of costly functions"
    )


@pytest.fixture(scope="session")
def root() -> Path:
    return ROOT
