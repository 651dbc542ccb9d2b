"""Judge one step of a message handler against the specification."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from raftproof.common.errors import UsageError
from raftproof.common.report.model import ReportRow
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.monitors.single_step import judge_single_step
from raftproof.judging.report.failed_tests import advice_row, step_lines
from raftproof.oracle import trace_format as msg
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.guards import allowed_guards


class Objection(NamedTuple):
    """One reason why a step is wrong. Users can accept it by passing `name` in `allow`, unless `name` is empty."""

    title: str
    reason: str
    name: str = ""

    def lines(self, step: Sequence[ReportRow], columns: int) -> list[str]:
        """Return the report on the objection. The rows `step` describe the step."""
        advice = [advice_row(self.name)] if self.name else []
        return step_lines(self.title, self.reason, [*step, *advice], columns)


def allowed_names(allow: Collection[str], own_duties: Collection[str]) -> Collection[str]:
    """Return the names of the objections that `allow` accepts. Raises UsageError for an unknown name."""
    names = set(allow)
    duties = {*own_duties, *DUTIES}  # one list may serve the tests of the handler and of the cluster
    return allowed_guards(sorted(names - duties), other_names=duties) | names


def objections_to(
    step: msg.TraceStep, servers: Sequence[str], state: msg.TraceState, log: Sequence[msg.TracedEntry]
) -> Iterator[Objection]:
    """Yield the property that a step violates, and then its deviations. `state` and `log` precede the step."""
    try:
        violation, deviations = judge_single_step(servers, state, log, step)
    except MalformedStepError as error:
        raise UsageError(f"invalid step: server {error}") from None
    if violation is not None:
        yield Objection(f"{violation.requirement} is violated", violation.reason)
    for deviation in sorted(deviations, key=lambda deviation: not deviation.is_unsafe):
        yield Objection(deviation.title, deviation.first.reason, deviation.guard)
