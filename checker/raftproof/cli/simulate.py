"""`raftproof simulate`: random walks of clusters that are too large to explore."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Annotated, Any

from raftproof.budget import Budget, Limits, Progress
from raftproof.cli import options as o
from raftproof.cli.bounds import with_bounds
from raftproof.cli.check import chosen
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import json_lines, progress_on_stderr, require_folder, require_writable, write_file
from raftproof.cli.results import report
from raftproof.engine import Simulation
from raftproof.engine import simulate as walk
from raftproof.engine.simulation.walks import joined, refuse_unless_valid, seed_of_walk
from raftproof.errors import UsageError
from raftproof.raft.bounds import Bounds
from raftproof.raft.properties import raft_properties
from raftproof.raft.rules import code_of, variant_name, variant_named, variant_text
from raftproof.raft.simulation import RATES, SHARES, Recorder, budgets, figures
from raftproof.raft.system import raft_system
from raftproof.tasks import tasks_on
from raftproof.version import __version__

DEFAULT_TOTAL_STEPS = 50_000
"""Steps of all walks together, unless --walks is given."""


@with_bounds({"servers": 5, "batch": 2, **dict.fromkeys(SHARES)})
def simulate(
    mutant: o.MutantOption = None,
    rules: o.RulesOption = None,
    only: o.OnlyOption = None,
    seed: o.SeedOption = None,
    steps: Annotated[int, o.option("Maximum number of steps in a walk.")] = 1_000,
    walks: Annotated[int | None, o.option("Number of walks; by default, enough for 50,000 steps.")] = None,
    max_seconds: o.MaxSecondsOption = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
    save: o.SaveOption = None,
    trace: Annotated[
        Path | None, o.option("Write the first walk as a trace (docs/reference/traces.md).", "FILE")
    ] = None,
    **limits: Any,
) -> int:
    """Check Raft's properties in random walks of a large cluster.

    Walks have many servers, terms and crashes, with partitions and with lost, repeated and reordered messages. The
    bounds limit one walk; by default they are in proportion to --steps. A violation is shrunk to a few steps, which
    raftproof replay executes. A simulation without a violation proves nothing. The same seed gives the same walks.

    Exit codes: 0 not violated, 1 violated, 2 invalid arguments, 3 interrupted, or no time for a single step.

    \b
    Examples:
      raftproof simulate --servers 7 --seed 1 --steps 20000
      raftproof simulate --torn-steps --forwarding --max-seconds 60
      raftproof simulate --servers 3 --changes 10 --spares 3 --learners --pre-vote
      raftproof simulate --mutant truncate-always --seed 1 --save found
    """
    mutant = variant_name(mutant, rules)
    variant = variant_named(mutant)
    given = {name: limit for name, limit in limits.items() if limit is not None}
    bounds = Bounds(**{**budgets(steps), **given})
    properties = chosen(raft_properties(bounds), only)
    require_writable(json, trace)
    require_folder(save, "--save")
    seed = o.seed_of(seed)
    source = f"raftproof {__version__} simulate, seed {seed}" + variant_text(mutant)
    recorder = Recorder(bounds, variant, source) if trace else None
    walks = max(1, DEFAULT_TOTAL_STEPS // max(steps, 1)) if walks is None else walks
    refuse_unless_valid(properties, seed, steps, walks)
    if ray and trace:
        raise UsageError("--trace cannot be combined with --ray")
    run = partial(simulate_raft, bounds, mutant, only, steps=steps, max_seconds=max_seconds)
    with progress_on_stderr("simulate", progress_line) as progress, tasks_on(ray, partial(code_of, rules)) as tasks:
        if ray:
            results = tasks.map(partial(run, walks=1), (seed_of_walk(seed, number) for number in range(walks)))
            result = collected(results, walks, Budget(Limits(max_seconds=max_seconds), progress))
        else:
            result = run(seed, walks=walks, progress=progress, record=recorder)
    if recorder and trace:
        write_file(trace, json_lines(recorder.lines))
    report(result, bounds, mutant, json, save)
    return EXIT_CODES[result.verdict]


def simulate_raft(bounds: Bounds, variant: str | None, only: list[str] | None, seed: int, **options: Any) -> Simulation:
    system, properties = raft_system(bounds, variant_named(variant)), chosen(raft_properties(bounds), only)
    return walk(system, properties, seed=seed, rates=RATES, measure=figures, bounds=bounds.to_dict(), **options)


def collected(results: Iterator[Simulation], walks: int, watch: Budget) -> Simulation:
    """Join single walks in their order, up to the first violation."""
    for result in accumulate(results, joined):
        limit = watch.limit_reached(result.steps, result.changes, 0, walks - result.walks)
        if limit or result.verdict != "not violated":
            break
    return replace(result, limit=result.limit or limit, seconds=watch.seconds)


def progress_line(progress: Progress) -> str:
    rate = progress.states / progress.seconds if progress.seconds else 0.0
    return (
        f"{progress.states:,} steps so far ({rate:,.0f}/s), step {progress.depth:,} of this walk, "
        f"{progress.frontier:,} walks to come, {progress.seconds:.0f} s"
    )
