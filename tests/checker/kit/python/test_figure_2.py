"""The default reporting methods read the names of Figure 2, and refuse whatever they would have to guess."""

import json
from dataclasses import make_dataclass
from enum import Enum
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from raftproof import UsageError
from raftproof.kit import EventLoopServer, Host
from raftproof.testing import RandomSchedule, assert_follows_raft, script
from tests.checker.judging.adapter.designs.templates import PlainAdapter

Role = Enum("Role", "FOLLOWER CANDIDATE LEADER")

REQUEST = {"term": 2, "prevLogIndex": 1, "prevLogTerm": 1, "entries": [{"term": 2, "command": "w1"}], "leaderCommit": 1}
DESCRIBED = {
    "type": "AppendEntries",
    "term": 2,
    "prev_index": 1,
    "prev_term": 1,
    "entries": [{"term": 2, "data": "w1"}],
    "commit": 1,
}
BALLOT = {"term": 2, "last_log_index": 0, "last_log_term": -1}


def server(raft: Any = None, **members: Any) -> EventLoopServer:
    adapter = type("Adapter", (EventLoopServer,), {"start": print, **members})(Host("1", {"servers": "123"}))
    adapter.raft = raft or node()
    return adapter


def node(**changes: Any) -> SimpleNamespace:
    fields = {"current_term": 2, "voted_for": 3, "state": Role.FOLLOWER, "commit_index": 1, "log": []} | changes
    return SimpleNamespace(**{name: value for name, value in fields.items() if value is not ...})


def as_object(fields: dict[str, Any], name: str = "Args") -> Any:
    return make_dataclass(name, list(fields), slots=True)(**fields)


def as_named_tuple(fields: dict[str, Any]) -> Any:
    return NamedTuple("Args", [(name, Any) for name in fields])(**fields)


def as_protobuf(fields: dict[str, Any]) -> Any:
    """Return an envelope in which only the alternative for an AppendEntries is set."""
    kinds = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name="raft.proto", syntax="proto3")
    messages = {
        "Entry": {"term": int, "command": str},
        "Append": dict.fromkeys(fields, int) | {"entries": "Entry"},
        "Vote": dict.fromkeys(BALLOT, int),
        "Envelope": {"vote": "Vote", "append": "Append"},
    }
    for name, members in messages.items():
        message = file.message_type.add(name=name)
        for number, (member, kind) in enumerate(members.items(), 1):
            types = {int: {"type": kinds.TYPE_INT64}, str: {"type": kinds.TYPE_STRING}}
            label = kinds.LABEL_REPEATED if member == "entries" else kinds.LABEL_OPTIONAL
            message.field.add(name=member, number=number, label=label, **types.get(kind, {"type_name": kind}))
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Envelope"))(append=fields)


