"""`raftproof check`: explore every behaviour of small clusters."""

import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import redirect_stdout
from dataclasses import asdict, replace
from functools import partial
from math import factorial
from pathlib import Path

import typer

from raftimpl.description import Description
from raftproof.checking.engine import ResultData, TooManyStatesError
from raftproof.checking.engine.modes import require_mergeable_states
from raftproof.checking.engine.runner import run_check
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.coverage.result import with_coverage
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.properties import on_request, raft_properties
from raftproof.checking.raft.properties.waivers import require_not_waived
from raftproof.checking.raft.property_selection import select_properties
from raftproof.checking.raft.stages.default_bounds import choose_quick_bounds, next_larger_bounds
from raftproof.checking.raft.stages.pipeline import LevelResult, Resources, plan_levels, run_levels
from raftproof.checking.raft.stages.raft_check import RaftCheck, new_check
from raftproof.checking.raft.suite import Exploration
from raftproof.checking.raft.suite.results import SuiteResults, collect_results
from raftproof.checking.raft.suite.runner import run_suite
from raftproof.checking.raft.suite.selection import select_explorations, suite_property_names
from raftproof.checking.raft.system import raft_system
from raftproof.checking.report import dot, graphml
from raftproof.checking.report.commands.levels import levels_title
from raftproof.checking.report.commands.raft_check import ReportOptions, result_report
from raftproof.checking.report.commands.suite import (
    exploration_documents,
    first_narrowed,
    suite_as_commands,
    suite_rows,
)
from raftproof.checking.report.labels import Labels, labels_for
from raftproof.cli import options as o
from raftproof.cli.check.cluster_options import restrict_bounds
from raftproof.cli.check.levels_report import (
    CheckWithProgress,
    LevelPrinter,
    levels_report,
    simulate_command,
    undecided_bounds_advice,
)
from raftproof.cli.check.model_report import arcs_in, model_report
from raftproof.cli.check.options import CheckOptions
from raftproof.cli.check.suite_progress import SuitePrinter
from raftproof.cli.check.survey import all_differences
from raftproof.cli.exit_codes import SUCCESS, exit_code
from raftproof.cli.output import STDOUT, print_report, print_text, write_json
from raftproof.cli.progress import progress_on_stderr, pulsing
from raftproof.common.capacity import default_memory
from raftproof.common.errors import UsageError
from raftproof.common.files import require_directory, require_writable, write_file
from raftproof.common.resource_limits import SearchLimits
from raftproof.common.tasks import Tasks
from raftproof.common.wording import counted
from raftproof.common.worker_pool import tasks_on
from raftproof.model import Property, System
from raftproof.model.model_loader import blaming, load_model

MAX_CASES = 1_000

GRAPH_WRITERS = {".graphml": graphml, ".dot": dot, ".gv": dot}

MAX_PERMUTATIONS = 1 << 16
"""The most permutations of a Raft cluster. A leader's state can have as many images, which are all audited."""

FOR_MODELS = {"model", "settings", "properties", "mode_name", "symmetry", "workers", "json", "save", "verbose"}
FOR_MODELS |= asdict(SearchLimits()).keys()


