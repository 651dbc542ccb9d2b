"""`raftproof check`: explore every behaviour of small clusters."""

import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import redirect_stdout
from dataclasses import asdict, replace
from functools import partial
from math import factorial
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import typer

from raftproof.checking.engine import MODES, Mode, Result, TooManyStatesError
from raftproof.checking.engine.modes import require_mergeable_states
from raftproof.checking.engine.runner import run_check
from raftproof.checking.engine.symmetry import MAX_PERMUTATIONS
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.properties import on_request, raft_properties
from raftproof.checking.raft.property_selection import select_properties
from raftproof.checking.raft.rules import variant_name, variant_named
from raftproof.checking.raft.stages.pipeline import (
    LevelResult,
    RaftCheck,
    Resources,
    new_check,
    plan_levels,
    run_levels,
)
from raftproof.checking.raft.stages.quick_bounds import choose_quick_bounds, next_larger_bounds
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
from raftproof.cli.check.bounds import named_bounds, parse_bounds, refuse_for_model, restrict_bounds, with_bounds
from raftproof.cli.check.levels_report import (
    CheckWithProgress,
    LevelPrinter,
    levels_report,
    narrowing_advice,
    simulate_command,
)
from raftproof.cli.check.model_report import arcs_in, model_report
from raftproof.cli.check.options import CheckOptions
from raftproof.cli.check.suite_progress import SuitePrinter
from raftproof.cli.exits import SUCCESS, exit_code
from raftproof.cli.output import STDOUT, print_report, print_text, write_json
from raftproof.cli.progress import progress_on_stderr, pulsing
from raftproof.common.budget import SearchLimits, default_memory
from raftproof.common.errors import UsageError, known_name
from raftproof.common.files import require_directory, require_writable, write_file
from raftproof.common.tasks import Tasks, tasks_on
from raftproof.common.wording import counted
from raftproof.model import Property, System
from raftproof.model.files import blaming, load_model

MAX_CASES = 1_000

GRAPH_WRITERS = {".graphml": graphml, ".dot": dot, ".gv": dot}

FOR_MODELS = {"model", "settings", "only", "mode", "symmetry", "workers", "json", "save", "verbose"}
FOR_MODELS |= asdict(SearchLimits()).keys()

SEARCH = o.OptionGroup("Search")
LIBRARY = o.OptionGroup("Another Raft library")

ADAPTER = LIBRARY.option(
    "COMMAND",
    "Check the safety of the library behind this adapter, which must hash its states; see `raftproof docs "
    "guides/adapter`. Its servers are named 1, 2 and so on, and --network defaults to the network that it declares.",
)
ALLOW = LIBRARY.option("GUARD", "With --adapter, accept steps that break this guard of the specification (repeatable).")
CUT = o.NETWORK.option("SERVER-SERVER,...", "Drop all messages between these pairs of servers, such as s0-s1.")
MODE = SEARCH.option(
    "MODE",
    "Choose the search algorithm. `bfs` visits every state and finds the shortest counterexamples. `reference` is BFS "
    "in plain Python. `variables` is BFS for your own TLA+-style models. `abstraction` merges similar states. It is "
    "faster and misses no violation, but needs --network duplicating. [default: chosen by the model and its size]",
)
SYMMETRY = SEARCH.flag("Treat states that differ only in the servers' names as one state.")
MAX_STATES = o.LIMITS.option(
    "N",
    "Stop after this many states, or abstract states. If the check consists of several searches, as with the built-in "
    "suite or --cases, each search may visit this many.",
)
MAX_DEPTH = o.LIMITS.option(
    "N", "Stop at this depth. An abstract depth covers longer behaviours; with --mode bfs, it counts real steps."
)
MAX_MEMORY = o.LIMITS.option(
    "SIZE",
    "The memory limit, such as 8G. A search that needs more memory is split into smaller sub-searches. [default: 3/4 "
    "of this machine's memory]",
)
CASES = o.PARALLEL.option(
    "N",
    "Split the search into N or more parts (cases) that can run in parallel. If the search is too small for that, you "
    "get fewer parts.",
)
CHECKPOINT = o.PARALLEL.option(
    "DIR",
    "Save progress in DIR, so that a stopped check can resume. The search is split into parts, and a later run skips "
    "the finished parts.",
)
EXPLORATION = SEARCH.option(
    "NAME", "Run only this search from the built-in suite. Use --list to see the names. May be repeated."
)
LIST = o.OUTPUT.flag("Print the command line for each exploration in the built-in suite, and run nothing.", "--list")
GRAPH = o.OUTPUT.option(
    "FILE",
    "Write the graph of all states and transitions to FILE. Name the file *.graphml for GraphML, or *.dot or *.gv for "
    "Graphviz. If the check stops early, for example at a violation, the remaining states are still explored for "
    "the graph. For the built-in Raft model, this option implies --mode bfs.",
)
GRAPH_MAX_STATES = o.OUTPUT.option("N", "Refuse to write the --graph file if the graph has more than N states.")


