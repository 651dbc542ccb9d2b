"""Inject a fault into any adapter: `python examples/libraries/faulty.py FAULT COMMAND ...`.

This program runs the adapter and falsifies its responses, so that a correct library appears to have a bug. A judge that
accepts a library means little unless it also notices these faults. `python -m examples.libraries NAME --fault FAULT`
uses it.
"""

import argparse
import json
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from raftproof.common.safe_imports import interpreter_command

Json = dict[str, Any]


def drop_vote(step: Json) -> None:
    """A server grants a vote, but does not record it."""
    if any(message.get("granted") for message in sent(step, "RequestVoteResponse")):
        step["state"]["vote"] = None


def double_vote(step: Json) -> None:
    """A server grants a second vote in a term."""
    message = step.get("message")
    state = step["state"]
    if message and message["type"] == "RequestVote" and message["term"] == state["term"]:
        if any(not answer["granted"] for answer in sent(step, "RequestVoteResponse")):
            answer_to(step, "RequestVoteResponse")["granted"] = True
        elif not sent(step, "RequestVoteResponse") and state["vote"] not in (None, message["from"]):
            state["vote"] = message["from"]


def raise_commit(step: Json) -> None:
    """The commit index is one too high."""
    if step["state"]["commit"] < step["state"]["last"]:
        step["state"]["commit"] += 1


def lower_commit(step: Json) -> None:
    """The commit index decreases by one at each heartbeat."""
    if step["event"] == "heartbeat" and step["state"]["commit"]:
        step["state"]["commit"] -= 1


def raise_match(step: Json) -> None:
    """The match indexes of a leader are one too high."""
    match = step["state"].get("match") or {}
    step["state"]["match"] = {server: index + 1 for server, index in match.items()} or None


def wrong_term(step: Json) -> None:
    """Acknowledgements are sent with the term after the sender's."""
    for message in sent(step, "AppendEntriesResponse"):
        message["term"] += 1


def flip_reject(step: Json) -> None:
    """A follower acknowledges an AppendEntries that it has refused."""
    for message in sent(step, "AppendEntriesResponse"):
        if not message["success"] and step["message"]["type"] == "AppendEntries":
            message.update(success=True, index=step["message"]["prev_index"])


def change_entry(step: Json) -> None:
    """The sent entries differ from those in the log."""
    for message in sent(step, "AppendEntries"):
        for entry in message["entries"]:
            entry["data"] = f"{entry.get('data')}, changed"


def forget_vote(step: Json) -> None:
    """A restart forgets the vote."""
    if step["event"] == "start":
        step["state"]["vote"] = None


def forget_term(step: Json) -> None:
    """A restart forgets the term, and with it the vote."""
    if step["event"] == "start":
        step["state"].update(term=0, vote=None)


def lose_entry_on_restart(step: Json) -> None:
    """A restart loses the last entry."""
    last = step["state"]["last"]
    if step["event"] == "start" and last:
        step["state"].update(last=last - 1, commit=min(step["state"]["commit"], last - 1))
        step["log"] = {"keep": last - 1, "entries": []}


def sent(step: Json, kind: str) -> list[Json]:
    """Return the messages of one type that a step sends."""
    return [message for message in step.get("sends", ()) if message["type"] == kind]


def answer_to(step: Json, kind: str) -> Json:
    """Return the response of a step to its received message."""
    return next(message for message in sent(step, kind) if message["to"] == step["message"]["from"])


FAULT_FUNCTIONS: tuple[Callable[[Json], None], ...] = (
    drop_vote,
    double_vote,
    raise_commit,
    lower_commit,
    raise_match,
    wrong_term,
    flip_reject,
    change_entry,
    forget_vote,
    forget_term,
    lose_entry_on_restart,
)
FAULTS = {fault.__name__.replace("_", "-"): fault for fault in FAULT_FUNCTIONS}


def with_fault(fault: str, command: Sequence[str]) -> list[str]:
    """Return the command that runs an adapter with a fault."""
    return interpreter_command(__file__, fault, *command)


def falsified(answers: Iterator[str], fault: str) -> Iterator[str]:
    """Yield the responses with a fault. A falsified message also arrives falsified."""
    as_sent: dict[int | str, Json] = {}
    for line in answers:
        answer = json.loads(line)
        if "can" in answer:  # the results of this request are not falsified, so they would show no fault
            answer["can"] = [name for name in answer["can"] if name != "play"]
        for step in answer.get("steps", ()):
            if "message" in step:
                step["message"] = as_sent[step["message"]["id"]]
            FAULTS[fault](step)
            as_sent.update({message["id"]: message for message in step.get("sends", ())})
        yield json.dumps(answer)


def main() -> int:
    """Answer the requests on stdin."""
    parser = argparse.ArgumentParser(description="Run an adapter, and falsify its responses.")
    parser.add_argument("fault", choices=FAULTS)
    parser.add_argument("command", nargs=argparse.REMAINDER, help="the adapter that is falsified")
    chosen = parser.parse_args()
    with subprocess.Popen(chosen.command, stdin=sys.stdin, stdout=subprocess.PIPE, text=True) as adapter:
        assert adapter.stdout is not None
        for line in falsified(iter(adapter.stdout.readline, ""), chosen.fault):
            print(line, flush=True)
    return adapter.returncode


if __name__ == "__main__":
    sys.exit(main())
