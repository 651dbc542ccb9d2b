"""The bounds of a check, which select the part of Raft's infinite state space to explore.

To add a bound:

1. Add a field to `Bounds`, and describe it there. Its default must mean the behaviour before the bound existed, because
   older counterexample files get the default.
2. If it is a number, add it to RANGES. Add any restriction on combinations to `choice_faults`.
3. Show it in `Bounds.in_words`.
4. Add its option to `BoundOptions` in `raftproof.cli.check.cluster_options`.
5. Give it an effect: `process.py` offers the inputs of a server, and `system.py` counts and limits events (LIMITED_BY).
   `term_by_term.py` must limit the same events, or exclude the bound in `suits_terms`.
6. If it turns on a part of the protocol, add that to `raftproof.checking.raft.coverage.features`. The suite then
   explores it.
7. List its values in `raftproof.checking.raft.suite.sampling`, for the sampled runs.
8. If it multiplies the time of a check, give it a factor in `raftproof.checking.raft.stages.default_bounds`.
"""

import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, fields
from typing import Any

import msgspec

from raftimpl.core.raft import MAX_APPEND_BYTES, MAX_SERVERS, Raft
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError
from raftproof.common.wording import counted
from raftproof.model import Network
from raftproof.proving.custom_quorums import names_servers, require_rules, with_quorums


