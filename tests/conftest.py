import gc
import os
import re
import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings, strategies

from raftproof.common.capacity import available_cores, default_memory, workers_within
from raftproof.common.verdict import HasVerdict
from tests.support.systems import IS_UNIX, LACKS_UNIX
from tests.support.truth import guarded_bool

THOROUGH = bool(os.environ.get("THOROUGH"))
"""Whether all tests run, with all their cases (make thorough)."""

settings.register_profile(
    "default",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=not THOROUGH,
    max_examples=100 if THOROUGH else 20,
)
settings.register_profile("thorough", parent=settings.get_profile("default"), max_examples=2000)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "default"))

collect_ignore = [] if THOROUGH else ["system/abuse", "system/differential", "system/kubernetes", "system/adapters"]
"""Tests of many servers, real etcd and other implementations. `pytest tests/system/adapters` runs them all the same."""

ALLOWED_SKIPS = os.environ.get("ALLOWED_SKIPS")
"""If set, a regular expression: a test that is skipped for any other reason fails. CI must not lose tests unnoticed."""

PATHS_GIVEN = "RAFTPROOF_TEST_PATHS_GIVEN"

MAX_PROCESSES = 8
"""Each process collects all tests, so further processes save little time."""

PROCESS_BYTES = 2**30
"""A process grows to about 840 MB, and its tests start servers and workers."""

ROOT = Path(__file__).parent.parent

# Otherwise NumPy starts a busy thread per core in every process, for linear algebra that nothing uses.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")


def cases(many: int, part: int = 10) -> int:
    """Return how many cases a slow test has: all of them in `make thorough`, otherwise one in `part`."""
    return many if THOROUGH else max(many // part, 1)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "costly: `make test` skips it, but `make test-ci` and .ci/run do not")
    config.addinivalue_line("markers", "thorough: so slow that only `make thorough` runs it")
    if config.args_source is pytest.Config.ArgsSource.ARGS:
        os.environ.setdefault(PATHS_GIVEN, "1")  # the environment tells xdist's workers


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


def waits_for_thorough(item: pytest.Item) -> bool:
    return item.get_closest_marker("thorough") is not None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not THOROUGH and PATHS_GIVEN not in os.environ:
        config.hook.pytest_deselected(items=[item for item in items if waits_for_thorough(item)])
        items[:] = [item for item in items if not waits_for_thorough(item)]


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


@pytest.fixture(scope="session")
def root() -> Path:
    return ROOT
