"""Traces with membership changes and restarts: legal ones are accepted, and lost or changed entries are rejected."""

from pathlib import Path
from typing import Any

import pytest

from raftproof.oracle.guards import GUARDS
from tests.checker.judging.monitors.test_steps import judged
from tests.checker.judging.trace.sample_traces import (
    FIRST,
    Record,
    append,
    ask,
    entry,
    gets,
    header,
    log,
    message,
    state,
    step,
    vote,
)

ALONE = {"voters": ["a"]}
WITH_LEARNER = {"voters": ["a"], "learners": ["b"]}
BOTH = {"voters": ["a", "b"]}
NOBODY: Record = {"voters": []}
ADD, REMOVE, PROMOTE = (entry(1, configuration=members) for members in (WITH_LEARNER, ALONE, BOTH))

MODES = ["applied", "appended"]


def start(server: str, members: Record | None = None) -> Record:
    return step(server, "start", state(0, None, "follower", 0, 0, configuration=members))


def of_a(event: str, term: int, role: str, commit: int, last: int, members: Record | None, **more: Any) -> Record:
    return step("a", event, state(term, "a", role, commit, last, configuration=members), **more)


def sends(sent: Record, commit: int, last: int) -> Record:
    return step("a", "heartbeat", state(1, "a", "leader", commit, last), sent)


def of_b(received: Record, commit: int, last: int, members: Record | None, **more: Any) -> Record:
    return gets(received, state(1, None, "follower", commit, last, configuration=members), **more)


def snapshot(index: int, members: Record) -> Record:
    return message("InstallSnapshot", "ab", 1, index=index, index_term=1, configuration=members)


LEADS = [start("a", ALONE), start("b"), of_a("timeout", 1, "leader", 1, 1, ALONE, log=log(0, FIRST))]
ADDED = [*LEADS, of_a("propose", 1, "leader", 2, 2, WITH_LEARNER, log=log(1, ADD))]
REMOVED = [*ADDED, of_a("propose", 1, "leader", 3, 3, ALONE, log=log(2, REMOVE))]
"""The initial members are in force again."""

RESTARTED = [*REMOVED, of_a("start", 1, "follower", 3, 3, ALONE)]

LEGAL = {
    "a restart and an election after the initial members return": [
        *RESTARTED, of_a("timeout", 2, "candidate", 3, 3, ALONE)],
    "another change after that": [
        *RESTARTED,
        of_a("timeout", 2, "leader", 4, 4, ALONE, log=log(3, entry(2))),
        of_a("propose", 2, "leader", 5, 5, WITH_LEARNER, log=log(4, entry(2, configuration=WITH_LEARNER)))],
    "members return twice": [
        *REMOVED,
        of_a("propose", 1, "leader", 4, 4, WITH_LEARNER, log=log(3, ADD)),
        of_a("start", 1, "follower", 4, 4, WITH_LEARNER),
        of_a("timeout", 2, "leader", 4, 4, WITH_LEARNER)],
    "a restart forgets the commit index, and no members are reported": [
        *ADDED, of_a("start", 1, "follower", 0, 2, None),
        of_a("timeout", 2, "leader", 3, 3, None, log=log(2, entry(2)))],
    "one step appends and commits two changes": [
        *LEADS, of_a("propose", 1, "leader", 3, 3, ALONE, log=log(1, ADD, REMOVE))],
    "a new server installs a snapshot from before the first change": [
        *ADDED, sends(snapshot(1, ALONE), 2, 2), of_b(snapshot(1, ALONE), 1, 1, ALONE)],
    "it restarts from this snapshot": [
        *ADDED, sends(snapshot(1, ALONE), 2, 2), of_b(snapshot(1, ALONE), 1, 1, ALONE),
        step("b", "start", state(1, None, "follower", 1, 1, configuration=ALONE))],
    "a new server installs a snapshot with the initial members again": [
        *REMOVED, sends(snapshot(3, ALONE), 3, 3), of_b(snapshot(3, ALONE), 3, 3, ALONE)],
    "a leader appends a change, and steps down in the same step": [
        *LEADS, of_a("propose", 1, "follower", 1, 2, None, log=log(1, PROMOTE))],
    "a new server starts with the initial members": [start("a", ALONE), start("b", ALONE)],
    "a new server knows no members before the first change": [
        *ADDED, step("b", "start", state(0, None, "follower", 0, 0, configuration=NOBODY)),
        sends(append("ab", 1, (0, 0), [FIRST], 1), 2, 2),
        of_b(append("ab", 1, (0, 0), [FIRST], 1), 1, 1, NOBODY, log=log(0, FIRST))],
}  # fmt: skip

