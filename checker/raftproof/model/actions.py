"""Models in the manner of TLA+: an initial state, and named actions on its variables."""

from collections.abc import Callable, Mapping
from typing import Any

from raftproof.errors import ModelError
from raftproof.model.process import DEFER, Step, Value
from raftproof.model.system import System

Action = Callable[[Any], Value | None]


class ActionProcess:
    """The actions as attributes, where the audit of variables finds their globals and closures."""


class SharedVariables:
    """The only process of such a model. Its inputs are the names of the actions."""

    def __init__(self, initial: Value, actions: Mapping[str, Action]) -> None:
        self.start = initial
        self.names = tuple(actions)
        self.actions = ActionProcess()
        vars(self.actions).update(actions)

    def initial(self, pid: int) -> Value:
        return Step(self.start)

    def inputs(self, state: Any) -> tuple[str, ...]:
        return self.names

    def step(self, state: Any, input: str) -> Step | None:
        after = vars(self.actions)[input](state)
        if after is None:
            return None
        is_guard = isinstance(after, bool) and not isinstance(state, bool)  # from `return guard and next_state`
        if is_guard or after is DEFER or isinstance(after, Step):
            raise ModelError(
                f"the action {input} returned {after}: expected the next state, or None if it is not enabled"
            )
        return Step(after)


def shared_variables(initial: Value, actions: Mapping[str, Action]) -> System:
    """Return the system in which, again and again, any enabled action changes the state in one atomic step.

    A predicate of a property gets the state. For liveness, each action is weakly fair, as with `WF(action)` in TLA+.

    Args:
        initial: The first state; immutable, such as a NamedTuple with a field for each variable.
        actions: By name, functions that get a state and return the next one, or None if they are not enabled. For a
            choice, give an action for each alternative.

    Returns:
        The system, for `check`, `simulate` or `explorer`.

    Raises:
        ModelError: `actions` is not a mapping of names to functions.

    Examples:
        >>> from raftproof import always, check
        >>> clock = shared_variables(0, {"Tick": lambda hour: (hour + 1) % 12})
        >>> check(clock, [always("On the dial", lambda hour: hour < 12)]).states
        12
    """
    if not isinstance(actions, Mapping):
        raise ModelError(f"the actions are {actions!r}: expected a dict of names and functions")
    for name, action in actions.items():
        if not isinstance(name, str) or not callable(action):
            raise ModelError(f"invalid action {name!r}: {action!r}: expected a name, and a function of the state")
    return System([SharedVariables(initial, actions)], fair_inputs=True)
