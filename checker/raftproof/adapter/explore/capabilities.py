"""The part of some bounds, or of the suite, that an adapter can follow."""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from typing import NamedTuple

from raftimpl.core.raft import MAX_APPEND_BYTES
from raftproof.adapter.cluster import begin_run
from raftproof.adapter.explore.system import NEEDED_EVERYWHERE
from raftproof.adapter.process import AdapterProcess
from raftproof.adapter.protocol import NO_OPTIONS, Adapter, AdapterError
from raftproof.errors import UsageError
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError
from raftproof.raft.bounds import Bounds
from raftproof.raft.suite import Exploration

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

FAULTS = (Network.FIFO, Network.UNORDERED, Network.DUPLICATING)
"""Each network has the faults of those before it."""


class Capabilities(NamedTuple):
    """The response of an adapter to "begin": the name of its library, its network, and its field "can"."""

    library: str
    network: Network
    can: frozenset[str]

    def lacking(self, bounds: Bounds) -> dict[str, str]:
        """Return the bounds that need a capability which the adapter lacks, each with that capability."""
        needs = (SUBJECTS | DETAILS).items()
        return {bound: needed for bound, needed in needs if getattr(bounds, bound) and needed not in self.can}


def capabilities_of(adapter: Adapter) -> Capabilities:
    """Ask an adapter. Raises AdapterError, and UsageError if it cannot be explored."""
    try:
        response = begin_run(adapter, ["1", "2", "3"], (), 0, NO_OPTIONS)
    except InconclusiveError as error:
        raise AdapterError(str(error)) from error
    if "run" not in response.can:
        raise UsageError(
            f'{adapter.name} does not hash its states: expected "run" in "can" (docs/guides/check-library.md). '
            "`raftproof judge lockstep` works without it"
        )
    assert response.header is not None
    return Capabilities(response.implementation or "", response.header.network, frozenset(response.can))


def capabilities_of_command(command: str | Sequence[str], timeout: float) -> Capabilities:
    with closing(AdapterProcess(command, timeout)) as adapter:
        return capabilities_of(adapter)


def require_capable(capabilities: Capabilities, bounds: Bounds) -> None:
    """Raise UsageError unless an adapter can follow the bounds."""
    for bound, needed in capabilities.lacking(bounds).items():
        option = "--" + bound.replace("_", "-")
        raise UsageError(f'{option} is not possible with {capabilities.library}: expected "{needed}" in its "can"')
    if FAULTS.index(bounds.network) > FAULTS.index(capabilities.network):
        network = capabilities.network.value
        raise UsageError(
            f"{capabilities.library} needs another network than {bounds.network}: give --network {network}"
        )
    if bounds.saved_commits or bounds.batch_bytes != MAX_APPEND_BYTES:
        raise UsageError("--saved-commits and --batch-bytes are about our own core: they cannot be used with --adapter")
    if bounds.has_own_quorums:
        raise UsageError("--election-rule and --commit-rule are about our own core: they cannot be used with --adapter")


class FittedSuite(NamedTuple):
    """The explorations that an adapter can follow, and the capabilities for the lack of which others are left out."""

    explorations: list[Exploration]
    left_out: list[str]
    lacking: list[str]


def fitted_suite(suite: Sequence[Exploration], capabilities: Capabilities) -> FittedSuite:
    """Fit each exploration to an adapter. Of its witnesses, those count that a library has."""
    explorations = []
    left_out = []
    lacking = set()
    for part in suite:
        missing = capabilities.lacking(part.bounds)
        lacking |= set(missing.values())
        if part.bounds.batch < Bounds().batch and "batch" not in capabilities.can:
            lacking.add("batch")
        # No other exploration has a single server, so that one is kept in any case.
        if missing.keys() & SUBJECTS and part.bounds.all_servers > 1:
            left_out.append(part.name)
            continue
        without = {bound: getattr(Bounds(), bound) for bound in (*missing, "saved_commits", "batch_bytes")}
        bounds = replace(part.bounds, network=capabilities.network, **without)
        explorations.append(Exploration(part.name, bounds, (*NEEDED_EVERYWHERE, *part.must_reach)))
    return FittedSuite(explorations, left_out, sorted(lacking))