def check(options: CheckOptions) -> int:
    """Check Raft's properties in every behaviour of small clusters.

    By default, the command explores a built-in suite of cluster configurations, which takes about ten minutes of CPU.
    The suite executes every rule of the implementation, combines every pair of features (such as PreVote and crashes),
    and sends every kind of input to servers in every role. With --rules or --mutant, it ends with sampled runs: random
    runs whose bounds are random too.

    If you set a bound, such as --servers, the command explores a single cluster instead of the suite. It tries every
    order of timeouts, client requests, crashes, and message deliveries, losses and duplications. To check liveness as
    well, name the property with --property.

    If you leave --terms, --writes or --crashes unset, the command chooses values with which it ends in about a minute,
    up to their defaults. It never chooses fewer than two terms, because most bugs need a change of leader. With
    --changes, it may also add a new server. With --rules or --mutant, it always goes up to the defaults. The check
    starts with smaller bounds, and grows in levels. --max-seconds and --max-states limit the total over all levels. If
    the check stops early, the report names the largest bounds that were fully checked.

    --crashes, --heartbeats, --compactions, --transfers and --quorum-timeouts take a number or `any`. The command
    refuses `any` with options that need a search that counts events, such as --reads, --candidates, --cut or --mode. A
    number asks only for that many events, but the quickest search may cover more. The report then says so.

    If a server takes a step that the specification forbids, the search continues, to find out whether that step can
    lead to a property violation.

    The verdict is always about the bounds that you set. If a violation needs more, the command searches again within
    them, and mentions the longer run in its verdict. A counterexample may exceed the bounds that you leave unset.

    To check your own protocol, pass a Python file that defines SYSTEM and PROPERTIES; see `raftproof docs
    guides/protocols`.

    To test another Raft library, use `raftproof judge adapter`.

    Exit codes:
      0  holds
      1  violated: the report shows a counterexample
      2  invalid options
      3  inconclusive: a limit was reached, only smaller bounds could be decided, or you pressed Ctrl-C
      4  vacuous: an expected situation never occurred, a changed rule never ran, or no change had an effect
      5  deviates: the specification forbids a step, but no violation was found

    Examples:
      raftproof check --servers 3 --writes 1
      raftproof check --mutant half-rounded-down --servers 3 --save found
      raftproof check
      raftproof check --rules my_rules:MyRaft
      raftproof check my_model.py --set N=4
      raftproof check --mutant vote-for-whoever-asks-first --property leader-completeness
      raftproof check --servers 5 --writes 2 --max-seconds 60
      raftproof check --writes 1 --crashes any
      raftproof check --servers 2 --network fifo
      raftproof check --writes 0 --crashes 0 --changes 1 --spares 1
      raftproof check --servers 2 --terms 1 --graph states.dot
      raftproof check --terms 3 --writes 2 --max-memory 10G --checkpoint cases
    """
    bounds = options.parse_bounds()
    bounds = restrict_bounds(bounds, options.candidates, options.cut)
    options.validate()
    if options.model is not None:
        return check_model(options.model, options)
    refuse_given({"--set": options.settings}, "needs a user-defined model: give the model's file")
    if options.mode == "variables":
        raise UsageError("--mode variables needs a model with shared variables: give its file, or omit the mode")
    if options.named_bounds and not options.list_only:
        reason = "cannot be combined with bounds: an exploration has its own"
        refuse_given({"--exploration": options.exploration}, reason)
        return check_bounds(bounds, options.named_bounds, options)
    reason = "applies to a single exploration, not to the suite: give a bound, such as --servers 3"
    refuse_given({"--graph": options.graph, "--cases": options.cases, "--checkpoint": options.checkpoint}, reason)
    return check_suite(options)


def check_model(argument: str, options: CheckOptions) -> int:
    """Explore a user-defined model, and print the result; return the exit code."""
    options.refuse_for_model({*FOR_MODELS, "graph", "graph_max_states"})
    model = load_model(argument, options.settings or ())
    properties = select_properties(model.properties, options.only)
    graph_line = None
    if options.graph:
        require_graph_file(options.graph, options.graph_max_states)
        with blaming(model), redirect_stdout(sys.stderr):
            graph_line = save_graph(options.graph, model.system, properties, options, labels_for(model.system))
    limits = replace(options.limits, max_memory=options.limits.max_memory or default_memory())
    with blaming(model), redirect_stdout(sys.stderr), progress_on_stderr("check") as progress:
        result = run_check(
            model.system,
            properties,
            mode=options.mode,
            symmetry=options.symmetry,
            workers=options.workers,
            progress=progress,
            measure_coverage=partial(arcs_in, model),
            **asdict(limits),
        )
    code = exit_code(result.conclusion)
    report = model_report(model, result, options.save, options.verbose)
    if graph_line:
        report.add_section(graph_line)
    print_report(report, options.json)
    return code


def refuse_given(options: Mapping[str, object], reason: str) -> None:
    for option, value in options.items():
        if value is not None:
            raise UsageError(f"{option} {reason}")


