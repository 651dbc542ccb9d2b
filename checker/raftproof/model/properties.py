"""Properties to check: safety, reachability, recoverability, liveness.

A property is a predicate, its *scope* (the arguments that it gets), and its *kind* (where it must be true). No
predicate sees the network. That lets the engines evaluate it once for all states with the same process states and
ghost.
"""

import enum
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal, get_args

from raftproof.errors import ModelError, RaftproofError
from raftproof.model.process import as_named
from raftproof.model.system import is_hashable

Scope = Literal["process", "pair", "cluster", "step"]
Predicate = Callable[..., bool]
View = Callable[[Any], Any]
Explanation = Callable[..., str | None]


class PropertyKind(enum.Enum):
    """How a property quantifies over the reachable states."""

    ALWAYS = "always"
    SOMETIMES = "sometimes"
    RECOVERABLE = "recoverable"
    NO_DEADLOCK = "no deadlock"
    LIVENESS = "liveness"

    @property
    def needs_all_states(self) -> bool:
        """Whether only a search of all states and transitions can decide it."""
        return self not in (PropertyKind.ALWAYS, PropertyKind.SOMETIMES)


RAISED = "No Exception"
"""The property name under which an exception in a process's step is reported."""


@dataclass(frozen=True)
class Property:
    """A named predicate, and where it must be true. Use the functions of this module to create one."""

    name: str
    kind: PropertyKind
    over: Scope
    """The arguments of the predicate.

    - "process": one process's state.
    - "pair": the states of two different processes, in both orders.
    - "cluster": the tuple of all states by pid, and the ghost.
    - "step": a process's state before, the input, and the Step.
    """

    function: Predicate
    """The user's function. Engines call it through `predicate` or `says`."""

    source: str = ""
    """Where the property comes from, such as a section of a paper."""

    view: View | None = None
    """Applied to each process state before the predicate. Engines evaluate the predicate once per distinct view."""

    ghost_view: View | None = None
    """The same for the ghost."""

    symmetric: bool = False
    """Whether the predicate is independent of process names, so that a search need not try all their permutations."""

    explain: Explanation | None = None
    """Takes the arguments of the predicate, and returns in words why they violate the property."""

    trigger: Predicate | None = None
    """See `leads_to`."""

    unfair: Predicate | None = None
    """See `eventually`."""

    stays: bool = False
    """Whether the goal must remain true: see `eventually_always`."""

    reachability: "Property | None" = None
    """A reachability property without which this one says nothing; `check` checks it too."""

    def __post_init__(self) -> None:
        if not isinstance(self.name, str) or not self.name.strip() or self.name == RAISED:
            raise ValueError(f"a property cannot be named {self.name!r}: give it a name of its own")
        for function in (self.function, *filter(None, (self.view, self.ghost_view, self.explain, self.unfair))):
            if not callable(function):
                raise ValueError(f"property {self.name!r}: expected a function, not {function!r}")
        if self.over not in get_args(Scope):
            raise ValueError(f"property {self.name!r}: over={self.over!r} is none of {', '.join(get_args(Scope))}")
        if self.over == "step" and self.kind.needs_all_states:
            raise ValueError(f'property {self.name!r}: a goal is a set of states, over="step" is not possible')
        if self.over == "step" and (self.view or self.ghost_view):
            raise ValueError(f"property {self.name!r}: a predicate over steps has no views")

    @property
    def goal_scope(self) -> str | None:
        """Who must reach the goal, if one process or pair is enough; users may expect all."""
        is_goal = self.kind is PropertyKind.RECOVERABLE or (self.kind is PropertyKind.LIVENESS and self.trigger is None)
        return f"some {self.over}" if is_goal and self.over != "cluster" else None

    def predicate(self, *arguments: Any) -> bool:
        """Return the result for states (and ghost) or a step; views are applied first."""
        if self.view is None and self.ghost_view is None:
            return self.says(*arguments)
        return self.says(*self.viewed(*arguments))

    def viewed(self, *arguments: Any) -> tuple[Any, ...]:
        """Return the arguments of the predicate after the views were applied."""
        if self.over != "cluster":
            return tuple(map(self._seen, arguments))
        states, ghost = arguments
        return tuple(map(self._seen, states)), self.ghost_view(ghost) if self.ghost_view else ghost

    def says(self, *seen: Any) -> bool:
        """Return the predicate's result for arguments to which the views were applied already.

        Raises ModelError if it raises, or if its result is not a truth value.
        """
        if self.over == "step":
            seen = (seen[0], as_named(seen[1]), seen[2])
        try:
            answer: Any = self.function(*seen)
        except (MemoryError, RaftproofError):
            raise
        except Exception as error:
            raise ModelError(
                f"the predicate of {self.name!r} raised {type(error).__name__}: {error}; with over={self.over!r}, it "
                f"was given {', '.join(map(repr, seen))}"
            ) from error
        if answer is True or answer is False:
            return answer
        return truth_value(answer, f"the predicate of {self.name!r}")

    def explanation(self, *arguments: Any) -> str | None:
        """Return why the predicate is false for these arguments. An error in `explain` must not hide the violation."""
        if self.over == "step":
            arguments = (arguments[0], as_named(arguments[1]), arguments[2])
        try:
            return self.explain(*self.viewed(*arguments)) if self.explain else None
        except Exception as error:
            return f"explain raised {type(error).__name__}: {error}"

    def _seen(self, state: Any) -> Any:
        return self.view(state) if self.view else state


