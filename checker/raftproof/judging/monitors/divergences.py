"""Follow the parts of a server's state that stay wrong after a deviation, so that only the first step gets the blame.

After most deviations, checking continues from the reported state, and later steps are then legal. Three kinds of wrong
state cannot be adopted in this way: members that differ from the log's, a wrong belief about the term of an entry, and
a vote that the server relies on but has not given in its term. A later step that only still has such a state is no
deviation. A step that acts on it is one, and has the first deviation as its `origin`.

These deviations follow from a wrong state:

- From wrong members: a campaign, election, commit, read or change that would be legal with these members, a snapshot
  that contains them, and its receiver's members. Wrong members are reported again only if they come to differ from the
  log's in a further server.
- From the wrong term of an entry: further messages that give the entry that term, and accepting entries that follow it.
- From a vote of an older term: repeating that vote for an outdated log.
- From a campaign without a recorded own vote: an election that needs that vote.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from raftproof.judging.judgement import Deviation
from raftproof.judging.monitors.contract import Quorums
from raftproof.judging.monitors.deviation_log import DeviationLog
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.guards import KEPT_VOTE, guard_of
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer

Seat = tuple[str, str]
"""A field of a configuration, such as "voters", and a server in it."""


class WrongMembers(NamedTuple):
    """The members that a server reports, the seats in which they differ from its log's, and where that has begun."""

    reported: msg.TraceConfiguration
    difference: frozenset[Seat]
    origin: Deviation | None


class WrongEntry(NamedTuple):
    """The index and the term of an entry that a server claims to have, and where it has first claimed that."""

    entry: tuple[int, int]
    origin: Deviation


class WrongVote(NamedTuple):
    """A term that a server has entered with an old vote, or as a candidate without its own vote, and where it did."""

    term: int
    origin: Deviation


