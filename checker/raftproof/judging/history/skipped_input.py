"""Decides how much of a history is certain although the parser has skipped some input.

Skipped input may contain the write that explains an impossible read. It excuses only the violations that it could
explain, so a violation in the certain part still rejects the history.
"""

from collections.abc import Collection
from dataclasses import replace

from raftproof.judging.history.events import ClientHistory, cut, forgotten
from raftproof.judging.history.models.base import LINEARIZABLE, Model


def certain_part(
    history: ClientHistory, model: Model, consistency: str, allow: Collection[str]
) -> ClientHistory | None:
    """Return the history without the results that skipped input may affect; None if it may affect all of them.

    The input that the user has named in `allow` affects nothing.
    """
    names = {condition.name for condition in history.allowable_conditions}.difference(allow)
    if "unread-files" in names:
        return None
    if "unknown-processes" in names and history.other_functions & {*model.functions, *history.attempted}:
        return None
    calls = history.calls
    if "unknown-fields" in names:
        calls = [forgotten(call) if call.completion_line in history.doubtful_lines else call for call in calls]
    if "skipped-lines" in names:
        # A later operation cannot explain an earlier result, but only if real time counts and invocations are recorded.
        if consistency != LINEARIZABLE or any(call.line == call.completion_line for call in calls):
            return None
        earlier = [call.invoked for call in calls if call.line < history.first_skipped_line]
        earlier += [call.end for call in calls if call.completed and call.completion_line < history.first_skipped_line]
        calls = list(cut(calls, max(earlier, default=-1)))
    return replace(history, calls=calls, allowable_conditions=[])
