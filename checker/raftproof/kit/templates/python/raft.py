"""A tiny Raft (Figure 2 of the paper). Replace it with your library."""

from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol


class Entry(NamedTuple):
    """An entry of the log."""

    term: int
    data: str


class Durable(NamedTuple):
    """The state that survives a crash."""

    term: int = 0
    vote: str | None = None
    log: tuple[Entry, ...] = ()


class Message(NamedTuple):
    """A request or a response."""

    type: str
    term: int
    position: int = 0  # the index of a candidate's last entry, of the entry before `entries`, or of a matching entry
    position_term: int = 0
    entries: tuple[Entry, ...] = ()
    commit: int = 0
    ok: bool = False


class IO(Protocol):
    """The disk, the network and the clients of a server. `save` returns after the fsync."""

    def save(self, durable: Durable) -> None: ...
    def send(self, to: str, message: Message) -> None: ...
    def acknowledge(self, data: str) -> None: ...


class Raft:
    """One server. `batch` limits the number of entries in a message."""

    def __init__(self, name: str, members: Sequence[str], batch: int, saved: Durable, io: IO) -> None:
        self.name, self.batch, self.io = name, batch, io
        self.peers = [member for member in members if member != name]
        self.majority = len(members) // 2 + 1
        self.term, self.vote, self.log = saved
        self.role, self.commit = "follower", 0
        self.votes: set[str] = set()
        self.next: dict[str, int] = {}
        self.match: dict[str, int] = {}

    def timeout(self) -> None:
        if self.role == "leader":
            return
        self.role, self.term, self.vote, self.votes = "candidate", self.term + 1, self.name, set()
        self.save()
        for peer in self.peers:
            self.send(peer, "RequestVote", position=len(self.log), position_term=self.term_at(len(self.log)))
        self.count_vote(self.name)

    def heartbeat(self) -> None:
        if self.role == "leader":
            for peer in self.peers:
                self.send_entries(peer)

    def propose(self, data: str) -> bool:
        """Append a write, and return whether it was accepted. Only a leader accepts writes."""
        if self.role != "leader":
            return False
        self.log += (Entry(self.term, data),)
        self.save()
        self.count_match(self.name, len(self.log))
        self.heartbeat()
        return True

    def receive(self, sender: str, message: Message) -> None:
        if message.term > self.term:
            self.role, self.term, self.vote = "follower", message.term, None
            self.save()
        if message.type == "RequestVote":
            self.handle_request_vote(sender, message)
        elif message.type == "AppendEntries":
            self.handle_append_entries(sender, message)
        elif message.term < self.term:
            return
        elif message.type == "RequestVoteResponse" and self.role == "candidate" and message.ok:
            self.count_vote(sender)
        elif message.type == "AppendEntriesResponse" and self.role == "leader":
            if message.ok:
                self.count_match(sender, message.position)
            elif message.position + 1 < self.next[sender]:
                self.next[sender] = message.position + 1
                self.send_entries(sender)

    def handle_request_vote(self, candidate: str, message: Message) -> None:
        is_up_to_date = (message.position_term, message.position) >= (self.term_at(len(self.log)), len(self.log))
        is_granted = message.term == self.term and is_up_to_date and self.vote in (None, candidate)
        if is_granted:
            self.vote = candidate
            self.save()
        self.send(candidate, "RequestVoteResponse", ok=is_granted)

    def handle_append_entries(self, leader: str, message: Message) -> None:
        if message.term == self.term:
            self.role = "follower"
        index = message.position
        if message.term < self.term or index > len(self.log) or self.term_at(index) != message.position_term:
            self.send(leader, "AppendEntriesResponse", position=self.commit)
            return
        for entry in message.entries:
            index += 1
            if index > len(self.log) or self.term_at(index) != entry.term:
                self.log = (*self.log[: index - 1], entry)
        self.save()
        self.commit = max(self.commit, min(message.commit, index))
        self.send(leader, "AppendEntriesResponse", ok=True, position=index)

    def count_vote(self, voter: str) -> None:
        self.votes.add(voter)
        if len(self.votes) >= self.majority:
            self.role = "leader"
            self.match = dict.fromkeys([self.name, *self.peers], 0)
            self.next = dict.fromkeys(self.match, len(self.log) + 1)
            self.heartbeat()

    def count_match(self, server: str, index: int) -> None:
        self.match[server] = max(self.match[server], index)
        self.next[server] = self.match[server] + 1
        replicated = sorted(self.match.values())[-self.majority]
        if replicated > self.commit and self.term_at(replicated) == self.term:
            for entry in self.log[self.commit : replicated]:
                self.io.acknowledge(entry.data)
            self.commit = replicated

    def send_entries(self, peer: str) -> None:
        previous = self.next[peer] - 1
        entries = self.log[previous : previous + self.batch]
        self.io.send(peer, Message("AppendEntries", self.term, previous, self.term_at(previous), entries, self.commit))

    def send(self, to: str, kind: str, **fields: Any) -> None:
        self.io.send(to, Message(kind, self.term, **fields))

    def save(self) -> None:
        self.io.save(Durable(self.term, self.vote, self.log))

    def term_at(self, index: int) -> int:
        return self.log[index - 1].term if index else 0