class Divergences:
    """The lasting differences between the servers and the specification. `deviations` receives what they cause."""

    def __init__(self, deviations: DeviationLog, when_appended: bool, quorums: Quorums) -> None:
        self._quorums = quorums
        self.members: dict[str, WrongMembers] = {}
        self._deviations = deviations
        self._when_appended = when_appended
        self._members_before: WrongMembers | None = None
        """The wrong members of the current step's server before that step, which may have corrected them."""
        self._wrong_snapshots: dict[tuple[str, msg.TraceConfiguration | None], Deviation] = {}
        """The wrong members that a server has had. Its snapshot may keep them after a later entry has corrected it."""
        self._wrong_entries: dict[str, WrongEntry] = {}
        self._wrong_votes: dict[str, WrongVote] = {}

    def compare_members(self, sequence: ActionSequence, step: msg.TraceStep, leader_log: SpecLog | None) -> None:
        """Report a deviation if the members after a step differ from the log's in a way in which they did not before.

        The reported members are never adopted, because quorums must always follow from the log.
        """
        reported, specified = step.state.configuration, sequence.now.configuration
        before = self.members.get(step.server)
        if reported is None:
            return
        if reported == specified:
            self.members.pop(step.server, None)
            return
        difference = seats_of(reported) ^ seats_of(specified)
        mismatch = sequence.mismatch("configuration", specified, reported)
        if before and (difference <= before.difference or is_catching_up(before, reported, sequence.now, leader_log)):
            self._deviations.note_repeated(named_for(difference, mismatch))
            self.members[step.server] = WrongMembers(reported, difference, before.origin)
            return
        violation = named_for(difference - before.difference if before else difference, mismatch)
        sequence.deviate(violation)
        guard = guard_of(violation).name
        if step.event != "start":
            source = step.message.sender if type(step.message) is msg.InstallSnapshot else step.server
            self._deviations.note_origin(guard, self._wrong_snapshots.get((source, reported)))
        root = self._deviations.root_of(guard)
        self.members[step.server] = WrongMembers(reported, difference, root)
        if root and step.event == "start":
            self._wrong_snapshots[step.server, reported] = root

    def begin_step(self, server: str) -> None:
        self._members_before = self.members.get(server)

    def trace_to_members(self, guard: str, server: str, is_legal: Callable[[msg.TraceConfiguration], bool]) -> None:
        """Give the current step's deviation from `guard` an origin, if the step `is_legal` with the wrong members."""
        for wrong in filter(None, (self._members_before, self.members.get(server))):
            if is_legal(wrong.reported):
                self._deviations.note_origin(guard, wrong.origin)

    def trace_step(self, before: SpecServer, step: msg.TraceStep, after: SpecServer) -> None:
        """Find the origins of the current step's deviations, and remember those that leave a wrong state behind."""
        deviations = self._deviations
        for guard in deviations.false_guards:
            self.trace_to_members(guard.name, step.server, partial(self._is_legal, guard.name, before, step, after))
        for sent in step.sends:
            if type(sent) is msg.InstallSnapshot:
                key = step.server, sent.configuration
                deviations.note_origin("snapshot-of-other-members", self._wrong_snapshots.get(key))
                if root := deviations.root_of("snapshot-of-other-members"):
                    self._wrong_snapshots[key] = root
        self._trace_entries(step, after)
        self._trace_votes(before, step, after)

    def _trace_votes(self, before: SpecServer, step: msg.TraceStep, after: SpecServer) -> None:
        """Link the deviations that rest on a vote from an older term, or on an own vote that was never recorded."""
        deviations = self._deviations
        known = self._wrong_votes.get(step.server)
        if known and known.term == after.current_term:
            if before.is_vote_kept and before.voted_for == after.voted_for:
                deviations.note_origin("no-up-to-date-check", known.origin)
            if before.candidate and self._quorums.elects(after.votes_granted | {step.server}, after.configuration):
                deviations.note_origin("lead-without-a-quorum", known.origin)
        is_unvoted_campaign = after.candidate and after.voted_for is None
        if root := deviations.root_of("UpdateTerm.role" if is_unvoted_campaign else KEPT_VOTE):
            self._wrong_votes[step.server] = WrongVote(after.current_term, root)

    def _trace_entries(self, step: msg.TraceStep, after: SpecServer) -> None:
        """Link the deviations in which a server is wrong about the term of the same entry."""
        deviations = self._deviations
        known = self._wrong_entries.get(step.server)
        request = step.message
        if known and type(request) is msg.AppendEntries and known.entry == (request.prev_index, request.prev_term):
            deviations.note_origin("no-previous-entry-check", known.origin)
        for guard, entry in stated_entries(step):
            if known and known.entry == entry:
                deviations.note_origin(guard, known.origin)
            elif not after.log.contains(*entry) and (root := deviations.root_of(guard)):
                self._wrong_entries[step.server] = WrongEntry(entry, root)

    def _is_legal(
        self, guard: str, before: SpecServer, step: msg.TraceStep, after: SpecServer, members: msg.TraceConfiguration
    ) -> bool:
        """Return whether a step would have met `guard` if its server had been right about the `members`."""
        had_members = self._members_before is not None and self._members_before.reported == members
        change = next((new for index, new in after.log.changes if index > before.log.last and had_members), None)
        match guard:
            case "lead-without-a-quorum":
                return self._quorums.elects(after.votes_granted, members)
            case "commit-without-a-quorum" | "commit-by-the-members-of-the-entry":
                return self._quorums.commits(after.matching(after.commit_index) | {step.server}, members)
            case "campaign-as-learner":
                return members.is_voter(step.server)
            case "change-two-servers":
                return change is not None and members.may_lead_to(change)
            case "change-before-the-last-is-committed" | "change-before-an-own-commit":
                # A new leader may write its members to the log, which is a change only because they are wrong.
                return change is not None and members.has_voters_of(change)
            case "campaign-two-changes-behind":  # no change counts as applied while the members differ
                return not self._when_appended
        return guard == "snapshot-of-other-members"


def seats_of(members: msg.TraceConfiguration) -> frozenset[Seat]:
    return frozenset((field, server) for field in members.__struct_fields__ for server in getattr(members, field))


def named_for(difference: frozenset[Seat], mismatch: StepViolation) -> StepViolation:
    """Return `mismatch`, or a milder violation if only the learners differ."""
    if all(field == "learners" for field, _ in difference):
        return StepViolation("Apply", mismatch.reason, "report-other-learners")
    return mismatch


def is_catching_up(
    before: WrongMembers, reported: msg.TraceConfiguration, server: SpecServer, leader_log: SpecLog | None
) -> bool:
    """Return whether a server keeps members that it has taken too early, while its log passes through older ones."""
    changes = (*server.log.changes, *(leader_log.changes if leader_log else ()))
    in_force = max((index for index, members in server.log.changes if members == server.configuration), default=0)
    return reported == before.reported and any(members == reported and index > in_force for index, members in changes)


def stated_entries(step: msg.TraceStep) -> Iterator[tuple[str, tuple[int, int]]]:
    """Yield the index and the term of each entry that a step's messages refer to, after the guard that checks it."""
    for sent in step.sends:
        if type(sent) is msg.RequestVote:
            yield "show-another-log", (sent.last_index, sent.last_term)
        elif type(sent) is msg.AppendEntries:
            yield "send-another-previous-term", (sent.prev_index, sent.prev_term)
        elif type(sent) is msg.InstallSnapshot:
            yield "snapshot-of-another-term", (sent.index, sent.index_term)
