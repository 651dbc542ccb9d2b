"""The sentence for a step is also true of designs that differ from the paper."""

from typing import Any

import pytest

from raftproof.narration.english_sentences import add_sentence, applied_text
from raftproof.narration.records import NarratedStep, ShownEntry, ShownState
from raftproof.oracle import trace_format as trace

LINK: dict[str, Any] = {"sender": "2", "to": "1", "term": 1}
FOLLOWER = ShownState("follower", 1)


def sentence_of(before: ShownState, event: Any, **fields: Any) -> str:
    """Describe a step after which server 1 is a follower with an empty log."""
    state = trace.TraceState(term=1, vote=None, role="follower", commit=0, last=0)
    told = NarratedStep(0, "input", trace.EVENTS["other"], "", FOLLOWER)
    add_sentence(told, before, trace.TraceStep(server="1", event=event, state=state, **fields))
    return told.text


@pytest.mark.parametrize(
    ("before", "message", "sentence"),
    [
        (FOLLOWER, trace.AppendEntriesResponse(True, 0, **LINK), "gets an acknowledgement from server 2"),
        (
            ShownState("follower", 1, log=(ShownEntry(1, "a"),)),
            trace.Other("Fetch diverges", **LINK),
            'gets the message "Fetch diverges" from server 2, deleting its own entry 1',
        ),
        (
            ShownState("pre-candidate", 1),
            trace.PreVoteResponse(False, **LINK),
            "gets a refusal from server 2 and stops asking for pre-votes",
        ),
    ],
)
def test_a_received_message(before: ShownState, message: trace.Message, sentence: str) -> None:
    assert sentence_of(before, "receive", message=message) == sentence


def test_a_forwarded_request_has_no_old_term() -> None:
    forwarded = trace.Other("Proposal", **LINK | {"term": 0})
    assert sentence_of(FOLLOWER, "receive", message=forwarded) == "gets a Proposal message from server 2"


TO_2: dict[str, Any] = {"sender": "1", "to": "2", "term": 1}


@pytest.mark.parametrize(
    ("sends", "pending", "words"),
    [
        ((), 1, "but does not answer yet"),
        ((), 0, "but does not answer"),
        ((trace.HeartbeatResponse(**TO_2),), 1, "but does not answer yet"),
        ((trace.HeartbeatResponse(**TO_2), trace.PreVoteResponse(True, **TO_2)), 0, "grants"),
        ((trace.PreVoteResponse(False, **TO_2),), 1, "does not grant"),
    ],
)
def test_only_its_answer_decides_a_pre_vote(sends: tuple[trace.Message, ...], pending: int, words: str) -> None:
    assert words in sentence_of(FOLLOWER, "receive", message=trace.PreVote(0, 0, **LINK), sends=sends, pending=pending)


def test_a_step_without_an_input_says_what_it_sends() -> None:
    sends = tuple(trace.Other("Hello", sender="1", to=to, term=1) for to in "23")
    assert sentence_of(FOLLOWER, "other", sends=sends) == "sends a Hello message to server 2 and server 3"


@pytest.mark.parametrize(
    ("commands", "text"),
    [
        ("ab", "entries 1 to 2"),
        ("ac", "entry 1 and entry 3"),
        ("aa", "entry 1 and entry 1"),
        ("c", "entry 3"),
        ("x", "1 entry that its log does not show"),
    ],
)
def test_an_applied_entry_has_its_index_in_the_log(commands: str, text: str) -> None:
    log = {index: trace.TracedEntry(1, data) for index, data in enumerate("abc", 1)}
    applied = trace.LogChange(0, tuple(trace.TracedEntry(1, data) for data in commands))
    assert applied_text(applied, log, last=3) == f"applies {text}"


def test_a_server_that_only_changes_its_role_starts_no_election() -> None:
    state = trace.TraceState(term=0, vote=None, role="candidate", commit=0, last=0)
    told = NarratedStep(0, "input", "", "", ShownState("candidate", 0))
    add_sentence(told, ShownState("follower", 0), trace.TraceStep(server="1", event="timeout", state=state))
    assert told.text == "becomes a candidate, but stays in term 0"
