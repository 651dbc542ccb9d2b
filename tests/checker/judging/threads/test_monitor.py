import pytest
from msgspec.structs import replace

from raftproof.judging.threads.events import RunEvent
from raftproof.judging.threads.monitor import violations_in
from tests.checker.judging.threads.runs import X1, X2, X3, applies, leads, restores, run_of

IN_ORDER = "Applies Committed Entries in Order"
LIVENESS = "Liveness Under Synchrony"
NEVER_LOST = "Acknowledged Writes Are Never Lost"


def votes(server: int, candidate: int, term: int) -> RunEvent:
    return RunEvent("vote", server=server, peer=candidate, term=term)


def accepts(server: int, command: int, index: int, term: int) -> RunEvent:
    return RunEvent("accept", server=server, command=command, index=index, term=term)


def liveness_test(*events: RunEvent, down: tuple[int, ...] = (), needs_commit: bool = True) -> list[RunEvent]:
    return [
        RunEvent("recover", cut_off=down, command=X2, needs_commit=needs_commit),
        *events,
        RunEvent("recovery_ends"),
    ]


def all_apply(*servers: int) -> list[RunEvent]:
    return [applies(server, index, command) for server in servers for index, command in ((1, X1), (2, X2))]


RESTART = [RunEvent("crash"), RunEvent("start")]
ON_DISKS = applies(0, 1, X1, stored_on=(0, 2))
LOCKED = RunEvent("waiter", waits_for="sync.Mutex.Lock")

LEGAL = {
    "leaders of different terms": [leads(0, 1), leads(1, 2), leads(0, 1)],
    "a repeated vote": [votes(0, 1, 1), votes(0, 1, 1), votes(0, 2, 2)],
    "one index in two terms": [accepts(0, X1, 1, 1), accepts(1, X2, 1, 2), applies(1, 1, X2)],
    "all entries again after a restart": [*all_apply(0), *RESTART, *all_apply(0)],
    "the dummy entry": [applies(0, 0, 0), applies(0, 1, X1)],
    "a snapshot, twice": [*all_apply(1), restores(0, 2), restores(0, 2), applies(0, 3, X3)],
    "an empty snapshot": [restores(0, 0), restores(0, -1, 0)],
    "a majority of disks": [ON_DISKS],
    "disks of an unknown format": all_apply(0),
    "a no-op and a second copy, for which no disk is searched": [ON_DISKS, applies(1, 1, X1), applies(0, 2, 0)],
    "a command without an index that is never applied": [leads(0, 1), accepts(1, X1, -1, 0)],
    "two late elections": [RunEvent("watch"), leads(0, 1), leads(1, 2)],
    "a liveness test": liveness_test(*all_apply(0, 1, 2)),
    "a liveness test by a snapshot": liveness_test(*all_apply(0, 1), restores(2, 2)),
    "a liveness test of a majority": liveness_test(*all_apply(0, 1), down=(2,)),
    "a liveness test without writes": liveness_test(leads(1, 1), needs_commit=False),
}