def truth_value(answer: Any, source: str) -> bool:
    """Return an answer that equals True or False, as 1 and numpy's bool do. Raises ModelError for any other.

    Python takes [False] for true, and the None of a forgotten `return` for false.
    """
    if not (is_hashable(answer) and answer in (True, False)):
        raise ModelError(f"{source} returned {answer!r}: expected True or False; use all(), any() or bool()")
    return bool(answer)


def always(
    name: str,
    predicate: Predicate,
    over: Scope = "process",
    *,
    source: str = "",
    view: View | None = None,
    ghost_view: View | None = None,
    explain: Explanation | None = None,
) -> Property:
    """Return an invariant: the predicate is true in every reachable state.

    Args:
        name: The name in results; unique within a check.
        predicate: Returns True or False.
        over: Its arguments. "process": the state of each process. "pair": the states of each two processes, in both
            orders. "cluster": the tuple of all states by pid, and the ghost.
        source: Where the property comes from, such as a section of a paper.
        view: Reduces a process state to the part that the predicate gets. Fewer distinct views make a faster check.
        ghost_view: The same for the ghost.
        explain: Takes the arguments of the predicate, and returns in words why they violate the property.

    Returns:
        The property, for `check` or `simulate`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> exclusive = always("One Holder", lambda a, b: not (a == b == "holding"), over="pair")
        >>> exclusive.predicate("holding", "waiting")
        True
    """
    return Property(name, PropertyKind.ALWAYS, over, predicate, source, view, ghost_view, explain=explain)


def always_step(
    name: str,
    predicate: Callable[[Any, Any, Any], bool],
    *,
    source: str = "",
    symmetric: bool = False,
    explain: Explanation | None = None,
) -> Property:
    """Return the property that `predicate(before, input, step)` is true of every step of any process.

    If a process starts with messages or outputs, that is a step too: its input is START, `before` is its first state.

    Args:
        name: The name in results; unique within a check.
        predicate: Gets the state of a process, an input, and the Step that the process returns.
        source: Where the property comes from, such as a section of a paper.
        symmetric: Whether the predicate is independent of process names. That saves work with symmetry.
        explain: Takes the same arguments, and returns in words why they violate the property.

    Returns:
        The property, for `check` or `simulate`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> from raftproof import Step
        >>> monotonic = always_step("Never Decreases", lambda before, input, step: step.state >= before)
        >>> monotonic.predicate(2, "reset", Step(0))
        False
    """
    return Property(name, PropertyKind.ALWAYS, "step", predicate, source, symmetric=symmetric, explain=explain)


def sometimes(
    name: str,
    predicate: Predicate,
    over: Scope = "process",
    *,
    source: str = "",
    view: View | None = None,
    ghost_view: View | None = None,
    symmetric: bool = False,
) -> Property:
    """Return a reachability property: the predicate is true somewhere. If it never is, the verdict is "vacuous".

    Use it to show that a model reaches the situations that its invariants are about.

    Args:
        name: The name in results; unique within a check.
        predicate: Returns True or False.
        over: Its arguments; see `always`. With "step", see `always_step`.
        source: Where the property comes from, such as a section of a paper.
        view: See `always`.
        ghost_view: See `always`.
        symmetric: See `always_step`.

    Returns:
        The property, for `check` or `simulate`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> sometimes("The lock is taken", lambda state: state == "holding").predicate("holding")
        True
    """
    return Property(name, PropertyKind.SOMETIMES, over, predicate, source, view, ghost_view, symmetric)


