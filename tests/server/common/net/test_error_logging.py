"""Rate-limited warnings, in virtual time."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from structlog.testing import capture_logs

from raftserver.common.net.error_logging import MAX_LINES, MAX_SIMILAR_LINES, WARNING_INTERVAL_S, RateLimitedWarning
from raftserver.torture.simulated import virtual_time


def logs_of(scenario: Callable[[RateLimitedWarning], Awaitable[None]]) -> Sequence[Any]:
    async def main() -> None:
        await scenario(RateLimitedWarning("refused"))
        await asyncio.sleep(2 * WARNING_INTERVAL_S)

    with capture_logs() as logs:
        virtual_time.run(main())
    return logs


def test_a_peer_that_retries_every_second_is_logged_once_a_minute_and_every_attempt_is_counted() -> None:
    async def scenario(warn: RateLimitedWarning) -> None:
        for attempt in range(150):
            warn(("10.0.0.1", 40_000 + attempt), reason="expired")
            await asyncio.sleep(1)

    assert [(line["event"], line["suppressed"]) for line in logs_of(scenario)] == [
        ("refused", 0),
        ("refused", 59),
        ("refused", 59),
        ("suppressed repeated warnings", 29),
    ]


def test_a_flood_from_one_host_or_for_one_reason_hides_no_other_warning() -> None:
    async def scenario(warn: RateLimitedWarning) -> None:
        for number in range(200):
            warn(("10.0.0.1", 1), reason=f"version {number}")
            warn((f"10.1.0.{number}", 1), reason="garbage")
        warn(("10.0.0.2", 1), reason="expired")
        warn(("10.0.0.2", 1), reason="not yet valid")
        warn(("10.0.0.3", 1), reason="expired")

    logs = logs_of(scenario)
    assert [(line["remote"], line["reason"]) for line in logs[2 * MAX_SIMILAR_LINES :]] == [
        ("10.0.0.2:1", "expired"),
        ("10.0.0.2:1", "not yet valid"),
        ("10.0.0.3:1", "expired"),
    ]


def test_a_flood_of_long_and_different_warnings_is_bounded() -> None:
    async def scenario(warn: RateLimitedWarning) -> None:
        for number in range(1000):
            warn((f"2001:db8::{number}", 1), reason=f"{number} {'x' * 10_000}; expected s1")
        assert len(warn._recent) == MAX_LINES

    *lines, summary = logs_of(scenario)
    assert (len(lines), summary["suppressed"]) == (MAX_LINES, 1000 - MAX_LINES)
    assert all(len(str(line)) < 700 and line["reason"].endswith("expected s1") for line in lines)


def test_after_a_reset_the_same_warning_is_news_again() -> None:
    async def scenario(warn: RateLimitedWarning) -> None:
        for _ in range(2):
            warn(reason="down")
            warn(reason="down")
            warn.reset()

    assert [line["reason"] for line in logs_of(scenario)] == ["down", "down"]