class GraphOptions(NamedTuple):
    """The values of --graph and --graph-max-states."""

    file: Path
    max_states: int


@with_bounds({"writes": 2, "crashes": 2})
def check(
    context: typer.Context,
    model: o.ModelArgument = None,
    candidates: o.CandidatesOption = None,
    cut: Annotated[str | None, CUT] = None,
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    only: o.PropertyOption = None,
    settings: o.SetOption = None,
    adapter: Annotated[str | None, ADAPTER] = None,
    allow: Annotated[list[str] | None, ALLOW] = None,
    exploration: Annotated[list[str] | None, EXPLORATION] = None,
    mode: Annotated[str | None, MODE] = None,
    symmetry: Annotated[bool, SYMMETRY] = True,
    max_states: Annotated[int | None, MAX_STATES] = None,
    max_depth: Annotated[int | None, MAX_DEPTH] = None,
    max_seconds: o.MaxSecondsOption = None,
    max_memory: Annotated[str | None, MAX_MEMORY] = None,
    workers: o.WorkersOption = None,
    cases: Annotated[int | None, CASES] = None,
    checkpoint: Annotated[Path | None, CHECKPOINT] = None,
    ray: o.RayOption = None,
    list_only: Annotated[bool, LIST] = False,
    verbose: o.VerboseOption = False,
    json: o.JsonOption = None,
    save: o.SaveOption = None,
    graph: Annotated[Path | None, GRAPH] = None,
    graph_max_states: Annotated[int, GRAPH_MAX_STATES] = 2_000,
    **bound_options: Any,
) -> int:
    """Check Raft's properties in every behaviour of small clusters.

    By default, the command explores a built-in suite of cluster configurations, which takes about ten minutes of CPU.
    The suite executes every rule of the implementation, combines every pair of features (such as PreVote and crashes),
    and sends every kind of input to servers in every role. With --rules or --mutant, it ends with sampled runs: random
    runs whose bounds are random too.

    If you set a bound, such as --servers, the command explores a single cluster instead of the suite. It tries every
    order of timeouts, client requests, crashes, and message deliveries, losses and duplications. To check liveness as
    well, name the property with --property.

    If you leave --terms, --writes or --crashes unset, the command chooses values with which it ends in about a minute,
    up to their defaults. With --changes, it may also add a spare server. With --rules or --mutant, it always goes up to
    the defaults. The check starts with smaller bounds, and grows in levels. --max-seconds and --max-states limit the
    total over all levels. If the check stops early, the report names the largest bounds that were fully checked.

    By default, the bounds on crashes, heartbeats, compactions, leadership transfers and quorum timeouts are on/off
    switches: 0 allows none, and 1 or more allows any number. They become exact limits if you add an option that needs a
    different search algorithm, such as --reads, --forwarding, --candidates, --cut or --mode. If the check
    announces any number of events but can decide only the exact limits, the verdict is inconclusive.

    If a server takes a step that the specification forbids, the search continues, to find out whether that step can
    lead to a property violation. This part of the search may exceed the bounds that you set.

    To check your own protocol, pass a Python file that defines SYSTEM and PROPERTIES; see `raftproof docs
    guides/protocols`.

    To check another Raft library, pass --adapter. The command then explores your bounds without levels, or else a few
    small clusters, in one process. It checks only safety, so begin with `raftproof judge adapter`. The adapter runs
    with your user's rights, without a sandbox.

    Exit codes:
      0  holds
      1  violated: the report shows a counterexample
      2  invalid options
      3  inconclusive: a limit was reached, only smaller bounds could be decided, or you pressed Ctrl-C
      4  vacuous: an expected situation never occurred, or --rules or --mutant had no effect on any step
      5  deviates: the specification forbids a step, but no violation was found

    Examples:
      raftproof check --servers 3 --writes 1
      raftproof check --mutant half-rounded-down --servers 3 --save found
      raftproof check
      raftproof check --rules my_rules:MyRaft
      raftproof check my_model.py --set N=4
      raftproof check --adapter ./adapter --terms 2 --writes 1 --crashes 0
      raftproof check --mutant vote-for-whoever-asks-first --property leader-completeness
      raftproof check --servers 5 --writes 2 --max-seconds 60
      raftproof check --servers 2 --network fifo
      raftproof check --writes 0 --crashes 0 --changes 1 --spares 1
      raftproof check --servers 2 --terms 1 --graph states.dot
      raftproof check --terms 3 --writes 2 --max-memory 10G --checkpoint cases
    """
    bounds = parse_bounds(bound_options)
    names = [f"s{server}" if adapter is None else str(server + 1) for server in range(bounds.all_servers)]
    bounds = restrict_bounds(bounds, candidates, cut, names)
    variant = variant_name(mutant, rules)
    variant_named(variant)  # refuse an unknown mutant before any worker starts
    options = CheckOptions(
        variant=variant,
        only=only or (),
        mode=known_name("mode", mode, MODES) if mode else None,
        symmetry=symmetry,
        limits=SearchLimits(max_states, max_depth, max_seconds, o.parse_memory(max_memory)),
        workers=workers,
        cases=cases,
        checkpoint=checkpoint,
        ray=ray,
        json=json,
        save=save,
        verbose=verbose,
    )
    if adapter is not None:
        from raftproof.cli.check.adapter import check_library  # the other checks need not load the oracle

        return check_library(context, adapter, bounds, options, exploration or (), allow or (), list_only)
    refuse_given({"--allow": allow}, "applies only to another library: add --adapter COMMAND")
    graph_options = GraphOptions(graph, graph_max_states) if graph else None
    if model is not None:
        return check_model(context, model, settings or (), options, graph_options)
    refuse_given({"--set": settings}, "needs a user-defined model: give the model's file")
    return check_built_in(bounds, named_bounds(context), exploration, list_only, options, graph_options)


