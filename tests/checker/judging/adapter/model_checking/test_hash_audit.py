"""A hash that leaves out too much, or that never repeats, gets no verdict. One that grows without end is bounded."""

from itertools import count

import pytest

from raftimpl.core import types as core
from raftproof.checking.raft import Bounds
from raftproof.judging.adapter.reference import ReferenceServer
from raftproof.kit import Host
from tests.checker.judging.adapter.adapters import sampled
from tests.checker.judging.adapter.model_checking.support import adapter_of, checked, explored

NONCES = count()


def open_condition_of(server: type[ReferenceServer], bounds: Bounds) -> tuple[str, str]:
    result = checked(adapter_of(server), bounds)
    (summary,) = result.explorations
    assert (result.verdict, summary.ending) == ("inconclusive", "unsound hash")
    return result.conclusion.open_conditions[0], "\n".join(summary.explanation)


class WithoutCommitIndex(ReferenceServer):
    ignored_fields = ("ServerState.commit_index", "WithoutCommitIndex.machine")


def test_a_reported_field_that_is_ignored_is_noticed_at_once() -> None:
    limit, text = open_condition_of(WithoutCommitIndex, Bounds(servers=2, terms=1, writes=0))
    assert limit == "states with equal hashes behave differently"
    assert "end with different terms, votes, roles, logs or commit indexes" in text


@pytest.mark.slow
def test_the_judge_does_not_depend_on_the_hash() -> None:
    assert sampled(adapter_of(WithoutCommitIndex), 100, only=(), servers=2).verdict == "accept"


class HidesABug(ReferenceServer):
    """It fails at the third copy of a message, and the hash does not count the copies."""

    ignored_fields = ("HidesABug.received",)

    def start(self) -> None:
        super().start()
        self.received: list[core.Message] = []

    def receive(self, sender: str, message: core.Message) -> None:
        self.received.append(message)
        assert self.received.count(message) < 3
        super().receive(sender, message)


def test_the_audit_shows_two_histories_with_different_futures() -> None:
    limit, text = open_condition_of(HidesABug, Bounds(servers=2, terms=1, writes=0))
    assert limit == "states with equal hashes behave differently"
    assert all(part in text for part in ("First history:", "Second history:", "second: it fails: AssertionError"))


class Counts(ReferenceServer):
    def __init__(self, variant: type, host: Host) -> None:
        super().__init__(variant, host)
        self.deliveries = 0

    def receive(self, sender: str, message: core.Message) -> None:
        self.deliveries += 1
        super().receive(sender, message)


@pytest.mark.slow
def test_a_growing_field_is_named_and_bounded() -> None:
    summary = explored(adapter_of(Counts), Bounds(servers=2, terms=1, writes=0, candidates={1: 0}))
    assert (summary.ending, summary.growing_fields) == ("complete", ("Counts.deliveries",))


class Draws(ReferenceServer):
    def timeout(self) -> None:
        self.deadline = next(NONCES)
        super().timeout()


def test_a_random_field_is_named() -> None:
    limit, text = open_condition_of(Draws, Bounds(servers=2, terms=1, writes=0))
    assert limit == "the state of a server differs between replays"
    assert "The field Draws.deadline differs" in text


class RemembersSenders(ReferenceServer):
    def start(self) -> None:
        super().start()
        self.last_senders: tuple[str, ...] = ()

    def receive(self, sender: str, message: core.Message) -> None:
        self.last_senders = (*self.last_senders[-1:], sender)
        super().receive(sender, message)


@pytest.mark.slow
def test_an_unfinished_search_names_the_field_that_multiplies_the_states() -> None:
    bounds = Bounds(terms=1, writes=0)
    result = checked(adapter_of(RemembersSenders), bounds, max_states=10)
    assert result.verdict == "inconclusive"
    assert result.explorations[0].multiplying_fields[0] == "RemembersSenders.last_senders"
