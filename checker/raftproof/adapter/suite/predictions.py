"""The views of a cluster, from which the search predicts the result of a scene without playing it.

A scene concerns only its group. So its result is remembered for the *views* of these servers, and used again in every
state in which some group has the same views, under any names. A view leaves out much of a library's state, so a
prediction can be wrong. That may hide a bug, but cannot invent one: only a real run is ever judged.
"""

from collections.abc import Sequence
from functools import cache
from itertools import permutations
from typing import NamedTuple

from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.suite.scenes import Scene
from raftproof.engine.symmetry import Permutation, inverse
from raftproof.oracle.log import LogEntry
from raftproof.oracle.steps import TraceConfiguration


class View(NamedTuple):
    """The part of a server that the search sees."""

    term: int = 0
    has_voted: bool = False
    leads: bool = False
    commit: int = 0
    log: tuple[LogEntry, ...] = ()


Cluster = tuple[int, ...]
"""The number of the view of each server."""


class Situation(NamedTuple):
    """A scene and the views of its group."""

    scene: Scene
    views: tuple[int, ...]


class Views:
    """Gives each view a number, and renames servers. Initial members are exchanged with each other, and so are spares.

    A *renaming* is a position in `permutations`.
    """

    def __init__(self, names: Sequence[str], first_members: int) -> None:
        self._names = names
        self._views: list[View] = []
        self._numbers: dict[View, int] = {}
        self.permutations = [
            members + spares
            for members in permutations(range(first_members))
            for spares in permutations(range(first_members, len(names)))
        ]
        self.inverses = [self.permutations.index(inverse(each)) for each in self.permutations]
        self.renamed = cache(self._compute_renamed)
        self.least_situation = cache(self._compute_least_situation)

    def __getitem__(self, number: int) -> View:
        return self._views[number]

    def number(self, view: View) -> int:
        if view not in self._numbers:
            self._numbers[view] = len(self._views)
            self._views.append(view)
        return self._numbers[view]

    def of_run(self, run: LockstepRun) -> Cluster:
        return tuple(self.number(view_of(run, server)) for server in run.servers)

    def _compute_renamed(self, number: int) -> list[int]:
        """Return a view under each renaming."""
        view = self[number]
        logs = (tuple(self._renamed_entry(entry, each) for entry in view.log) for each in self.permutations)
        return [self.number(view._replace(log=log)) for log in logs]

    def _renamed_entry(self, entry: LogEntry, permutation: Permutation) -> LogEntry:
        def renamed(servers: frozenset[str]) -> frozenset[str]:
            return frozenset(self._names[new] for old, new in enumerate(permutation) if self._names[old] in servers)

        members = entry.change
        if members is None:
            return entry
        return LogEntry(
            entry.term, TraceConfiguration(*map(renamed, (members.voters, members.outgoing, members.learners)))
        )

    def least_cluster(self, cluster: Cluster) -> Cluster:
        """Return the same result for all clusters that differ only in their names."""
        renamed = zip(*map(self.renamed, cluster), strict=True)
        return min(
            tuple(views[pid] for pid in self.permutations[back])
            for views, back in zip(renamed, self.inverses, strict=True)
        )

    def _compute_least_situation(self, situation: Situation) -> tuple[Situation, int]:
        """Return the same result for all situations that differ only in their names, and the renaming that gives it."""
        renamings = range(len(self.permutations))
        return min((self.renamed_situation(situation, renaming), renaming) for renaming in renamings)

    def renamed_situation(self, situation: Situation, renaming: int) -> Situation:
        """Return a situation under other names, with all servers but the first in the order of these names."""
        scene, views = situation
        new = self.permutations[renaming]
        first, *others = (
            (new[pid], self.renamed(view)[renaming]) for pid, view in zip(scene.group, views, strict=True)
        )
        group, views = zip(first, *sorted(others), strict=True)
        member = None if scene.member is None else new[scene.member]
        return Situation(scene._replace(group=group, member=member), views)


def view_of(run: LockstepRun, server: str) -> View:
    state = run.states[server]
    log = run.validator.log_of(server)
    entries = tuple(map(log.entry, range(1, log.last + 1)))
    return View(state.term, state.vote is not None, state.role == "leader", state.commit, entries)


class Commitment(NamedTuple):
    """The term of a committed entry, and the term in which it was committed."""

    term: int
    committed_in: int


class History(NamedTuple):
    """The facts that later states must respect."""

    led: frozenset[int] = frozenset()
    """The terms that had a leader."""
    committed: tuple[Commitment, ...] = ()

    def after(self, before: Sequence[View], after: Sequence[View]) -> "History | None":
        """Return the history after a change of the views. None if a safety property seems to be violated."""
        led, committed = self
        for was, now in zip(before, after, strict=True):
            if was is now:
                continue
            if now.leads and not (was.leads and was.term == now.term):
                if now.term in led:
                    return None
                led |= {now.term}
            if not has_entries(now, committed[: now.commit]) or now.log[: was.commit] != was.log[: was.commit]:
                return None
            committed += tuple(Commitment(entry.term, now.term) for entry in now.log[len(committed) : now.commit])
        for view in after:
            if view.leads and not has_entries(view, [each for each in committed if each.committed_in < view.term]):
                return None
        return History(led, committed)


def has_entries(view: View, committed: Sequence[Commitment]) -> bool:
    return [entry.term for entry in view.log[: len(committed)]] == [each.term for each in committed]
