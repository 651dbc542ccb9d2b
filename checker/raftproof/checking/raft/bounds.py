"""The bounds of a check, which select the part of Raft's infinite state space to explore.

To add a bound:

1. Declare it as the last field of `Bounds`, with `bound(...)`, and describe it under "Args". The command-line option,
   its help, the checks of its value, the words in reports and the sampled runs all follow from that. Its default must
   mean the behaviour before the bound existed, because older counterexample files get the default.
2. Give it an effect in `process.py`, which offers the inputs of a server. If it limits a number of events, add a field
   of the same name to `Counts` in `system.py`, and count the events in `BoundsConstraint.observe`.
3. Run `pytest --rewrite tests/structure`, which updates the reference of the commands.

Until you declare otherwise, a check with the new bound does not go term by term.
"""

import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import MISSING, dataclass, field, fields, replace
from inspect import getdoc
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

import msgspec

from raftimpl.core.raft import MAX_APPEND_BYTES, MAX_SERVERS, Raft
from raftimpl.description import Description, describe
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError
from raftproof.common.wording import counted
from raftproof.model import Network
from raftproof.quorum_rules.custom_quorums import names_servers, require_rules, with_quorums

MAX_COUNT = 9_999
MAX_DRIFT_PERCENT = 1_000

ANY = "any"
"""The value of a bound that asks for any number of events. A check replaces it with a number before it searches."""

if TYPE_CHECKING:
    Count = int | Any  # accepts "any" from the user, and lets the searches calculate with their numbers
else:
    Count = int | Literal["any"]

NONE_FEW_OR_MANY = (0, 1, 2, 30, 30, 30)
OFTEN = (False, True)
RARELY = (False, False, False, True)


class Declaration(NamedTuple):
    """Everything about a bound that the commands, the reports and the searches need to know.

    Attributes:
        group: The section of `--help` that lists its option. None if the commands declare that option themselves.
        words: How a report mentions the bound. A count has its singular and plural noun. Any other bound has a phrase,
            in which "{}" stands for the value.
        limits: The minimum and the maximum, if the bound is a number.
        needs: The name of a count that must be at least 1 if this bound is set.
        feature: The name under which a report lists the bound as not covered if it is off.
        sampled: The values that the sampled runs draw. A value that is listed several times is more likely.
        cost: By how much the flag, or each further event, multiplies the time of a check. It is measured around a check
            of three servers and two terms, and `benchmarks.first_checks` compares the estimates with real times.
        by_terms: How the term-by-term search treats the bound. It either "keeps" to it, or allows an "unlimited"
            number of its events. None means that this search does not apply unless the bound has its default.
    """

    group: Literal["cluster", "events", "features", "crashes", "settings", "network"] | None
    words: tuple[str, str] | str = ""
    limits: tuple[int, int] = (0, MAX_COUNT)
    needs: str | None = None
    feature: str | None = None
    sampled: Sequence[Any] = ()
    cost: float = 1
    by_terms: Literal["keeps", "unlimited"] | None = None


def bound[T](default: T, *arguments: Any, **keywords: Any) -> T:
    """Declare a field of `Bounds`. The arguments after its default are those of `Declaration`."""
    metadata = {Declaration: Declaration(*arguments, **keywords)}
    if isinstance(default, dict):
        return field(default_factory=dict, metadata=metadata)  # type: ignore[return-value]
    return field(default=default, metadata=metadata)


