"""Adapts the Raft model to the search that explores one term at a time, with the term as its `Clock`.

That search sorts the steps of a behaviour by term. `HistoryVariables` records events in real-time order, which sorting
would change, so `TermHistory` records the same facts as sets. No violation is lost: every behaviour within the bounds
is still allowed, and if it violates a property, then its sorted version violates the same property.

The adapted model also allows some additional behaviours. It does not count crashes, heartbeats, compactions, transfers
or quorum timeouts unless it is told to, because counting them needs more states. If their bound is not 0, it therefore
covers any number of these events. `TermConstraint._may_write` explains how writes are limited.

This translation is tested, but not verified during a check. It loses no violation, for these reasons:

- Not counting events only adds behaviours. A second search counts them, and a count does not depend on the order of
  steps.
- Each command may be written once in any order of terms, because a deposed leader can get a later write than its
  successor. Any other server may get any command at any time.
- Every applied entry is recorded with its earliest term, which demands the most of leaders. Two different entries at
  one index match no log.
- Only the latest term's elections are counted, and every term is the latest while it is explored.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any, cast

from msgspec import structs

from raftimpl.core import types as core
from raftproof.checking.engine.permutations import Permutation
from raftproof.checking.engine.result import GiveUpReason, ReducedBounds
from raftproof.checking.raft.bounds import DECLARATIONS, MAX_COUNT, UNCOUNTED, Bounds
from raftproof.checking.raft.kept_fields import KeptFields, durable_own_fields, permute_kept_fields
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES
from raftproof.checking.raft.process import ModelNode, RaftProcess
from raftproof.checking.raft.properties import safety
from raftproof.checking.raft.property_views import is_leader, log_of
from raftproof.checking.raft.state_machine import command
from raftproof.checking.raft.symmetry import permute_entries, permute_entry
from raftproof.checking.raft.system import BoundsConstraint, Committed, Election, permute_raft
from raftproof.common.wording import counted, listed
from raftproof.model import FORBID, Clock, LabelledConstraint, Prohibition, Step, System, Voting
from raftspec import properties
from raftspec.quorum import majority

CONTRADICTION = core.Entry(-1, b"contradiction")
"""A placeholder entry for an index at which different entries were applied, or which was skipped."""

FORWARDS = "forwards"
"""The count of the writes that have changed a server other than the leader."""

RELAYED_WRITES = "relayed writes"
"""The count of the writes that have reached a leader in a message."""

UNDERSTAND_TERM_HISTORY = {
    properties.ELECTION_SAFETY.name,
    properties.LEADER_COMPLETENESS.name,
    properties.STATE_MACHINE_SAFETY.name,
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name,
}
"""The invariants of a whole cluster that are known to be at least as strict under `TermHistory`."""

ELECTION_RULES = ("is_quorum", "count_vote")
"""The rules that decide which sets of votes elect a leader. If a variant overrides one, each case predicts every vote.

Other sizes of quorums need no more cases: a larger quorum contains a majority, and a smaller one has a real violation.
"""


def suits_terms(bounds: Bounds, property_names: Collection[str] = ()) -> bool:
    """Return whether the named properties can be checked term by term within these bounds."""
    return not obstacles_to_terms(bounds, property_names)


def obstacles_to_terms(bounds: Bounds, property_names: Collection[str]) -> list[str]:
    """Return the bounds and the properties that rule out the term-by-term search, in words for an error message.

    Bounds with reads are unsuitable, because Linearizable Reads depends on real time. Bounds with fixed candidates or
    cut links are excluded because their ordinary search is already small.
    """
    of_cluster = {checked.name for checked in safety(bounds) if checked.over == "cluster"}
    of_cluster.update(CONTINUING_PROPERTIES)
    if not bounds.reads:
        of_cluster.remove(properties.LINEARIZABLE_READS.name)  # without reads, it has nothing to check
    unsuitable = of_cluster.intersection(property_names) - UNDERSTAND_TERM_HISTORY
    options = [name for name in bounds.changed if not DECLARATIONS[name].by_terms]
    return [*(f"the option {name!r}" for name in options), *(f"the property {name!r}" for name in sorted(unsuitable))]


def without_counts(bounds: Bounds, kept: Collection[str]) -> Bounds:
    """Return the bounds that a term-by-term check covers: `UNCOUNTED` bounds above 0 are unlimited, unless `kept`."""
    unlimited: dict[str, Any] = {name: MAX_COUNT for name in UNCOUNTED if getattr(bounds, name) and name not in kept}
    return replace(bounds, **unlimited)


def reduction_to(fallback: Bounds, unlimited: Collection[str], reason: GiveUpReason) -> ReducedBounds:
    """Describe how the `fallback` bounds cover less than a check that asks for any number of the `unlimited` events."""
    requested = []
    checked = []
    for name, nouns in UNCOUNTED.items():
        if name in unlimited and (count := getattr(fallback, name)):
            requested.append(f"any number of {nouns[1]}")
            checked.append(f"at most {counted(count, *nouns)}")
    if fallback.candidates:
        requested.append("free elections")
        checked.append("fixed candidates")
    if fallback.cut:
        requested.append("all links")
        checked.append("cut links")
    return ReducedBounds(reason, listed(requested), listed(checked))


def by_terms(system: System, bounds: Bounds, case: Sequence[int] = (), kept: Collection[str] = ()) -> System:
    """Adapt a `raft_system` to the term-by-term search, by giving it a clock and a `TermConstraint`.

    If a `case` is given, it lists the terms in which the writes must occur, followed by those of membership changes.
    The `UNCOUNTED` bounds that are named in `kept` keep their numbers.
    """
    process = cast(RaftProcess, system.processes[0])
    has_majorities = not (bounds.changes or process.design.changes(*ELECTION_RULES) or process.design.has_own_members)
    voting = Voting(
        vote_of=lambda node: node.server.voted_for,
        leads=is_leader,
        quorum=majority(bounds.servers) if has_majorities else None,
        is_evidence=is_evidence,
    )
    return replace(
        system,
        constraint=TermConstraint(bounds, case, kept),
        permute=system.permute and permute_by_terms,
        abstraction_key=lambda _, node: TermKey(log_of(node), durable_own_fields(node)),
        clock=Clock(
            lambda node: node.server.current_term,
            voting,
            remembered=lambda node: node.applied,
            audits_a_sample=not system.audit,
        ),
    )


class TermKey(core.Value, frozen=True):
    """A server's abstraction key within a term: its whole log, and the durable fields that a variant adds."""

    log: core.Entries
    own: KeptFields | None


