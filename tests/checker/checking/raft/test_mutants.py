"""The checker finds the bugs that it should find, and only those."""

from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from raftimpl.core.raft import Raft, persist_change
from raftimpl.core.types import Apply, Output, Persist, ServerState
from raftimpl.timers import Timers
from raftproof import check
from raftproof.checking.raft import MUTANTS, SAFETY, Bounds, Mutant, raft_system, safety
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES
from raftproof.checking.raft.mutant_checks import explore_mutant, is_as_expected
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.suite import SUITE
from raftproof.checking.report.counterexample_file import load, recorded, replay
from raftproof.cli.main import main
from tests.support.detectors import DETECTORS, LEFT_TO_CODE_PROOF, LEFT_TO_LIVENESS_PROOF, one_per_property
from tests.support.sizes import sized

HARMFUL = [mutant for mutant in MUTANTS.values() if mutant.violates]
HARMLESS = [mutant for mutant in MUTANTS.values() if not mutant.violates]

VIOLATED_BY = {
    "State Machine Safety": "commit-old-terms",
    "Applied Entries Are a Common Prefix": "commit-old-terms",
    "Acknowledged Writes Are Never Lost": "vote-for-whoever-asks-first",
    "Disk Holds Durable State": "never-persist-vote",
    "Terms Never Go Back": "never-persist-vote",
    "One Vote per Term": "step-down-clears-vote",
    "Persists Before Sending": "persist-vote-later",
    "Snapshots Only Advance": "install-stale-snapshot",
    "Refines the Specification": "match-goes-back",
    "Snapshots Match Their Entries": "snapshot-has-uncommitted-members",
}
"""Mutants that violate a safety property in addition to the property that they declare."""


SHORTEST = {
    "vote-for-whoever-asks-first": 8,
    "cached-members-survive-snapshot": 16,
    "compare-index-only": 12,
    "compare-term-only": 12,
    "step-down-clears-vote": 11,
    "count-old-votes": 7,
    "half-rounded-down": 2,
    "half-rounded-up": 2,
    "never-persist-vote": 7,
    "persist-vote-later": 7,
    "send-before-persist": 7,
    "forget-log": 9,
    "commit-unwritten-entries": 2,
    "commit-old-terms": 21,
    "truncate-always": 12,
    "heartbeat-truncates": 12,
    "overwrite-uncommitted": 4,
    "no-consistency-check": 11,
    "count-old-refusals": 16,
    "commit-beyond-match": 7,
    "commit-goes-back": 7,
    "match-goes-back": 9,
    "last-term-of-no-entry": 13,
    "append-behind-snapshot": 9,
    "snapshot-one-too-late": 8,
    "snapshot-sets-term": 13,
    "snapshot-drops-suffix": 18,
    "install-stale-snapshot": 13,
    "compact-uncommitted": 7,
    "forget-snapshot": 8,
    "step-aside-clears-vote": 4,
    "read-before-own-commit": 11,
    "late-heartbeat-confirms": 15,
    "read-without-confirming": 12,
    "change-while-pending": 10,
    "change-before-own-commit": 18,
    "count-learners": 13,
    "members-from-file": 13,
    "snapshot-has-uncommitted-members": 13,
    "snapshot-keeps-old-members": 16,
    "only-followers-install": 7,
    "write-hides-pending-change": 11,
    "ranking-goes-stale": 19,
    "steps-down-for-pre-vote": 7,
    "pre-vote-keeps-term": 9,
    "pre-vote-in-old-term": 3,
    "stays-with-dead-leader": 5,
    "commit-scan-stops": 4,
    "learner-refuses-vote": 8,
    "learner-never-campaigns": 12,
    "removed-leader-never-campaigns": 12,
    "sticky-server-grants-votes": 11,
    "every-rejection-backs-up": 10,
    "snapshot-keeps-conflict": 12,
    "learner-confirms-leader": 16,
    "read-locally-without-leader": 6,
    "followers-apply-garbage": 6,
    "snapshot-not-restored": 8,
    "never-reset-timer": 1,
    "rejection-keeps-timer": 8,
    "campaigning-leader-sends-heartbeats": 4,
    "isolated-leader-stays": 4,
    "old-term-confirms-read": 11,
    "unlimited-batch": 7,
    "reject-behind-snapshot": 14,
    "learner-read-stays-at-leader": 2,
    "stickiness-blocks-transfer": 0,
    "follows-only-its-candidate": 1,
    "pipeline-undoes-backoff": 4,
    "joint-election-by-union": 12,
    "joint-commit-by-new-voters": 9,
    "leave-joint-early": 10,
    "new-leader-stays-joint": 6,
    "outgoing-voter-abstains": 3,
    "repeat-unacknowledged": 4,
    "full-window-leaks": 8,
    "snapshot-at-every-heartbeat": 8,
    "lost-snapshot-is-never-repeated": 7,
    "heartbeat-ends-no-probe": 3,
    "chunks-delay-elections": 8,
    "pause-restarts-election-timer": 0,
    "pause-restarts-quorum-timer": 5,
    "asks-one-first": 16,
}
"""The lengths of the counterexamples. Most are shortest, as bfs mode shows.

bfs mode was not tried for change-before-own-commit, snapshot-keeps-old-members, late-heartbeat-confirms,
ranking-goes-stale and write-hides-pending-change. Recovery tries only the first state of each kind, so its lengths
depend on the order of the search.
"""