@checks_arguments
@dataclass(frozen=True)
class Bounds:
    """The bounds of a cluster model. The model checker explores every behaviour within these bounds.

    Args:
        servers: Cluster size.
        terms: The highest term in which a server may start an election.
        writes: The maximum number of client writes, across all leaders. Each write is one log entry. The no-op entries
            of new leaders do not count.
        crashes: The maximum number of server crashes, each followed by a restart from disk.
        reads: The maximum number of linearizable reads that leaders start.
        compactions: The maximum number of log compactions, in which a server replaces log entries with a snapshot.
        transfers: The maximum number of leadership transfers that leaders start.
        quorum_timeouts: The maximum number of times that a leader steps down because it has not heard from a quorum.
        changes: The maximum number of membership changes, in which a server joins or is removed.
        spares: The number of additional servers that start outside the cluster and can join it.
        heartbeats: The maximum number of heartbeat timeouts. Leaders send entries and commit indexes immediately, so
            heartbeats are needed only for retransmission. Each additional heartbeat adds many states.
        forwarding: Clients may also send requests to followers, which forward the requests to the leader.
        learners: Membership changes may also turn servers into learners.
        promotions_only: Limit membership changes to an ordinary join: a spare becomes a learner, then a voter.
        joint: Membership changes may also use joint consensus, which can replace any number of voters at once. Entering
            the joint configuration and leaving it again counts as a single change.
        replacements_only: Allow only one kind of membership change, in which joint consensus replaces one of the
            initial voters with a spare.
        redundant_changes: A leader may also be asked for a membership change that is already in effect, such as adding
            an existing member. If `forwarding` is set too, followers forward membership changes to the leader. A
            forwarded change counts towards the `writes` limit each time it reaches a leader.
        pre_vote: Enable PreVote and leader stickiness. With PreVote, a server starts an election only if a quorum would
            vote for it. With leader stickiness, a server that has recently heard from a leader ignores candidates.
            Because the model has no clock, the checker tries both possibilities: that a server has recently heard from
            a leader, and that it has not.
        crash_points: A server may also crash in the middle of a step, such as between a disk write and a send.
        saved_commits: A server may also remember its commit index across a crash. It may then restart with any commit
            index that it had before the crash.
        lost_entries: A leader may also crash before it has written its latest entries to disk. This applies only to
            Raft variants in which a leader may send entries before writing them.
        batch: The maximum number of entries in one AppendEntries.
        batch_bytes: The maximum total size of the commands in one AppendEntries, in bytes.
        election_rule: A rule that replaces majorities in elections. It is either a formula for the quorum size, such as
            "n // 2 + 2" (n is the number of voters), or an expression that says which servers form a quorum.
        commit_rule: The quorums for commits, in the same form as `election_rule`. If `election_rule` or `commit_rule`
            is set, the check skips the properties that assume majority quorums.
        network: The kind of network, which determines the possible message faults.
        lossy: Whether an unordered or fifo network may lose messages.
        candidates: Maps a term to the only server that may be a candidate in that term. In terms that are not listed,
            any server may be a candidate.
        cut: Pairs of servers between which no message arrives.

    Raises:
        UsageError: A value is invalid. The error message names the bound.

    Examples:
        >>> Bounds(servers=5, crashes=1).as_options()
        '--servers 5 --terms 2 --writes 1 --crashes 1'
    """

    servers: int = 3
    terms: int = 2
    writes: int = 1
    crashes: int = 0
    reads: int = 0
    heartbeats: int = 0
    compactions: int = 0
    transfers: int = 0
    quorum_timeouts: int = 0
    changes: int = 0
    spares: int = 0
    forwarding: bool = False
    learners: bool = False
    promotions_only: bool = False
    joint: bool = False
    replacements_only: bool = False
    redundant_changes: bool = False
    pre_vote: bool = False
    crash_points: bool = False
    saved_commits: bool = False
    lost_entries: bool = False
    batch: int = 8
    batch_bytes: int = MAX_APPEND_BYTES
    election_rule: str | None = None
    commit_rule: str | None = None
    network: Network = Network.DUPLICATING
    lossy: bool = True
    candidates: dict[int, int] = field(default_factory=dict)
    cut: tuple[tuple[int, int], ...] = ()

    def __post_init__(self) -> None:
        for fault in (*number_faults(self), *choice_faults(self), *change_faults(self), *server_faults(self)):
            raise UsageError(fault)
        require_rules(self.election_rule, self.commit_rule, servers=self.all_servers)

    @property
    def all_servers(self) -> int:
        """The number of servers, including spares."""
        return self.servers + self.spares

    @property
    def has_custom_quorums(self) -> bool:
        """Whether a custom quorum rule replaces majorities."""
        return self.election_rule is not None or self.commit_rule is not None

    @property
    def is_symmetric(self) -> bool:
        """Whether the bounds treat all servers alike, so that symmetry reduction applies.

        The bounds are not symmetric if `candidates`, `cut` or a quorum rule names particular servers. Setting
        `crash_points` also breaks the symmetry: a server always sends to its peers in the same order, so a crash
        between two sends affects only the peers that come later in that order.
        """
        has_names = names_servers(self.election_rule) or names_servers(self.commit_rule)
        return not (self.candidates or self.cut or self.crash_points or has_names)

    def raft(self, variant: type[Raft] = Raft) -> Raft:
        """Return an instance of `variant` that is configured for these bounds.

        Raises UsageError if the constructor of `variant` rejects the bounds.
        """
        # A running cluster knows no spares in advance. Several are declared, so that they can join in any order.
        spares = self.spares if self.spares > 1 else 0
        if self.has_custom_quorums:
            variant = with_quorums(variant, self.election_rule, self.commit_rule, self.all_servers)
        try:
            return variant(self.servers, self.batch, self.batch_bytes, spares=spares, pre_vote=self.pre_vote)
        except Exception as error:
            raise UsageError(f"cannot create {variant.__name__} for {self.as_options()}: {error!r}") from error

    def in_words(
        self, by_terms: bool = False, name: Callable[[int], str] = "s{}".format, with_batch: bool = True
    ) -> str:
        """Describe the bounds in words, for the report of a check.

        Args:
            by_terms: Whether the check explores one Raft term at a time. Such a check does not count crashes and
                similar events, so the text says "any number of crashes" if crashes are allowed at all.
            name: A function that returns the name of the server with a given index.
            with_batch: Whether to mention the maximum number of entries per message.
        """

        def number(count: int, one: str, many: str) -> str:
            # Only the explorer has counts above the maximum, which mean that there is no bound.
            return f"any number of {many}" if count > MAX_COUNT else counted(count, one, many)

        def events(count: int, one: str, many: str) -> str:
            return f"any number of {many}" if by_terms and count else number(count, one, many)

        losses = "messages lost" if self.lossy else "no message lost"
        if self.network is Network.DUPLICATING:
            losses = "may lose, repeat or reorder messages"
        parts = [
            counted(self.servers, "server"),
            number(self.terms, "term", "terms"),
            number(self.writes, "write", "writes"),
            events(self.crashes, "crash", "crashes"),
            "crashes may interrupt a step" if self.crash_points else "",
            "restarts may keep a commit index" if self.saved_commits else "",
            "leaders may crash before writing entries" if self.lost_entries else "",
            number(self.reads, "read", "reads"),
            events(self.heartbeats, "heartbeat", "heartbeats"),
            events(self.compactions, "compaction", "compactions") if self.compactions else "",
            events(self.transfers, "leadership transfer", "leadership transfers") if self.transfers else "",
            events(self.quorum_timeouts, "quorum timeout", "quorum timeouts") if self.quorum_timeouts else "",
            number(self.changes, "membership change", "membership changes") if self.changes else "",
            counted(self.spares, "joining server") if self.spares else "",
            "servers become learners" if self.learners else "",
            "servers only join as learners and are promoted" if self.promotions_only else "",
            "joint consensus" if self.joint else "",
            "changes only replace a voter" if self.replacements_only else "",
            "redundant changes" if self.redundant_changes else "",
            "PreVote and stickiness" if self.pre_vote else "",
            f"election quorums of {self.election_rule}" if self.election_rule else "",
            f"commit quorums of {self.commit_rule}" if self.commit_rule else "",
            "clients ask any server" if self.forwarding else "",
            f"at most {counted(self.batch, 'entry', 'entries')} per message" if with_batch else "",
            f"at most {counted(self.batch_bytes, 'byte')} per message" if self.batch_bytes < MAX_APPEND_BYTES else "",
            f"{self.network.value} network ({losses})",
            *(f"only {name(server)} starts elections for term {term}" for term, server in self.candidates.items()),
            *(f"{name(a)} and {name(b)} cannot talk" for a, b in self.cut),
        ]
        return ", ".join(part for part in parts if part)

    def in_brief(self, by_terms: bool = False) -> str:
        """Return a short summary of the main bounds, such as "3 servers, 2 terms, 1 write".

        Bounds that are zero are omitted. The summary ends with " *" if `candidates` or `cut` restricts the check.
        """
        unlimited = ("crashes", "snapshots", "transfers") if by_terms else ()
        numbers = [
            (self.all_servers, "server", "servers"),
            (self.terms, "term", "terms"),
            (self.writes, "write", "writes"),
            (self.reads, "read", "reads"),
            (self.crashes, "crash", "crashes"),
            (self.compactions, "snapshot", "snapshots"),
            (self.changes, "change", "changes"),
            (self.transfers, "transfer", "transfers"),
        ]
        star = " *" if self.candidates or self.cut else ""
        parts = [
            f"unlimited {many}" if many in unlimited else counted(number, one, many)
            for number, one, many in numbers
            if number
        ]
        return ", ".join(parts) + star

    def as_options(self) -> str:
        """Return the command-line options that make `raftproof check` use these bounds."""
        words = []
        for name, default in vars(Bounds()).items():
            value = getattr(self, name)
            if value != default or name in ("servers", "terms", "writes", "crashes"):
                words.append(option_text(name.replace("_", "-"), value))
        return " ".join(words)

    def to_dict(self) -> dict[str, Any]:
        """Return the bounds as plain JSON values."""
        plain: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(self))
        return plain

    @staticmethod
    def from_dict(plain: dict[str, Any]) -> "Bounds":
        """Create bounds from a dict that `to_dict` returned. Raises UsageError if the dict is invalid."""
        # When you add a bound, give it a default here, so that the files of earlier releases stay readable.
        differing = plain.keys() ^ {field.name for field in fields(Bounds)}
        if differing:
            raise UsageError(f"invalid bounds of a Raft model: missing or unknown {', '.join(sorted(differing))}")
        try:
            return msgspec.convert(plain, Bounds, str_keys=True)
        except msgspec.ValidationError as error:
            raise UsageError(f"invalid bounds of a Raft model: {error}") from error


