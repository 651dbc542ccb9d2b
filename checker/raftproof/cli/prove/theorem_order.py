"""Guess which theorems a user's changed rules will break, so that `prove` can try those first."""

from collections.abc import Collection
from functools import partial

from raftimpl.description import Description
from raftproof.checking.raft.process import Crash
from raftproof.checking.raft.suite import SUITE
from raftproof.checking.raft.suite.rule_comparison import Clues, compare_rules
from raftproof.common.tasks import Tasks
from raftproof.proving.code import theorems as code
from raftproof.proving.liveness import theorems as liveness
from raftproof.proving.liveness.views import Restart


def find_suspects(design: Description, tasks: Tasks) -> list[str]:
    """Return the theorems about code and liveness that changed rules are most likely to break, likeliest first."""
    tours = [exploration for exploration in SUITE if exploration.tour]
    ((_, clues),) = tasks.completed(partial(compare_rules, design), [tours], 1)
    return suspects_from(clues.values()) if clues else []


def suspects_from(comparisons: Collection[Clues]) -> list[str]:
    """Rank the theorems by how the changed rules have behaved. Each theorem is about one kind of input.

    First come the inputs that caused a forbidden step, then those that caused a different step than in our Raft, and
    last those that merely called a changed rule.
    """
    forbidden = {input for clues in comparisons for input in clues.forbidden}
    differing = {difference.input for clues in comparisons for difference in clues.differences}
    reaching = {input for clues in comparisons for input in clues.reaching}
    names = []
    for inputs in (forbidden, differing, reaching):
        if Crash in inputs:
            names += ["Start", liveness.about_input(Restart).name]
        for input in code.in_order_of_cost(code.INPUTS):
            if input in inputs:
                names += [code.about_input(input).name, liveness.about_input(input).name]
    return list(dict.fromkeys(names))
