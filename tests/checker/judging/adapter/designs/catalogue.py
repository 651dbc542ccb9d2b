"""All designs by name, each with the two bugs that the tests plant in it."""

from typing import NamedTuple

from tests.checker.judging.adapter.designs import bugs, clients, elections, replication, timers
from tests.checker.judging.adapter.designs.elections import IntervalAdapter
from tests.checker.judging.adapter.designs.templates import LoopAdapter, PlainAdapter, Raft
from tests.checker.judging.adapter.designs.timers import TickAdapter


class Design(NamedTuple):
    """A correct library with its adapter. `withdrawn` lists the promises of the template that it does not make."""

    library: type
    adapter: type = PlainAdapter
    safety_bug: type = bugs.VotesForAnyLog
    liveness_bug: type = bugs.NeverRepeatsAnElection
    withdrawn: tuple[str, ...] = ()

    def build(self, *planted: type) -> type:
        """Return the server class to judge, with the `planted` bugs in its library."""
        library = type(self.library.__name__, (*planted, self.library), {})
        return type(self.library.__name__, (self.adapter,), {"library": library, "withdrawn": self.withdrawn})


DESIGNS = {
    "retry": Design(elections.RetriesVoteRequests, safety_bug=bugs.VotesTwice, liveness_bug=bugs.IgnoresRefusals),
    "hint": Design(elections.HintsAtTheLeader),
    "careful": Design(elections.TakesOverCarefully, elections.TransferAdapter),
    "resume": Design(elections.ResumesItsCampaign, elections.ResumingAdapter, bugs.ResumesWithAllVotes),
    "term-1": Design(elections.LeadsTheBootstrapTerm, elections.BootstrapAdapter),
    "quorum-check": Design(elections.ChecksItsQuorum, IntervalAdapter, liveness_bug=bugs.OverlooksItsQuorum),
    "pre-vote": Design(elections.AsksForPreVotes, safety_bug=bugs.CommitsAlone),
    "late-win": Design(elections.WinsDuringPreVotes, safety_bug=bugs.CommitsAlone),
    "poll": Design(replication.Polls, IntervalAdapter, liveness_bug=bugs.NeverAsksAgain),
    "fetch": Design(replication.Fetches, IntervalAdapter, bugs.CountsDivergingFetches, bugs.IgnoresDivergence),
    "quiet-leader": Design(replication.SpeaksWhenAsked, IntervalAdapter, bugs.CommitsAlone, bugs.NeverAsksAgain),
    "truncate": Design(replication.TruncatesOnRequest, safety_bug=bugs.TruncatesMatchingEntries),
    "park": Design(replication.ParksHeartbeats, IntervalAdapter),
    "late-responses": Design(
        replication.DelaysResponses, safety_bug=bugs.VotesTwice, withdrawn=("acknowledge-all-entries", "back-off")
    ),
    "pipeline": Design(replication.Pipelines, liveness_bug=bugs.IgnoresRefusals),
    "async-log": Design(replication.WritesItsLogLater, replication.AsynchronousLogAdapter, bugs.TrustsAnyWrite),
    "write-before-sending": Design(Raft, replication.WritesBeforeSendingAdapter),
    "forwarded-write": Design(clients.ForwardsWrites, clients.WriteAdapter),
    "forwarded-read": Design(clients.ForwardsReads, clients.ReadAdapter, bugs.RelaysStaleReads),
    "ticks": Design(timers.Ticking, TickAdapter),
    "ticks-pre-vote": Design(timers.TicksWithPreVotes, TickAdapter, bugs.CommitsAlone, bugs.OverlooksItsQuorum),
    "ticks-fetch": Design(timers.TicksAndFetches, TickAdapter, bugs.CommitsAlone, bugs.IgnoresDivergence),
    "gather": Design(timers.GathersItsCalls, LoopAdapter, bugs.CommitsAlone, bugs.NeverRepeatsAnElectionOnTheLoop),
    "loop-quorum-check": Design(
        timers.ChecksItsQuorumOnTheLoop, LoopAdapter, bugs.CommitsAlone, bugs.NeverRepeatsAnElectionOnTheLoop
    ),
}