SHAPES = {
    "dict": dict,
    "object": as_object,
    "named tuple": as_named_tuple,
    "JSON": json.dumps,
    "protobuf": as_protobuf,
    "upper case": lambda fields: {f"_{name.upper()}": value for name, value in fields.items()},
    "payload": lambda fields: {"type": 7, "payload": fields},
    "gRPC": lambda fields: ("Append", as_protobuf(fields).append),
    "HTTP": lambda fields: ("POST", "/append", "application/json", json.dumps(fields).encode()),
    "XML-RPC": lambda fields: ((fields,), "append"),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_a_message_is_read_in_any_shape(shape: str) -> None:
    assert server().describe(SHAPES[shape](REQUEST)) == DESCRIBED


def test_a_reply_takes_its_type_and_index_from_its_request() -> None:
    adapter = server(field_names={"voteGranted": "1", "success": "1", "reply.term": "0"})
    assert adapter.describe_reply(BALLOT, (2, True)) == {"type": "RequestVoteResponse", "term": 2, "granted": True}
    assert adapter.describe_reply(REQUEST, (2, True))["index"] == 2
    assert server().describe_reply(REQUEST, {"term": 2, "success": True, "match_index": 5})["index"] == 5
    assert server(field_names={"reply.term": None}).describe_reply(REQUEST, {"success": False})["term"] == 2


def test_other_names_take_one_entry_each() -> None:
    raft = node(current_term=..., disk={"epoch": 4}, state=2, log={2: (4, {"k": b"w2"}), 1: (3, None)})
    names = {"currentTerm": "disk.epoch", "leader": 2, "entry.term": "0", "command": "1"}
    adapter = server(raft, field_names=names, name_of=lambda _, id: str(id - 1))
    assert adapter.state() == {"term": 4, "vote": "2", "role": "leader", "commit": 1}
    assert adapter.log() == [{"term": 3, "data": None}, {"term": 4, "data": '{"k": "w2"}'}]


def test_indexes_from_zero_and_a_dummy_entry_take_one_line_each() -> None:
    adapter = server(first_index=0)
    assert adapter.state()["commit"] == 2
    assert adapter.describe(REQUEST) == DESCRIBED | {"prev_index": 2, "commit": 2}
    assert adapter.describe(BALLOT | {"last_log_index": -1, "last_log_term": None})["last_term"] == 0
    assert server(node(log=[None, *REQUEST["entries"]]), has_dummy_entry=True).log() == DESCRIBED["entries"]


def test_a_message_outside_figure_2_is_declared_by_its_label() -> None:
    adapter = server(field_names={"Other": ("/forward", "Ping"), "Heartbeat": "beat"})
    assert adapter.describe(("POST", "/forward", b"")) == adapter.describe(as_object({}, "Ping"))
    assert adapter.describe({"type": "beat", "term": 2}) == {"type": "Heartbeat", "term": 2, "commit": 0}


@pytest.mark.parametrize(
    ("raft", "text"),
    [
        (node(log=SimpleNamespace(_entries=[], path="log")), r'log._entries, log.path. .*"log": "log._entries"'),
        (node(commit_index=..., commit_length=0), 'no commitIndex.*commit_length.*{"commitIndex": "commit_length"}'),
        (node(current_term=..., disk=SimpleNamespace(current_term=1)), '{"currentTerm": "disk.current_term"}'),
        (node(current_term=..., counter=1, election_term=1), '{"currentTerm": "election_term"}'),
        (node(currentTerm=1), "both current_term and currentTerm"),
        (node(role="leader"), "both role and state"),
        (node(state="F"), 'unknown role .*{"follower": "F"'),
        (node(commit_index=None), "None as its commitIndex"),
        (node(log=print), "no list of entries"),
        (node(log=[(1, "w1")]), "a log entry has no entry.term or command. Its fields are 0, 1"),
    ],
)
def test_a_doubtful_field_is_a_usage_error(raft: Any, text: str) -> None:
    with pytest.raises(UsageError, match=text):
        server(raft).state(), server(raft).log()


@pytest.mark.parametrize(
    ("message", "text"),
    [
        ({"type": "join", "address": "a"}, 'Its fields are type, address.*{"Other": "join"}'),
        ({"term": 2, "last_log_idx": 0, "last_log_term": 0}, '{"lastLogIndex": "last_log_idx"} if it is a RequestVote'),
        (REQUEST | BALLOT, "the fields of RequestVote and AppendEntries"),
        (as_object(BALLOT, "PreVoteArgs"), "PreVoteArgs is not in Figure 2"),
        (BALLOT | {"is_pre_vote": True}, "is_pre_vote is not in Figure 2"),
        ({"type": "put_reply", "term": 2, "success": True, "match_index": 1}, '{"Other": "put_reply"}'),
        (BALLOT | {"last_log_index": -1}, "first_index = 0"),
        ({"term": 2, "success": True}, '{"matchIndex": "FIELD"}'),
        ({"term": 2, "vote_granted": "no"}, "neither true nor false"),
        ({"vote_granted": True}, "no reply.term"),
    ],
)
def test_a_doubtful_message_is_a_usage_error(message: Any, text: str) -> None:
    with pytest.raises(UsageError, match=text):
        server().describe(message)


def test_the_term_of_an_entry_is_not_taken_for_that_of_its_message() -> None:
    adapter = server(field_names={"lastLogIndex": "last.index", "lastLogTerm": "last.term"})
    with pytest.raises(UsageError, match="has no term"):
        adapter.describe({"epoch": 2, "last": {"index": 1, "term": 1}})


def template_with(names: dict[str, Any], **members: Any) -> type:
    table = {key: path for key, path in (PlainAdapter.field_names | names).items() if path is not ...}
    return type("Adapter", (PlainAdapter,), {"field_names": table, **members})


def test_a_one_way_reply_takes_its_index_from_the_request_of_its_step() -> None:
    assert_follows_raft(template_with({"matchIndex": ...}), RandomSchedule(1))


@pytest.mark.parametrize(
    ("adapter", "text"),
    [
        (template_with({"commitIndex": lambda raft: raft.commit - 1}), "commitIndex is -1.*first_index = 0"),
        (template_with({"log": lambda raft: [None, *raft.log]}), "has_dummy_entry = True"),
        (template_with({}, has_dummy_entry=True), "not to set has_dummy_entry"),
        (template_with({}, first_index=0), "commitIndex is 0.*first_index = 1"),
        (template_with({}, name_of=lambda _, id: str(int(id) - 1)), "campaigns with the vote '1'.*def name_of"),
        (template_with({"commit_index": "commit"}), "did you mean 'commitIndex'"),
        (template_with({"lastLogIndex": lambda sent: sent.position + 1}), "empty log sends a lastLogIndex"),
        (template_with({"currentTerm": ..., "log": "entries"}), "no currentTerm or log"),
        (template_with({"command": 1}), "expected a name"),
        (template_with({"voteGranted": ...}), '"voteGranted"'),
    ],
)
def test_a_wrong_declaration_accuses_nobody(adapter: type, text: str) -> None:
    with pytest.raises(UsageError, match=text):
        assert_follows_raft(adapter, script("timeout 2; RequestVote 2->1"))


def test_a_forgotten_vote_is_a_violation_only_when_the_server_votes_again() -> None:
    def receive(self: Any, sender: str, message: Any) -> None:
        self.raft.receive(sender, message)
        if message.type == "AppendEntries":
            self.raft.vote = None

    adapter = template_with({}, receive=receive, forgets_vote=True)
    events = "timeout 3; timeout 1; RequestVote 1->2; RequestVoteResponse 2->1; AppendEntries 1->2"
    assert_follows_raft(adapter, script(events))
    with pytest.raises(AssertionError, match="One Vote per Term"):
        assert_follows_raft(adapter, script(f"{events}; RequestVote 3->2"))
