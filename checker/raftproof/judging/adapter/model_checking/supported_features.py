"""Choose the explorations (model checking runs, each with its own bounds) that a library's adapter can support."""

from collections.abc import Collection
from dataclasses import replace

from raftproof.checking.raft.bounds import DECLARATIONS, MAIN_BOUNDS, Bounds
from raftproof.checking.raft.suite import BY_HAND, Exploration
from raftproof.checking.raft.suite.explorations import FIVE_SERVER_ELECTIONS, for_writes_among
from raftproof.common.errors import UsageError, known_name
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.model_checking.system import NEEDED_EVERYWHERE
from raftproof.judging.adapter.protocol import server_names
from raftproof.model import Network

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
"""The capability that each bound needs. If the adapter lacks it, explorations with that bound are skipped."""

DETAILS = {"quorum_timeouts": "check_quorum", "crash_points": "crash_after"}
"""The capability that each minor bound needs. If the adapter lacks it, explorations run without that bound."""

ALWAYS_SUPPORTED = (
    *MAIN_BOUNDS,
    "heartbeats",
    "forwarding",
    "promotions_only",
    "replacements_only",
    "batch",
    "network",
    "lossy",
    "candidates",
    "cut",
)
"""The bounds that need no capability."""

OF_OUR_CORE = tuple(name for name in DECLARATIONS if name not in (*ALWAYS_SUPPORTED, *SUBJECTS, *DETAILS))
"""All other bounds. An adapter's check would ignore them, so it refuses them."""

FAULTS = (Network.FIFO, Network.UNORDERED, Network.DUPLICATING)
"""The kinds of network, from the most reliable to the least reliable."""

LATE_SNAPSHOTS = Exploration("late snapshots", Bounds(terms=1, writes=2, compactions=1, candidates={1: 0}))
"""A cheaper alternative to "snapshots and pipelining": without heartbeats, it needs a third of the steps."""

TWO_TERMS = Exploration("two terms", Bounds(terms=2, writes=0))
ONE_WRITE = Exploration("one write", Bounds(terms=1, writes=1))

EXPLORATIONS = {
    exploration.name: exploration.restricted()
    for exploration in (TWO_TERMS, ONE_WRITE, *BY_HAND, LATE_SNAPSHOTS, for_writes_among(7))
    if exploration is not FIVE_SERVER_ELECTIONS
}
"""The built-in explorations for adapters, by name.

They use restricted bounds, because a library cannot be explored one term at a time as our core can. Elections among
five servers would be too large even so.
"""

DEFAULT_EXPLORATIONS = ("one server", "crash points", "one write", "learners", "lost snapshots", "PreVote", "two terms")
"""The explorations that run without options. They are small enough for most libraries to finish them."""


def lacking(capabilities: Capabilities, bounds: Bounds) -> dict[str, str]:
    """Return the features that `bounds` asks for but the adapter lacks, such as `{"compactions": "compact"}`.

    Each key is a field of `Bounds`, and its value is the capability that the adapter would have to declare.
    """
    needs = (SUBJECTS | DETAILS).items()
    return {bound: needed for bound, needed in needs if getattr(bounds, bound) and needed not in capabilities.can}


def require_hashes(capabilities: Capabilities) -> None:
    """Raise UsageError unless the adapter hashes states and lets us fire its timers, as model checking requires."""
    library = capabilities.library
    if "own_timers" in capabilities.can:  # an exploration must fire the timers directly
        raise UsageError(f"{library} cannot be explored, because it owns its timers: use raftproof judge adapter")
    if "run" not in capabilities.can:
        raise UsageError(
            f'{library} cannot be explored without hashes: expected "run" in its "can" (see `raftproof docs '
            "guides/adapter`), or use raftproof judge adapter, which needs no hashes"
        )


def require_capable(capabilities: Capabilities, bounds: Bounds) -> None:
    """Raise UsageError unless the adapter supports every feature that `bounds` asks for, such as snapshots."""
    require_hashes(capabilities)
    for bound, needed in lacking(capabilities, bounds).items():
        option = "--" + bound.replace("_", "-")
        raise UsageError(f'{option} is not possible with {capabilities.library}: expected "{needed}" in its "can"')
    if FAULTS.index(bounds.network) > FAULTS.index(capabilities.network):
        network = capabilities.network.value
        raise UsageError(
            f"{capabilities.library} does not support --network {bounds.network}: give --network {network}"
        )
    for bound in bounds.changed:
        if bound in OF_OUR_CORE:
            raise UsageError(f"--{bound.replace('_', '-')} applies only to raftproof's own Raft, not to an adapter")


def fitted(exploration: Exploration, capabilities: Capabilities) -> Exploration | None:
    """Return a copy of `exploration` without the minor features that the adapter lacks, such as CheckQuorum.

    Returns None if the adapter lacks the very feature that the exploration is meant to test, such as snapshots.
    """
    missing = lacking(capabilities, exploration.bounds)
    # No other exploration has a single server, so that one is kept in any case.
    if missing.keys() & SUBJECTS and exploration.bounds.all_servers > 1:
        return None
    without = {bound: getattr(Bounds(), bound) for bound in (*missing, *OF_OUR_CORE)}
    bounds = replace(exploration.bounds, network=capabilities.network, **without)
    return Exploration(exploration.name, bounds, (*NEEDED_EVERYWHERE, *exploration.must_reach))


def explorations_for(capabilities: Capabilities) -> list[Exploration]:
    """Return the built-in explorations that an adapter supports. Raises UsageError if it cannot hash states."""
    require_hashes(capabilities)
    return list(filter(None, (fitted(exploration, capabilities) for exploration in EXPLORATIONS.values())))


def plan_explorations(
    capabilities: Capabilities, bounds: Bounds | None, names: Collection[str], network: Network | None
) -> list[Exploration]:
    """Decide which model checking runs to perform on a library.

    If the user gave `bounds`, there is one run with those bounds. Otherwise, `names` selects built-in explorations.
    With neither, we take the default explorations that the adapter supports.

    Raises UsageError if the arguments conflict, a name is unknown, or the user asks for a feature that the adapter
    lacks.
    """
    if bounds is not None:
        if names:
            raise UsageError("--exploration cannot be combined with bounds: an exploration has its own")
        bounds = replace(bounds, network=network or min(bounds.network, capabilities.network, key=FAULTS.index))
        require_capable(capabilities, bounds)
        return [Exploration("your bounds", bounds)]
    if network is not None:
        raise UsageError("a network needs bounds: the built-in explorations use the network that the adapter declares")
    possible = {exploration.name: exploration for exploration in explorations_for(capabilities)}
    chosen = [known_name("exploration", name, EXPLORATIONS, "--list shows the names") for name in names]
    for name in chosen:
        if name not in possible:
            needed = next(iter(lacking(capabilities, EXPLORATIONS[name].bounds).values()))
            raise UsageError(f'"{name}" is not possible with {capabilities.library}: expected "{needed}" in its "can"')
    return [possible[name] for name in dict.fromkeys(chosen or DEFAULT_EXPLORATIONS) if name in possible]


def in_words(bounds: Bounds, capabilities: Capabilities) -> str:
    """Describe the bounds for a report. The limit on entries per message is shown only if the adapter enforces it."""
    names = server_names(bounds.all_servers)
    return bounds.in_words(name=lambda server: f"server {names[server]}", with_batch="batch" in capabilities.can)