LONG = {
    "compare-index-only", "commit-old-terms", "heartbeat-truncates", "no-consistency-check", "late-heartbeat-confirms",
    "read-without-confirming", "snapshot-drops-suffix", "change-before-own-commit", "members-from-file",
    "snapshot-has-uncommitted-members", "snapshot-keeps-old-members", "count-learners", "snapshot-keeps-conflict",
    "learner-confirms-leader", "learner-never-campaigns", "ranking-goes-stale", "write-hides-pending-change",
}  # fmt: skip
"""Where bfs mode visits more than a hundred thousand states."""


def name_of(mutant: Mutant) -> str:
    return mutant.name


@pytest.mark.slow
@pytest.mark.parametrize(
    "mutant",
    sized([mutant for mutant in HARMFUL if mutant.name not in LEFT_TO_CODE_PROOF + LEFT_TO_LIVENESS_PROOF], HARMFUL),
    ids=name_of,
)
def test_a_harmful_mutant_is_caught_and_its_counterexample_is_short_and_replays(
    mutant: Mutant, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    result = explore_mutant(mutant, mutant.violates)
    assert is_as_expected(mutant, result)
    found = result.counterexample
    assert found is not None
    file = tmp_path / "counterexample.json"
    file.write_bytes(
        msgspec.json.encode(recorded(found, Bounds.from_dict(result.bounds), design_of(mutant.name), "test"))
    )
    assert main(["replay", str(file)]) == (5 if mutant.violates == "Refines the Specification" else 1)
    out = capsys.readouterr().out
    if mutant.violates in CONTINUING_PROPERTIES:
        assert f"{mutant.violates} is violated: the cluster can get stuck" in out
        assert getattr(mutant.variant, "timers", mutant.variant).__name__ in out
    else:
        is_deviation = mutant.violates == "Refines the Specification"
        finding = "The rules deviate from the specification" if is_deviation else f"{mutant.violates} is violated"
        assert f"{finding} after {found.length} step" in out
    assert max(map(len, out.replace(str(file), "").splitlines())) <= 100
    again = replay(load(file))
    assert again.violated == mutant.violates
    assert again.found == found
    file.write_bytes(msgspec.json.encode(recorded(found, Bounds.from_dict(result.bounds), design_of(None), "test")))
    assert replay(load(file)).violated is None, "the correct rules do not follow it into a violation"
    assert main(["replay", str(file)]) in {0, 3}
    assert found.length == SHORTEST[mutant.name]


@pytest.mark.parametrize(
    "mutant",
    sized(
        [MUTANTS["count-old-votes"]],
        [
            MUTANTS[name]
            for name in one_per_property(name for name in SHORTEST if name not in LONG)
            if MUTANTS[name].violates != "Recovery"
        ],
    ),
    ids=name_of,
)
def test_bfs_mode_finds_the_shortest(mutant: Mutant) -> None:
    chosen = [property_named(mutant.violates, mutant.bounds, design_of(mutant.variant))]
    found = check(raft_system(mutant.bounds, mutant.variant), chosen, mode="bfs").counterexample
    assert found is not None
    assert (found.violated, found.length) == (mutant.violates, SHORTEST[mutant.name])


@pytest.mark.slow
@pytest.mark.parametrize("mutant", sized(HARMLESS[:1], HARMLESS), ids=name_of)
def test_a_harmless_mutant_passes(mutant: Mutant) -> None:
    assert is_as_expected(mutant, explore_mutant(mutant, mutant.violates))


class ApplyBeforePersist(Raft):
    """Clients are answered before their writes are on disk."""

    def order_outputs(self, writes: tuple[Persist, ...], others: tuple[Output, ...]) -> tuple[Output, ...]:
        applies = tuple(output for output in others if isinstance(output, Apply))
        return (*applies, *writes, *(output for output in others if output not in applies))


class PersistVoteMuchLater(Raft):
    """The vote is written last, after two other writes: the harm needs a crash after the third output."""

    def durable_writes(self, before: ServerState, after: ServerState) -> tuple[Persist, ...]:
        writes = super().durable_writes(before, after)
        if after.voted_for is None or before.voted_for == after.voted_for:
            return writes
        without_vote = persist_change(before.log, replace(after, voted_for=None))
        return (persist_change(before.log, before), without_vote, persist_change(after.log, after))

    def order_outputs(self, writes: tuple[Persist, ...], others: tuple[Output, ...]) -> tuple[Output, ...]:
        return (*writes[:2], *others, *writes[2:])


@pytest.mark.parametrize(
    ("variant", "servers", "name"),
    sized(
        [(ApplyBeforePersist, 1, "Acknowledged Writes Are Never Lost")],
        plus=[(PersistVoteMuchLater, 3, "Election Safety")],
    ),
)
def test_a_step_has_a_crash_point_wherever_it_matters(variant: type[Raft], servers: int, name: str) -> None:
    bounds = Bounds(servers=servers, terms=1, writes=0, crashes=1, crash_points=True)
    chosen = [checked for checked in safety(bounds) if checked.name == name]
    assert check(raft_system(bounds, variant), chosen).verdict == "violated"
    whole = Bounds(servers=servers, terms=1, writes=0, crashes=1)
    assert check(raft_system(whole, variant), chosen).verdict == "holds"


def test_every_harmful_mutant_declares_which_tools_detect_it() -> None:
    assert set(DETECTORS) == set(map(name_of, HARMFUL)), "update tests/support/detectors.py"
    assert set(SHORTEST) == set(DETECTORS)
    assert {detectors.exploration for detectors in DETECTORS.values()} <= {exploration.name for exploration in SUITE}


def test_a_mutant_changes_one_or_two_rules_and_nothing_else() -> None:
    for mutant in MUTANTS.values():
        rules = getattr(mutant.variant, "timers", mutant.variant)
        changed = [name for name in vars(rules) if not name.startswith("__")]
        assert 1 <= len(changed) <= 2
        assert all(hasattr(Raft, name) or hasattr(Timers, name) for name in changed)
        assert mutant.description
        assert mutant.source


def test_every_safety_property_is_violated_by_some_mutant() -> None:
    """A property that nothing can violate checks nothing. The other tests here confirm each of these violations."""
    assert {checked.name for checked in SAFETY} <= {mutant.violates for mutant in HARMFUL} | VIOLATED_BY.keys()


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["State Machine Safety"], VIOLATED_BY))
def test_a_mutant_violates_a_further_property(name: str) -> None:
    found = explore_mutant(MUTANTS[VIOLATED_BY[name]], name).counterexample
    assert found is not None
    assert found.violated == name