def check_built_in(
    bounds: Bounds,
    named: Collection[str],
    exploration: Sequence[str] | None,
    list_only: bool,
    options: CheckOptions,
    graph: GraphOptions | None,
) -> int:
    """Explore our own Raft within the bounds if any are `named`, or else run the suite; return the exit code."""
    if options.mode == "variables":
        raise UsageError("--mode variables needs a model with shared variables: give its file, or omit the mode")
    of_one = {"--graph": graph, "--cases": options.cases, "--checkpoint": options.checkpoint}
    if named and not list_only:
        refuse_given({"--exploration": exploration}, "cannot be combined with bounds: an exploration has its own")
        return check_bounds(bounds, named, options, graph)
    refuse_given(of_one, "applies to a single exploration, not to the suite: give a bound, such as --servers 3")
    return check_suite(options, exploration or (), list_only)


def check_model(
    context: typer.Context, argument: str, settings: Sequence[str], options: CheckOptions, graph: GraphOptions | None
) -> int:
    """Explore a model of the user, and print the result; return the exit code."""
    refuse_for_model(context, {*FOR_MODELS, "graph", "graph_max_states"})
    model = load_model(argument, settings)
    properties = select_properties(model.properties, options.only)
    graph_line = None
    if graph:
        require_graph_file(graph)
        with blaming(model), redirect_stdout(sys.stderr):
            graph_line = save_graph(graph, model.system, properties, options.symmetry, labels_for(model.system))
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
        report.lines.extend(["", graph_line])
    print_report(report, options.json)
    return code


def refuse_given(options: Mapping[str, object], reason: str) -> None:
    for option, value in options.items():
        if value is not None:
            raise UsageError(f"{option} {reason}")


def check_suite(options: CheckOptions, names: Sequence[str], list_only: bool) -> int:
    """Print the explorations of the suite as they end, then the verdict; return the exit code."""
    only = suite_property_names(options.only)
    suite = select_explorations(only, names, has_changed_rules=options.variant is not None)
    if list_only:
        typer.echo(suite_as_commands(suite))
        return SUCCESS

    def run(tasks: Tasks) -> Iterator[tuple[Exploration, Result | None]]:
        return run_suite(suite, tasks, options.variant, only, options.mode, options.symmetry, options.limits)

    results = watch_suite(suite, run, options)
    code = exit_code(results.overall.conclusion)
    shown = ReportOptions(options.variant, options.save, options.verbose)
    report = result_report(results.overall, None, shown, suite_rows(suite, results, options.variant))
    if results.overall.verdict == "inconclusive" and (narrowed := first_narrowed(suite, results)):
        report.lines.extend(["", *narrowing_advice(narrowed.bounds, options)])
    write_json({**report.document, "explorations": exploration_documents(results)}, options.json)
    print_text(report.text, options.json)
    return code


def watch_suite(
    suite: Sequence[Exploration],
    run: Callable[[Tasks], Iterator[tuple[Exploration, Result | None]]],
    options: CheckOptions,
) -> SuiteResults:
    """Run a suite, and print its explorations as they end."""
    # With --json -, stdout has only the document. The stream is chosen now, because Ray redirects stdout.
    write = partial(print, end="", file=sys.stderr if options.json == STDOUT else sys.stdout, flush=True)
    printer = SuitePrinter(suite, options.verbose, write)
    with tasks_on(options.workers, options.ray) as tasks:
        printer.start()
        try:
            with pulsing(printer.show_life):
                results = collect_results(suite, run(tasks), printer.add)
        finally:
            printer.end_line()
    write("\n")
    return results


