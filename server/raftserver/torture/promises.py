"""What a design promises under faults, so that torture neither demands more nor asks for features that it omits.

Only progress depends on the design. The checks of what clients see are the same for all.
"""

from collections.abc import Collection, Iterator

from raftimpl.core.types import Configuration
from raftimpl.description import Description
from raftimpl.features import Feature
from raftproof.server_support.checker import has_majorities
from raftserver.node.membership_changes import NEEDED_TO_JOIN
from raftspec import properties


def needs_all_voters(design: Description) -> bool:
    """Return whether a design has waived its progress under faults. It must still work once all faults have ended."""
    return design.waives(properties.LIVENESS.name, properties.RECOVERY.name)


def must_progress(design: Description, servers: Collection[int], members: Configuration) -> bool:
    """Return whether these servers must elect a leader and commit while all others are down."""
    if needs_all_voters(design):
        return members.all_voters <= set(servers)
    if design.quorums:
        return design.quorums.elects(servers, members) and design.quorums.commits(servers, members)
    return has_majorities(servers, members)


def tolerated_failures(design: Description, voters: int) -> int:
    """Return how many voters may be down while the others must make progress."""
    members = Configuration(frozenset(range(voters)))
    return max(down for down in range(voters) if must_progress(design, range(voters - down), members))


def tolerates_cuts(design: Description) -> bool:
    """Return whether a connected quorum must make progress although other servers run, and reach only a part of it."""
    has_defences = design.omits.isdisjoint((Feature.PRE_VOTE, Feature.CHECK_QUORUM))
    return has_defences and not (needs_all_voters(design) or design.waives(properties.NO_DISRUPTIVE_ELECTION.name))


def can_add_members(design: Description) -> bool:
    return design.omits.isdisjoint(NEEDED_TO_JOIN)


def design_caveats(design: Description, servers: int) -> Iterator[str]:
    """Yield what the runs of a design leave out."""
    if design.omitted_names:
        yield f"the design omits {', '.join(design.omitted_names)}"
    if design.waivers:
        yield "the design's waivers apply"
    if (tolerated := tolerated_failures(design, servers)) < (servers - 1) // 2:
        yield f"progress was required with only {tolerated} of {servers} servers down"
    if not tolerates_cuts(design):
        yield "progress under lasting cuts was not required"