APPLIED_LATER = {
    "a restart applies both changes again": [
        *RESTARTED, of_a("other", 1, "follower", 3, 3, WITH_LEARNER), of_a("other", 1, "follower", 3, 3, ALONE)],
    "a restart applies a change that was only committed": [
        *LEADS, of_a("propose", 1, "leader", 2, 2, ALONE, log=log(1, ADD)),
        of_a("start", 1, "follower", 2, 2, WITH_LEARNER)],
    "a leader commits before it applies, and no members are reported": [
        *LEADS,
        of_a("propose", 1, "leader", 2, 2, None, log=log(1, PROMOTE)),
        of_a("propose", 1, "leader", 3, 3, None, log=log(2, entry(1)))],
    "a candidate wins, and then applies a change": [
        *LEADS, of_a("propose", 1, "leader", 2, 2, ALONE, log=log(1, PROMOTE)),
        of_a("start", 1, "follower", 2, 2, ALONE), of_a("timeout", 2, "leader", 2, 2, BOTH)],
}  # fmt: skip


def trace(steps: list[Record], mode: str = "applied") -> list[Record]:
    return [header(servers=["a"], configuration_from=mode), *steps]


@pytest.mark.parametrize(
    ("steps", "mode"),
    [pytest.param(steps, mode, id=f"{what}, {mode}") for what, steps in LEGAL.items() for mode in MODES]
    + [pytest.param(steps, "applied", id=what) for what, steps in APPLIED_LATER.items()],
)
def test_a_legal_trace_is_accepted(steps: list[Record], mode: str, tmp_path: Path) -> None:
    judgement = judged(tmp_path, trace(steps, mode))
    assert judgement.is_accepted, str(judgement)


PROMOTED = [*LEADS, of_a("propose", 1, "leader", 2, 2, BOTH, log=log(1, PROMOTE))]

UNSAFE = {
    "campaign-two-changes-behind": [
        *PROMOTED, of_a("propose", 1, "leader", 2, 3, BOTH, log=log(2, REMOVE)),
        of_a("start", 1, "follower", 1, 3, ALONE), of_a("timeout", 2, "candidate", 1, 3, ALONE)],
    "apply-more-on-restart": [*ADDED, of_a("start", 1, "follower", 1, 2, WITH_LEARNER)],
    "commit-without-a-quorum": [*PROMOTED, of_a("propose", 1, "leader", 3, 3, None, log=log(2, entry(1)))],
    "Apply.configuration": [*PROMOTED, of_a("other", 1, "leader", 2, 2, ALONE)],
    "lead-without-a-quorum": [
        *PROMOTED, of_a("start", 1, "follower", 2, 2, BOTH), of_a("timeout", 2, "leader", 2, 2, None)],
    "change-before-the-last-is-committed": [
        *LEADS, of_a("propose", 1, "leader", 2, 2, ALONE, log=log(1, PROMOTE)),
        of_a("propose", 1, "leader", 2, 3, ALONE, log=log(2, REMOVE))],
}  # fmt: skip


@pytest.mark.parametrize("name", UNSAFE)
def test_applying_late_excuses_nothing_else(name: str, tmp_path: Path) -> None:
    judgement = judged(tmp_path, trace(UNSAFE[name]))
    assert [difference.guard for difference in judgement.unsafe] == [name], str(judgement)


