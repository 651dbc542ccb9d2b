"""Quick tests of the library, in this process: run `pytest`. `raftproof docs tutorials/pytest` explains them."""

import raft
from adapter import Adapter
from hypothesis import example, given, settings

from raftproof.kit import Host
from raftproof.testing import (
    AppendEntries,
    AppendEntriesResponse,
    Delivery,
    Entry,
    RequestVote,
    RequestVoteResponse,
    State,
    assert_allowed,
    assert_follows_raft,
    deliveries,
    schedules,
    script,
)


# A failure prints a line such as this one. Paste it here to keep the case.
@example(script("timeout 1; RequestVote 1->2; crash 2; restart 2; recover", servers=3))
@given(schedules())
def test_the_cluster_follows_raft(schedule):
    assert_follows_raft(Adapter, schedule)


# LIBRARY: the rest of this file puts one server into a given state. Delete it if your library cannot do that.
@example(Delivery(State("2", term=1, vote="3"), RequestVote(sender="1", to="2", term=1, last_index=0, last_term=0)))
@settings(max_examples=1000)
@given(deliveries())
def test_each_handler_follows_raft(delivery):
    before, message = delivery
    adapter = Adapter(Host(before.name, {"servers": before.servers}))
    adapter.disk = raft.Durable(before.term, before.vote, to_library_entries(before.log))
    adapter.start()
    server = adapter.raft
    server.role, server.commit, server.votes = before.role, before.commit, set(before.votes)
    server.match, server.next = before.match | {before.name: len(before.log)}, dict(before.next)

    server.receive(message.sender, to_library_message(message))

    after = before.replace(
        term=server.term,
        vote=server.vote,
        role=server.role,
        log=[Entry(entry.term, entry.data) for entry in server.log],
        commit=server.commit,
        votes=server.votes,
        match=server.match,
        next=server.next,
    )
    # A sent message may also be a dict in the format of `describe`.
    sent = [adapter.describe(outgoing.message) | {"to": outgoing.to} for outgoing in adapter.host.sent]
    assert_allowed(before, message, after, sent)


def to_library_entries(entries):
    return tuple(raft.Entry(entry.term, entry.data) for entry in entries)


def to_library_message(message):
    match message:
        case RequestVote():
            return raft.Message("RequestVote", message.term, message.last_index, message.last_term)
        case RequestVoteResponse():
            return raft.Message("RequestVoteResponse", message.term, ok=message.granted)
        case AppendEntries(prev_index=index, prev_term=term):
            entries = to_library_entries(message.entries)
            return raft.Message("AppendEntries", message.term, index, term, entries, message.commit)
        case AppendEntriesResponse():
            return raft.Message("AppendEntriesResponse", message.term, message.index, ok=message.success)
