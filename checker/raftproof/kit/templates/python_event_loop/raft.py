"""A tiny Raft on asyncio (Figure 2 of the paper), with five timers and remote calls. Replace it with your library."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

ELECTION_TIMEOUT_S = (0.15, 0.3)
HEARTBEAT_S = 0.05
REPLICATION_DELAY_S = 0.02  # lets several writes share a call
RETRY_DELAY_S = 0.03
APPLY_DELAY_S = 0.015

Message = dict[str, Any]


class NotLeaderError(Exception):
    """Raised for a write at a server that does not lead."""


class Raft:
    """One server. `save` returns after the fsync, and `call` raises OSError if it gets no reply."""

    def __init__(
        self,
        name: str,
        peers: Sequence[str],
        saved: Message,
        save: Callable[[Message], None],
        call: Callable[[str, Message], Awaitable[Message]],
        batch: int,
    ) -> None:
        self.name, self.peers, self.batch = name, peers, batch
        self.write, self.call = save, call
        self.term, self.vote, self.log = saved["term"], saved["vote"], list(saved["log"])
        self.role, self.commit = "follower", 0
        self.applied: list[Message] = []
        self.on_committed: Callable[[str], None] = lambda _: None  # answers the client of a write
        self.votes: set[str] = set()
        self.next: dict[str, int] = {}
        self.match: dict[str, int] = {}
        self.timers: dict[str, asyncio.TimerHandle] = {}
        self.tasks: set[asyncio.Task[None]] = set()
        self.reset_election_timer()

    def set_timer(self, name: str, timer: asyncio.TimerHandle) -> None:
        if name in self.timers:
            self.timers[name].cancel()
        self.timers[name] = timer

    def for_each_peer(self, work: Callable[[str], Any]) -> None:
        for peer in self.peers:
            task = asyncio.create_task(work(peer))
            self.tasks.add(task)
            task.add_done_callback(self.tasks.remove)

    # Elections

    def reset_election_timer(self) -> None:
        timeout = random.uniform(*ELECTION_TIMEOUT_S)
        self.set_timer("election", asyncio.get_running_loop().call_later(timeout, self.campaign))

    def campaign(self) -> None:
        self.reset_election_timer()
        if self.role != "leader":
            self.role, self.term, self.vote, self.votes = "candidate", self.term + 1, self.name, set()
            self.save()
            self.for_each_peer(self.request_vote)
            self.count_vote(self.name)

    async def request_vote(self, peer: str) -> None:
        term, last = self.term, len(self.log)
        request = {"type": "RequestVote", "term": term, "last_log_index": last, "last_log_term": self.term_at(last)}
        try:
            reply = await self.call(peer, request)
        except OSError:
            reply = {"term": term, "vote_granted": False}
        self.adopt_term(reply["term"])
        if reply["vote_granted"] and (self.role, self.term) == ("candidate", term):
            self.count_vote(peer)

    def count_vote(self, voter: str) -> None:
        self.votes.add(voter)
        if 2 * len(self.votes) > len(self.peers) + 1:
            self.role = "leader"
            self.match = dict.fromkeys([self.name, *self.peers], 0)
            self.next = dict.fromkeys(self.peers, len(self.log) + 1)
            self.heartbeat()

    def adopt_term(self, term: int) -> None:
        if term > self.term:
            self.role, self.term, self.vote = "follower", term, None
            self.save()

    # The leader

    def heartbeat(self) -> None:
        if self.role == "leader":
            self.set_timer("heartbeat", asyncio.get_running_loop().call_later(HEARTBEAT_S, self.heartbeat))
            self.for_each_peer(self.replicate)

    def propose(self, data: str) -> None:
        """Append a write. Raises NotLeaderError."""
        if self.role != "leader":
            raise NotLeaderError
        self.log.append({"term": self.term, "data": data})
        self.save()
        self.count_match(self.name, len(self.log))
        timer = asyncio.get_running_loop().call_later(REPLICATION_DELAY_S, self.for_each_peer, self.replicate)
        self.set_timer("replication", timer)

    async def replicate(self, peer: str, retries: int = 1) -> None:
        if self.role != "leader":
            return
        term, previous = self.term, self.next[peer] - 1
        entries = self.log[previous : previous + self.batch]
        request = {"type": "AppendEntries", "term": term, "entries": entries, "leader_commit": self.commit}
        request |= {"prev_log_index": previous, "prev_log_term": self.term_at(previous)}
        try:
            reply = await self.call(peer, request)
        except OSError:
            if entries and retries:
                await asyncio.sleep(RETRY_DELAY_S)
                await self.replicate(peer, retries - 1)
            return
        self.adopt_term(reply["term"])
        if (self.role, self.term) != ("leader", term):
            return
        if reply["success"]:
            self.count_match(peer, previous + len(entries))
        elif reply["commit"] + 1 < self.next[peer]:
            self.next[peer] = reply["commit"] + 1
            await self.replicate(peer)

    def count_match(self, server: str, index: int) -> None:
        self.match[server] = max(self.match[server], index)
        self.next[server] = self.match[server] + 1
        replicated = sorted(self.match.values())[(len(self.match) - 1) // 2]
        if self.term_at(replicated) == self.term:
            self.commit_up_to(replicated)

    # Followers

    def handle(self, sender: str, request: Message) -> Message:
        """Return the reply to a call."""
        self.adopt_term(request["term"])
        if request["type"] == "RequestVote":
            return {"vote_granted": self.grants_vote(sender, request), "term": self.term}
        return {"success": self.appends(request), "term": self.term, "commit": self.commit}

    def grants_vote(self, candidate: str, request: Message) -> bool:
        own_log = (self.term_at(len(self.log)), len(self.log))
        is_up_to_date = (request["last_log_term"], request["last_log_index"]) >= own_log
        if request["term"] < self.term or not is_up_to_date or self.vote not in (None, candidate):
            return False
        self.vote = candidate
        self.save()
        self.reset_election_timer()
        return True

    def appends(self, request: Message) -> bool:
        if request["term"] < self.term:
            return False
        self.role = "follower"
        self.reset_election_timer()
        index = request["prev_log_index"]
        if index > len(self.log) or self.term_at(index) != request["prev_log_term"]:
            return False
        for entry in request["entries"]:
            index += 1
            if index > len(self.log) or self.term_at(index) != entry["term"]:
                self.log[index - 1 :] = [entry]
        self.save()
        self.commit_up_to(min(request["leader_commit"], index))
        return True

    # The log and the state machine

    def commit_up_to(self, index: int) -> None:
        if index > self.commit:
            self.commit = index
            asyncio.get_running_loop().call_later(APPLY_DELAY_S, self.apply, index)

    def apply(self, last: int) -> None:
        for entry in self.log[len(self.applied) : last] if self.role == "leader" else ():
            self.on_committed(entry["data"])
        self.applied += self.log[len(self.applied) : last]

    def save(self) -> None:
        self.write({"term": self.term, "vote": self.vote, "log": list(self.log)})

    def term_at(self, index: int) -> int:
        return int(self.log[index - 1]["term"]) if index else 0