@checks_arguments
@dataclass(frozen=True)
class Bounds:
    """The bounds of a cluster model. The model checker explores every behaviour within these bounds.

    The bounds `crashes`, `heartbeats`, `compactions`, `transfers` and `quorum_timeouts` may be "any" instead of a
    number. Only `check_raft` accepts such bounds, and it refuses them if no search can cover any number of events.

    Args:
        servers: Number of servers.
        terms: Highest term in which an election may start.
        writes: Maximum number of client writes.
        crashes: Maximum number of server crashes. Each crash is followed by a restart.
        reads: Maximum number of linearizable reads. Each may arrive at any server.
        heartbeats: Maximum number of times that a leader's heartbeat timer fires. Leaders send entries and commit
            indexes at once, so heartbeats only retransmit.
        compactions: Maximum number of log compactions, in which a server replaces log entries with a snapshot.
        transfers: Maximum number of leadership transfers.
        quorum_timeouts: Maximum number of times that a leader steps down because it has not heard from a quorum.
        changes: Maximum number of membership changes, in which a server joins or is removed.
        spares: Number of extra servers that may join the cluster.
        forwarding: Let followers forward writes to the leader. Rules that treat such writes differently from Raft get
            them even without this option.
        learners: Let servers join as learners, which receive the log but do not vote.
        promotions_only: Allow only two kinds of membership change: adding a new server as a learner, and promoting that
            learner.
        joint: Let a membership change replace several voters at once, by joint consensus. Entering the joint
            configuration and leaving it count as one change.
        replacements_only: Allow only membership changes that replace one voter with a new server. Needs `joint` and
            `spares`.
        redundant_changes: Also try membership changes that have no effect, such as adding a server that is already a
            member. With `forwarding`, followers forward changes, and each that reaches a leader counts as a write.
        pre_vote: Turn on PreVote: a server starts an election only if it would win. A server may then also ignore vote
            requests because it has recently heard from a leader.
        crash_points: Let a server crash in the middle of a step, such as between writing to disk and sending a message.
        saved_commits: Let a server remember its commit index across a crash. The saved value may be out of date: a
            server that crashes with commit index 2 may restart with 0, 1 or 2.
        lost_entries: Let a leader crash when it has sent entries to its followers but has not yet written them to its
            own disk, if its rules allow that order.
        batch: Maximum number of entries in one AppendEntries.
        batch_bytes: Maximum total size, in bytes, of the commands in one AppendEntries. Each simulated command is 2
            bytes.
        election_rule: Use this quorum rule for elections, instead of a majority, such as "n // 2 + 2".
            `raftproof prove quorum --help` explains the syntax.
        commit_rule: Use this quorum rule for commits, instead of a majority. With either rule, the check skips the
            properties that assume majority quorums.
        network: Kind of network: duplicating (may repeat, reorder and lose messages), unordered (may reorder messages),
            or fifo (delivers messages in order).
        lossy: Let the network lose messages.
        candidates: Maps a term to the only server that may be a candidate in that term. In terms that are not listed,
            any server may be a candidate.
        cut: Pairs of servers between which no message arrives.
        drift: By how many percent one server's clock may run faster than another's. It applies only to rules that have
            timers of their own, and is 5 for them unless you set it.

    Raises:
        UsageError: A value is invalid. The error message names the bound.

    Examples:
        >>> Bounds(servers=5, crashes=1).as_options()
        '--servers 5 --terms 2 --writes 1 --crashes 1'
    """

    servers: int = bound(
        3,
        "cluster",
        ("server", "servers"),
        limits=(1, MAX_SERVERS),
        sampled=(1, 2, 2, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7, 9),
        by_terms="keeps",
    )
    terms: int = bound(
        2, "cluster", ("term", "terms"), limits=(1, MAX_COUNT), sampled=(1, 2, 4, 30, 30, 30), by_terms="keeps"
    )
    writes: int = bound(
        1, "events", ("write", "writes"), feature="writes", sampled=(0, 1, 3, 30, 30, 30), cost=5.5, by_terms="keeps"
    )
    crashes: Count = bound(
        0, "events", ("crash", "crashes"), feature="crashes", sampled=NONE_FEW_OR_MANY, cost=2, by_terms="unlimited"
    )
    reads: int = bound(0, "events", ("read", "reads"), feature="reads", sampled=NONE_FEW_OR_MANY, cost=4.5)
    heartbeats: Count = bound(
        0,
        "events",
        ("heartbeat", "heartbeats"),
        feature="heartbeats",
        sampled=(0, 2, 99, 99, 99, 99),
        cost=4,
        by_terms="unlimited",
    )
    compactions: Count = bound(
        0,
        "events",
        ("compaction", "compactions"),
        feature="snapshots",
        sampled=NONE_FEW_OR_MANY,
        cost=5.5,
        by_terms="unlimited",
    )
    transfers: Count = bound(
        0,
        "events",
        ("leadership transfer", "leadership transfers"),
        feature="leadership transfers",
        sampled=NONE_FEW_OR_MANY,
        cost=4.5,
        by_terms="unlimited",
    )
    quorum_timeouts: Count = bound(
        0,
        "events",
        ("quorum timeout", "quorum timeouts"),
        feature="CheckQuorum",
        sampled=NONE_FEW_OR_MANY,
        cost=1.2,
        by_terms="unlimited",
    )
    changes: int = bound(
        0,
        "events",
        ("membership change", "membership changes"),
        feature="membership changes",
        sampled=(0, 1, 2, 4, 30),
        cost=9,
        by_terms="keeps",
    )
    spares: int = bound(
        0,
        "cluster",
        ("joining server", "joining servers"),
        limits=(0, MAX_SERVERS),
        needs="changes",
        sampled=(0, 1, 1, 2, 3),
        cost=2.7,
        by_terms="keeps",
    )
    forwarding: bool = bound(
        False, "features", "clients write at any server", feature="forwarded writes", sampled=OFTEN, by_terms="keeps"
    )
    learners: bool = bound(
        False,
        "features",
        "servers become learners",
        needs="changes",
        feature="learners",
        sampled=OFTEN,
        cost=1.5,
        by_terms="keeps",
    )
    promotions_only: bool = bound(
        False,
        "features",
        "servers only join as learners and are promoted",
        needs="changes",
        sampled=RARELY,
        by_terms="keeps",
    )
    joint: bool = bound(
        False,
        "features",
        "joint consensus",
        needs="changes",
        feature="joint consensus",
        sampled=OFTEN,
        cost=3,
        by_terms="keeps",
    )
    replacements_only: bool = bound(
        False, "features", "changes only replace a voter", needs="changes", sampled=RARELY, by_terms="keeps"
    )
    redundant_changes: bool = bound(
        False, "features", "redundant changes", needs="changes", sampled=RARELY, cost=2, by_terms="keeps"
    )
    pre_vote: bool = bound(
        False, "features", "PreVote and stickiness", feature="PreVote", sampled=OFTEN, cost=2.7, by_terms="keeps"
    )
    crash_points: bool = bound(
        False,
        "crashes",
        "crashes may interrupt a step",
        needs="crashes",
        feature="crashes in the middle of a step",
        sampled=RARELY,
        cost=8,
        by_terms="keeps",
    )
    saved_commits: bool = bound(
        False, "crashes", "restarts may keep a commit index", needs="crashes", sampled=OFTEN, cost=1.2, by_terms="keeps"
    )
    lost_entries: bool = bound(
        False,
        "crashes",
        "leaders may crash before writing entries",
        needs="crashes",
        sampled=OFTEN,
        cost=1.2,
        by_terms="keeps",
    )
    batch: int = bound(8, "settings", limits=(1, 99), sampled=(1, 1, 2, 2, 3, 8), by_terms="keeps")
    batch_bytes: int = bound(
        MAX_APPEND_BYTES,
        "settings",
        limits=(1, MAX_APPEND_BYTES),
        sampled=(1, 2, 3, 5, MAX_APPEND_BYTES, MAX_APPEND_BYTES),
        by_terms="keeps",
    )
    election_rule: str | None = bound(None, "settings", "election quorums of {}", by_terms="keeps")
    commit_rule: str | None = bound(None, "settings", "commit quorums of {}", by_terms="keeps")
    network: Network = bound(
        Network.DUPLICATING, "network", sampled=(*[Network.DUPLICATING] * 3, Network.UNORDERED, Network.FIFO)
    )
    lossy: bool = bound(True, "network", sampled=(True, True, True, False))
    candidates: dict[int, int] = bound({}, None)
    cut: tuple[tuple[int, int], ...] = bound((), None)
    drift: float | None = bound(None, "settings", "clock rates differ by at most {:g}%")

    def __post_init__(self) -> None:
        for fault in (*number_faults(self), *combination_faults(self), *server_faults(self)):
            raise UsageError(fault)
        require_rules(self.election_rule, self.commit_rule, servers=self.all_servers)

    @property
    def all_servers(self) -> int:
        """The number of servers, including spares."""
        return self.servers + self.spares

    @property
    def changed(self) -> list[str]:
        """The names of the bounds that differ from their defaults."""
        return [name for name, default in DEFAULTS.items() if getattr(self, name) != default]

    @property
    def unlimited(self) -> tuple[str, ...]:
        """The names of the bounds that are "any"."""
        return tuple(name for name in UNCOUNTED if getattr(self, name) == ANY)

    def with_numbers(self) -> Bounds:
        """Return these bounds with 1 in place of each "any"."""
        numbers: dict[str, Any] = dict.fromkeys(self.unlimited, 1)
        return replace(self, **numbers)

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

    def raft(self, variant: type[Raft] | Description = Raft) -> Raft:
        """Return an instance of `variant` that is configured for these bounds.

        Raises UsageError if the constructor of `variant` rejects the bounds.
        """
        # A running cluster knows no spares in advance. Several are declared, so that they can join in any order.
        spares = self.spares if self.spares > 1 else 0
        rules = describe(variant).rules
        if self.has_custom_quorums:
            rules = with_quorums(rules, self.election_rule, self.commit_rule, self.all_servers)  # type: ignore[arg-type]
        try:
            return rules(self.servers, self.batch, self.batch_bytes, spares=spares, pre_vote=self.pre_vote)
        except Exception as error:
            raise UsageError(f"cannot create {rules.__name__} for {self.as_options()}: {error!r}") from error

    def in_words(self, name: Callable[[int], str] = "s{}".format, with_batch: bool = True) -> str:
        """Describe the bounds in words, for the report of a check.

        Args:
            name: A function that returns the name of the server with a given index.
            with_batch: Whether to mention the maximum number of entries per message.
        """

        def phrase(bound: str) -> str:
            value, declared = getattr(self, bound), DECLARATIONS[bound]
            if isinstance(declared.words, str):
                return declared.words.format(value)
            # Only the explorer has counts above the maximum, which mean that there is no bound.
            is_unlimited = value == ANY or value > MAX_COUNT
            return f"any number of {declared.words[1]}" if is_unlimited else counted(value, *declared.words)

        losses = "messages lost" if self.lossy else "no message lost"
        if self.network is Network.DUPLICATING:
            losses = f"may {'lose, ' if self.lossy else ''}repeat or reorder messages"
        parts = [
            *map(phrase, dict.fromkeys([*MAIN_BOUNDS, "reads", "heartbeats", *self.changed])),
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
            f"unlimited {many}" if many in unlimited or number == ANY else counted(number, one, many)
            for number, one, many in numbers
            if number
        ]
        return ", ".join(parts) + star

    def as_options(self) -> str:
        """Return the command-line options that make `raftproof check` use these bounds."""
        return shlex.join(self.as_arguments())

    def as_arguments(self, also: Iterable[str] = ()) -> list[str]:
        """Return `as_options` as unquoted words. The bounds named in `also` appear even if they have their defaults."""
        names = dict.fromkeys([*MAIN_BOUNDS, *self.changed, *also])
        return [word for name in names for word in option_words(name.replace("_", "-"), getattr(self, name))]

    def to_dict(self) -> dict[str, Any]:
        """Return the bounds as plain JSON values."""
        plain: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(self))
        return plain

    @staticmethod
    def from_dict(plain: dict[str, Any]) -> Bounds:
        """Create bounds from a dict that `to_dict` returned. Raises UsageError if the dict is invalid."""
        # Any other bound may be newer than the file, and then has its default.
        if differing := (plain.keys() - DECLARATIONS.keys()) | ({*MAIN_BOUNDS} - plain.keys()):
            raise UsageError(f"invalid bounds of a Raft model: missing or unknown {', '.join(sorted(differing))}")
        try:
            return msgspec.convert(plain, Bounds, str_keys=True)
        except msgspec.ValidationError as error:
            raise UsageError(f"invalid bounds of a Raft model: {error}") from error