def recoverable(name: str, goal: Predicate, over: Scope = "process", *, source: str = "") -> Property:
    """Return the property that a goal state remains reachable from every reachable state (AG EF goal).

    If the network may lose messages, the goal must be reachable even if all messages in it are lost now. On UNORDERED
    and FIFO networks, losses are events, so AG EF already includes them. On DUPLICATING networks, messages are
    never removed. There, the goal must be reachable from every reachable vector of local states and ghost with
    an empty network. Messages that are sent later may arrive.

    Args:
        name: The name in results; unique within a check.
        goal: Returns True or False. Over "process" and "pair", it is enough that it is true of one.
        over: The arguments of the goal; see `always`.
        source: Where the property comes from, such as a section of a paper.

    Returns:
        The property, for `check`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> recoverable("Can Finish", lambda state: state == "done").goal_scope
        'some process'
    """
    return Property(name, PropertyKind.RECOVERABLE, over, goal, source)


def no_deadlock(name: str = "No Deadlock", unless: Predicate | None = None, over: Scope = "process") -> Property:
    """Return the property that in every reachable state, some event changes the state.

    A DUPLICATING network can still deliver each message once for each time it was sent: a state that needs a duplicate
    is a deadlock. `recoverable` finds the states that are stuck after a loss.

    Args:
        name: The name in results; unique within a check.
        unless: A state in which this is true of all processes (pairs, the cluster) is a proper end.
        over: The arguments of `unless`; see `always`.

    Returns:
        The property, for `check`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> no_deadlock(unless=lambda state: state == "done").name
        'No Deadlock'
    """
    return Property(name, PropertyKind.NO_DEADLOCK, over if unless else "cluster", unless or (lambda *_: False))


def eventually(name: str, goal: Predicate, over: Scope = "process", *, unfair: Predicate | None = None) -> Property:
    """Return the property that every fair behaviour reaches the goal (TLA+: <>goal).

    For `shared_variables`, the system has the fairness. Otherwise it is weak: a process that can always take an input
    eventually takes one, and a message that stays deliverable is eventually delivered.
    So a DUPLICATING network loses no message here; other lossy networks may
    lose all. A duplicate may come, but need not.

    On a DUPLICATING network, an input that only sends messages again eventually happens if it stays possible. A
    process cannot avoid its other inputs that way: declare those inputs unfair.

    Args:
        name: The name in results; unique within a check.
        goal: Returns True or False. Over "process" and "pair", it is enough that it is true of one.
        over: The arguments of the goal; see `always`. For a goal of all processes, use "cluster".
        unfair: An input or Deliver for which this is true need never happen. Use it for crashes.

    Returns:
        The property, for `check`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> eventually("Finishes", lambda state: state == "done", unfair=lambda input: input == "crash").goal_scope
        'some process'
    """
    return Property(name, PropertyKind.LIVENESS, over, goal, unfair=unfair)


def eventually_always(
    name: str, goal: Predicate, over: Scope = "process", *, unfair: Predicate | None = None
) -> Property:
    """Return the property that in every fair behaviour, the goal is true from some time on (TLA+: <>[]goal).

    For the weaker property that it is true again and again ([]<>goal), use `leads_to(name, lambda _: True, goal)`.

    Args:
        name: The name in results; unique within a check.
        goal: Returns True or False. Over "process" and "pair", it is enough that it is true of one in each state.
        over: The arguments of the goal; see `always`.
        unfair: See `eventually`, which has the same fairness.

    Returns:
        The property, for `check`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> from raftproof import check, shared_variables
        >>> blinking = shared_variables(0, {"blink": lambda light: 1 - light})
        >>> check(blinking, [eventually_always("Stays on", lambda light: light == 1)]).verdict
        'violated'
    """
    return Property(name, PropertyKind.LIVENESS, over, goal, unfair=unfair, stays=True)


def leads_to(
    name: str, trigger: Predicate, goal: Predicate, over: Scope = "process", *, unfair: Predicate | None = None
) -> Property:
    """Return the property that whenever the trigger is true, the goal is true then or later (TLA+: trigger ~> goal).

    Args:
        name: The name in results; unique within a check.
        trigger: Returns True or False. If it is never true, the verdict is "vacuous".
        goal: Returns True or False, for the same process or pair.
        over: The arguments of both; see `always`.
        unfair: See `eventually`, which has the same fairness.

    Returns:
        The property, for `check`.

    Raises:
        ValueError: The name is empty, or the arguments do not fit together.

    Examples:
        >>> leads_to("Served", lambda state: state == "waiting", lambda state: state == "done").reachability.name
        "The trigger of 'Served' occurs"
    """
    reachability = sometimes(f"The trigger of {name!r} occurs", trigger, over)
    return Property(name, PropertyKind.LIVENESS, over, goal, trigger=trigger, unfair=unfair, reachability=reachability)
