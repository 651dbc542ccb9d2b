"""Designs in which a follower forwards the requests of its clients. The field `entries` carries the request."""

from tests.checker.judging.adapter.designs.templates import Message, PlainAdapter, Raft


class KnowsItsLeader(Raft):
    leader = None

    def handle_append_entries(self, leader, message):
        if message.term == self.term:
            self.leader = leader
        super().handle_append_entries(leader, message)


class ForwardsWrites(KnowsItsLeader):
    """A follower sends a write to its last leader, in a message without a term."""

    def propose(self, data):
        if self.role == "leader" or not self.leader:
            return super().propose(data)
        self.io.send(self.leader, Message("Write", 0, entries=data))
        return True

    def receive(self, sender, message):
        if message.type != "Write":
            super().receive(sender, message)
        elif not super().propose(message.entries):
            self.io.host.refuse(message.entries)


class WriteAdapter(PlainAdapter):
    def describe(self, message):
        return super().describe(message._replace(term=message.term or self.raft.term))


class ForwardsReads(KnowsItsLeader):
    """The leader executes each read through its log. A follower relays the result, even if it is behind itself."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.readers = {}

    def read(self, name):
        if self.role == "leader":
            self.execute_read(self.name, name)
        elif self.leader:
            self.send(self.leader, "Read", entries=name)
        else:
            self.io.host.refuse(name)

    def execute_read(self, reader, name):
        self.readers[self.term, len(self.log) + 1] = (reader, name)
        self.propose(f"barrier for {name}")

    def count_match(self, server, index):
        super().count_match(server, index)
        for term, barrier in list(self.readers):
            if term == self.term and barrier <= self.commit:
                self.answer(*self.readers.pop((term, barrier)))

    def answer(self, reader, name):
        if reader == self.name:
            self.io.host.answer(name, self.commit)
        else:
            self.send(reader, "Result", position=self.commit, entries=name)

    def receive(self, sender, message):
        super().receive(sender, message)
        if message.type == "Result":
            self.io.host.answer(message.entries, message.position)
        elif message.type == "Read" and self.role == "leader":
            self.execute_read(sender, message.entries)


class ReadsFromAQuorum(Raft):
    """A reader needs no leader: it asks a quorum for the lengths of their logs, and waits until it has as much."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.lengths = {}

    def read(self, name):
        self.lengths[name] = {}
        for server in self.io.host.first_members:
            if server != self.name:
                self.send(server, "AskLength", entries=name)

    def receive(self, sender, message):
        super().receive(sender, message)
        if message.type == "AskLength":
            self.send(sender, "Length", position=len(self.log), entries=message.entries)
        elif message.type == "Length" and message.entries in self.lengths:
            self.lengths[message.entries][sender] = message.position
        for name, lengths in list(self.lengths.items()):
            covered = sum(length <= self.commit for length in (len(self.log), *lengths.values()))
            if 2 * covered > len(self.io.host.first_members):
                del self.lengths[name]
                self.io.host.answer(name, self.commit)


class ReadAdapter(PlainAdapter):
    can = (*PlainAdapter.can, "lease_free_reads")

    def read(self, name):
        self.raft.read(name)

    def applied(self):
        return self.log()[: self.raft.commit]