MAX_COUNT = 9_999

RANGES = {
    "writes": (0, MAX_COUNT),
    "crashes": (0, MAX_COUNT),
    "reads": (0, MAX_COUNT),
    "heartbeats": (0, MAX_COUNT),
    "compactions": (0, MAX_COUNT),
    "transfers": (0, MAX_COUNT),
    "quorum_timeouts": (0, MAX_COUNT),
    "changes": (0, MAX_COUNT),
    "servers": (1, MAX_SERVERS),
    "spares": (0, MAX_SERVERS),
    "terms": (1, MAX_COUNT),
    "batch": (1, 99),
    "batch_bytes": (1, MAX_APPEND_BYTES),
}
"""The minimum and the maximum of each numeric bound."""


def option_text(name: str, value: Any) -> str:
    """Return the command-line option that sets a bound to a value, such as "--cut s0-s1"."""
    match value:
        case bool():
            return f"--{name}" if value else f"--no-{name}"
        case dict():
            return f"--{name} " + ",".join(f"{term}:s{server}" for term, server in value.items())
        case tuple():
            return f"--{name} " + ",".join(f"s{one}-s{other}" for one, other in value)
        case Network():
            return f"--{name} {value.value}"
    return f"--{name} {shlex.quote(str(value))}"


def number_faults(bounds: Bounds) -> Iterator[str]:
    for name, (least, most) in RANGES.items():
        value = getattr(bounds, name)
        if type(value) is not int or not least <= value <= most:
            yield f"invalid {name} {value!r}: expected an integer from {least} to {most}"


