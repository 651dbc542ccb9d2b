"""A request id means one command, once. These tests use keys; `test_late_retries` adds what only issued ids have."""

import asyncio
import math
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from itertools import count
from random import Random
from typing import Any

import msgspec
import pytest

from raftimpl.core.types import MalformedInputError
from raftserver.common.codec import ENCODER
from raftserver.node import (
    ConfigurationError,
    Limits,
    OutcomeUnknownError,
    Reason,
    RequestFailedError,
    RequestRefusedError,
    Timing,
)
from raftserver.node.driver import request_window
from raftserver.node.limits import valid
from raftserver.node.records import KEEP_ALL, BatchWithIds, SessionsWithDigests
from raftserver.node.replica import Replica, encoded_header, from_snapshot
from raftserver.node.request_ids import MAX_AGE_MARKS, NO_DIGEST, AppliedRequests
from tests.server.node.simulated import SMALL, Host, Hosts, Items, on_hosts
from tests.support.sizes import sized

TIMING = Timing(request_timeout=3.0)
KEYS = SMALL._replace(request_key_lifetime=2)
RETENTION_S = 5 * TIMING.request_timeout + KEYS.request_key_lifetime

FEW = KEYS._replace(request_ids=2, retained_entries=1)
"""Limits under which only its youth protects an id."""

FOUR_AT_MOST = FEW._replace(extra_request_ids=2)


class Positions(Items):
    def apply(self, item: Any) -> int:
        self.items.append(item)
        return len(self.items)


async def send(host: Host, command: Any, request_id: str | None = None) -> Any:
    """Propose a command, by default as its own request id."""
    return await host.process.call(host.node.propose(command, request_id=request_id or command))


def known_ids(host: Host) -> list[str]:
    return list(host.node.driver.replica.requests.records)


async def assert_reuse_is_refused(host: Host) -> None:
    with pytest.raises(RequestRefusedError, match="request_id 'id'") as refusal:
        await send(host, "other", "id")
    assert refusal.value.reason is Reason.REUSED_REQUEST_ID
    assert await send(host, "first", "id") == 1
    assert "other" not in await host.items()


# One command


@pytest.mark.slow
@on_hosts
async def test_every_node_refuses_a_reused_id_also_after_a_restart_and_a_snapshot(hosts: Hosts) -> None:
    a, b, c = await hosts.begin(Positions, Positions, None, limits=FEW)
    await send(a, "first", "id")
    await assert_reuse_is_refused(b)
    await b.restart()
    await assert_reuse_is_refused(b)
    await a.write(*range(60))
    await c.restart(Positions, limits=FEW)
    await b.restart()
    for host in hosts:
        await assert_reuse_is_refused(host)
        assert host.node.driver.state.log.first_index > 10


@on_hosts
async def test_of_concurrent_commands_with_one_id_only_the_applied_one_is_acknowledged(hosts: Hosts) -> None:
    await hosts.begin(*[Positions] * 3, limits=KEYS)
    calls = [(host, f"{host.name}{number}") for host in hosts for number in range(2)]
    answers = await asyncio.gather(*(send(host, command, "id") for host, command in calls), return_exceptions=True)
    assert await hosts[0].items() == [calls[answers.index(1)][1]]
    assert sum(isinstance(answer, RequestRefusedError) for answer in answers) == 5


@on_hosts
async def test_a_refusal_that_the_machine_returns_is_a_result(hosts: Hosts) -> None:
    class Refusing(Items):
        def apply(self, item: Any) -> Any:
            return RequestRefusedError(Reason.INVALID_COMMAND)

    [a] = await hosts.begin(Refusing, limits=KEYS)
    assert isinstance(await send(a, "x"), RequestRefusedError)


@on_hosts
async def test_a_retry_is_recognized_although_the_machine_has_changed_the_command(hosts: Hosts) -> None:
    class Consuming(Items):
        def apply(self, numbers: list[int]) -> int:
            return numbers.pop()

    [a] = await hosts.begin(Consuming, limits=KEYS)
    assert [await send(a, [1, 2], "id") for _ in range(2)] == [2, 2]


class Tagged(msgspec.Struct, frozen=True, tag=True):
    numbers: frozenset[int]


class Retagged(Tagged, frozen=True):
    pass


@dataclass
class Tree:
    groups: set[frozenset[int]]
    children: list[Tree]


def ordered(*members: Any) -> set[Any]:
    """Return a set that iterates in the given order, as the set of another process could."""
    return type("Ordered", (set,), {"__iter__": lambda _: iter(members)})(members)


ONE, TWO = frozenset({1}), frozenset({2})


