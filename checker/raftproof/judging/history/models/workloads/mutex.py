"""The model of a lock."""

from typing import Any

from raftproof.judging.history.events import ClientCall, Operation
from raftproof.judging.history.models.base import KeyAccess, Model, State, require


class Mutex(Model):
    """A lock with `acquire` and `release`, free at first. As in Knossos, any process may release it."""

    name = "mutex"
    functions = frozenset({"acquire", "release"})
    blind = frozenset({"release"})

    def initial(self) -> State:
        return "free"

    def step(self, state: State, operation: Operation, result: Any) -> State | None:
        after = "held" if operation.function == "acquire" else "free"
        return None if state == after else after

    def show(self, state: State) -> str:
        return str(state)

    def key_access(self, call: ClientCall) -> KeyAccess:
        return KeyAccess()  # a lock stores no data that a final read could check

    def check(self, operation: Operation, result: Any) -> None:
        require(operation.value is None, "no value (name a lock with :key)", operation.value)
        require(result is None or result is True, "no result (a refused operation has the type fail)", result)