VIOLATED = {
    "two leaders": ([leads(0, 1), leads(1, 1)], "Election Safety", ""),
    "a second leader that only Start shows": ([leads(0, 1), accepts(1, X1, 1, 1)], "Election Safety", ""),
    "two votes around a restart": ([votes(0, 1, 1), *RESTART, votes(0, 2, 1)], "One Vote per Term", ""),
    "one place for two commands": ([accepts(0, X1, 1, 1), accepts(0, X2, 1, 1)], "Log Matching", ""),
    "another index than returned": ([accepts(0, X1, 2, 1), applies(0, 1, X1)], "Requests Are Executed Faithfully", ""),
    "different commands": ([applies(0, 1, X1), applies(1, 1, X2)], "State Machine Safety", ""),
    "another command after a restart": ([applies(0, 1, X1), *RESTART, applies(0, 1, X2)], "State Machine Safety", ""),
    "a gap": ([applies(0, 2, X1)], IN_ORDER, "a gap"),
    "a gap after a restart": ([*all_apply(0), *RESTART, applies(0, 3, X3)], IN_ORDER, "a gap"),
    "an entry twice": ([applies(0, 1, X1), applies(0, 1, X1)], IN_ORDER, "an entry again"),
    "an old snapshot": ([*all_apply(0), restores(0, 1), applies(0, 2, X2)], "Snapshots Only Advance", ""),
    "the data of another snapshot": ([restores(0, 2, 1)], "Snapshots Match Their Entries", ""),
    "a minority of disks": ([applies(0, 1, X1, stored_on=(0,))], NEVER_LOST, ""),
    "no disk, although the format is known": ([ON_DISKS, applies(0, 2, X2)], NEVER_LOST, ""),
    "no disk, as a later command shows": ([applies(0, 1, X1), applies(0, 2, X2, stored_on=(0, 1))], NEVER_LOST, ""),
    "an empty snapshot after an entry": ([applies(0, 1, X1), restores(0, 0)], "Snapshots Only Advance", ""),
    "a command in the dummy entry": ([applies(0, 0, X1)], IN_ORDER, "an entry again"),
    "a command without an index": ([accepts(0, X1, -1, 0), applies(0, 1, X1)], "Requests Are Executed Faithfully", ""),
    "restless leaders": ([RunEvent("watch"), leads(0, 1), leads(1, 2), leads(0, 3)], "No Disruptive Election", ""),
    "a cluster that does nothing": (liveness_test(), LIVENESS, "no leader"),
    "a leader that is down": (liveness_test(leads(2, 1), down=(2,), needs_commit=False), "Availability", "no leader"),
    "only old commands": (liveness_test(leads(0, 1), *(applies(s, 1, X1) for s in range(3))), LIVENESS, "no commit"),
    "a follower that lags": (liveness_test(*all_apply(0, 1)), LIVENESS, "a server stays behind"),
    "a held mutex": (liveness_test(leads(0, 1), LOCKED), LIVENESS, "a deadlock"),
}


@pytest.mark.parametrize("case", LEGAL)
def test_a_legal_run_has_no_violation(case: str) -> None:
    assert violations_in(run_of(*LEGAL[case])) == []


@pytest.mark.parametrize("case", VIOLATED)
def test_a_violation_is_found(case: str) -> None:
    events, requirement, detail = VIOLATED[case]
    assert [(each.symptom.requirement, each.symptom.detail) for each in violations_in(run_of(*events))] == [
        (requirement, detail)
    ]


def test_half_of_the_disks_are_no_majority() -> None:
    assert violations_in(run_of(applies(0, 1, X1, stored_on=(0, 1)), servers=4))


def test_a_library_may_skip_only_the_indexes_that_all_servers_skip() -> None:
    assert not violations_in(run_of(applies(0, 2, X1), applies(1, 2, X1), features=("skips",)))
    (found,) = violations_in(run_of(applies(0, 1, X1), applies(1, 2, X2), features=("skips",)))
    assert found.reason == "s1 applies a no-op at index 1, where s0 has applied x1"


def test_a_very_long_gap_hides_no_command() -> None:
    (found,) = violations_in(run_of(applies(0, 1, X1), applies(1, 10**9, X2), features=("skips",)))
    assert found.reason == "s1 applies a no-op at index 1, where s0 has applied x1"


def test_an_old_snapshot_excuses_repeated_entries_but_no_other_command() -> None:
    found = violations_in(run_of(*all_apply(0), restores(0, 1), applies(0, 2, X3)))
    assert [each.symptom.requirement for each in found] == ["Snapshots Only Advance", "State Machine Safety"]


def test_disks_are_ignored_only_if_the_user_has_omitted_crashes() -> None:
    run = run_of(applies(0, 1, X1, stored_on=(0,)))
    assert violations_in(run)
    assert not violations_in(run._replace(schedule=replace(run.schedule, ignores_disks=True)))


def test_only_an_ignorable_violation_lets_a_later_one_count() -> None:
    events = [applies(0, 1, X1), applies(0, 1, X1), leads(0, 1), leads(1, 1), applies(1, 1, X2)]
    assert [each.symptom.requirement for each in violations_in(run_of(*events))] == [IN_ORDER, "Election Safety"]


def test_failures_differ_by_their_line() -> None:
    run = run_of(RunEvent("failure", server=1, place="raft.go:7 (f)"), failure="panic: index 3")
    (found,) = violations_in(run)
    assert (found.symptom.detail, found.reason) == ("raft.go:7 (f)", "s1 fails at raft.go:7 (f): panic: index 3")
