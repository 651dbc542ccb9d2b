"""Stop at the time limit even if one run takes minutes, as it can with a slow adapter.

The searches look at the deadline only between runs, so that a fast adapter finishes its run and loses no finding.
"""

from collections.abc import Mapping
from typing import Any

from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.wrappers import WrappedAdapter
from raftproof.judging.campaign.limits import Limits, OutOfTimeError

OVERTIME_S = 5
"""How long a run may go on after the deadline."""


def with_overtime(limits: Limits) -> Limits:
    return limits if limits.deadline is None else limits._replace(deadline=limits.deadline + OVERTIME_S)


class TimedAdapter(WrappedAdapter):
    """Wraps an adapter, and raises OutOfTimeError instead of sending a request when the overtime is over."""

    def __init__(self, adapter: Adapter, limits: Limits) -> None:
        super().__init__(adapter)
        self._limits = with_overtime(limits)

    def ask(self, request: Mapping[str, Any]) -> Any:
        if self._limits.is_late():
            raise OutOfTimeError
        return self._ask(request)
