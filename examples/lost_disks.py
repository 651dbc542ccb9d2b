"""What happens if a Raft server loses its disk, and starts again under its old id?

    raftproof check examples/lost_disks.py:NAIVE        # two leaders in one term
    raftproof check examples/lost_disks.py:ABSTAINS     # a committed entry is lost
    raftproof check examples/lost_disks.py:STAYS_AWAY   # holds

Raft's safety proof assumes that a server never forgets its term, its vote or its log. In this model, three servers run
the code of `raftimpl`, and any one of them may lose its disk at any moment. The three systems differ in what that
server does next. Add `--save DIR` to step through a counterexample in your browser.
"""

from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import Step, sometimes
from raftproof.checking.raft import Bounds, raft_system, safety
from raftproof.checking.raft.process import Crash, RaftProcess

# The lost disk counts as the one crash. No client writes are needed, because each leader appends a no-op entry.
BOUNDS = Bounds(servers=3, terms=2, writes=0, crashes=1)


class LoseDisk(Crash, frozen=True):
    """A crash after which the server's disk is empty. Reports describe the step with the text of `__str__`."""

    def __str__(self):
        return "loses its disk and restarts under its old id"


class ForgetfulProcess(RaftProcess):
    """A server of the model that loses its disk whenever it crashes."""

    def inputs(self, node):
        return [LoseDisk() if isinstance(input, Crash) else input for input in super().inputs(node)]

    def step(self, node, input):
        if not isinstance(input, LoseDisk):
            return super().step(node, input)
        empty = self.initial(node.server.id)
        if isinstance(empty.server, RecoveringState):  # the operator tells the server that it has lost its disk
            empty = replace(empty, server=replace(empty.server, is_recovering=True))
        return Step(empty)


class RecoveringState(core.ServerState, frozen=True):
    is_recovering: bool = False


class Abstains(Raft):
    """The usual advice: after losing its disk, a server neither votes nor campaigns until it has caught up.

    This is not enough, because the server has also forgotten its term. It therefore accepts entries from an old leader
    that it had already helped to replace.
    """

    def start(self, server, disk=core.EMPTY_DISK):
        return RecoveringState(**asdict(super().start(server, disk)))

    def follower_in_term(self, state, term, voted_for=None):
        follower = super().follower_in_term(state, term, voted_for)
        return RecoveringState(**asdict(follower), is_recovering=state.is_recovering)

    def has_vote_for(self, state, candidate):
        return not state.is_recovering and super().has_vote_for(state, candidate)

    def may_campaign(self, state):
        return not state.is_recovering and super().may_campaign(state)

    def handle_append_entries(self, state, leader, request):
        after, outputs = super().handle_append_entries(state, leader, request)
        has_caught_up = after.commit_index > 0 and after.log.term_at(after.commit_index) == after.current_term
        if after.is_recovering and has_caught_up:
            # The server may have voted in this term before, so it must not vote for anyone but the term's leader.
            after = replace(after, is_recovering=False, voted_for=leader)
        return core.Step(after, outputs)


class StaysAway(Abstains):
    """The control: after losing its disk, a server takes no further part, as if it had failed for good."""

    def handle(self, state, input):
        return core.Step(state) if state.is_recovering else super().handle(state, input)


NAIVE = raft_system(BOUNDS, Raft, ForgetfulProcess)
ABSTAINS = raft_system(BOUNDS, Abstains, ForgetfulProcess)
STAYS_AWAY = raft_system(BOUNDS, StaysAway, ForgetfulProcess)


def loses_committed_entry(before, input, step):
    return isinstance(input, LoseDisk) and before.server.commit_index > 0


# A lost disk breaks properties such as Terms Never Go Back by definition, so only the guarantees of the whole cluster
# are checked. The last property shows that a "holds" covers the loss of a disk that mattered.
GUARANTEES = ("Election Safety", "Log Matching", "Leader Completeness", "State Machine Safety")
PROPERTIES = [
    *(invariant for invariant in safety(BOUNDS) if invariant.name in GUARANTEES),
    sometimes("a disk with a committed entry is lost", loses_committed_entry, over="step"),
]