def is_evidence(message: core.Message) -> bool:
    """Return whether an elected leader relies on a message for safety. Vote messages and rejections do not count.

    A variant's own message always counts, even if it only adds fields to a vote or a rejection.
    """
    if type(message).__module__ != core.__name__:
        return True
    if isinstance(message, core.AppendEntriesResponse):
        return message.success
    return not isinstance(message, core.VoteRequest | core.VoteResponse)


AppliedEntries = frozenset[tuple[int, core.Entry, int]]
"""Applied entries, as triples of the index, the entry, and the term of the server that applied it."""


class TermLabel(core.Value, frozen=True):
    """The facts about a step that `TermHistory` records."""

    forbidden: bool = False
    write: tuple[int, int] | None = None
    """The number of a client's write, and the term of the leader that receives it."""
    changes: tuple[int, ...] = ()
    elected_in: int | None = None
    applied: AppliedEntries = frozenset()
    counted: tuple[str, ...] = ()
    """The names of the counts that this step raises: `FORWARDS`, `RELAYED_WRITES`, or a bound whose number is kept."""


IRRELEVANT = TermLabel()


class TermHistory(core.Value, frozen=True):
    """The ghost of the term-by-term search. Properties read `elected` and `committed`, as in `HistoryVariables`."""

    writes: frozenset[tuple[int, int]] = frozenset()
    changes: tuple[int, ...] = ()
    """The term of each membership change, in ascending order. All are recorded as 0 unless the case fixes any."""
    elected: tuple[Election, ...] = ()
    """The elections of the latest term that has any, with serial numbers in place of the winners. One election of term
    0 precedes them and stands for all earlier terms, each of which was checked while it was the latest."""
    applied: AppliedEntries = frozenset()
    """The applied entries. Only the earliest term of each is kept, because it demands the most of later leaders."""
    counted: tuple[str, ...] = ()
    """The `TermLabel.counted` of all steps so far, sorted so that the order of the steps makes no difference."""

    @property
    def committed(self) -> tuple[Committed, ...]:
        committed = []
        for index in range(1, max((index for index, _, _ in self.applied), default=0) + 1):
            versions = [Committed(entry, term) for at, entry, term in self.applied if at == index]
            committed.append(versions[0] if len(versions) == 1 else Committed(CONTRADICTION, 0))
        return tuple(committed)


