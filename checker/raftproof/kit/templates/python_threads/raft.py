"""A tiny Raft with threads and blocking remote calls (Figure 2 of the paper). Replace it with your library."""

import random
import threading
from collections.abc import Callable, Sequence
from time import monotonic, sleep
from typing import Any

ELECTION_TIMEOUT_S = (0.15, 0.3)
HEARTBEAT_S = 0.05
WRITE_TIMEOUT_S = 5

Message = dict[str, Any]


class NotLeaderError(Exception):
    """Raised for a read or a write at a server that does not lead."""


def spawn(work: Callable[..., None], *arguments: Any) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Raft:
    """One server. `save` returns after the fsync, and `call` raises OSError if it gets no reply."""

    def __init__(
        self,
        name: str,
        peers: Sequence[str],
        saved: Message,
        save: Callable[[Message], None],
        call: Callable[[str, Message], Message],
        batch: int,
    ) -> None:
        self.name, self.peers, self.batch = name, peers, batch
        self.write, self.call = save, call
        self.current_term, self.voted_for, self.log = saved["term"], saved["vote"], list(saved["log"])
        self.role, self.commit_index = "follower", 0
        self.votes: set[str] = set()
        self.next: dict[str, int] = {}
        self.match: dict[str, int] = {}
        self.lock = threading.Lock()  # guards all fields, and is never held during a call
        self.committed = threading.Condition(self.lock)
        self.reset_election_timer()
        spawn(self.watch_leader)

    # Elections

    def reset_election_timer(self) -> None:
        self.deadline = monotonic() + random.uniform(*ELECTION_TIMEOUT_S)

    def watch_leader(self) -> None:
        while True:
            sleep(max(0, self.deadline - monotonic()))
            with self.lock:
                if monotonic() >= self.deadline:
                    self.campaign()

    def campaign(self) -> None:
        self.reset_election_timer()
        if self.role != "leader":
            self.current_term += 1
            self.role, self.voted_for, self.votes = "candidate", self.name, set()
            self.save()
            request = {"type": "RequestVote", "term": self.current_term}
            request |= {"last_log_index": len(self.log), "last_log_term": self.term_at(len(self.log))}
            for peer in self.peers:
                spawn(self.ask, peer, request, self.on_vote)
            self.count_vote(self.name)

    def ask(self, peer: str, request: Message, on_reply: Callable[[str, Message, Message], None]) -> None:
        try:
            reply = self.call(peer, request)
        except OSError:
            return
        with self.lock:
            self.adopt_term(reply["term"])
            if self.current_term == request["term"]:  # anything may have happened during the call
                on_reply(peer, request, reply)

    def on_vote(self, voter: str, request: Message, reply: Message) -> None:
        if reply["vote_granted"] and self.role == "candidate":
            self.count_vote(voter)

    def count_vote(self, voter: str) -> None:
        self.votes.add(voter)
        if 2 * len(self.votes) > len(self.peers) + 1:
            self.role = "leader"
            self.match = dict.fromkeys([self.name, *self.peers], 0)
            self.next = dict.fromkeys(self.peers, len(self.log) + 1)
            spawn(self.send_heartbeats, self.current_term)

    def adopt_term(self, term: int) -> None:
        if term > self.current_term:
            self.role, self.current_term, self.voted_for = "follower", term, None
            self.save()

    # The leader

    def send_heartbeats(self, term: int) -> None:
        while True:
            with self.lock:
                if self.current_term != term:
                    return
                self.replicate(self.peers)
            sleep(HEARTBEAT_S)

    def put(self, command: str | None) -> bool:
        """Append a write, wait for it, and return whether it is known to be committed. Raises NotLeaderError."""
        with self.lock:
            if self.role != "leader":
                raise NotLeaderError
            self.log.append({"term": self.current_term, "command": command})
            term, index = self.current_term, len(self.log)
            self.save()
            self.count_match(self.name, index)
            self.replicate(self.peers)
            is_reached = self.committed.wait_for(lambda: self.commit_index >= index, WRITE_TIMEOUT_S)
            return is_reached and self.term_at(index) == term  # another leader may have replaced the entry

    def get(self) -> list[Message] | None:
        """Return the committed entries, or None after a timeout. Raises NotLeaderError.

        This server may have been deposed without knowing it, so it first commits a no-op (section 8 of the paper).
        """
        return self.log[: self.commit_index] if self.put(None) else None

    def replicate(self, peers: Sequence[str]) -> None:
        for peer in peers:
            previous = self.next[peer] - 1
            entries = self.log[previous : previous + self.batch]
            request = {"type": "AppendEntries", "term": self.current_term, "leader_commit": self.commit_index}
            request |= {"prev_log_index": previous, "prev_log_term": self.term_at(previous), "entries": entries}
            spawn(self.ask, peer, request, self.on_acknowledgement)

    def on_acknowledgement(self, peer: str, request: Message, reply: Message) -> None:
        if reply["success"]:
            self.count_match(peer, request["prev_log_index"] + len(request["entries"]))
        elif reply["commit"] + 1 < self.next[peer]:
            self.next[peer] = reply["commit"] + 1
            self.replicate([peer])

    def count_match(self, server: str, index: int) -> None:
        self.match[server] = max(self.match[server], index)
        self.next[server] = self.match[server] + 1
        replicated = sorted(self.match.values())[(len(self.match) - 1) // 2]
        if self.term_at(replicated) == self.current_term:
            self.commit_up_to(replicated)

    # Followers

    def handle(self, sender: str, request: Message) -> Message:
        """Return the reply to a call."""
        with self.lock:
            self.adopt_term(request["term"])
            if request["type"] == "RequestVote":
                return {"vote_granted": self.grants_vote(sender, request), "term": self.current_term}
            return {"success": self.appends(request), "term": self.current_term, "commit": self.commit_index}

    def grants_vote(self, candidate: str, request: Message) -> bool:
        own_log = (self.term_at(len(self.log)), len(self.log))
        is_up_to_date = (request["last_log_term"], request["last_log_index"]) >= own_log
        if request["term"] < self.current_term or not is_up_to_date or self.voted_for not in (None, candidate):
            return False
        self.voted_for = candidate
        self.save()
        self.reset_election_timer()
        return True

    def appends(self, request: Message) -> bool:
        if request["term"] < self.current_term:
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

    # The log

    def commit_up_to(self, index: int) -> None:
        if index > self.commit_index:
            self.commit_index = index
            self.committed.notify_all()

    def save(self) -> None:
        self.write({"term": self.current_term, "vote": self.voted_for, "log": list(self.log)})

    def term_at(self, index: int) -> int:
        return int(self.log[index - 1]["term"]) if index else 0
