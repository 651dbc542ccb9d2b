"""Designs that change how entries reach the followers and the disk."""

from tests.checker.judging.adapter.designs.elections import ChecksItsQuorum
from tests.checker.judging.adapter.designs.templates import Message, PlainAdapter, Raft, last_entry

RETRY_INTERVALS = 2


class Pulling(ChecksItsQuorum):
    """A leader announces itself, and sends entries only on request. Subclasses define `ask_leader`."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.leader = None
        self.intervals_since_request = 0
        self.waiting_followers = set()

    def timeout(self):
        if self.role != "leader":
            self.leader = None
            self.waiting_followers = set()
        super().timeout()

    def heartbeat(self):
        if self.role == "leader":
            for peer in self.peers:
                self.announce(peer)
                self.send_entries(peer)

    def announce(self, peer):
        self.send(peer, "Heartbeat")

    def pass_interval(self):
        super().pass_interval()
        if self.leader:
            self.intervals_since_request += 1
            if self.intervals_since_request >= RETRY_INTERVALS:
                self.ask_again()

    def ask_again(self):
        self.ask_leader()

    def send(self, to, kind, **fields):
        if self.is_sign_of_life(Message(kind, self.term)):
            self.intervals_since_request = 0
        super().send(to, kind, **fields)

    def send_entries(self, peer):
        if peer in self.waiting_followers:
            self.waiting_followers.remove(peer)
            super().send_entries(peer)

    def receive(self, sender, message):
        if message.term > self.term:
            self.leader = None
        super().receive(sender, message)
        if message.type == "Heartbeat":
            self.send(sender, "HeartbeatResponse")
        if message.type in ("Heartbeat", "AppendEntries") and message.term == self.term and not self.leader:
            self.role = "follower"
            self.leader = sender
            self.ask_leader()


class Polls(Pulling):
    """Each response of a follower also asks for more entries. The leader still searches for the matching entry."""

    def ask_leader(self):
        self.send(self.leader, "Poll")

    def receive(self, sender, message):
        is_request = self.role == "leader" and message.term == self.term and self.is_sign_of_life(message)
        if is_request:
            self.waiting_followers.add(sender)
        super().receive(sender, message)
        if is_request and self.match[sender] < len(self.log):
            self.send_entries(sender)


class Fetches(Pulling):
    """As in Kafka, a request names the follower's last entry, and the answer has entries or a diverging point."""

    def ask_leader(self):
        self.send(self.leader, "Fetch", **last_entry(self))

    def send(self, to, kind, **fields):
        if kind != "AppendEntriesResponse":  # the next fetch takes its place
            super().send(to, kind, **fields)

    def receive(self, sender, message):
        super().receive(sender, message)
        if message.type == "Fetch" and message.term < self.term:
            self.send(sender, "Fenced")
        elif message.type == "Fetch" and self.role == "leader":
            self.handle_fetch(sender, message)
        elif message.type == "Diverges" and self.is_awaited(message):
            self.log = self.log[:-1]
            self.save()
            self.ask_leader()

    def handle_fetch(self, follower, request):
        if request.position > len(self.log) or self.term_at(request.position) != request.position_term:
            self.send(follower, "Diverges", position=request.position, position_term=request.position_term)
            return
        self.count_match(follower, request.position)
        self.waiting_followers.add(follower)
        if self.match[follower] < len(self.log):
            self.send_entries(follower)

    def handle_append_entries(self, leader, message):
        if self.is_awaited(message):
            super().handle_append_entries(leader, message)
            self.ask_leader()

    def is_awaited(self, response):
        """Return whether a response answers the present fetch. A follower drops the answers to abandoned requests."""
        position = (len(self.log), self.term_at(len(self.log)))
        return self.leader and response.term == self.term and (response.position, response.position_term) == position


class SpeaksWhenAsked(Fetches):
    """A leader announces itself only to the followers that have not fetched lately."""

    def announce(self, peer):
        if self.silent_intervals[peer] >= RETRY_INTERVALS:
            super().announce(peer)