def test_a_new_server_needs_a_quorum_of_the_initial_members(tmp_path: Path) -> None:
    campaign = [start("a"), start("b", NOBODY), step("b", "timeout", state(1, "b", "candidate", 0, 0), ask("ba", 1))]
    voted = [gets(ask("ba", 1), state(1, "b", "follower", 0, 0), vote("ab", 1))]
    leads = state(1, "b", "leader", 0, 0)
    assert judged(tmp_path, trace([*campaign, *voted, gets(vote("ab", 1), leads)], "appended")).is_accepted
    assert judged(tmp_path, trace([*campaign, *voted, step("b", "other", leads)], "appended")).unsafe


FORGETS_COMMIT = of_a("start", 1, "follower", 0, 1, None)
SENT = append("ab", 1, (0, 0), [FIRST, ADD], 2)

REJECTED = {
    "a restart loses a committed entry": (
        [*LEADS, of_a("start", 1, "follower", 0, 0, None, log=log(0))], "Applied Entries Stay"),
    "the second restart does": (
        [*LEADS, FORGETS_COMMIT, of_a("start", 1, "follower", 0, 0, None, log=log(0))], "Applied Entries Stay"),
    "the third does, without a log in the step": (
        [*LEADS, FORGETS_COMMIT, FORGETS_COMMIT, of_a("start", 1, "follower", 0, 0, None)], "Applied Entries Stay"),
    "a step after a restart replaces it": (
        [*LEADS, FORGETS_COMMIT, of_a("timeout", 2, "leader", 0, 1, None, log=log(0, entry(2)))],
        "Applied Entries Stay"),
    "a restart loses a snapshot that was not acknowledged": (
        [*ADDED, sends(snapshot(1, ALONE), 2, 2), of_b(snapshot(1, ALONE), 1, 1, None),
         step("b", "start", state(1, None, "follower", 0, 1)), step("b", "start", state(1, None, "follower", 0, 0))],
        "Applied Entries Stay"),
    "a follower stores other members": (
        [*ADDED, sends(SENT, 2, 2), of_b(SENT, 2, 2, None, log=log(0, FIRST, PROMOTE))], "Log Matching"),
    "a follower stores a change as a command": (
        [*ADDED, sends(SENT, 2, 2), of_b(SENT, 2, 2, None, log=log(0, FIRST, entry(1)))], "Log Matching"),
    "a follower stores a command as a change": (
        [*ADDED, sends(SENT, 2, 2), of_b(SENT, 2, 2, None, log=log(0, {**FIRST, **PROMOTE}, ADD))], "Log Matching"),
    "a leader sends other members": (
        [*ADDED, sends(append("ab", 1, (1, 1), [PROMOTE], 2), 2, 2)], "Log Matching"),
    "a restart changes the members of an entry": (
        [*ADDED, of_a("start", 1, "follower", 0, 2, None, log=log(1, PROMOTE))], "Log Matching"),
    "a follower installs other members": (
        [*ADDED, sends(snapshot(2, BOTH), 2, 2), of_b(snapshot(2, BOTH), 2, 2, BOTH)], "State Machine Safety"),
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("what", REJECTED)
def test_a_violated_property_is_rejected_even_if_all_guards_are_waived(what: str, mode: str, tmp_path: Path) -> None:
    steps, violated = REJECTED[what]
    judgement = judged(tmp_path, trace(steps, mode), allow=GUARDS)
    assert judgement.violation is not None, str(judgement)
    assert (judgement.violation.requirement, judgement.checked) == (violated, len(steps) - 1)


# The same in the format of etcd's raft


class EtcdTrace:
    """Writes the events of server 1, which is the only voter at first, and of server 2, which joins."""

    def __init__(self) -> None:
        self.records: list[Record] = []
        self.known: dict[str, Record] = {}
        self.start("2", [], term=0, vote="0", commit=0, last=0)
        self.start("1", ["1"], term=0, vote="0", commit=0, last=0)
        self.elect()

    def add(self, name: str, server: str = "1", **fields: Any) -> None:
        known = self.known[server]
        hard = {key: known[key] for key in ("term", "vote", "commit")}
        event = {"name": name, "nid": server, "state": hard, "role": known["role"], "log": known["last"], **fields}
        self.records.append({"tag": "trace", "event": event | {"conf": [known["voters"], []]}})

    def start(self, server: str, voters: list[str], **durable: Any) -> None:
        self.known[server] = durable | {"term": 0, "vote": "0", "commit": 0, "role": "StateFollower", "voters": []}
        self.add("InitState", server)
        self.apply(voters, server)
        self.known[server] |= durable
        self.add("BecomeFollower", server)

    def apply(self, voters: list[str], server: str = "1") -> None:
        self.add("ApplyConfChange", server, prop={"cc": {"newconf": voters}})
        self.known[server]["voters"] = voters

    def deliver(self, event: str, kind: str, to: str = "1", **fields: Any) -> None:
        empty = {"entries": 0, "logTerm": 0, "index": 0, "commit": 0, "vote": "0", "reject": False, "rejectHint": 0}
        sent = empty | {"type": kind, "term": self.known["1"]["term"], "from": "1", "to": to, **fields}
        self.add(f"Send{event}", msg=sent)
        self.add(f"Receive{event}", to, msg=sent)

    def elect(self) -> None:
        self.known["1"] |= {"term": self.known["1"]["term"] + 1, "vote": "1", "role": "StateCandidate"}
        self.add("BecomeCandidate")
        self.deliver("RequestVoteResponse", "MsgVoteResp")
        self.known["1"]["role"] = "StateLeader"
        self.add("BecomeLeader")
        self.commit("Replicate")

    def commit(self, proposal: str, **fields: Any) -> None:
        leader = self.known["1"]
        self.add(proposal, **fields)
        leader["last"] += 1
        self.deliver("AppendEntriesResponse", "MsgAppResp", index=leader["last"])
        leader["commit"] = leader["last"]
        self.add("Commit")

    def change(self, action: str) -> None:
        self.commit("ChangeConf", prop={"cc": {"changes": [{"nid": "2", "action": action}]}})
        self.apply(["1"])

    def install(self, index: int, voters: list[str]) -> None:
        term = self.known["1"]["term"]
        self.deliver("AppendEntriesRequest", "MsgSnap", "2", entries=index)
        self.known["2"]["term"] = term
        self.add("BecomeFollower", "2")
        self.known["2"] |= {"commit": index, "last": index}
        self.apply(voters, "2")
        self.add("Ready", "2")


@pytest.mark.parametrize("applies_again", [False, True])
@pytest.mark.parametrize("index", [1, 2, 3])
def test_etcd_restarts_and_snapshots_after_the_initial_members_return(
    applies_again: bool, index: int, tmp_path: Path
) -> None:
    events = EtcdTrace()
    events.change("AddLearner")
    events.change("RemoveServer")
    events.start("1", ["1"], term=1, vote="1", commit=3, last=3)
    for _ in range(2 if applies_again else 0):
        events.apply(["1"])
    events.elect()
    events.change("AddLearner")
    events.install(index, ["1"])
    # The crash hides the result of the second change, unless the server applies that change again.
    judgement = judged(tmp_path, events.records, format="etcd", allow=[] if applies_again else ["rejected-changes"])
    assert judgement.is_accepted, str(judgement)


def test_etcd_must_not_install_other_members(tmp_path: Path) -> None:
    events = EtcdTrace()
    events.change("AddLearner")
    events.install(2, ["1", "2"])
    assert judged(tmp_path, events.records, format="etcd").verdict == "reject"


@pytest.mark.parametrize("restarts", [0, 1, 2])
def test_etcd_must_not_lose_a_committed_entry(restarts: int, tmp_path: Path) -> None:
    events = EtcdTrace()
    for _ in range(restarts):
        events.start("1", ["1"], term=1, vote="1", commit=0, last=1)
    assert judged(tmp_path, events.records, format="etcd").is_accepted
    events.start("1", ["1"], term=1, vote="1", commit=0, last=0)
    assert judged(tmp_path, events.records, format="etcd").verdict == "reject"
