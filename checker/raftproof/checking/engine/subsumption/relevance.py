"""Finds the messages that can still matter to a process, such as those of its current ballot or a later one.

A message no longer matters if its receiver ignores it in the current node, and in every node that it can reach from
there. Only the steps that the search has taken so far are known, so the relevant messages grow until the search ends.
"""

from collections import defaultdict

from raftproof.checking.engine.abstraction.numbering import bits_of, mask_of
from raftproof.checking.engine.abstraction.steps import StepTable
from raftproof.checking.engine.subsumption.outcomes import OutcomeTable


class Relevance:
    """The graph of the steps between nodes. Messages flow forwards along its edges, and their relevance backwards."""

    def __init__(self, steps: StepTable, outcomes: OutcomeTable) -> None:
        self._steps = steps
        self._outcomes = outcomes
        self._successors: defaultdict[int, set[int]] = defaultdict(set)
        self._predecessors: defaultdict[int, set[int]] = defaultdict(set)
        # These tables store a mask of messages for each node.
        self._tried: defaultdict[int, int] = defaultdict(int)
        self._effective: defaultdict[int, int] = defaultdict(int)
        self._relevant: defaultdict[int, int] = defaultdict(int)

    def relevant_among(self, messages: int, nodes: tuple[int, ...]) -> int:
        """Return the mask of the messages that are relevant to their receivers, which are in the given nodes."""
        relevant = 0
        for node, addressed in zip(nodes, self._steps.addressed_to, strict=True):
            if untried := messages & addressed & ~self._tried[node]:
                self._try_from(node, untried)
            relevant |= self._relevant[node]
        return messages & relevant

    def effective_among(self, inbox: int, node: int) -> int:
        """Return the mask of the messages that a process does not ignore in this very node."""
        if untried := inbox & ~self._tried[node]:
            self._try_from(node, untried)
        return inbox & self._effective[node]

    def add_step(self, before: int, after: int) -> None:
        """Record that a process can move from one node to another, under any process names."""
        permuted = self._steps.nodes.permuted
        generators = self._steps.group.generators
        edges = [(before, after)]
        for before, after in edges:  # it grows during the loop
            if after not in self._successors[before]:
                self._successors[before].add(after)
                self._predecessors[after].add(before)
                self._mark_relevant(before, self._relevant[after])
                self._try_from(after, self._tried[before])
                edges += [(permuted(before, generator), permuted(after, generator)) for generator in generators]

    def _try_from(self, first: int, messages: int) -> None:
        """Deliver messages to a node, and to all nodes that it leads to."""
        nodes = [first]
        for node in nodes:  # it grows during the loop
            if new := messages & ~self._tried[node]:
                self._tried[node] |= new
                effective = [event for event in bits_of(new) if not self._outcomes.is_ignored(node, event)]
                self._effective[node] |= mask_of(effective)
                self._mark_relevant(node, self._effective[node])
                nodes += self._successors[node]

    def _mark_relevant(self, last: int, messages: int) -> None:
        """Make messages relevant to a node, and to all nodes that lead to it."""
        nodes = [last]
        for node in nodes:  # it grows during the loop
            if messages & ~self._relevant[node]:
                self._relevant[node] |= messages
                nodes += self._predecessors[node]