def choice_faults(bounds: Bounds) -> Iterator[str]:
    if bounds.network is Network.DUPLICATING and not bounds.lossy:
        yield "invalid network 'duplicating': it may always lose messages; expected unordered or fifo if not lossy"
    if bounds.crash_points and not bounds.crashes:
        yield "invalid crashes 0: expected at least 1 with crash points"
    if bounds.saved_commits and not bounds.crashes:
        yield "invalid crashes 0: expected at least 1 with saved commits"
    if bounds.lost_entries and not bounds.crashes:
        yield "invalid crashes 0: expected at least 1 with lost entries"
    for term in bounds.candidates:
        if not 1 <= term <= bounds.terms:
            yield f"invalid term {term} in candidates: expected a term from 1 to {bounds.terms}"


def change_faults(bounds: Bounds) -> Iterator[str]:
    if (bounds.spares or bounds.learners or bounds.joint) and not bounds.changes:
        yield "invalid changes 0: expected at least 1 with spares, learners or joint consensus"
    if bounds.redundant_changes and not bounds.changes:
        yield "invalid changes 0: expected at least 1 with redundant changes"
    if bounds.promotions_only and (bounds.joint or not (bounds.spares and bounds.learners)):
        yield "invalid promotions_only: expected spares and learners, and no joint consensus"
    if bounds.replacements_only and (bounds.learners or not (bounds.spares and bounds.joint)):
        yield "invalid replacements_only: expected spares and joint consensus, and no learners"


def server_faults(bounds: Bounds) -> Iterator[str]:
    for a, b in bounds.cut:
        if a == b:
            yield f"invalid cut {a}-{b}: expected two different servers"
    for server in (*bounds.candidates.values(), *(server for pair in bounds.cut for server in pair)):
        if type(server) is not int or not 0 <= server < bounds.all_servers:
            yield f"invalid server {server!r} in candidates or cut: expected 0 to {bounds.all_servers - 1}"