@pytest.mark.parametrize(
    ("kind", "command", "reordered", "different"),
    [
        (Any, {"a": 1, "b": 2}, {"b": 2, "a": 1}, {"a": 2, "b": 1}),
        (Any, [{1: 1, "b": 2}], [{"b": 2, 1: 1}], [{1: 2, "b": 1}]),
        (Any, [{1: 1}, 2, 3], [{1: 1}, 2, 3], [{1: 1}, 3, 2]),
        (set[int], {0, 8}, set([8, 0]), {0}),  # noqa: C405, because a literal may lose the order
        (
            set[Tagged | Retagged],
            ordered(Tagged(ONE), Tagged(TWO)),
            ordered(Tagged(TWO), Tagged(ONE)),
            {Tagged(ONE), Retagged(TWO)},
        ),
        (Tree, Tree(ordered(ONE, TWO), []), Tree(ordered(TWO, ONE), []), Tree({ONE | TWO}, [])),
        (str, "plumless", "plumless", "buckeroo"),  # these have the same CRC-32
    ],
)
def test_equal_commands_have_equal_digests(kind: Any, command: Any, reordered: Any, different: Any) -> None:
    digest = AppliedRequests(kind, Any).digest
    assert digest(command) == digest(reordered) != digest(different)
    assert NO_DIGEST not in (digest(command), digest(different))


# The lifetime of keys


@on_hosts
async def test_without_a_lifetime_a_key_is_refused_with_the_step_to_take(hosts: Hosts) -> None:
    [a] = await hosts.begin(Positions)
    with pytest.raises(RequestRefusedError, match=r"new_request_id\(\).*Limits\(request_key_lifetime=") as refusal:
        await send(a, "payment")
    assert (refusal.value.reason, await a.items()) == (Reason.NO_KEY_LIFETIME, [])


@pytest.mark.slow
@on_hosts
async def test_a_key_lasts_for_its_lifetime_although_only_its_own_node_has_set_one(hosts: Hosts) -> None:
    a, b = await hosts.begin(Positions, Positions, limits=FEW, timing=TIMING)
    await b.restart(limits=FEW._replace(request_key_lifetime=40))
    await hosts.lead(a)
    await send(b, "payment")
    await asyncio.sleep(40)
    for command in "abc":
        await send(a, command)
    assert await send(b, "payment") == 1


@pytest.mark.parametrize("lifetime", [0, -1, math.nan, True, "60", timedelta(hours=1)])
def test_an_invalid_lifetime_is_refused(lifetime: Any) -> None:
    with pytest.raises(ConfigurationError, match=r"invalid request_key_lifetime .*: expected a number of seconds"):
        valid(Limits(request_key_lifetime=lifetime), Limits)


def test_a_long_lifetime_needs_few_marks_and_lets_no_id_age_early() -> None:
    requests = AppliedRequests(str, None)
    lifetime_s = 5 * MAX_AGE_MARKS
    for second in range(2 * lifetime_s):
        requests.add(str(second), NO_DIGEST, None, window=KEEP_ALL)
        requests.age(second, lifetime_s)
    assert lifetime_s <= requests.young <= lifetime_s + 5
    assert len(requests._added_by) <= MAX_AGE_MARKS


# Once


@on_hosts
async def test_a_young_id_survives_any_number_of_later_ones(hosts: Hosts) -> None:
    await hosts.begin(*[Positions] * 3, limits=FEW, timing=TIMING)
    await send(hosts[1], "payment")
    await asyncio.sleep(RETENTION_S - 0.5)
    await asyncio.gather(*(send(host, f"{host.name}{number}") for host in hosts for number in range(50)))
    assert [await send(host, "payment") for host in hosts] == [1, 1, 1]


@on_hosts
async def test_an_old_id_is_forgotten_only_beyond_the_latest_ones(hosts: Hosts) -> None:
    [a] = await hosts.begin(Positions, limits=FEW, timing=TIMING)
    for command in "abcd":
        await send(a, command)
    await asyncio.sleep(10 * RETENTION_S)
    await send(a, "e")
    assert known_ids(a) == ["d", "e"]
    await a.restart(limits=Limits(request_key_lifetime=1))  # the log, not the options, tells which ones were forgotten
    assert [await send(a, command) for command in "dc"] == [4, 6]


@on_hosts
async def test_the_ids_of_a_burst_are_forgotten_in_parts(hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_window, "MAX_FORGOTTEN_IDS", 10)
    [a] = await hosts.begin(Positions, limits=FEW, timing=TIMING)
    await asyncio.gather(*(send(a, str(number)) for number in range(25)))
    await asyncio.sleep(RETENTION_S + 1)
    sizes = []
    for command in "abc":
        await send(a, command)
        sizes.append(len(known_ids(a)))
    assert sizes == [15, 5, 3]


