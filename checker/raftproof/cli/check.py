"""`raftproof check`: explore every behaviour of small clusters."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated, Any

import typer

from raftproof.budget import Limits, Progress, available_cores, default_memory
from raftproof.cli import options as o
from raftproof.cli.bounds import has_bounds, with_bounds
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import progress_on_stderr, require_folder, require_writable, write_file
from raftproof.cli.results import LABELS, report
from raftproof.cli.suite import explorations_with, print_suite, report_suite
from raftproof.engine import MODES, Mode, Result, TooManyStatesError, state_graph
from raftproof.engine.partitions import Partition, PartitionedCheck
from raftproof.errors import UsageError
from raftproof.model import Kind, Network, Property, System
from raftproof.raft.bounds import Bounds
from raftproof.raft.coverage import DIFFERS
from raftproof.raft.partitions import RaftCheck
from raftproof.raft.properties import on_request, raft_properties
from raftproof.raft.rules import code_of, variant_name, variant_named
from raftproof.raft.suite import run_suite
from raftproof.raft.system import raft_system
from raftproof.report import dot, graphml
from raftproof.report.text import counted
from raftproof.tasks import LocalTasks, Tasks, tasks_on

MAX_PARTITIONS = 1_000

GRAPH_WRITERS = {".graphml": graphml, ".dot": dot, ".gv": dot}

ModeOption = Annotated[
    str | None,
    o.option(
        "covering: skip states that allow no more than another state (the default; only for duplicating "
        "networks). exact: visit every state and find shortest counterexamples (the default for other networks). "
        "merging: explore similar states together, and use covering if a property may be violated (the default for "
        "the suite, --changes and --pre-vote). reference: the simplest algorithm, slow.",
        "|".join(MODES),
    ),
]
GraphOption = Annotated[
    Path | None,
    o.option(
        "Write all states and transitions as a graph: FILE.graphml, or FILE.dot (FILE.gv) for Graphviz. Needs "
        "--mode exact. The graph is complete even if a violation or a limit ends the exploration.",
        "FILE",
    ),
]


@with_bounds({"entries": 2, "crashes": 2})
def check(
    context: typer.Context,
    candidates: o.CandidatesOption = None,
    cut: Annotated[str | None, o.option("Pairs of servers that cannot reach each other.", "SERVER-SERVER,...")] = None,
    mutant: o.MutantOption = None,
    rules: o.RulesOption = None,
    only: o.OnlyOption = None,
    list_only: Annotated[bool, o.option("Only list the explorations of the suite.", None, "--list")] = False,
    mode: ModeOption = None,
    symmetry: Annotated[bool, o.option("Explore states that differ only in the servers' names once.")] = True,
    workers: Annotated[
        int | None, o.option("Number of threads, or of explorations at a time; by default, one for each core.")
    ] = None,
    max_states: Annotated[int | None, o.option("Stop after this number of states.")] = None,
    max_depth: Annotated[int | None, o.option("Stop after this number of steps.")] = None,
    max_seconds: o.MaxSecondsOption = None,
    max_memory: Annotated[
        str | None, o.option("Divide into partitions to stay near this size, such as 8G.", "SIZE")
    ] = None,
    partitions: Annotated[
        int | None, o.option("Divide into at least this many partitions, if the bounds allow.", "N")
    ] = None,
    checkpoint: Annotated[Path | None, o.option("Save finished partitions here, and skip those saved.", "DIR")] = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
    save: o.SaveOption = None,
    graph: GraphOption = None,
    graph_max_states: Annotated[int, o.option("Refuse to write a graph with more states.")] = 2_000,
    **limits: Any,
) -> int:
    """Check Raft's properties in every behaviour of small clusters.

    Without bounds, a suite of explorations runs on all cores. Together they execute every rule of the implementation:
    elections, replication, crashes, snapshots, reads, members, transfers, and progress.

    Any bound, such as --servers, selects one exploration; the other bounds then have their defaults. Within the bounds,
    every order of timeouts, requests, deliveries, losses, duplications and crashes is explored. The verdict names the
    bounds, and the rules that never ran. The properties Progress and Availability then need --property.

    With --rules or --mutant, the verdict is "vacuous" if no step differs from Raft's.

    \b
    Examples:
      raftproof check
      raftproof check --rules my_rules:MyRaft
      raftproof check --servers 5 --terms 1 --entries 0 --crashes 0
      raftproof check --servers 2 --network fifo
      raftproof check --mutant vote-for-whoever-asks-first --property "Leader Completeness" --save found
      raftproof check --servers 2 --terms 1 --mode exact --graph states.dot
      raftproof check --entries 1 --crashes 0 --compactions 1
      raftproof check --entries 0 --crashes 0 --changes 1 --spares 1
      raftproof check --terms 3 --crashes 1 --max-memory 10G --checkpoint partitions
    """
    bounds = Bounds(**limits, candidates=o.candidates(candidates), cut=o.cut(cut))
    mutant = variant_name(mutant, rules)
    variant = variant_named(mutant)
    chosen_mode: Mode | None = o.one_of("--mode", mode, MODES) if mode else None
    stops = Limits(max_states, max_depth, max_seconds, o.memory(max_memory))
    require_writable(json)
    require_folder(save, "--save")
    if list_only:
        print_suite(explorations_with(only))
        return 0
    if not has_bounds(context):
        require_bounds_for({"--graph": graph, "--partitions": partitions, "--checkpoint": checkpoint})
        suite = explorations_with(only)
        with tasks_for(workers, ray) as tasks:
            running = run_suite(suite, tasks, mutant, only or (), chosen_mode or "merging", symmetry, stops)
            return report_suite(suite, running, mutant, json, save)
    properties = chosen([*raft_properties(bounds), *(on_request(bounds, variant) if only else ())], only)
    names = [checked.name for checked in properties] + ([DIFFERS] if mutant else [])
    chosen_mode = chosen_mode or default_mode(bounds)
    require_graph(graph, chosen_mode, graph_max_states)
    system = raft_system(bounds, variant)
    problem = CheckWithProgress(bounds, mutant, tuple(names), chosen_mode, symmetry, code_of(mutant))
    with progress_on_stderr("check") as progress:
        size = save_graph(graph, system, properties, symmetry, graph_max_states, progress) if graph else ""
        is_divided = bool(max_memory or checkpoint) or partitions is not None or ray is not None
        whole = None if is_divided else problem.check((), workers=workers, progress=progress, **asdict(stops))
    result = whole or explore_in_partitions(problem, stops, workers, partitions, checkpoint, ray)
    report(result, bounds, mutant, json, save)
    if graph and json != "-":
        typer.echo(f"\nThe state graph is in {graph}: {size}.")
    return EXIT_CODES[result.verdict]


class CheckWithProgress(RaftCheck):
    """A check whose partitions report their progress from their own processes."""

    def check(self, partition: Partition, **options: Any) -> Result:
        with progress_on_stderr(f"check ({self.name(partition)})", may_redraw=False) as progress:
            return super().check(partition, **{"progress": progress} | options)


def explore_in_partitions(
    problem: RaftCheck,
    limits: Limits,
    workers: int | None,
    partitions: int | None,
    checkpoint: Path | None,
    ray: str | None,
) -> Result:
    require_count("--partitions", partitions)
    require_folder(checkpoint, "--checkpoint")
    with tasks_for(workers, ray) as tasks:
        if limits.max_memory is None and tasks.shares_memory:
            limits = replace(limits, max_memory=default_memory())
        partitioned = PartitionedCheck(
            problem, tasks, limits, checkpoint, lambda text: typer.echo(f"check: {text}", err=True)
        )
        return partitioned.run(partitions or (2 if checkpoint or ray else 1))


def tasks_for(workers: int | None, ray: str | None) -> AbstractContextManager[Tasks]:
    require_count("--workers", workers)
    if ray and workers:
        raise UsageError("--workers cannot be combined with --ray: give --ray local:WORKERS")
    return nullcontext(LocalTasks(workers or available_cores())) if ray is None else tasks_on(ray)


def require_count(option: str, number: int | None) -> None:
    if number is not None and not 1 <= number <= MAX_PARTITIONS:
        raise UsageError(f"invalid {option} {number}: expected 1 to {MAX_PARTITIONS}")


def require_bounds_for(options: dict[str, object]) -> None:
    for option, value in options.items():
        if value is not None:
            raise UsageError(f"{option} is for one exploration, not for the suite: give a bound, such as --servers 3")


def default_mode(bounds: Bounds) -> Mode:
    if bounds.network is not Network.DUPLICATING:
        return "exact"
    return "merging" if bounds.changes or bounds.pre_vote else "covering"


def chosen(properties: Iterable[Property], names: Sequence[str] | None) -> list[Property]:
    """Return the named properties, by default all; always include the witnesses, so that nothing holds vacuously.

    Raises UsageError for an unknown name.
    """
    known = {checked.name: checked for checked in properties}
    for name in names or ():
        if name not in known:
            raise UsageError(f"there is no property {name!r} within these bounds; there are: {', '.join(known)}")
    return [p for p in known.values() if not names or p.name in names or p.kind is Kind.SOMETIMES]


def require_graph(target: Path | None, mode: Mode, max_states: int) -> None:
    """Raise UsageError if a graph cannot be made in this mode, or not written to the file."""
    if target is None:
        return
    if target.suffix.lower() not in GRAPH_WRITERS:
        raise UsageError(f"--graph {target}: the name has to end in one of {', '.join(GRAPH_WRITERS)}")
    if mode != "exact":
        raise UsageError(f"--graph needs --mode exact, which visits every state and transition; this is {mode} mode")
    if max_states < 1:
        raise UsageError(f"--graph-max-states must be at least 1, not {max_states}")
    require_writable(str(target))


def save_graph(
    target: Path,
    system: System,
    properties: Sequence[Property],
    symmetry: bool,
    max_states: int,
    progress: Callable[[Progress], None],
) -> str:
    """Write the state graph; return its size in words. Raises UsageError if it has too many states."""
    try:
        graph = state_graph(system, properties, symmetry=symmetry, max_states=max_states, progress=progress)
    except TooManyStatesError as error:
        raise UsageError(
            f"the graph may have {counted(max_states, 'state')}, but there are more, {error.states:,} so far: "
            "allow more with --graph-max-states, or choose smaller bounds"
        ) from error
    write_file(target, GRAPH_WRITERS[target.suffix.lower()](graph, LABELS))
    return f"{counted(len(graph), 'state')}, {counted(graph.number_of_edges(), 'transition')}"
