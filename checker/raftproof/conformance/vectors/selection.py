"""Select a small set of steps that covers as much of the core as all steps do.

Branch coverage alone is not enough: a handler that lacks one of two conditions can still take all branches. So the set
covers four kinds of goals: every branch; every combination of branches within a function; every kind of input in every
role, messages with an older, the same and a newer term; and every known bug (harmful mutant) that a step can reveal.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, TypeVar

from raftimpl.core.raft import Raft
from raftimpl.core.types import Receive
from raftproof.conformance.vectors.coverage import Branch, branches_of
from raftproof.conformance.vectors.transitions import Transition, execute
from raftproof.raft.bounds import Bounds
from raftproof.raft.mutants import MUTANTS

Item = TypeVar("Item")


RULES = frozenset(name for name in dir(Raft) if not name.startswith(("_", "handle")) and name not in ("start", "step"))
"""The methods of the core that are rules of the protocol."""


class FunctionPath(NamedTuple):
    """The branches of a function that a step takes together."""

    function: str
    branches: frozenset[Branch]


class InputSituation(NamedTuple):
    """The role of a server and its input; `term` is -1 for an older message, 1 for a newer one, else 0."""

    role: str
    input: str
    term: int


class Bug(NamedTuple):
    """A known bug that changes the result of a step."""

    mutant: str


Goal = Branch | FunctionPath | InputSituation | Bug


class Selection(NamedTuple):
    """The selected transitions with their goals, and the goals of all transitions."""

    chosen: tuple[tuple[Transition, frozenset[Goal]], ...]
    reached: frozenset[Goal]

    @property
    def branches(self) -> frozenset[Branch]:
        return frozenset(goal for goal in self.reached if isinstance(goal, Branch))

    @property
    def bugs(self) -> list[str]:
        return sorted(goal.mutant for goal in self.reached if isinstance(goal, Bug))


def select(bounds: Bounds, transitions: Iterable[Transition]) -> Selection:
    """Execute all transitions with coverage, and select a few that reach all goals.

    Of transitions with the same goals the shortest is kept. The selection is small, but not always the smallest.
    """
    raft = bounds.raft()
    kept: dict[frozenset[Goal], Transition] = {}
    for transition in transitions:
        goals = goals_of(raft, transition)
        known = kept.get(goals)
        if known is None or sort_key(transition) < sort_key(known):
            kept[goals] = transition
    chosen = cover(sorted(kept, key=lambda goals: sort_key(kept[goals])))
    return Selection(tuple((kept[goals], goals) for goals in chosen), frozenset[Goal]().union(*kept))


def goals_of(raft: Raft, transition: Transition) -> frozenset[Goal]:
    _, branches = branches_of(lambda: execute(raft, transition.before, transition.input))
    by_function = defaultdict[str, set[Branch]](set)
    for branch in branches:
        by_function[f"{branch.module}.{branch.function.split('.<locals>')[0]}"].add(branch)
    paths = (FunctionPath(function, frozenset(taken)) for function, taken in by_function.items())
    return frozenset([*branches, *paths, situation(transition), *bugs_shown(raft, transition)])


def situation(transition: Transition) -> InputSituation:
    before = transition.before
    term = 0
    if isinstance(transition.input, Receive) and transition.input.message.term != before.current_term:
        term = 1 if transition.input.message.term > before.current_term else -1
    return InputSituation(before.role.value, transition.input_type, term)


def bugs_shown(raft: Raft, transition: Transition) -> Iterator[Bug]:
    """Yield the known bugs that change the result of a transition, or raise an error."""
    servers = len(raft.first_configuration.voters)
    for name, mutant in MUTANTS.items():
        if mutant.violates is not None:
            broken = mutant.variant(
                servers, raft.max_append_entries, spares=raft.id_count - servers, pre_vote=raft.pre_vote
            )
            try:
                result = execute(broken, transition.before, transition.input)
            except Exception:  # any error is a different result
                result = None
            if result != (transition.after, transition.outputs):
                yield Bug(name)


def sort_key(transition: Transition) -> tuple[int, str]:
    """Return the length of a transition, and a text as tie-breaker."""
    text = repr(transition)
    return len(text), text


def cover(sets: Sequence[frozenset[Item]]) -> list[frozenset[Item]]:
    """Return a subset of the sets with the same union: chosen greedily, then without redundant ones.

    It keeps the given order, which also breaks ties.
    """
    sets = list(dict.fromkeys(sets))
    missing: set[Item] = set().union(*sets)
    chosen: set[frozenset[Item]] = set()
    while missing:
        best = max(sets, key=lambda items: len(items & missing))
        chosen.add(best)
        missing -= best
    counts = Counter(item for items in chosen for item in items)
    for items in sorted(filter(chosen.__contains__, sets), key=len):
        if all(counts[item] > 1 for item in items):
            chosen.remove(items)
            counts.subtract(items)
    return [items for items in sets if items in chosen]


def rules_in(goals: Iterable[Goal]) -> list[str]:
    methods = {
        goal.function.rpartition(".")[2] for goal in goals if isinstance(goal, Branch) and goal.module != "types"
    }
    return sorted(methods & RULES)
