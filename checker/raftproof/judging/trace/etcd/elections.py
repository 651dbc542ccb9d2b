"""Checks the properties that follow from the reported states alone, so that no missing event can excuse a violation."""

from raftproof.judging.monitors.properties import violation
from raftproof.judging.trace.etcd.events import INIT_STATE, NO_VOTE, ROLES, EtcdEvent, EtcdMessage
from raftproof.oracle.safety import violates_election_safety, violates_one_vote_per_term
from raftspec import properties


class ElectionFacts:
    """Remembers the leaders and the votes that the events of a trace report."""

    def __init__(self) -> None:
        self._leaders: dict[int, str] = {}
        self._votes: dict[str, tuple[int, str]] = {}
        """The latest term in which each server has voted since its last start, and the candidate."""
        self._arrived: dict[tuple[str, int], str] = {}
        """For each voter and term, the candidate that has received the vote."""

    def check_arrival(self, message: EtcdMessage) -> None:
        """Raise StepViolation if a second candidate receives a vote, even from a server whose events are missing."""
        if message.type != "MsgVoteResp" or message.reject:
            return
        voter, term = message.source, message.term
        first = self._arrived.setdefault((voter, term), message.to)
        if violates_one_vote_per_term((term, first), (term, message.to)):
            reason = f"servers {first} and {message.to} have both received the vote of {voter} in term {term}"
            raise violation(properties.ONE_VOTE_PER_TERM, reason)

    def check(self, event: EtcdEvent) -> None:
        """Raise StepViolation if the event shows a second leader or a second vote in a term."""
        term, vote = event.state.term, event.state.vote
        if ROLES[event.role] == "leader":
            other = self._leaders.setdefault(term, event.nid)
            if violates_election_safety((term, other), (term, event.nid)):
                raise violation(properties.ELECTION_SAFETY, f"servers {other} and {event.nid} both lead term {term}")
        if event.name == INIT_STATE:  # a crash may lose a vote that was not sent yet
            self._votes.pop(event.nid, None)
        elif vote != NO_VOTE:
            earlier_term, earlier = self._votes.get(event.nid, (term, vote))
            if violates_one_vote_per_term((earlier_term, earlier), (term, vote)):
                raise violation(properties.ONE_VOTE_PER_TERM, f"it votes for {earlier} and for {vote} in term {term}")
            self._votes[event.nid] = (term, vote)
