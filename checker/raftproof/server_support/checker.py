"""What servers and torture share with the model checker: designs, mutants, workers, and lasting faults."""

from collections.abc import Collection
from contextlib import AbstractContextManager
from functools import partial
from random import Random

from raftimpl.core.raft import Raft
from raftimpl.description import Description, Tool
from raftproof.checking.raft.liveness.lasting_faults import DirectedLink, LastingFault, draw_fault
from raftproof.checking.raft.membership import has_majorities
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.mutants.catalogue import suggest_by_topic
from raftproof.checking.raft.properties.waivers import waivers_of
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
    "connected_groups",
    "core_mutants",
    "design_of",
    "design_options",
    "design_suffix",
    "draw_cut",
    "has_majorities",
    "mutant_name",
    "require_runnable",
    "server_design",
    "torture_workers",
]


def core_mutants() -> dict[str, type[Raft]]:
    """Return the variants of the core that have a known bug, by name."""
    return {name: mutant.variant for name, mutant in MUTANTS.items()}


def mutant_name(given: str, names: Collection[str], advice: str) -> str:
    """Return the exact name of a mutant. Raises UsageError, with the `advice` unless some mutant seems to be meant."""
    return known_name("mutant", given, names, suggest_by_topic(given) or advice)


def server_design(rules: str | None) -> Description:
    """Load the design of the option --rules, and print its warnings. Raises UsageError unless servers can run it."""
    design = design_from_options(None, rules)
    require_runnable(design)
    require_supported(Tool.ETCD_SERVER, design)
    return design


def require_runnable(design: Description) -> None:
    """Raise UsageError if the library cannot run a design, or if one of its waivers is invalid."""
    require_supported(Tool.SERVER, design)
    waivers_of(design)


def torture_workers(workers: int | None, ray: str | None, design: Description) -> AbstractContextManager[Tasks]:
    """Return the workers that --workers and --ray ask for. Remote ones must have the same code and design."""
    return tasks_on(workers, ray, partial(code_of, design), package="raftserver")


def draw_cut(random: Random, servers: int, quorum: Collection[int]) -> frozenset[DirectedLink]:
    """Return random one-way and two-way cuts that spare the links within `quorum`; none if it contains all servers."""
    cut: frozenset[DirectedLink] = frozenset()
    while not cut and len(quorum) < servers:
        cut = draw_fault(random, servers, quorum).cut
    return cut


def connected_groups(cut: frozenset[DirectedLink], servers: int) -> list[Collection[int]]:
    """Return the groups of servers within which no link is cut."""
    return list(LastingFault(cut=cut).connected_groups(servers))
