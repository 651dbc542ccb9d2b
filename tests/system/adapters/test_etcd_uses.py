"""Each use of etcd's raft in the table of the trace reference is recorded and accepted; its corruptions are not."""

import random
import subprocess
from collections.abc import Collection, Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.checker.judging.trace.corruptions import changed
from tests.checker.judging.trace.etcd_events import going_on, judge_events, parse_events
from tests.checker.judging.trace.shown import Event
from tests.support.sizes import sized

pytestmark = pytest.mark.external

USES = [
    "crashes",  # Bootstrap, restarts, forwarded proposals, ReportUnreachable
    "node",  # StartNode and RestartNode (recorded without injected faults)
    "membership,initial-snapshot",  # starting from a snapshot that names the members
    "membership,initial-snapshot,no-hard-state",  # the same, without a HardState
    "membership,initial-state",  # an empty log, with members from InitialState
    "skip-bootstrap",  # not applying the bootstrap entries again
    "membership",  # adding and removing voters, with or without StepDownOnRemoval
    "membership,snapshots,join-from-snapshot",  # joining with another server's snapshot
    "membership,learners",  # adding, promoting and demoting learners
    "membership,learners,joint",  # joint consensus, left automatically or explicitly
    "membership,joint,cancel",  # cancelling all or part of a change with the id 0
    "membership,joint,snapshots,reject",  # rejecting a change by skipping ApplyConfChange (guess)
    "membership,joint,update-node",  # ConfChangeUpdateNode (guess)
    "membership,no-validation",  # DisableConfChangeValidation, with one change at a time
    "batches",  # several entries in one proposal
    "membership,snapshots,mixed-proposals",  # a change among other entries
    "membership,applied",  # restarting with Applied
    "membership,snapshots",  # compaction, snapshots and ReportSnapshot
    "membership,snapshots,slow-snapshots",  # ErrSnapshotTemporarilyUnavailable
    "membership,snapshots,newer-snapshots",  # sending a newer snapshot than requested
    "lazy-sync",  # syncing only if MustSync is set
    "batches,torn-writes",  # crashing between the writes of entries and HardState (caveat)
    "parallel-writes",  # a leader that writes in parallel with its followers
    "membership,early-advance",  # calling Advance before applying
    "membership,snapshots,async-writes",  # AsyncStorageWrites
    "pre-vote",  # PreVote
    "pre-vote,check-quorum",  # CheckQuorum and ForgetLeader
    "transfer",  # TransferLeadership
    "reads",  # ReadIndex
    "reads,lease-reads",  # ReadOnlyLeaseBased
    "membership,batches,limits",  # size limits on messages and entries
    "no-forwarding",  # DisableProposalForwarding
    "duplication,reordering",  # duplicated and reordered messages
]
"""The uses that the library documents, as values of `record -with`."""
FAULTS = {"elections", "loss", "crashes"}
GUESSES = {"reject": "rejected-changes", "update-node": "unrecorded-updates"}
"""The features of the recorder whose traces are accepted only with a name for --allow."""


@cache
def record(program: Path, features: frozenset[str], seed: int, steps: int = 400) -> bytes:
    command = [str(program), "record", f"-seed={seed}", f"-steps={steps}", f"-with={','.join(features)}"]
    return subprocess.run(command, capture_output=True, check=True, timeout=120).stdout


def record_with_effect(program: Path, use: str) -> list[Event]:
    """Return the first recording in which the last feature of a use makes a difference."""
    names = use.split(",")
    features = frozenset({*FAULTS, *names})
    for seed in range(1, 30):
        trace = record(program, features, seed)
        if trace != record(program, features - {names[-1]}, seed):
            return parse_events(trace)
    pytest.fail(f"{use} never makes a difference")


def impossible_variants(event: Event) -> Iterator[tuple[str, Event]]:
    """Yield versions of an event that no correct server could show, each with the kind of its corruption."""
    name = event["name"]
    kind = event.get("msg", {}).get("type")
    if name == "ApplyConfChange" and event["conf"][0]:
        yield "a voter that nobody proposed", event | {"prop": {"cc": {"newconf": [*event["conf"][0], "9"]}}}
    if name == "BecomeCandidate" and len(event["conf"][0]) > 1:
        yield "a leader without votes", event | {"name": "BecomeLeader", "role": "StateLeader"}
    if name == "Ready" and event["role"] == "StateLeader":
        yield "a commit without a cause", changed(event, "state", "commit", event["state"]["commit"] + 1)
    if name == "InitState" and event["log"] > event["state"]["commit"]:
        yield "a restart with invented entries", event | {"log": event["log"] + 1000}
    if name.startswith("Receive") and kind == "MsgApp":
        yield "another previous term", changed(event, "msg", "logTerm", event["msg"]["term"] + 1)
    if name.startswith("Receive") and kind == "MsgSnap":
        yield "an uncommitted snapshot", changed(event, "msg", "entries", event["msg"]["entries"] + 1000)
    if name.startswith("Send") and kind == "MsgAppResp" and not event["msg"]["reject"]:
        yield "an acknowledgement beyond the log", changed(event, "msg", "index", event["log"] + 1)


def check_recording(events: list[Event], directory: Path, features: Collection[str]) -> None:
    judgement = judge_events(events, directory, [name for feature, name in GUESSES.items() if feature in features])
    assert judgement.is_accepted, str(judgement)
    # The bootstrap of the first server may name any members. With goroutines, other events can come before its end.
    first_election = next(place for place, event in enumerate(events) if event["name"] == "BecomeCandidate")
    places = list(range(max(7, first_election) if "node" in features else 7, len(events)))
    random.Random(0).shuffle(places)
    chosen = {kind: (place, wrong) for place in places for kind, wrong in impossible_variants(events[place])}
    assert chosen
    for kind, (place, wrong) in chosen.items():
        judgement = judge_events(going_on([*events[:place], wrong]), directory)
        assert (judgement.verdict, judgement.checked) == ("reject", place), kind


@pytest.mark.parametrize("use", USES)
def test_a_use_is_accepted_and_its_corruptions_are_rejected(etcd_raft: Path, tmp_path: Path, use: str) -> None:
    check_recording(record_with_effect(etcd_raft, use), tmp_path, use.split(","))


def test_the_table_contains_every_feature_of_the_recorder(etcd_raft: Path) -> None:
    error = subprocess.run([etcd_raft, "record", "-with=x"], capture_output=True, text=True, check=False).stderr
    assert set(error.split()[-1].split(",")) == FAULTS.union(*(use.split(",") for use in USES))


@pytest.mark.parametrize("seed", range(sized(4, 40)))
def test_uses_can_be_combined(etcd_raft: Path, tmp_path: Path, seed: int) -> None:
    # A server that joins cannot learn the initial members if the application skips the bootstrap.
    uses = random.Random(seed).sample([use for use in USES if use not in ("node", "skip-bootstrap")], 10)
    features = frozenset(FAULTS.union(*(use.split(",") for use in uses)))
    check_recording(parse_events(record(etcd_raft, features, seed, 900)), tmp_path, features)
