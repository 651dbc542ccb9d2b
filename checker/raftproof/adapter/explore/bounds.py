"""Restrict bounds, or the explorations of the suite, to the features that an adapter supports."""

from dataclasses import replace

from raftproof.adapter.capabilities import Capabilities
from raftproof.adapter.explore.system import NEEDED_EVERYWHERE
from raftproof.adapter.protocol import server_names
from raftproof.errors import UsageError
from raftproof.model import Network
from raftproof.raft.bounds import Bounds
from raftproof.raft.suite import BY_HAND, Exploration
from raftproof.raft.suite.explorations import FIVE_SERVER_ELECTIONS, for_writes_among

SUBJECTS = {
    "reads": "read",
    "compactions": "compact",
    "transfers": "transfer",
    "changes": "change",
    "spares": "change",
    "learners": "learners",
    "joint": "change_voters",
    "pre_vote": "pre_vote",
}
"""The capability for each bound that is the subject of its explorations. Without it, they are left out."""

DETAILS = {"quorum_timeouts": "check_quorum", "crash_points": "crash_after"}
"""The same for bounds without which an exploration still says much."""

OF_OUR_CORE = ("saved_commits", "lost_entries", "redundant_changes", "batch_bytes", "election_rule", "commit_rule")
"""The bounds that no adapter can follow."""

FAULTS = (Network.FIFO, Network.UNORDERED, Network.DUPLICATING)
"""Each network has the faults of those before it."""

LATE_SNAPSHOTS = Exploration("late snapshots", Bounds(terms=1, writes=2, compactions=1, candidates={1: 0}))
"""Without heartbeats, it has a third of the steps of "snapshots and pipelining"."""

EXPLORATIONS = {
    exploration.name: exploration.restricted()
    for exploration in (*BY_HAND, LATE_SNAPSHOTS, for_writes_among(7))
    if exploration is not FIVE_SERVER_ELECTIONS
}
"""An adapter is not explored term by term, so it needs the restrictions. Scripts and random runs cover elections among
five servers."""

FIRST_EXPLORATIONS = (
    "one server",
    "reads of a removed leader",
    "snapshots",
    "a removal and a restart",
    "liveness",
    "crash points",
    "learners",
    "flow control",
    "joint consensus",
    "lost snapshots",
    "late snapshots",
    "reads of a deposed leader",
    "learners and snapshots",
    "PreVote",
    "writes with 7 voters",
    "replication",
    "five servers",
    "members and crashes",
    "new leader",
    "members",
    "members from a snapshot",
    "transfer",
    "Figure 8",
    "elections",
)
"""They reach the most for their cost. The others follow in the order of our own suite."""


def lacking(capabilities: Capabilities, bounds: Bounds) -> dict[str, str]:
    """Return the bounds that need a capability which the adapter lacks, each with that capability."""
    needs = (SUBJECTS | DETAILS).items()
    return {bound: needed for bound, needed in needs if getattr(bounds, bound) and needed not in capabilities.can}


def require_capable(capabilities: Capabilities, bounds: Bounds) -> None:
    """Raise UsageError unless an adapter can follow the bounds."""
    if "run" not in capabilities.can:
        raise UsageError(f'{capabilities.library} cannot be explored without hashes: expected "run" in its "can"')
    for bound, needed in lacking(capabilities, bounds).items():
        option = "--" + bound.replace("_", "-")
        raise UsageError(f'{option} is not possible with {capabilities.library}: expected "{needed}" in its "can"')
    if FAULTS.index(bounds.network) > FAULTS.index(capabilities.network):
        network = capabilities.network.value
        raise UsageError(
            f"{capabilities.library} does not support --network {bounds.network}: give --network {network}"
        )
    for bound in OF_OUR_CORE:
        if getattr(bounds, bound) != getattr(Bounds(), bound):
            raise UsageError(f"--{bound.replace('_', '-')} applies only to raftproof's own Raft, not to an adapter")


def fitted(exploration: Exploration, capabilities: Capabilities) -> Exploration | None:
    """Return an exploration within an adapter's capabilities; None if it cannot follow its subject."""
    missing = lacking(capabilities, exploration.bounds)
    # No other exploration has a single server, so that one is kept in any case.
    if missing.keys() & SUBJECTS and exploration.bounds.all_servers > 1:
        return None
    without = {bound: getattr(Bounds(), bound) for bound in (*missing, *OF_OUR_CORE)}
    bounds = replace(exploration.bounds, network=capabilities.network, **without)
    return Exploration(exploration.name, bounds, (*NEEDED_EVERYWHERE, *exploration.must_reach))


def explorations_for(capabilities: Capabilities, servers: int | None) -> list[Exploration]:
    """Return the explorations of our own suite that an adapter can follow, the most productive first."""
    rank = {name: position for position, name in enumerate(FIRST_EXPLORATIONS)}
    ordered = sorted(EXPLORATIONS.values(), key=lambda exploration: rank.get(exploration.name, len(rank)))
    possible = filter(None, (fitted(exploration, capabilities) for exploration in ordered))
    return [exploration for exploration in possible if servers in (None, exploration.bounds.servers)]


def in_words(bounds: Bounds, capabilities: Capabilities) -> str:
    """Describe the bounds with the adapter's server names, and omit a batch limit that the adapter ignores."""
    names = server_names(bounds.all_servers)
    return bounds.in_words(name=lambda server: f"server {names[server]}", with_batch="batch" in capabilities.can)