DECLARATIONS: Mapping[str, Declaration] = {bound.name: bound.metadata[Declaration] for bound in fields(Bounds)}
DEFAULTS: Mapping[str, Any] = {
    bound.name: {} if bound.default is MISSING else bound.default for bound in fields(Bounds)
}

UNCOUNTED = {name: declared.words for name, declared in DECLARATIONS.items() if declared.by_terms == "unlimited"}
"""The bounds that may be "any", because the term-by-term search does not count their events, with their nouns."""

MAIN_BOUNDS = ("servers", "terms", "writes", "crashes")
"""The bounds that every report and every command line shows, even if they have their defaults."""


def description_of(name: str) -> str:
    """Return the entry of a bound in the docstring of `Bounds`, on one line."""
    entry = re.search(rf"^    {name}: (.*(?:\n {{8}}.*)*)", getdoc(Bounds) or "", re.MULTILINE)
    return " ".join(entry[1].split()) if entry else ""


def option_words(name: str, value: Any) -> list[str]:
    """Return the command-line option that sets a bound to a value, such as "--cut s0-s1"."""
    match value:
        case bool():
            return [f"--{name}" if value else f"--no-{name}"]
        case dict():
            return [f"--{name}", ",".join(f"{term}:s{server}" for term, server in value.items())]
        case tuple():
            return [f"--{name}", ",".join(f"s{one}-s{other}" for one, other in value)]
        case Network():
            return [f"--{name}", value.value]
        case float():
            return [f"--{name}", str(value).removesuffix(".0")]
    return [f"--{name}", str(value)]