@pytest.mark.slow
@on_hosts
async def test_without_room_only_new_ids_wait(hosts: Hosts) -> None:
    a, b, _ = await hosts.begin(*[Positions] * 3, limits=FOUR_AT_MOST, timing=TIMING)
    answers = await asyncio.gather(*(send(b, command) for command in "abcdea"), return_exceptions=True)
    assert [answers[at] for at in (0, 1, 2, 3, 5)] == [1, 2, 3, 4, 1]
    assert isinstance(answers[4], OutcomeUnknownError)
    assert "commands with new request ids wait" in a.status.warning
    await asyncio.sleep(RETENTION_S - TIMING.request_timeout - 0.5)
    waiting = asyncio.ensure_future(send(a, "e"))
    assert (await a.propose("no id"), await send(a, "a"), waiting.done()) == (5, 1, False)
    assert await waiting == 6


@on_hosts
async def test_a_full_queue_does_not_refuse_the_retry_of_an_applied_command(hosts: Hosts) -> None:
    [a] = await hosts.begin(Positions, limits=FOUR_AT_MOST._replace(waiting_requests=1))
    for command in "abcd":
        await send(a, command)
    waiting = asyncio.ensure_future(send(a, "e"))
    await asyncio.sleep(0.1)
    with pytest.raises(RequestRefusedError, match="too many requests"):
        await send(a, "f")
    assert await send(a, "a") == 1
    waiting.cancel()


@pytest.mark.slow
@on_hosts
async def test_the_longest_request_timeout_in_the_cluster_counts(hosts: Hosts) -> None:
    a, b, _ = await hosts.begin(*[Positions] * 3, limits=FEW, timing=TIMING)
    await b.restart(timing=TIMING._replace(request_timeout=7.0))
    await send(b, "payment")
    await asyncio.sleep(36)
    for command in "abc":
        await send(a, command)
    assert await send(b, "payment") == 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(2, 50)))
@on_hosts
async def test_under_faults_no_replica_forgets_a_young_id(hosts: Hosts, seed: int) -> None:
    random = Random(seed)
    now = asyncio.get_running_loop().time
    numbers = count()
    sent_at: dict[str, float] = {}

    async def client() -> None:
        while True:
            young = [command for command, time in list(sent_at.items())[-600:] if now() - time < RETENTION_S - 1]
            command = random.choice(young[:3]) if young and random.random() < 0.3 else str(next(numbers))
            sent_at.setdefault(command, now())
            if (host := random.choice(hosts)).is_serving:
                with suppress(RequestFailedError, ConnectionError, TimeoutError):
                    await asyncio.wait_for(send(host, command), 0.5)
            await asyncio.sleep(random.random())

    await hosts.begin(
        *[Positions] * 3, limits=FEW._replace(extra_request_ids=random.choice((100, 1000))), timing=TIMING
    )
    clients = [asyncio.create_task(client()) for _ in range(4)]
    for _ in range(4):
        await asyncio.sleep(random.uniform(3, 20))
        host = random.choice(hosts)
        host.kill()
        await asyncio.sleep(random.uniform(0, 3))
        await host.restart()
    for task in clients:
        task.cancel()
    await asyncio.sleep(5)
    items = await hosts[0].items()
    assert len(set(items)) == len(items) > len(known_ids(hosts[0]))
    for host in hosts:
        assert (await host.items(), known_ids(host)) == (items, known_ids(hosts[0]))


@pytest.mark.parametrize("size", [0, 1, 16, 0xC0, 500, 1_001])
def test_a_snapshot_contains_all_records_in_order(size: int) -> None:
    replica = Replica(Items)
    for number in range(size):
        replica.requests.add(str(-number), replica.requests.digest(number), number or object(), window=size)
    restored = from_snapshot(replica.to_snapshot(), Items)
    assert list(restored.requests.records.items()) == list(replica.requests.records.items())


# Stored entries and snapshots of version 0.3.0


def test_a_stored_batch_forgets_ids_by_its_own_window() -> None:
    replica = Replica(Positions)
    batch = BatchWithIds(0, 1, 1, tuple("abcaxc"), dict(enumerate("abcacc")), window=2)
    *results, refusal, retried = replica.apply(1, ENCODER.encode(batch)).results
    assert (replica.machine.items, results, retried) == (list("abca"), [1, 2, 3, 4], 3)
    assert isinstance(refusal, RequestRefusedError)


def test_an_id_without_a_digest_still_answers_its_retry() -> None:
    header = SessionsWithDigests(1, (), requests=(("id", ENCODER.encode(7)),))
    replica = from_snapshot([encoded_header(header.as_stored()), b"[]"], Positions)
    assert replica.apply(2, ENCODER.encode(BatchWithIds(0, 1, 1, ("x",), {0: "id"}, 10))).results == (7,)
    with pytest.raises(MalformedInputError, match="3 bytes of digests for 1 ids"):
        from_snapshot([encoded_header(msgspec.structs.replace(header, digests=b"abc")), b"[]"], Positions)
