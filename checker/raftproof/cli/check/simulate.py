"""`raftproof simulate`: random walks of clusters that are too large to explore."""

import sys
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from raftproof.checking import engine
from raftproof.checking.raft.property_selection import select_properties
from raftproof.checking.raft.rules import code_of, variant_name, variant_named, variant_text
from raftproof.checking.raft.simulation import SHARES, WalkRecorder, budgets
from raftproof.checking.raft.walks import RaftWalks
from raftproof.checking.report.commands.raft_check import ReportOptions, result_report
from raftproof.cli import options as o
from raftproof.cli.check.bounds import parse_bounds, refuse_for_model, with_bounds
from raftproof.cli.check.model_report import model_report
from raftproof.cli.exits import exit_code
from raftproof.cli.output import print_report
from raftproof.cli.progress import progress_on_stderr, rate
from raftproof.common.budget import SearchProgress
from raftproof.common.errors import UsageError
from raftproof.common.files import require_directory, require_writable, write_file
from raftproof.common.report.json_text import json_lines
from raftproof.common.tasks import tasks_on
from raftproof.common.version import __version__
from raftproof.common.wording import counted
from raftproof.model.files import ModelFile, blaming, load_model

DEFAULT_TOTAL_STEPS = 50_000
"""Steps of all walks together, unless --walks is given."""

FOR_MODELS = {"model", "settings", "only", "seed", "steps", "walks", "max_seconds", "verbose", "json", "save"}

WALKS = o.OptionGroup("Walks")

WALK_COUNT = WALKS.option("N", f"Number of random walks. [default: enough for {DEFAULT_TOTAL_STEPS:,} steps]")
TRACE = o.OUTPUT.option(
    "FILE", "Write the first random walk to FILE, as a trace that `raftproof judge trace` can read."
)


@with_bounds({"servers": 5, "batch": 2, **dict.fromkeys(SHARES)})
def simulate(
    context: typer.Context,
    model: o.ModelArgument = None,
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    only: o.PropertyOption = None,
    settings: o.SetOption = None,
    seed: Annotated[int | None, WALKS.option("N", o.SEED_HELP)] = None,
    steps: Annotated[int, WALKS.option("N", "Maximum number of steps in a walk.")] = 1_000,
    walks: Annotated[int | None, WALK_COUNT] = None,
    max_seconds: o.MaxSecondsOption = None,
    workers: o.WorkersOption = None,
    ray: o.RayOption = None,
    verbose: o.VerboseOption = False,
    json: o.JsonOption = None,
    save: o.SaveOption = None,
    trace: Annotated[Path | None, TRACE] = None,
    **bound_options: Any,
) -> int:
    """Check Raft's properties on random walks through the states of a large cluster.

    A walk is one random run of the cluster. It can involve many servers, terms and crashes, as well as partitions and
    lost, duplicated or reordered messages. A walk that violates a property is shrunk to a few steps, which you can
    rerun with `raftproof replay`. The same seed gives the same walks.

    Bounds such as --writes apply to each walk separately. By default, the more --steps a walk has, the more terms,
    writes, crashes and similar events it may contain.

    If you pass a MODEL file, the walks explore that model instead of Raft. Random walks do not check liveness or
    deadlock.

    Exit codes:
      0  no violation was found, which proves nothing
      1  violated: the report shows a counterexample
      2  invalid options
      3  inconclusive: you pressed Ctrl-C, or the time ran out before the first step
      5  deviates: the specification forbids a step, but no violation was found

    Examples:
      raftproof simulate --servers 7 --seed 1 --steps 20000
      raftproof simulate --crash-points --forwarding --max-seconds 60
      raftproof simulate --mutant truncate-always --seed 1 --save found
      raftproof simulate --servers 3 --changes 10 --spares 3 --learners --pre-vote
      raftproof simulate my_model.py:WRONG
    """
    seed = o.seed_or_random(seed)
    if walks is None:
        walks = max(1, DEFAULT_TOTAL_STEPS // max(steps, 1))
    require_writable(json, trace)
    require_directory(save, "--save")
    if model is not None:
        refuse_for_model(context, FOR_MODELS)
        loaded = load_model(model, settings or ())
        walked = simulate_model(loaded, only, seed=seed, steps=steps, walks=walks, max_seconds=max_seconds)
        code = exit_code(walked.conclusion)
        print_report(model_report(loaded, walked, save, verbose), json)
        return code
    if settings:
        raise UsageError("--set needs a user-defined model: give the model's file")
    variant = variant_name(mutant, rules)
    variant_class = variant_named(variant)
    given = {name: value for name, value in bound_options.items() if value is not None}
    bounds = parse_bounds({**budgets(steps), **given})
    simulation = RaftWalks(bounds, variant, only, steps, max_seconds)
    simulation.validate(seed, walks)

    source = f"raftproof {__version__} simulate, seed {seed}{variant_text(variant)}"
    recorder = WalkRecorder(bounds, variant_class, source) if trace else None
    with (
        progress_on_stderr("simulate", walk_progress) as progress,
        tasks_on(workers, ray, partial(code_of, rules)) as tasks,
    ):
        result = simulation.run(seed, walks, tasks, progress, recorder)
    code = exit_code(result.conclusion)
    if recorder and trace:
        write_file(trace, json_lines(recorder.lines))
    print_report(result_report(result, bounds, ReportOptions(variant, save, verbose)), json)
    return code


def simulate_model(model: ModelFile, only: list[str] | None, **walks: Any) -> engine.Simulation:
    """Take random walks through a user-defined model."""
    properties = select_properties(model.properties, only)
    undecidable = [each.name for each in properties if each.kind.needs_all_states]
    # The engine refuses such a property if the user asks for it, or if nothing else would be left to check.
    if undecidable and not only and len(undecidable) < len(properties):
        typer.echo(f"simulate: skipping {', '.join(undecidable)}, which only `raftproof check` can decide", err=True)
        properties = [each for each in properties if each.name not in undecidable]
    with blaming(model), redirect_stdout(sys.stderr), progress_on_stderr("simulate", walk_progress) as progress:
        return engine.simulate(model.system, properties, progress=progress, **walks)


def walk_progress(progress: SearchProgress) -> str:
    return (
        f"{progress.states:,} steps so far ({rate(progress.states, progress.seconds)}), "
        f"{counted(progress.frontier, 'walk')} to come, {progress.seconds:.0f} s"
    )