def check_suite(options: CheckOptions) -> int:
    """Run the built-in suite, printing each exploration as it ends, and then the verdict. Return the exit code."""
    require_not_waived(options.only, options.design)
    only = suite_property_names(options.only)
    suite = select_explorations(only, options.exploration or (), options.design)
    if options.list_only:
        arguments = options.arguments_for("mutant", "rules", "mode_name", "symmetry")
        typer.echo(suite_as_commands(suite, only, options.mode, arguments))
        return SUCCESS

    def run(tasks: Tasks) -> Iterator[tuple[Exploration, ResultData | None]]:
        return run_suite(suite, tasks, options.design, only, options.mode, options.symmetry, options.limits)

    results = watch_suite(suite, run, options)
    result = with_coverage(results.overall, None, options.design)
    code = exit_code(result.conclusion)

    def survey(design: Description, tasks: Tasks, limits: SearchLimits) -> ResultData:
        parts = select_explorations((), options.exploration or (), design)
        passed = {name for name, done in results.by_name.items() if done is not None and done.conclusion.is_positive}
        parts = [part for part in parts if part.name not in passed] or parts[:1]
        running = run_suite(parts, tasks, design, (), options.mode, options.symmetry, limits)
        return collect_results(parts, running, lambda *_: None).overall

    # The author of a mere subclass with a violation wants to see that violation, and not to wait for the whole suite.
    is_wanted = options.design.is_declared or not result.counterexample
    differences = all_differences(result, options, survey) if is_wanted else None
    shown = ReportOptions(options.design, options.save, options.verbose, differences=differences)
    report = result_report(result, None, shown, suite_rows(suite, results, options.design))
    if result.verdict == "inconclusive" and (undecided := first_narrowed(suite, results)):
        report.add_section(*undecided_bounds_advice(undecided.bounds, options))
    write_json({**report.document, "explorations": exploration_documents(results)}, options.json)
    print_text(report.text, options.json)
    return code


def watch_suite(
    suite: Sequence[Exploration],
    run: Callable[[Tasks], Iterator[tuple[Exploration, ResultData | None]]],
    options: CheckOptions,
) -> SuiteResults:
    # With --json -, stdout has only the document. The stream is chosen now, because Ray redirects stdout.
    write = partial(print, end="", file=sys.stderr if options.json == STDOUT else sys.stdout, flush=True)
    printer = SuitePrinter(suite, options.verbose, write, options.design)
    with tasks_on(options.workers, options.ray) as tasks:
        printer.start(options.command_with("--servers", "3"))
        try:
            with pulsing(printer.show_life):
                results = collect_results(suite, run(tasks), printer.add)
        finally:
            printer.end_line()
    write("\n")
    return results


def check_bounds(bounds: Bounds, named: Collection[str], options: CheckOptions) -> int:
    """Check one cluster, print the result, and return the exit code.

    Bounds that the user has not set (those not in `named`) start small and grow level by level.
    """
    o.require_range("--cases", options.cases, 1, MAX_CASES)
    require_directory(options.checkpoint, "--checkpoint")
    mode = options.mode
    if options.graph:
        mode = mode or "bfs"
        if mode != "bfs":
            raise UsageError(f"--graph needs --mode bfs, which visits every state and transition; this is {mode} mode")
        if bounds.unlimited:
            raise UsageError("--graph needs a search that counts events: expected a number in place of 'any'")
        require_graph_file(options.graph, options.graph_max_states)
    if options.symmetry and bounds.is_symmetric and mode != "reference":
        require_few_permutations(bounds, options)
    if not options.graph:
        largest = new_check(bounds, options.design, options.only, mode, options.symmetry)
        bounds = largest.as_requested(choose_quick_bounds(largest, named, options.only))
    problem = CheckWithProgress(**vars(new_check(bounds, options.design, options.only, mode, options.symmetry, named)))
    bounds = problem.bounds
    design = options.design
    system = raft_system(bounds, design)
    if mode == "abstraction":  # the engine would refuse only after the bounds are printed
        require_mergeable_states(system, ())
    graph_line = None
    if options.graph:  # first, so that the user need not wait for the check to learn that the graph is too large
        known = (*raft_properties(bounds, design), *on_request(bounds, design))
        properties = [checked for checked in known if checked.name in problem.properties]
        graph_line = save_graph(options.graph, system, properties, options, RaftLabels())

    # The report of a graph must be about the same bounds as the graph, which are known to be small.
    plan = [problem] if options.graph else plan_levels(problem, named, options.only)
    levels = watch_levels(plan, options)
    code = exit_code(levels[-1].result.conclusion)

    def survey(design: Description, tasks: Tasks, limits: SearchLimits) -> ResultData:
        surveying = new_check(problem.as_requested(bounds), design, (), mode, options.symmetry)
        return run_levels([replace(surveying, traces_code=False)], Resources(limits, tasks, options.workers))[-1].result

    differences = all_differences(levels[-1].result, options, survey)
    larger = None if options.graph else next_larger_bounds(problem, named)
    report = levels_report(problem, levels, options, larger, differences)
    if graph_line:
        report.add_section(graph_line)
    print_report(report, options.json)
    return code