def number_faults(bounds: Bounds) -> Iterator[str]:
    for name, declared in DECLARATIONS.items():
        value, (least, most) = getattr(bounds, name), declared.limits
        is_valid = (type(value) is int and least <= value <= most) or (name in UNCOUNTED and value == ANY)
        if type(DEFAULTS[name]) is int and not is_valid:
            alternative = f", or {ANY!r}" if name in UNCOUNTED else ""
            yield f"invalid {name} {value!r}: expected an integer from {least} to {most}{alternative}"
    if bounds.drift is not None and not 0 <= bounds.drift <= MAX_DRIFT_PERCENT:
        yield f"invalid drift {bounds.drift!r}: expected a percentage from 0 to {MAX_DRIFT_PERCENT}"


def combination_faults(bounds: Bounds) -> Iterator[str]:
    if bounds.promotions_only and (bounds.joint or not (bounds.spares and bounds.learners)):
        yield "invalid promotions_only: expected spares and learners, and no joint consensus"
    if bounds.replacements_only and (bounds.learners or not (bounds.spares and bounds.joint)):
        yield "invalid replacements_only: expected spares and joint consensus, and no learners"
    for name in bounds.changed:
        if (needed := DECLARATIONS[name].needs) and not getattr(bounds, needed):
            yield f"invalid {needed} 0: expected at least 1 with {name.replace('_', ' ')}"
    for term in bounds.candidates:
        if not 1 <= term <= bounds.terms:
            yield f"invalid term {term} in candidates: expected a term from 1 to {bounds.terms}"


def server_faults(bounds: Bounds) -> Iterator[str]:
    for a, b in bounds.cut:
        if a == b:
            yield f"invalid cut {a}-{b}: expected two different servers"
    for server in (*bounds.candidates.values(), *(server for pair in bounds.cut for server in pair)):
        if type(server) is not int or not 0 <= server < bounds.all_servers:
            yield f"invalid server {server!r} in candidates or cut: expected 0 to {bounds.all_servers - 1}"