class TermConstraint(LabelledConstraint):
    """Limits terms, writes, changes and the events of the `kept` bounds, and records a `TermHistory`."""

    def __init__(self, bounds: Bounds, case: Sequence[int], kept: Collection[str]) -> None:
        self.initial = TermHistory()
        self._bounds = bounds
        self._kept = [name for name in UNCOUNTED if name in kept]
        self._limits = {name: getattr(bounds, name) for name in self._kept}
        self._limits |= dict.fromkeys((FORWARDS, RELAYED_WRITES), bounds.writes)
        self._exact = BoundsConstraint(bounds)
        self._numbers = {command(number): number for number in range(1, bounds.writes + 1)}
        self._fixed_terms = dict(enumerate(case[: bounds.writes], 1))
        self._terms_of_changes = Counter(case[bounds.writes :][: bounds.changes])

    def label(self, pid: int, before: ModelNode, input: Any, step: Step) -> TermLabel | None:
        exact = self._exact.label(pid, before, input, step)
        if exact is None:
            return None
        if exact.forbidden or exact.read_rounds or (exact.heartbeats and not self._bounds.heartbeats):
            return TermLabel(forbidden=True)
        # Faulty rules may have a leader in a term outside the bounds. Clamp it, so that the request belongs to a case.
        term = max(1, min(before.server.current_term, self._bounds.terms))
        write = None
        counted = [name for name in self._kept if getattr(exact, name)]
        if exact.writes and exact.command:
            write = (self._numbers[exact.command], term)
        elif exact.writes or exact.forwards:
            counted.append(RELAYED_WRITES if exact.writes else FORWARDS)
        label = TermLabel(
            write=write,
            changes=(term if self._terms_of_changes else 0,) * exact.changes,
            elected_in=exact.elected[0] if exact.elected else None,
            applied=frozenset((at.index, at.committed.entry, at.committed.term) for at in exact.applied),
            counted=tuple(counted),
        )
        return None if label == IRRELEVANT else label

    def update(self, history: TermHistory, label: TermLabel) -> TermHistory | Prohibition:
        changes = tuple(sorted(history.changes + label.changes))
        # The changes whose terms the case has fixed are reserved, whether or not they have happened yet.
        is_excess = label.changes and (Counter(changes) | self._terms_of_changes).total() > self._bounds.changes
        if label.forbidden or is_excess:
            return FORBID
        if label.write and not self._may_write(history, *label.write):
            return FORBID
        if any(history.counted.count(name) >= self._limits[name] for name in label.counted):
            return FORBID
        has_all_writes = len(history.writes) + history.counted.count(RELAYED_WRITES) >= self._bounds.writes
        if has_all_writes and (label.write or RELAYED_WRITES in label.counted):
            return FORBID
        return TermHistory(
            writes=history.writes | {label.write} if label.write else history.writes,
            changes=changes,
            elected=history.elected if label.elected_in is None else with_election(history.elected, label.elected_in),
            applied=with_earliest_terms(history.applied | label.applied),
            counted=tuple(sorted(history.counted + label.counted)),
        )

    def _may_write(self, history: TermHistory, number: int, term: int) -> bool:
        """Return whether the leader of `term` may receive the client's write with this `number`.

        Clients number their writes in real time, so a deposed leader may receive a write with a higher number than its
        successor does. The writes cannot be renumbered, because rules may inspect commands. Instead, the leader of each
        term receives its writes in ascending order, and may skip a number if a later leader could still receive it.
        A write that has arrived in a message has used up a number too, so it allows the leader to skip one more.
        """
        terms = dict(history.writes)
        if number in terms or self._fixed_terms.get(number, term) != term:
            return False
        if any(later > number and its_term == term for later, its_term in terms.items()):
            return False
        skipped = [earlier for earlier in range(1, number) if earlier not in terms]
        missing = sum(self._fixed_terms.get(earlier, self._bounds.terms) <= term for earlier in skipped)
        return missing <= history.counted.count(RELAYED_WRITES)


def with_election(elected: tuple[Election, ...], term: int) -> tuple[Election, ...]:
    """Add an election to `TermHistory.elected`.

    >>> with_election(((2, 0),), 2), with_election(((2, 0),), 3), with_election(((3, 0),), 2)
    (((2, 0), (2, 1)), ((0, 0), (3, 0)), ((0, 0), (3, 0)))
    """
    terms = [term, *(earlier for earlier, _ in elected)]
    latest = max(terms)
    winners = tuple((latest, serial) for serial in range(min(2, terms.count(latest))))
    return ((0, 0), *winners) if min(terms) < latest else winners


def with_earliest_terms(applied: AppliedEntries) -> AppliedEntries:
    """Return the applied entries, keeping only the earliest term for each pair of an index and an entry."""
    earliest: dict[tuple[int, core.Entry], int] = {}
    for index, entry, term in applied:
        earliest[index, entry] = min(term, earliest.get((index, entry), term))
    return frozenset((index, entry, term) for (index, entry), term in earliest.items())


def permute_by_terms(value: Any, permutation: Permutation) -> Any:
    """Rename the servers in a `TermHistory`, in a `TermKey`, or in any value `permute_raft` accepts."""
    if isinstance(value, TermHistory):
        applied = frozenset((index, permute_entry(entry, permutation), term) for index, entry, term in value.applied)
        return structs.replace(value, applied=applied)
    if isinstance(value, TermKey):
        return TermKey(permute_entries(value.log, permutation), permute_kept_fields(value.own, permutation))
    return permute_raft(value, permutation)
