"""Adapters that are not as they should be."""

import sys
from collections.abc import Callable, Mapping
from typing import Any

from adapters.faulty import FAULTS
from raftproof.adapter.reference import ReferenceAdapter

COMMAND = [sys.executable, "-m", "raftproof.adapter.reference"]


Ask = Callable[[Mapping[str, Any]], dict[str, Any]]


class Changed(ReferenceAdapter):
    """The reference, with somebody between it and who asks."""

    def __init__(self, change: Callable[[Mapping[str, Any], Ask], Any]) -> None:
        super().__init__()
        self._change = change

    def ask(self, request: Mapping[str, Any]) -> Any:
        return self._change(request, super().ask)


def lying(fault: str) -> Changed:
    """Return the reference with a fault in what it says: see `adapters.faulty`."""
    as_sent: dict[int, Any] = {}

    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        answer = ask(request)
        for step in answer["steps"]:
            if "message" in step:
                step["message"] = as_sent[request["message"]]
            FAULTS[fault](step)
            as_sent.update({message["id"]: message for message in step.get("sends", ())})
        return answer

    return Changed(change)
