"""Finds out before a search which servers the rules treat alike, such as all but a witness, or those of one region.

The audit of a search would notice rules that tell servers apart only at its end, and the next search would then have no
symmetry at all. So each server is first elected in a short run, and every step of that run is repeated with each pair
of servers swapped. The result is only a proposal: the search still audits the symmetry that it uses.
"""

from collections.abc import Iterable
from contextlib import suppress
from copy import copy
from dataclasses import replace
from itertools import combinations

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.checking.engine import Event
from raftproof.checking.engine.audit.hidden_state import Variables
from raftproof.checking.engine.execution import TakenEvent
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.symmetry import Symmetry
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.system import raft_system
from raftproof.model import Step, System, Value

Pair = tuple[int, int]


def with_groups(system: System, groups: Iterable[list[int]]) -> System:
    """Return a system whose symmetry swaps only the servers within each group."""
    processes = list(system.processes)
    for group in groups:
        shared = copy(system.processes[group[0]])  # servers are interchangeable if they have the same process object
        for pid in group:
            processes[pid] = shared
    return replace(system, processes=processes)


def interchangeable_servers(bounds: Bounds, design: Description) -> list[list[int]]:
    """Divide the servers into groups within which the rules seem to treat them alike.

    >>> from raftimpl.core import Raft
    >>> from raftimpl.description import describe
    >>> class LastNeverLeads(Raft):
    ...     def may_campaign(self, state):
    ...         return state.id != 2
    >>> interchangeable_servers(Bounds(servers=3), describe(LastNeverLeads))
    [[0, 1], [2]]
    """
    alike = alike_pairs(bounds, design)
    groups: list[list[int]] = []
    for pid in range(bounds.all_servers):
        fitting = next((group for group in groups if all((other, pid) in alike for other in group)), None)
        if fitting:
            fitting.append(pid)
        else:
            groups.append([pid])
    return groups


def alike_pairs(bounds: Bounds, design: Description) -> set[Pair]:
    """Return the pairs of servers whose swap has made no difference in any run."""
    system = raft_system(bounds, design)
    variables = Variables(system)
    pairs = combinations(range(bounds.all_servers), 2)
    alike = {(one, other) for one, other in pairs if system.processes[one] is system.processes[other]}
    semantics = Semantics(system)
    with suppress(Exception):  # the search reports what is wrong with the rules
        for leader in range(bounds.servers):
            SwappingRun(semantics, bounds, alike).lead(leader)
    # Rules that keep data in global variables must meet the search's audit with these variables unchanged.
    for change in list(variables.changes()):
        change.set_to_first()
    return alike


class SwappingRun(MacroStepRun):
    """A run that removes a pair of servers from `alike` as soon as swapping them changes the result of a step."""

    def __init__(self, semantics: Semantics, bounds: Bounds, alike: set[Pair]) -> None:
        super().__init__(semantics, bounds)
        self._alike = alike
        self._symmetry = Symmetry(semantics.system, wanted=False)
        self._servers = range(bounds.all_servers)

    def lead(self, leader: int) -> None:
        """Elect a leader, give it the requests that the bounds allow, and let the next server succeed it."""
        everybody = self._servers
        self.elect(leader, everybody)
        self.write(leader, everybody)
        self.read(leader, everybody)
        self.heartbeat(leader, everybody)
        successor = (leader + 1) % self.bounds.servers
        self.give(leader, core.TransferLeadership(successor), everybody)
        self.elect(successor, everybody)

    def take(self, event: Event) -> TakenEvent | None:
        taken = super().take(event)
        if taken and taken.move.step:
            step = taken.move.step
            self._alike -= {pair for pair in self._alike if not self._is_same(pair, taken.before, event, step)}
        return taken

    def _is_same(self, pair: Pair, before: Value, event: Event, step: Step) -> bool:
        """Return whether a step has the same result, apart from the names, if two servers are swapped."""
        moved = dict([pair, pair[::-1]])
        names = tuple(moved.get(pid, pid) for pid in self._servers)
        pid, input, _ = self._symmetry.event(event, names)
        swapped = self.execution.semantics.step(pid, self._symmetry.value(before, names), input)
        return isinstance(swapped, Step) and self._symmetry.is_permuted(step, names, swapped)