def require_few_permutations(bounds: Bounds, options: CheckOptions) -> None:
    """Raise UsageError if the cluster has too many servers for symmetry reduction, and suggest other options."""
    if factorial(bounds.servers) * factorial(bounds.spares) > MAX_PERMUTATIONS:
        remedies = ["give fewer --servers", "add --no-symmetry for a very long check"]
        if command := simulate_command(bounds.with_numbers(), options):
            remedies.append(f"take random walks with `{command}`")
        raise UsageError(
            f"{bounds.all_servers} servers are too many for symmetry reduction: {', '.join(remedies[:-1])}, or "
            f"{remedies[-1]}"
        )


def watch_levels(plan: Sequence[RaftCheck], options: CheckOptions) -> list[LevelResult]:
    # The stream is chosen now, because stdout is redirected while Ray runs.
    echo = partial(print, file=sys.stderr if options.json == STDOUT else sys.stdout, flush=True)
    with tasks_on(options.workers, options.ray) as tasks:
        echo(levels_title(plan))
        is_distributed = options.ray is not None
        resources = Resources(options.limits, tasks, options.workers, options.cases, options.checkpoint, is_distributed)
        levels = run_levels(
            plan, resources, LevelPrinter(echo if len(plan) > 1 else None, plan[-1].bounds, options.design)
        )
    echo()
    return levels


def require_graph_file(file: Path, max_states: int) -> None:
    """Raise UsageError if the graph's file has an unknown format or cannot be written, or if its limit is invalid."""
    if file.suffix.lower() not in GRAPH_WRITERS:
        raise UsageError(f"invalid --graph {file}: expected a name that ends in {', '.join(GRAPH_WRITERS)}")
    o.require_range("--graph-max-states", max_states, 1)
    require_writable(file)


def save_graph(
    file: Path, system: System, properties: Sequence[Property], options: CheckOptions, labels: Labels
) -> str:
    """Write the --graph file, and return a report line about it. Raises UsageError if the graph has too many states."""
    from raftproof.checking.report.graph import state_graph  # networkx is slow to import

    max_states = options.graph_max_states
    try:
        with progress_on_stderr("check") as progress:
            graph = state_graph(
                system, properties, symmetry=options.symmetry, max_states=max_states, labels=labels, progress=progress
            )
    except TooManyStatesError as error:
        raise UsageError(
            f"the graph exceeds the limit of {counted(max_states, 'state')} ({error.states:,} found so far): "
            "allow more with --graph-max-states, or choose smaller bounds"
        ) from error
    write_file(file, GRAPH_WRITERS[file.suffix.lower()](graph))
    size = f"{counted(len(graph), 'state')}, {counted(graph.number_of_edges(), 'transition')}"
    quotient = " (up to symmetry)" if graph.graph["symmetry"] else ""
    return f"The state graph is in {file}: {size}{quotient}."