def check_bounds(bounds: Bounds, named: Collection[str], options: CheckOptions, graph: GraphOptions | None) -> int:
    """Explore growing bounds, of which the `named` ones are fixed, and print the result; return the exit code."""
    o.require_range("--cases", options.cases, 1, MAX_CASES)
    require_directory(options.checkpoint, "--checkpoint")
    mode = options.mode
    if graph:
        mode = mode or "bfs"
        require_graph(graph, mode)
    if options.symmetry and bounds.is_symmetric and mode != "reference":
        require_few_permutations(bounds, options)
    if not graph:
        largest = new_check(bounds, options.variant, options.only, mode, options.symmetry)
        bounds = choose_quick_bounds(largest, named, options.only)
    problem = CheckWithProgress(**vars(new_check(bounds, options.variant, options.only, mode, options.symmetry)))
    rules = variant_named(options.variant)
    system = raft_system(bounds, rules)
    if mode == "abstraction":  # the engine would refuse only after the bounds are printed
        require_mergeable_states(system, ())
    graph_line = None
    if graph:  # it comes first: if the graph is too large, the user need not wait for the exploration to learn that
        known = (*raft_properties(bounds, rules), *on_request(bounds, rules))
        properties = [checked for checked in known if checked.name in problem.properties]
        graph_line = save_graph(graph, system, properties, options.symmetry, RaftLabels())

    # The report of a graph must be about the same bounds as the graph, which are known to be small.
    plan = [problem] if graph else plan_levels(problem, named, options.only)
    levels = watch_levels(plan, options)
    code = exit_code(levels[-1].result.conclusion)
    report = levels_report(problem, levels, options, None if graph else next_larger_bounds(problem, named))
    if graph_line:
        report.lines.extend(["", graph_line])
    print_report(report, options.json)
    return code


def require_few_permutations(bounds: Bounds, options: CheckOptions) -> None:
    """Raise UsageError if the engine would refuse the cluster. Its own message cannot name any options."""
    if factorial(bounds.servers) * factorial(bounds.spares) > MAX_PERMUTATIONS:
        raise UsageError(
            f"{bounds.all_servers} servers are too many for symmetry reduction: give fewer --servers, add "
            f"--no-symmetry for a very long check, or take random walks with `{simulate_command(bounds, options)}`"
        )


def watch_levels(plan: Sequence[RaftCheck], options: CheckOptions) -> list[LevelResult]:
    """Print the bounds, then run the levels and print each as it ends."""
    # The stream is chosen now, because stdout is redirected while Ray runs.
    echo = partial(print, file=sys.stderr if options.json == STDOUT else sys.stdout, flush=True)
    with tasks_on(options.workers, options.ray) as tasks:
        echo(levels_title(plan))
        is_distributed = options.ray is not None
        resources = Resources(options.limits, tasks, options.workers, options.cases, options.checkpoint, is_distributed)
        levels = run_levels(plan, resources, LevelPrinter(echo if len(plan) > 1 else None))
    echo()
    return levels


def require_graph(graph: GraphOptions, mode: Mode | None) -> None:
    """Raise UsageError if a graph cannot be made in this mode, or not written to the file."""
    if mode != "bfs":
        raise UsageError(f"--graph needs --mode bfs, which visits every state and transition; this is {mode} mode")
    require_graph_file(graph)


def require_graph_file(graph: GraphOptions) -> None:
    """Raise UsageError if the graph's file has an unknown format or cannot be written, or if its limit is invalid."""
    if graph.file.suffix.lower() not in GRAPH_WRITERS:
        raise UsageError(f"invalid --graph {graph.file}: expected a name that ends in {', '.join(GRAPH_WRITERS)}")
    o.require_range("--graph-max-states", graph.max_states, 1)
    require_writable(graph.file)


def save_graph(
    options: GraphOptions, system: System, properties: Sequence[Property], symmetry: bool, labels: Labels
) -> str:
    """Write the state graph; return a line about it. Raises UsageError if it has too many states."""
    from raftproof.checking.report.graph import state_graph  # networkx is slow to import

    try:
        with progress_on_stderr("check") as progress:
            graph = state_graph(
                system, properties, symmetry=symmetry, max_states=options.max_states, labels=labels, progress=progress
            )
    except TooManyStatesError as error:
        raise UsageError(
            f"the graph exceeds the limit of {counted(options.max_states, 'state')} ({error.states:,} found so far): "
            "allow more with --graph-max-states, or choose smaller bounds"
        ) from error
    write_file(options.file, GRAPH_WRITERS[options.file.suffix.lower()](graph))
    size = f"{counted(len(graph), 'state')}, {counted(graph.number_of_edges(), 'transition')}"
    quotient = " (up to symmetry)" if graph.graph["symmetry"] else ""
    return f"The state graph is in {options.file}: {size}{quotient}."
