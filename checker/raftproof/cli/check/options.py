"""The options of `raftproof check`."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from raftimpl.description import Description
from raftproof.checking.engine import MODES, Mode
from raftproof.checking.raft.rules_loader import design_from_options
from raftproof.cli import options as o
from raftproof.cli.check.cluster_options import BoundOptionsWithAny, bound_defaults
from raftproof.common.errors import known_name
from raftproof.common.files import require_directory, require_writable
from raftproof.common.resource_limits import SearchLimits
from raftproof.common.worker_pool import require_valid_workers

SEARCH = o.OptionGroup("Search")


@dataclass(frozen=True)
class CheckOptions(BoundOptionsWithAny):
    """The options of `check`."""

    DEFAULTS = bound_defaults(writes=2, crashes=2)

    model: str | None = o.MODEL
    candidates: str | None = o.CLUSTER.option(
        "TERM:SERVER,...",
        "Choose which server may start an election in a term. For example, 1:2 lets only server 2 start an election "
        "in term 1.",
    )
    cut: str | None = o.NETWORK.option(
        "SERVER-SERVER,...", "Drop all messages between these pairs of servers, such as s0-s1."
    )
    rules: str | None = o.RULES
    mutant: str | None = o.MUTANT
    properties: list[str] | None = o.PROPERTY
    settings: list[str] | None = o.SET
    exploration: list[str] | None = SEARCH.option(
        "NAME", "Run only this search from the built-in suite. Use --list to see the names. May be repeated."
    )
    mode_name: str | None = SEARCH.option(
        "MODE",
        "Choose the search algorithm. `bfs` visits every state and finds the shortest counterexamples. `reference` is "
        "BFS in plain Python. `variables` is BFS for your own TLA+-style models. `abstraction` merges similar states. "
        "It is faster and misses no violation, but needs --network duplicating. [default: chosen by the model and its "
        "size]",
        "--mode",
    )
    symmetry: bool = SEARCH.flag("Treat states that differ only in the servers' names as one state.", default=True)
    max_states: int | None = o.LIMITS.option(
        "N",
        "Stop after this many states, or abstract states. If the check consists of several searches, as with the "
        "built-in suite or --cases, each search may visit this many.",
    )
    max_depth: int | None = o.LIMITS.option(
        "N", "Stop at this depth. An abstract depth covers longer behaviours; with --mode bfs, it counts real steps."
    )
    max_seconds: float | None = o.MAX_SECONDS
    max_memory: str | None = o.LIMITS.option(
        "SIZE",
        "The memory limit, such as 8G. A search that needs more memory is split into smaller sub-searches. [default: "
        "3/4 of this machine's memory]",
    )
    workers: int | None = o.WORKERS
    cases: int | None = o.PARALLEL.option(
        "N",
        "Split the search into N or more parts (cases) that can run in parallel. If the search is too small for that, "
        "you get fewer parts.",
    )
    checkpoint: Path | None = o.PARALLEL.option(
        "DIR",
        "Save progress in DIR, so that a stopped check can resume. The search is split into parts, and a later run "
        "skips the finished parts.",
    )
    ray: str | None = o.RAY
    list_only: bool = o.OUTPUT.flag(
        "Print the command line for each exploration in the built-in suite, and run nothing.", "--list"
    )
    verbose: bool = o.VERBOSE
    json: str | None = o.JSON
    save: Path | None = o.SAVE
    graph: Path | None = o.OUTPUT.option(
        "FILE",
        "Write the graph of all states and transitions to FILE. Name the file *.graphml for GraphML, or *.dot or *.gv "
        "for Graphviz. If the check stops early, for example at a violation, the remaining states are still explored "
        "for the graph. For the built-in Raft model, this option implies --mode bfs.",
    )
    graph_max_states: int = o.OUTPUT.option(
        "N", "Refuse to write the --graph file if the graph has more than N states.", default=2_000
    )

    @cached_property
    def design(self) -> Description:
        return design_from_options(self.mutant, self.rules)

    @property
    def only(self) -> Sequence[str]:
        return self.properties or ()

    @property
    def mode(self) -> Mode | None:
        return known_name("mode", self.mode_name, MODES) if self.mode_name else None

    @property
    def limits(self) -> SearchLimits:
        return SearchLimits(self.max_states, self.max_depth, self.max_seconds, o.parse_memory(self.max_memory))

    def command_with(self, *bounds: str) -> str:
        """Return the command that checks the same rules and properties in the same way, with these bound options."""
        kept = self.arguments_for("mutant", "rules", "properties", "mode_name", "ray", "cases", "symmetry")
        return shlex.join(["raftproof", "check", *bounds, *kept])

    def validate(self) -> None:
        """Raise UsageError for an invalid value, before anything is printed and any worker starts."""
        _ = self.design.rules, self.mode, self.limits  # computing them validates them
        require_writable(self.json)
        require_directory(self.save, "--save")
        require_valid_workers(self.workers)
