"""Designs that own their timers: servers with only a tick, and variants of the template for asyncio."""

import asyncio
import random
from typing import ClassVar

from raftproof.kit import Server
from tests.checker.judging.adapter.designs.elections import AsksForPreVotes, ChecksItsQuorum
from tests.checker.judging.adapter.designs.replication import Fetches
from tests.checker.judging.adapter.designs.templates import LoopRaft, PlainAdapter, Raft, loop_library

ELECTION_TICKS = (8, 15)


class Ticking(Raft):
    """Each tick is one heartbeat interval. Entries from the leader and granted votes reset the election timer."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.reset_election_timer()

    def reset_election_timer(self):
        self.ticks_left = random.randint(*ELECTION_TICKS)

    def tick(self):
        self.ticks_left -= 1
        if self.role == "leader":
            self.reset_election_timer()
        if self.ticks_left > 0:
            self.pass_interval()
        else:
            self.reset_election_timer()
            self.timeout()

    def pass_interval(self):
        self.heartbeat()

    def receive(self, sender, message):
        super().receive(sender, message)
        has_voted = message.type == "RequestVote" and self.vote == sender
        if message.term == self.term and (has_voted or message.type in ("AppendEntries", "Diverges")):
            self.reset_election_timer()


class TicksWithPreVotes(AsksForPreVotes, ChecksItsQuorum, Ticking):
    """PreVote and a quorum check, as in most libraries for production."""


class TicksAndFetches(Fetches, Ticking):
    """Only the responses to its fetches reset a follower's timer, but not the leader's announcements."""


class TickAdapter(PlainAdapter):
    declared_clock: ClassVar = {
        "heartbeat_ticks": 1,
        "min_election_ticks": ELECTION_TICKS[0],
        "max_election_ticks": ELECTION_TICKS[1],
    }
    timeout = Server.timeout
    heartbeat = Server.heartbeat

    def advance_clock(self):
        self.raft.tick()


class GathersItsCalls(LoopRaft):
    """Vote requests may end with a timeout, which `gather` reads only after the last of them has ended."""

    def for_each_peer(self, work):
        if work == self.request_vote:
            self.tasks.add(asyncio.gather(*map(work, self.peers), return_exceptions=True))
        else:
            super().for_each_peer(work)

    async def request_vote(self, peer):
        await asyncio.wait_for(super().request_vote(peer), 0.08)


class ChecksItsQuorumOnTheLoop(LoopRaft):
    """A leader steps down when no quorum has answered for the longest election timeout."""

    def count_vote(self, voter):
        self.heard_at = dict.fromkeys(self.peers, asyncio.get_running_loop().time())
        super().count_vote(voter)

    def count_match(self, server, index):
        self.heard_at[server] = asyncio.get_running_loop().time()
        super().count_match(server, index)

    def heartbeat(self):
        since = asyncio.get_running_loop().time() - max(loop_library.ELECTION_TIMEOUT_S)
        recent = [peer for peer in self.peers if self.heard_at[peer] >= since]
        if self.role == "leader" and 2 * (len(recent) + 1) <= len(self.peers) + 1:
            self.role = "follower"
            self.reset_election_timer()
        super().heartbeat()
