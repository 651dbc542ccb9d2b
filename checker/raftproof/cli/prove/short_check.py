"""A short check after a failed proof, which tells a bug in a design from a fact that the prover has missed."""

from contextlib import suppress
from functools import partial

from raftimpl.description import Description
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.omissions import fitted
from raftproof.checking.raft.properties import safety
from raftproof.checking.raft.random_runs import finding_of, plan_walks, walks
from raftproof.checking.raft.rules_loader import command_for
from raftproof.checking.raft.stages.deviations import enlarged
from raftproof.checking.raft.suite.sampling import ROUNDS, draw_bounds
from raftproof.checking.report.counterexample_file import narrated
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.cli.prove.theorem_order import MAX_COMPARISON_S
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import interrupt_after
from raftproof.common.tasks import Tasks
from raftproof.model import Property
from raftproof.proving.stages import FailingRun
from raftspec.proof import RAFT

SEEDS = range(300)

PROVED_PROPERTIES = {proposition.name for proposition in (*RAFT.safety, *RAFT.steps)}
"""The properties that a proof would have established, so that a violation refutes it."""


def failing_run(design: Description, tasks: Tasks) -> FailingRun | None:
    """Return a random run of a whole cluster that violates a safety property, or None if the runs find none."""
    ((_, found),) = tasks.completed(search, [design], 1)
    return found


def search(design: Description) -> FailingRun | None:
    """Call this function in a worker, because it sets an alarm, and the rules may change global variables."""
    properties = partial(proved_properties, design)
    _, eventful = enlarged(Bounds(), ())  # three servers find most bugs soonest, but some need other features
    drawn = (fitted(draw_bounds(Rng(seed)) if seed % 2 else eventful, design) for seed in SEEDS)
    plans = (plan_walks(bounds, design, properties(bounds), ROUNDS) for bounds in drawn)
    with (
        suppress(KeyboardInterrupt, Exception, SystemExit),  # then the report shows only the step of the proof
        interrupt_after(3 * MAX_COMPARISON_S, counts_cpu_time=True),
    ):
        if violating := next((walker for walker in walks(plans, SEEDS) if walker.violated), None):
            found, bounds = finding_of(violating, design, properties, mild=Bounds())
            steps = counterexample_text(found, narrated(found, bounds, design))
            return FailingRun(found.violated, steps, command_for(design, "check", *bounds.as_arguments()))
    return None


def proved_properties(design: Description, bounds: Bounds) -> list[Property]:
    return [checked for checked in safety(bounds, design) if checked.name in PROVED_PROPERTIES]
