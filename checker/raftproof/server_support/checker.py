"""What torture shares with the model checker: variants of Raft, workers, and lasting faults."""

from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager
from functools import partial
from random import Random
from typing import Any

from raftimpl.core.raft import Raft
from raftimpl.description import Tool
from raftproof.checking.raft.liveness.lasting_faults import DirectedLink, LastingFault, draw_fault
from raftproof.checking.raft.membership import has_majorities
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.mutants.catalogue import suggest_by_topic
from raftproof.checking.raft.rules_loader import (
    code_of,
    design_from_options,
    design_of,
    design_options,
    design_suffix,
    require_supported,
)
from raftproof.common.errors import known_name
from raftproof.common.tasks import Tasks, WorkerLostError
from raftproof.common.worker_pool import tasks_on

__all__ = [
    "Tasks",
    "WorkerLostError",
    "core_mutants",
    "design_from_options",
    "design_of",
    "design_options",
    "design_suffix",
    "draw_cut",
    "find_variant",
    "has_majorities",
    "leaves_connected_majority",
    "torture_workers",
]


def core_mutants() -> dict[str, type[Raft]]:
    """Return the variants of the core that have a known bug, by name."""
    return {name: mutant.variant for name, mutant in MUTANTS.items()}


def find_variant(name: str, mutants: Mapping[str, type[Any]], advice: str) -> tuple[str, type[Any]]:
    """Return the exact name and the class of custom rules, or of one of the `mutants`.

    Raises UsageError for rules that a server cannot run, and for an unknown name, with the `advice` unless a mutant
    seems to be meant.
    """
    design = design_of(name)
    if design.location:
        require_supported(Tool.SERVER, design)
        return name, design.rules
    name = known_name("mutant", name, mutants, suggest_by_topic(name) or advice)
    return name, mutants[name]


def torture_workers(workers: int | None, ray: str | None, variant: str | None) -> AbstractContextManager[Tasks]:
    """Return the workers that --workers and --ray ask for. Remote ones must have the same code and variant."""
    return tasks_on(workers, ray, partial(code_of, design_of(variant)), package="raftserver")


def draw_cut(random: Random, servers: int, quorum: Collection[int]) -> frozenset[DirectedLink]:
    """Return random one-way and two-way cuts that spare the links within `quorum`; none if it contains all servers."""
    cut: frozenset[DirectedLink] = frozenset()
    while not cut and len(quorum) < servers:
        cut = draw_fault(random, servers, quorum).cut
    return cut


def leaves_connected_majority(cut: frozenset[DirectedLink], servers: int) -> bool:
    return any(2 * len(group) > servers for group in LastingFault(cut=cut).connected_groups(servers))
