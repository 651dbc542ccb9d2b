"""The reports of the Python API: a result as text, or as a failed assertion."""

from raftproof.engine import Counterexample, Result, Simulation, VerificationError
from raftproof.errors import UsageError
from raftproof.report.labels import ActionLabels, Labels
from raftproof.report.narration.narrator import Narrator
from raftproof.report.narration.records import Narration
from raftproof.report.steps_text import counterexample_text
from raftproof.report.text import result_text, verdict_text
from raftproof.wrapping import SCREEN_LINES

RAFT_STATE_MODULE = "raftproof.raft.process"
"""The module of the Raft model's states. Comparing its name saves user-defined models from importing it."""


def describe(result: Result | Simulation, labels: Labels | None = None, *, ghost: bool = False) -> str:
    """Return a result and its counterexample as text, wrapped to the width of the terminal.

    For the built-in Raft model, the text explains the counterexample as `raftproof check` does, and points out the step
    that caused the violation.

    Args:
        result: The result of `check` or `simulate`.
        labels: How to display the processes, states and messages of a user-defined model. By default, they are shown
            in a compact, readable notation.
        ghost: Whether to also show changes to history variables, such as a count of crashes (see `ActionConstraint`).

    Returns:
        The verdict, the statistics, the properties, and the steps of the counterexample if there is one. A report that
        is longer than a screen repeats the verdict at its end.

    Examples:
        >>> from raftproof import Process, Step, System, always, check
        >>> class Switch(Process):
        ...     def initial(self, pid):
        ...         return "off"
        ...
        ...     def inputs(self, state):
        ...         return ["is pressed"]
        ...
        ...     def step(self, state, input):
        ...         return Step("on")
        >>> result = check(System([Switch()]), [always("Dark", lambda state: state == "off")], mode="reference")
        >>> print(describe(result))  # doctest: +ELLIPSIS
        VIOLATED: Dark, after 1 step.
        ...
        Dark is violated after 1 step:
          1. p0 is pressed | state: 'off' → 'on'
    """
    text = result_text(result, ", ".join(f"{name}={value}" for name, value in result.bounds.items()))
    if found := result.counterexample:
        text += f"\n\n{counterexample_text(found, narration_of(result, found, labels, ghost))}"
    if len(text.splitlines()) >= SCREEN_LINES:
        text += f"\n\n{verdict_text(result)}"
    return text


def assert_holds(result: Result, labels: Labels | None = None) -> None:
    """Fail a test unless the verdict is "holds". A vacuous or inconclusive check fails too.

    Args:
        result: The result of `check`.
        labels: How to display processes, states and messages in the failure report; see `describe`.

    Raises:
        VerificationError: The verdict is not "holds". This is an `AssertionError` whose message is the output of
            `describe`.

    Examples:
        >>> from raftproof import always, check
        >>> from raftproof.raft import Bounds, raft_system
        >>> system = raft_system(Bounds(servers=1, terms=1, writes=0, crashes=0))
        >>> one_term = always("One term", lambda node: node.server.current_term <= 1)
        >>> assert_holds(check(system, [one_term], mode="reference"))
    """
    if result.verdict != "holds":
        raise VerificationError(describe(result, labels))


def narration_of(
    result: Result | Simulation, found: Counterexample, labels: Labels | None = None, ghost: bool = False
) -> Narration:
    """Narrate the counterexample of a result, of an own model or of the Raft model."""
    source = next((each.source for each in result.properties if each.name == found.violated), "")
    start = found.states[0]
    if not all(type(state).__module__ == RAFT_STATE_MODULE for state in start.processes):
        if labels is None and isinstance(result, Result) and result.mode == "variables":
            labels = ActionLabels()
        return Narrator(labels=labels, ghost=ghost).counterexample(found, source)

    from raftproof.raft import Bounds
    from raftproof.raft.system import HistoryVariables
    from raftproof.report.narration.raft import LABELS, RaftNarrator, narrator_without_bounds

    if not isinstance(start.ghost, HistoryVariables):  # Raft's servers in a constraint of one's own
        return Narrator(labels=labels or LABELS, ghost=ghost).counterexample(found, source)
    try:
        narrator = RaftNarrator(Bounds.from_dict(dict(result.bounds)), ghost=ghost)
    except UsageError:  # `check` was not given the bounds
        narrator = narrator_without_bounds(len(start.processes), ghost)
    return narrator.counterexample(found, source)
