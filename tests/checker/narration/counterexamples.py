"""Known counterexamples of the Raft model, executed from their addresses instead of searched for."""

from raftproof.checking.engine import Counterexample
from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.rules_loader import design_of

WRONG_VOTE = "vote-for-whoever-asks-first"
BOUNDS = Bounds(servers=3, terms=2, crashes=1)


def lost_entry() -> Counterexample:
    """The counterexample of the README."""
    explorer = RaftExplorer(BOUNDS, design_of(WRONG_VOTE))
    transitions = explorer.cursor("0i1.m0.m2.m4.m5.1i1.m8.m9").behaviour.transitions
    return counterexample(explorer.semantics, "Leader Completeness", [each.event for each in transitions])