class TruncatesOnRequest(Raft):
    """After a refusal, the leader names its first entry, and a follower with another one deletes its whole log."""

    def receive(self, sender, message):
        super().receive(sender, message)
        if message.term < self.term or not self.log:
            return
        if message.type == "AppendEntriesResponse" and not message.ok and self.role == "leader":
            self.send(sender, "Diverges", position=1, position_term=self.term_at(1))
        elif message.type == "Diverges" and self.diverges(message):
            self.role = "follower"
            self.log = ()
            self.save()

    def diverges(self, message):
        return self.term_at(1) != message.position_term


class ParksHeartbeats(Raft):
    """A leader builds extra heartbeats, which leave in the next interval even if it has been deposed."""

    parked = ()

    def pass_interval(self):
        for peer, message in self.parked:
            self.release(peer, message)
        self.parked = [(peer, Message("AppendEntries", self.term)) for peer in self.peers if self.role == "leader"]
        self.heartbeat()

    def release(self, peer, message):
        self.io.send(peer, message)


class DelaysResponses(Raft):
    """Each response waits until the server receives its next message, or until the end of the interval."""

    outbox = ()

    def send(self, to, kind, **fields):
        if kind.endswith("Response"):
            self.outbox += ((to, Message(kind, self.term, **fields)),)
        else:
            super().send(to, kind, **fields)

    def flush(self):
        for to, message in self.outbox:
            self.io.send(to, message)
        self.outbox = ()

    def receive(self, sender, message):
        self.flush()
        super().receive(sender, message)

    def heartbeat(self):
        self.flush()
        super().heartbeat()


class Pipelines(Raft):
    """A new leader appends a no-op, and sends each entry once without waiting (thesis, sections 6.4 and 10.2.2)."""

    def count_vote(self, voter):
        super().count_vote(voter)
        self.propose("")

    def send_entries(self, peer):
        super().send_entries(peer)
        self.next[peer] = min(self.next[peer] + self.batch, len(self.log) + 1)


class WritesItsLogLater(Raft):
    """The log is written in the background. Until then, a server does not acknowledge, count or campaign."""

    held = ()

    def timeout(self):
        if not self.io.host.writes:
            super().timeout()

    def count_match(self, server, index):
        if server != self.name or not self.io.host.writes:
            super().count_match(server, index)

    def send(self, to, kind, **fields):
        if kind == "AppendEntriesResponse" and fields.get("ok") and self.io.host.writes:
            self.held += ((to, Message(kind, self.term, **fields)),)
        else:
            super().send(to, kind, **fields)

    def is_durable(self, written_log):
        return not self.io.host.writes

    def written(self, log):
        if not self.is_durable(log):
            return
        for to, message in self.held:
            if message.term == self.term:
                self.io.send(to, message)
        self.held = ()
        if self.role == "leader":
            self.count_match(self.name, len(log))


class AsynchronousLogAdapter(PlainAdapter):
    """Writes the term and the vote at once, and queues only the log."""

    can = ("batch",)

    def start(self):
        self.queued_log = self.disk.log
        super().start()

    def save(self, durable):
        self.disk = durable._replace(log=self.disk.log)
        if durable.log != self.queued_log:
            self.queued_log = durable.log
            self.host.write(durable.log)

    def store(self, log):
        self.disk = self.disk._replace(log=log)

    def written(self, log):
        self.raft.written(log)

    def disk_state(self):
        return {"term": self.disk.term, "vote": self.disk.vote, "log": [entry._asdict() for entry in self.disk.log]}


class WritesBeforeSendingAdapter(PlainAdapter):
    """Writes only when a message or an answer is about to leave, so a crash undoes all steps since the last one."""

    def start(self):
        self.unsaved = self.disk
        super().start()

    def save(self, durable):
        self.unsaved = durable

    def flush(self):
        if self.unsaved != self.disk:
            super().save(self.unsaved)

    def send(self, to, message):
        self.flush()
        super().send(to, message)

    def acknowledge(self, data):
        self.flush()
        super().acknowledge(data)
