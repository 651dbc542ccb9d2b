"""Random executions of the specification, uniform or guided.

Guided executions handle most messages and keep clusters working, to reach interesting states: actions are weighted, and
useful arguments are preferred. They are still valid executions, because guidance only excludes steps.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random

from raftproof.proving.safety.executions import ActionStep, SpecExecution
from raftspec.logic import Action, Expression, Specification, SpecificationError, all_of, for_all
from raftspec.logic.evaluator import FormulaEvaluator, State
from raftspec.raft import commit, commit_index, current_term, last, last_index, match_index, n, p, prev, t
from tests.checker.proving.safety.controls.changing import with_guards
from tests.checker.proving.safety.controls.enabled import Enabled

WEIGHTS: Mapping[str, float] = {
    "Timeout": 0.1,
    "RequestVote": 8,
    "UpdateTerm": 8,
    "HandleRequestVote": 8,
    "HandleVote": 8,
    "BecomeLeader": 20,
    "ClientRequest": 4,
    "AppendEntries": 2,
    "StepDown": 4,
    "HandleAppendEntries": 8,
    "HandleAcknowledgement": 8,
    "AdvanceCommitIndex": 20,
    "Apply": 8,
    "ChangeConfiguration": 8,
    "RequestPreVote": 0.05,
    "HandleRequestPreVote": 0.05,
    "AcknowledgeCommitted": 0.05,
    "TellCommitted": 0.2,
    "StepAside": 0.05,
    "Restart": 0.05,
    "LoseEntries": 0.05,
}
"""Action weights in guided executions: failures are rare, and most messages arrive."""

SENSIBLE: Mapping[str, Expression] = {
    "UpdateTerm": ~for_all([p], ~(current_term[p] == t)),
    "AppendEntries": all_of(
        last == last_index[n], prev < last, commit == commit_index[n], ~for_all([p], ~(match_index[n, p] == prev))
    ),
}
"""Extra guards of guided executions: terms in use, and entries that a follower may lack."""


def sensible(specification: Specification) -> Specification:
    """Return the specification with the extra guards of guided executions."""
    for name, guard in SENSIBLE.items():
        action = specification.action(name)
        specification = specification.with_action(with_guards(action, {"it is sensible": guard}))
    return specification


@dataclass(frozen=True, eq=False)
class Walker:
    """Creates random executions. `guided` is the fraction of guided steps, from 0 to 1.

    Steps that change nothing or leave the universe are skipped.
    """

    evaluator: FormulaEvaluator
    guided: float = 0.0
    _any: Enabled = field(init=False)
    _sensible: Enabled = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_any", Enabled(self.evaluator))
        guide = FormulaEvaluator(sensible(self.evaluator.specification), self.evaluator.universe)
        object.__setattr__(self, "_sensible", Enabled(guide))

    def walk(self, random: Random, length: int, initial: State | None = None) -> Iterator[SpecExecution]:
        """Yield one run after each of its steps: at most `length`, fewer if no step is enabled."""
        run = SpecExecution(self.evaluator, initial or self.evaluator.initial())
        for _ in range(length):
            is_guided = random.random() < self.guided
            if not ((is_guided and self.advance(run, random, self._sensible)) or self.advance(run, random, self._any)):
                return
            yield run

    def advance(self, run: SpecExecution, random: Random, enabled: Enabled) -> bool:
        """Take a random step; return whether there was one."""
        actions = enabled.evaluator.specification.actions
        weights = [WEIGHTS.get(a.name, 1.0) if enabled is self._sensible else 1.0 for a in actions]
        for action in shuffled(actions, weights, random):
            steps = list(enabled.steps(action, run.state))
            random.shuffle(steps)
            if any(is_taken(run, step) for step in steps):
                return True
        return False


def is_taken(run: SpecExecution, step: ActionStep) -> bool:
    """Take a step unless it changes nothing or leaves the universe; return whether it was taken."""
    before = run.before
    state = run.state
    try:
        run.take(step)
    except SpecificationError:
        return False
    if run.state == state:
        run.before = before
        run.state = state
        run.steps.pop()
        return False
    return True


def shuffled(items: Sequence[Action], weights: Sequence[float], random: Random) -> list[Action]:
    """Return the items in a weighted random order: heavy ones tend to come first."""
    keys = {index: random.random() ** (1 / weight) for index, weight in enumerate(weights)}
    return [items[index] for index in sorted(keys, key=lambda index: -keys[index])]
