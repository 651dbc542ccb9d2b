"""The options for the bounds of a cluster, which `check`, `simulate` and `explorer` share."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

from raftproof.checking.raft.bounds import Bounds
from raftproof.cli.option_records import OptionsRecord
from raftproof.cli.options import (
    CLUSTER,
    CRASHES,
    EVENTS,
    FEATURES,
    NETWORK,
    SETTINGS,
    parse_candidates,
    parse_cut,
)
from raftproof.common.errors import UsageError, known_name
from raftproof.model import Network


@dataclass(frozen=True)
class BoundOptions(OptionsRecord):
    """The options that set the fields of `Bounds` with the same names. Their defaults come from `bound_defaults`."""

    servers: int = CLUSTER.option("N", "Number of servers.")
    spares: int = CLUSTER.option("N", "Number of extra servers that may join the cluster.")
    terms: int = CLUSTER.option("N", "Highest term in which an election may start.")
    writes: int = EVENTS.option("N", "Maximum number of client writes.")
    crashes: int = EVENTS.option("N", "Maximum number of server crashes. Each crash is followed by a restart.")
    reads: int = EVENTS.option("N", "Maximum number of linearizable reads.")
    heartbeats: int = EVENTS.option("N", "Maximum number of times that a leader's heartbeat timer fires.")
    compactions: int = EVENTS.option(
        "N", "Maximum number of log compactions, in which a server replaces log entries with a snapshot."
    )
    transfers: int = EVENTS.option("N", "Maximum number of leadership transfers.")
    quorum_timeouts: int = EVENTS.option(
        "N", "Maximum number of times that a leader steps down because it has not heard from a quorum."
    )
    changes: int = EVENTS.option("N", "Maximum number of membership changes, in which a server joins or is removed.")
    pre_vote: bool = FEATURES.flag(
        "Turn on PreVote: a server starts an election only if it would win. This option also makes a server ignore "
        "vote requests if it has recently heard from a leader."
    )
    forwarding: bool = FEATURES.flag("Let clients send requests to followers, which forward them to the leader.")
    learners: bool = FEATURES.flag("Let servers join as learners, which receive the log but do not vote.")
    promotions_only: bool = FEATURES.flag(
        "Allow only two kinds of membership change: adding a new server as a learner, and promoting that learner."
    )
    joint: bool = FEATURES.flag("Let a membership change replace several voters at once, by joint consensus.")
    replacements_only: bool = FEATURES.flag(
        "Allow only membership changes that replace one voter with a new server. Needs --joint and --spares."
    )
    redundant_changes: bool = FEATURES.flag(
        "Also try membership changes that have no effect, such as adding a server that is already a member."
    )
    crash_points: bool = CRASHES.flag(
        "Let a server crash in the middle of a step, such as between writing to disk and sending a message."
    )
    saved_commits: bool = CRASHES.flag(
        "Let a server remember its commit index across a crash. The saved value may be out of date: a server that "
        "crashes with commit index 2 may restart with 0, 1 or 2."
    )
    lost_entries: bool = CRASHES.flag(
        "Let a leader crash when it has sent entries to its followers but has not yet written them to its own disk."
    )
    batch: int = SETTINGS.option("N", "Maximum number of entries in one AppendEntries.")
    batch_bytes: int = SETTINGS.option(
        "N", "Maximum total size, in bytes, of the commands in one AppendEntries. Each simulated command is 2 bytes."
    )
    election_rule: str | None = SETTINGS.option(
        "RULE",
        "Use this quorum rule for elections, instead of a majority. `raftproof prove quorum --help` explains the "
        "syntax.",
    )
    commit_rule: str | None = SETTINGS.option(
        "RULE",
        "Use this quorum rule for commits, instead of a majority. The check then skips the properties that assume "
        "majority quorums.",
    )
    network: str = NETWORK.option(
        "NAME",
        "Kind of network: duplicating (may repeat, reorder and lose messages), unordered (may reorder messages), or "
        "fifo (delivers messages in order).",
    )
    lossy: bool = NETWORK.flag("Let an unordered or fifo network lose messages.")

    @property
    def named_bounds(self) -> set[str]:
        """The fields of `Bounds` that the user has set on the command line, even if only to their default values."""
        return {field.name for field in fields(Bounds)}.intersection(self.given)

    def parse_bounds(self, **fallbacks: Any) -> Bounds:
        """Return the bounds. An option that is None takes its value from `fallbacks`. Raises UsageError."""
        values = fallbacks | {name: value for name, value in self.to_dict().items() if name in BOUND_NAMES}
        values["network"] = parse_network(self.network)
        return Bounds(**values)

    def refuse_for_model(self, allowed: Collection[str]) -> None:
        """Raise UsageError if the user has given an option that does not apply to a user-defined model."""
        refused = self.declarations().keys() - allowed
        self.refuse(refused & {"cases", "checkpoint", "ray"}, "a model file, whose search cannot be split")
        self.refuse(refused, "a model file, which has its own bounds")


BOUND_NAMES = tuple(BoundOptions.declarations())


def bound_defaults(**changes: int | None) -> dict[str, Any]:
    """Return the defaults of a command's bounds: those of `Bounds`, with some changes."""
    bounds = Bounds()
    return {name: getattr(bounds, name) for name in BOUND_NAMES} | {"network": bounds.network.value} | changes


def restrict_bounds(bounds: Bounds, candidates: str | None, cut: str | None, names: Sequence[str]) -> Bounds:
    """Add --candidates and --cut to the bounds. `names` lists the servers as the command's report names them."""
    return replace(bounds, candidates=parse_candidates(candidates, names), cut=parse_cut(cut, names))


def parse_network(name: str) -> Network:
    """Return the network of a name. Raises UsageError."""
    if name.lower() == "ordered":  # Stateright's name; the closest spelling, "unordered", means the opposite
        raise UsageError(f"unknown network {name!r}: did you mean 'fifo'?")
    return Network(known_name("network", name, [network.value for network in Network]))
