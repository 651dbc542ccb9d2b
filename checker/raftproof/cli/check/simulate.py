"""`raftproof simulate`: random walks of clusters that are too large to explore."""

import shlex
import sys
from contextlib import redirect_stdout
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import typer

from raftproof.checking.engine.simulation.walks import SimulationData, run_simulation
from raftproof.checking.raft.omissions import without_features
from raftproof.checking.raft.property_selection import select_properties
from raftproof.checking.raft.rules_loader import code_of, design_from_options, design_suffix
from raftproof.checking.raft.walk_runner import RaftWalks
from raftproof.checking.raft.walk_setup import SHARES, WalkRecorder, budgets
from raftproof.checking.report.commands.raft_check import ReportOptions, result_report
from raftproof.cli import options as o
from raftproof.cli.check.cluster_options import BoundOptions, bound_defaults
from raftproof.cli.check.model_report import model_report
from raftproof.cli.exit_codes import exit_code
from raftproof.cli.output import print_report
from raftproof.cli.progress import progress_on_stderr, rate
from raftproof.common.errors import UsageError
from raftproof.common.files import require_directory, require_writable, write_file
from raftproof.common.report.json_text import json_lines
from raftproof.common.resource_limits import SearchProgress
from raftproof.common.version import __version__
from raftproof.common.wording import counted, printable
from raftproof.common.worker_pool import require_valid_workers, tasks_on
from raftproof.model.model_loader import ModelFile, blaming, load_model

DEFAULT_TOTAL_STEPS = 50_000
"""The default number of steps, summed over all random walks. It applies unless --walks is given."""

FOR_MODELS = {"model", "settings", "only", "seed", "steps", "walks", "max_seconds", "verbose", "json", "save"}

WALKS = o.OptionGroup("Walks")


@dataclass(frozen=True)
class SimulateOptions(BoundOptions):
    """The options of `simulate`."""

    DEFAULTS = bound_defaults(servers=5, batch=2, **dict.fromkeys(SHARES))  # None: in proportion to --steps

    model: str | None = o.MODEL
    rules: str | None = o.RULES
    mutant: str | None = o.MUTANT
    only: list[str] | None = o.PROPERTY
    settings: list[str] | None = o.SET
    seed: int | None = WALKS.option("N", "Seed for the random choices. [default: random]")
    steps: int = WALKS.option("N", "Maximum number of steps in a walk.", default=1_000)
    walks: int | None = WALKS.option(
        "N", f"Number of random walks. [default: enough for {DEFAULT_TOTAL_STEPS:,} steps]"
    )
    max_seconds: float | None = o.MAX_SECONDS
    workers: int | None = o.WORKERS
    ray: str | None = o.RAY
    verbose: bool = o.VERBOSE
    json: str | None = o.JSON
    save: Path | None = o.SAVE
    trace: Path | None = o.OUTPUT.option(
        "FILE", "Write the first random walk to FILE, as a trace that `raftproof judge trace` can read."
    )


def simulate(options: SimulateOptions) -> int:
    """Check Raft's properties on random walks through the states of a large cluster.

    A walk is one random run of the cluster. It can involve many servers, terms and crashes, as well as partitions and
    lost, duplicated or reordered messages. A walk that violates a property is shrunk to a few steps, which you can
    rerun with `raftproof replay`. The same seed gives the same walks.

    Bounds such as --writes apply to each walk separately. By default, the more --steps a walk has, the more terms,
    writes, crashes and similar events it may contain. A violation that needs more than a bound that you set is only
    mentioned in the verdict.

    If you pass a MODEL file, the walks explore that model instead of Raft, on one core. Random walks do not check
    liveness or deadlock.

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
    seed = o.seed_or_random(options.seed)
    walks = max(1, DEFAULT_TOTAL_STEPS // max(options.steps, 1)) if options.walks is None else options.walks
    require_writable(options.json, options.trace)
    require_directory(options.save, "--save")
    if options.model is not None:
        options.refuse(["ray"], "a model file, whose walks run in this process")
        options.refuse_for_model({*FOR_MODELS, "workers"})
        require_valid_workers(options.workers)
        loaded = load_model(options.model, options.settings or ())
        walked = simulate_model(loaded, options, seed, walks)
        code = exit_code(walked.conclusion)
        print_report(model_report(loaded, walked, options.save, options.verbose), options.json)
        return code
    if options.settings:
        raise UsageError("--set needs a user-defined model: give the model's file")
    design = design_from_options(options.mutant, options.rules)
    bounds = without_features(options.parse_bounds(**budgets(options.steps)), design.omits)
    simulation = RaftWalks(bounds, design, options.only, options.steps, options.max_seconds, (*options.named_bounds,))
    simulation.validate(seed, walks)

    source = f"raftproof {__version__} simulate, seed {seed}{design_suffix(design)}"
    recorder = WalkRecorder(bounds, design, source) if options.trace else None
    with (
        progress_on_stderr("simulate", walk_progress) as progress,
        tasks_on(options.workers, options.ray, partial(code_of, design)) as tasks,
    ):
        result = simulation.run(seed, walks, tasks, progress, recorder)
    code = exit_code(result.conclusion)
    if recorder and options.trace:
        write_file(options.trace, json_lines(recorder.lines))
    print_report(result_report(result, bounds, ReportOptions(design, options.save, options.verbose)), options.json)
    return code


def simulate_model(model: ModelFile, options: SimulateOptions, seed: int, walks: int) -> SimulationData:
    properties = select_properties(model.properties, options.only)
    undecidable = [property.name for property in properties if property.kind.needs_all_states]
    # The engine refuses such a property if the user asks for it, or if nothing else would be left to check.
    if undecidable and not options.only and len(undecidable) < len(properties):
        check = shlex.join(["raftproof", "check", model.argument, *options.arguments_for("settings")])
        typer.echo(f"simulate: skipping {printable(', '.join(undecidable))}, which only `{check}` can decide", err=True)
        properties = [property for property in properties if property.name not in undecidable]
    with blaming(model), redirect_stdout(sys.stderr), progress_on_stderr("simulate", walk_progress) as progress:
        limits: dict[str, Any] = {"steps": options.steps, "walks": walks, "max_seconds": options.max_seconds}
        return run_simulation(model.system, properties, seed=seed, progress=progress, **limits)


def walk_progress(progress: SearchProgress) -> str:
    return (
        f"{progress.states:,} steps so far ({rate(progress.states, progress.seconds)}), "
        f"{counted(progress.frontier, 'walk')} to come, {progress.seconds:.0f} s"
    )
