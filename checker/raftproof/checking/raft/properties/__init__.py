"""The properties that the model checker checks for Raft. `raftspec.properties` names and defines them.

Read `invariants` first.

- `invariants`: predicates on the cluster and its history, such as Election Safety.
- `refinement`: every step is a sequence of actions of the specification. `reads` checks the same for reads.
- `contract`: the outputs of every step are those that the driver needs.
- `derived_state`: a server derives the same configuration from its log as it would after a restart.
- `reachability`: situations that a check must reach.
- `waivers`: which of all these a design declares not to apply.
- `user_defined`: shows a user's step property the inputs and outputs of the core.

The properties that are checked only on request are in `raftproof.checking.raft.liveness`.
"""

from raftimpl.core.raft import Raft
from raftimpl.description import STANDARD, Description, describe
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.recovery import RecoveryMonitor
from raftproof.checking.raft.liveness.stability import stability_property
from raftproof.checking.raft.liveness.synchrony import liveness_property
from raftproof.checking.raft.properties.contract import contract_properties
from raftproof.checking.raft.properties.derived_state import derived_state_property
from raftproof.checking.raft.properties.invariants import (
    CORE_INVARIANTS,
    STATE_INVARIANTS,
    acknowledged_writes_are_never_lost,
    acknowledged_writes_stay_on_a_disk,
)
from raftproof.checking.raft.properties.reachability import situations
from raftproof.checking.raft.properties.refinement import refinement_of, refinement_property
from raftproof.checking.raft.properties.waivers import MAJORITY_STORAGE, waived_names
from raftproof.common.errors import known_name
from raftproof.model import Property
from raftspec import properties

DEFAULT = Bounds()

ABOUT_MAJORITIES = {
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name,
    properties.REFINES_THE_SPECIFICATION.name,
    properties.NO_DISRUPTIVE_ELECTION.name,
}
"""The properties that count majorities themselves, and would therefore reject custom quorums that are safe."""


def safety(bounds: Bounds = DEFAULT, variant: type[Raft] | Description | None = None) -> tuple[Property, ...]:
    """Return the safety properties of a Raft cluster.

    The properties check three things: Raft keeps its guarantees to users, the implementation refines the
    specification, and each step produces the right outputs, such as disk writes and messages.

    Args:
        bounds: The bounds of the check. Some properties depend on them, for example on the number of servers.
        variant: The class that the servers run: `Raft` or a subclass. If the class defines flexible quorums, the
            properties use those quorums instead of majorities. Derived State Follows the Log has to call the rules, so
            that property is included only if you pass this argument. What the class waives is left out.

    Returns:
        The properties, in order of importance. If a step violates several properties, the checker reports the
        most important one.

    Examples:
        >>> [checked.name for checked in safety(Bounds(servers=5))][:3]
        ['Election Safety', 'Log Matching', 'Leader Completeness']
    """
    design = describe(variant or Raft)
    waived = waived_names(design)
    if variant is None:
        waived |= {properties.DERIVED_STATE_FOLLOWS_THE_LOG.name}
    kept = []
    for checked in without_waivers(bounds, design):
        if checked.name == properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name and MAJORITY_STORAGE in waived:
            kept.append(acknowledged_writes_stay_on_a_disk())
        elif checked.name not in waived:
            kept.append(checked)
    return tuple(kept)


def without_waivers(bounds: Bounds, design: Description) -> list[Property]:
    """Return the safety properties, including those that `variant` waives. Only its waived guards stay waived."""
    every = (
        *STATE_INVARIANTS,
        *CORE_INVARIANTS,
        acknowledged_writes_are_never_lost(bounds, design),
        refinement_property(refinement_of(bounds, design)),
        *contract_properties(bounds, design),
        derived_state_property(bounds, design),
    )
    return [checked for checked in every if not (bounds.has_custom_quorums and checked.name in ABOUT_MAJORITIES)]


def on_request(bounds: Bounds, design: Description = STANDARD) -> tuple[Property, ...]:
    """Return the liveness properties, which are checked only on request because they start a run from every state.

    In those runs, the links of `bounds.cut` heal and any server may campaign: see `continuations`.
    """
    recovery = RecoveryMonitor(bounds, design).as_property()
    every = (liveness_property(bounds, design), recovery, stability_property(bounds, design))
    return tuple(checked for checked in every if checked.name not in waived_names(design))


def property_named(name: str, bounds: Bounds, design: Description = STANDARD) -> Property:
    """Return a safety property, or one that is checked only on request. Raises UsageError."""
    known = {checked.name: checked for checked in (*safety(bounds, design), *on_request(bounds, design))}
    return known[known_name("property", name, known)]


SAFETY = safety(DEFAULT, Raft)
"""The safety properties of a cluster within the default bounds."""


def raft_properties(bounds: Bounds, variant: type[Raft] | Description | None = None) -> tuple[Property, ...]:
    """Return the safety and reachability properties to check for a Raft cluster.

    A reachability property confirms that the check covers a particular situation, such as a server restarting after
    it has voted. The result includes such a property only if the bounds allow that situation.

    Args:
        bounds: The bounds of the check.
        variant: The class that the servers run: `Raft` or a subclass. See `safety`.

    Returns:
        The properties that `safety` returns, followed by the reachability properties. If the bounds allow no reads, the
        property "Linearizable Reads" is omitted, because nothing could violate it.

    Examples:
        >>> names = [checked.name for checked in raft_properties(Bounds(crashes=1))]
        >>> "A server restarts after a vote" in names, "Linearizable Reads" in names
        (True, False)
    """
    checked = [
        checked
        for checked in safety(bounds, variant)
        if bounds.reads or checked.name != properties.LINEARIZABLE_READS.name
    ]
    design = describe(variant or Raft)
    return (*checked, *situations(bounds, design, waived_names(design)))
