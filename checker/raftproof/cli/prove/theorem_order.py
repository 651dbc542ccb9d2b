"""Guess which theorems a user's changed rules will break, so that `prove` can try those first.

The rules take a few sampled runs, and each step is compared with that of our Raft. No verdict depends on the guess.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from raftimpl.description import Description
from raftproof.checking.raft.coverage.core_branches import without_choices
from raftproof.checking.raft.omissions import fitted
from raftproof.checking.raft.own_values import without_custom_fields
from raftproof.checking.raft.process import Crash, RaftProcess
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, refinement_of
from raftproof.checking.raft.random_runs import plan_walks, walks
from raftproof.checking.raft.rule_effects import differ
from raftproof.checking.raft.suite.sampling import ROUNDS, draw_bounds
from raftproof.checking.raft.walker import WalkPlan
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import interrupt_after, without_garbage_collection
from raftproof.common.tasks import Tasks
from raftproof.model import Deliver, always_step
from raftproof.proving.code import theorems as code
from raftproof.proving.liveness import theorems as liveness
from raftproof.proving.liveness.views import Restart

SEEDS = range(50)

MAX_COMPARISON_S = 20
"""The CPU time after which the runs are abandoned, on the assumption that a rule never returns."""


@dataclass
class Clues:
    """The classes of the inputs and messages whose steps were suspicious, the strongest kind of clue first."""

    forbidden: set[type] = field(default_factory=set)
    """The step deviates or raises an exception."""
    differing: set[type] = field(default_factory=set)
    reaching: set[type] = field(default_factory=set)
    """The step calls a changed rule."""


def find_suspects(design: Description, tasks: Tasks) -> list[str]:
    """Return the theorems about code and liveness that changed rules are most likely to break, likeliest first."""
    ((_, clues),) = tasks.completed(collect_clues, [design], 1)
    ranked = (clues.forbidden, clues.differing, clues.reaching) if clues else ()
    names = (name for inputs in ranked for name in theorems_about(inputs))
    return list(dict.fromkeys((*code.about_own_messages(design), *names)))


def theorems_about(inputs: Collection[type]) -> list[str]:
    names = ["Start", liveness.about_input(Restart).name] if Crash in inputs else []
    for input in code.in_order_of_cost(code.INPUTS):
        if input in inputs:
            names += [code.about_input(input).name, liveness.about_input(input).name]
    return names


def collect_clues(design: Description) -> Clues:
    """Take the runs up to the first forbidden step.

    Call this function in a worker, because it sets an alarm, and the rules may change global variables.
    """
    clues = Clues()
    with (
        suppress(KeyboardInterrupt, Exception, SystemExit),  # the proof reports what is wrong with the rules
        interrupt_after(MAX_COMPARISON_S, counts_cpu_time=True),
        without_garbage_collection(),
    ):
        runs = walks((comparing_plan(seed, design, clues) for seed in SEEDS), SEEDS)
        if violating := next((walker for walker in runs if walker.violated), None):
            clues.forbidden.add(class_of(violating.events[-1].input))
    return clues


def comparing_plan(seed: int, design: Description, clues: Clues) -> WalkPlan:
    """Return the plan of a run that ends at a deviation, and adds the weaker clues to `clues`."""
    bounds = fitted(draw_bounds(Rng(seed)), design)
    rules, calls = bounds.raft(design), list[str]()

    def call(name: str, rule: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        calls.append(name)
        return rule(*arguments, **keywords)

    vars(rules).update({name: partial(call, name, getattr(rules, name)) for name in design.changed_rules})
    changed, standard = RaftProcess(rules, bounds), RaftProcess(bounds.raft(), bounds)
    refinement = refinement_of(bounds, design)

    def is_allowed(before: Any, input: Any, step: Any) -> bool:
        if class_of(input) not in clues.reaching:
            calls.clear()
            changed.step(before, input)
            if calls:
                clues.reaching.add(class_of(input))
        with suppress(Exception):  # our Raft knows neither a design's own messages nor its timers
            if not differ(without_choices(step), without_choices(standard.step(before, input))):
                return True
        clues.differing.add(class_of(input))
        return refinement.holds(before, input, step)

    return plan_walks(bounds, design, [always_step(REFINEMENT_NAME, is_allowed)], ROUNDS)


def class_of(input: object) -> type:
    return type(without_custom_fields(input.message) if isinstance(input, Deliver) else input)
