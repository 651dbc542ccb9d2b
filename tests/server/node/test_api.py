"""The library, by its public names: nodes with a counter, on real ports and disks."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
import pytest

from raftserver.node import (
    AlreadyAppliedError,
    ConfigurationError,
    DiskError,
    Limits,
    Node,
    OutcomeUnknownError,
    Reason,
    RemovedError,
    RequestRefusedError,
    StateMachineError,
    Timing,
    TlsFiles,
)
from raftserver.torture.processes.ports import free_ports
from tests.server.node.transport.test_tls import certificates

__all__ = ["certificates"]

TIMING = Timing(heartbeat_interval=0.02, election_timeout=0.3, request_timeout=30)
LIMITS = Limits(snapshot_entries=10, catch_up_entries=2)


@dataclass
class Add:
    amount: int

    def __post_init__(self) -> None:
        if self.amount == 0:
            raise ValueError("nothing to add")


class Counter:
    def __init__(self) -> None:
        self.value = 0

    def apply(self, command: Add) -> int:
        self.value += command.amount
        return self.value

    def snapshot(self) -> bytes:
        return b"%d" % self.value

    def restore(self, snapshot: bytes) -> None:
        self.value = int(snapshot)


class Superstitious(Counter):
    def apply(self, command: Add) -> int:
        if super().apply(command) == 13:
            raise ArithmeticError("bad luck")
        return self.value


class Cluster(dict[str, Node[Counter]]):
    """The running nodes by name. a, b and c are the initial members."""

    def __init__(self, directory: Path, names: str, scheme: str) -> None:
        self.directory = directory
        self.urls = {name: f"{scheme}://127.0.0.1:{port}" for name, port in zip("abcde", free_ports(5), strict=True)}
        self.peers = {name: self.urls[name] for name in names}

    async def start(self, name: str, machine: Any = Counter, **options: Any) -> Node[Counter]:
        peers = self.peers | {name: self.urls[name]}
        options = {"timing": TIMING, "limits": LIMITS, "join": name not in self.peers} | options
        self[name] = await Node.start(machine, name, peers, self.directory / name, **options)
        return self[name]

    async def leader(self) -> Node[Counter]:
        await until(lambda: any(node.leadership.is_leader for node in self.values()))
        return next(node for node in self.values() if node.leadership.is_leader)


@asynccontextmanager
async def cluster_in(directory: Path, names: str = "abc", scheme: str = "http") -> AsyncIterator[Cluster]:
    cluster = Cluster(directory, names, scheme)
    try:
        async with asyncio.timeout(120):
            yield cluster
    finally:
        await asyncio.gather(*(node.stop(transfer=False) for node in cluster.values()), return_exceptions=True)


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.01)


def with_cluster(names: str = "abc") -> Callable[[Any], Callable[[Path], None]]:
    """Run a coroutine as a test, with a cluster whose nodes have not started."""

    def as_test(test: Any) -> Callable[[Path], None]:
        async def main(directory: Path) -> None:
            async with cluster_in(directory, names) as cluster:
                await test(cluster)

        def run(tmp_path: Path) -> None:  # not a lambda, which pytest cannot mark
            asyncio.run(main(tmp_path))

        return run

    return as_test


@pytest.mark.slow
@with_cluster()
async def test_a_counter_survives_restarts_and_reaches_a_late_node_by_a_snapshot(cluster: Cluster) -> None:
    for name in "ab":
        await cluster.start(name)
    assert [await cluster["ab"[number % 2]].propose(Add(1)) for number in range(50)] == list(range(1, 51))
    await cluster.start("c")
    await cluster["b"].stop()
    await cluster.start("b")
    assert [(await node.read()).value for node in cluster.values()] == [50, 50, 50]
    results = await asyncio.gather(*(node.propose(Add(1)) for node in cluster.values() for _ in range(100)))
    assert sorted(results) == list(range(51, 351))


@with_cluster("a")
async def test_an_invalid_command_is_refused_and_blocks_no_other(cluster: Cluster) -> None:
    node = await cluster.start("a")
    nothing = Add(1)
    nothing.amount = 0
    for command in (1, "one", None, object(), Add("1"), Add(2**70), {"amount": 1}, nothing):
        with pytest.raises(RequestRefusedError) as raised:
            await node.propose(command)
        assert raised.value.reason is Reason.INVALID_COMMAND
    assert "nothing to add" in str(raised.value)
    assert await node.propose(Add(1)) == 1


@with_cluster("a")
async def test_an_exception_in_apply_stops_the_node_and_loses_nothing(cluster: Cluster) -> None:
    node = await cluster.start("a", Superstitious)
    for _ in range(12):
        await node.propose(Add(1))
    told = r"Superstitious has failed to apply Add\(amount=1\) in entry \d+: ArithmeticError: bad luck"
    with pytest.raises(OutcomeUnknownError, match=told):
        await node.propose(Add(1))
    with pytest.raises(StateMachineError, match=told):
        await node.wait_stopped()
    with pytest.raises(RequestRefusedError, match=told):
        await node.read()
    with pytest.raises(StateMachineError, match=told):
        await cluster.start("a", Superstitious)
    assert (await (await cluster.start("a")).read()).value == 13


@with_cluster("a")
async def test_an_older_machine_does_not_skip_a_command(cluster: Cluster) -> None:
    class OfText(Counter):
        def apply(self, command: str) -> int:
            return 0

    async with await cluster.start("a") as node:
        await node.propose(Add(1))
    with pytest.raises(StateMachineError, match="a command that this version of OfText does not know"):
        await cluster.start("a", OfText)


@with_cluster()
async def test_a_leader_that_stops_transfers_leadership_and_watchers_see_it(cluster: Cluster) -> None:
    for name in "abc":
        await cluster.start(name)
    await cluster["a"].propose(Add(1))
    while True:  # on a busy machine, another election may depose the leader before the watch begins
        old = await cluster.leader()
        watcher = next(node for node in cluster.values() if node is not old)
        await watcher.read()
        changes = watcher.watch_leadership()
        first = await anext(changes)
        if first.leader == old.configuration.me:
            break
    await old.stop()
    async for term, leader, _ in changes:
        if leader not in (None, old.configuration.me):
            assert term > first.term
            await watcher.stop(transfer=False)


@pytest.mark.slow
@with_cluster()
async def test_two_voters_are_replaced_in_one_request(cluster: Cluster) -> None:
    for name in "abc":
        await cluster.start(name)
    node = cluster["a"]
    await node.propose(Add(5))
    for name in "de":
        added = await node.add_member(cluster.urls[name], learner=True)
        with pytest.raises(RequestRefusedError, match="has not caught up"):
            await node.change_voters(add=[added.id], remove=["b"])
        await cluster.start(name)
    await until(lambda: {member.name for member in node.members()} == set("abcde"))
    with pytest.raises(RequestRefusedError, match="not a voter"):
        await node.change_voters(remove=["d"])
    while any(member.is_learner for member in node.members()):
        with suppress(RequestRefusedError):  # on a busy machine, a learner may seem to be behind
            await node.change_voters(add=["d", "e"], remove=["b", "c"])
    assert {member.name for member in node.members()} == set("ade")
    for name in "bc":
        with pytest.raises(RemovedError):
            await cluster[name].wait_stopped()
    await node.stop()
    assert await cluster["d"].propose(Add(1)) == 6


@with_cluster()
async def test_a_dead_server_is_replaced_by_joint_consensus(cluster: Cluster) -> None:
    for name in "ab":
        await cluster.start(name)
    node = cluster["a"]
    await node.add_member(cluster.urls["d"] + "/", learner=True)
    with pytest.raises(RequestRefusedError, match="another member has this URL"):
        await node.add_member(cluster.urls["d"], learner=True)
    await (await cluster.start("d")).wait_joined()
    while any(member.is_learner for member in node.members()):
        try:
            await node.change_voters(add=["d"], remove=["c"])
        except RequestRefusedError as error:  # on a busy machine, a learner may seem to be behind
            if error.reason is not Reason.LEARNER_BEHIND:
                raise
    assert {member.name for member in node.members()} == set("abd")


@with_cluster("a")
async def test_a_node_that_has_joined_votes(cluster: Cluster) -> None:
    await (await cluster.start("a")).add_member(cluster.urls["b"])
    new = await cluster.start("b")
    await new.wait_joined()
    assert not new.is_learner


@dataclass
class Receipt:
    total: int
    text: str


class Cashier(Counter):
    def apply(self, command: Add) -> Receipt:
        return Receipt(super().apply(command), "x" * command.amount)


@pytest.mark.slow
@with_cluster()
async def test_a_retry_gets_the_first_result_at_any_node_also_after_a_snapshot(cluster: Cluster) -> None:
    for name in "ab":
        await cluster.start(name, Cashier, limits=LIMITS._replace(retained_entries=1))
    small, large = [await cluster[name].new_request_id() for name in "ab"]
    attempts = [node.propose(Add(2), request_id=small) for node in cluster.values() for _ in range(2)]
    assert await asyncio.gather(*attempts) == [Receipt(2, "xx")] * 4
    await cluster["a"].propose(Add(2_000), request_id=large)
    for _ in range(30):
        await cluster["a"].propose(Add(1))
    late = await cluster.start("c", Cashier)
    await late.read()
    assert late.driver.state.log.first_index > 10
    assert await late.propose(Add(2), request_id=small) == Receipt(2, "xx")
    with pytest.raises(AlreadyAppliedError, match=large):
        await late.propose(Add(2_000), request_id=large)
    assert (await late.read()).value == 2_032


@with_cluster("a")
async def test_a_key_is_any_short_string(cluster: Cluster) -> None:
    node = await cluster.start("a", limits=LIMITS._replace(request_key_lifetime=60))
    assert [await node.propose(Add(1), request_id=id) for id in ("a", type("Id", (str,), {})("a"))] == [1, 1]
    for invalid in ("", 7, b"bytes", "x" * 129, "\ud800"):
        with pytest.raises(RequestRefusedError, match="expected a string of 1 to 128 bytes"):
            await node.propose(Add(1), request_id=invalid)


@with_cluster("a")
async def test_a_grown_cluster_starts_at_new_addresses(cluster: Cluster) -> None:
    first = await cluster.start("a")
    for name in "bc":
        await first.add_member(cluster.urls[name])
        await (await cluster.start(name)).wait_joined()
    await asyncio.gather(*(node.read() for node in cluster.values()))
    await asyncio.gather(*(node.stop(transfer=False) for node in cluster.values()))
    cluster.urls = {name: f"http://127.0.0.1:{port}" for name, port in zip("abc", free_ports(3), strict=True)}
    cluster.peers = cluster.urls
    for name in "bc":
        await cluster.start(name)
    assert await cluster["b"].propose(Add(1)) == 1
    assert cluster["b"].cluster_id == first.cluster_id
    await until(lambda: (cluster.urls["c"],) in [member.peer_urls for member in cluster["b"].members()])


class Collector(Counter):
    def __init__(self) -> None:
        super().__init__()
        self.commands: list[Any] = []

    def apply(self, command: Any) -> Any:
        self.commands.append(command)
        return self.commands


@with_cluster("a")
async def test_a_command_arrives_unchanged_or_is_refused(cluster: Cluster) -> None:
    node = await cluster.start("a", Collector)
    deep: list[Any] = []
    for _ in range(10_000):
        deep = [deep]
    nearly = msgspec.msgpack.decode(b"\x91" * 700 + b"\x90")  # readable here, but not from every stack
    for command in (deep, {"key": (1, 2)}, nearly):
        with pytest.raises(RequestRefusedError, match=r"nested too deeply|would get \{'key': \[1, 2\]"):
            await node.propose(command)
    assert len(await node.propose([math.nan])) == 1


@with_cluster("a")
async def test_a_result_is_no_part_of_the_state(cluster: Cluster) -> None:
    node = await cluster.start("a", Collector)
    assert await asyncio.gather(*map(node.propose, range(3))) == [[0], [0, 1], [0, 1, 2]]


@with_cluster("a")
async def test_an_older_machine_does_not_drop_a_field(cluster: Cluster) -> None:
    @dataclass
    class AddWithFee(Add):
        fee: int = 0

    class Newer(Counter):
        def apply(self, command: AddWithFee) -> int:
            return super().apply(command) - command.fee

    async with await cluster.start("a") as node:
        await node.propose(Add(1))
    async with await cluster.start("a", Newer) as node:
        assert await node.propose(AddWithFee(10, fee=3)) == 8
    with pytest.raises(StateMachineError, match="does not know: unknown field fee"):
        await cluster.start("a")


@with_cluster("a")
async def test_no_read_sees_a_half_changed_machine(cluster: Cluster) -> None:
    node = await cluster.start("a")
    confirm_read = node.driver.confirm_read

    async def confirm_then_fail() -> None:
        await confirm_read()
        node.driver.fail(StateMachineError("half changed"))

    node.driver.confirm_read = confirm_then_fail
    with pytest.raises(RequestRefusedError, match="half changed"):
        await node.read()


@with_cluster("a")
async def test_a_stopped_node_does_not_lead_and_keeps_nobody_waiting(cluster: Cluster) -> None:
    async with await cluster.start("a") as node:
        await node.propose(Add(1))
    await node.wait_for_change()
    assert not node.leadership.is_leader


def test_nodes_talk_with_tls(tmp_path: Path, certificates: Path) -> None:
    async def main() -> None:
        async with cluster_in(tmp_path, "ab", "https") as cluster:
            for name in "ab":
                await cluster.start(
                    name, tls=TlsFiles(*(certificates / file for file in ("server.crt", "server.key", "ca.crt")))
                )
            assert await cluster["a"].propose(Add(2)) == 2

    asyncio.run(main())


class Asynchronous(Counter):
    async def apply(self, command: Add) -> int:
        return 0


class OfObjects(Counter):
    def apply(self, command: Add | dict[str, int]) -> int:
        return 0


WRONG_STARTS = [
    ({"machine": Counter()}, "expected its class, not an instance"),
    ({"machine": dict}, "dict is not a state machine: expected a non-async method `apply`"),
    ({"machine": Asynchronous}, "non-async method"),
    ({"machine": OfObjects}, "of a type that msgspec can decode"),
    ({"name": "z"}, "invalid name 'z': expected one of the peers, a"),
    ({"peers": ["a"]}, "expected URLs by name"),
    ({"peers": {"a": "localhost:1"}}, "invalid URL of a 'localhost:1': expected http://host:port"),
    ({"peers": {"a": "https://localhost:1"}}, "expected http, because tls is None"),
    ({"peers": {"a": "http://localhost:1", "b": "http://localhost:1"}}, "occurs twice"),
    ({"peers": {"a": "https://localhost:1"}, "tls": TlsFiles(Path("no.pem"), Path("no.key"))}, "No such file"),
    ({"timing": Timing(heartbeat_interval=0)}, "invalid heartbeat_interval 0"),
    ({"timing": {"heartbeat_interval": 1}}, "expected Timing(...)"),
    ({"machine": Add}, "expected a class or function without arguments, or a `DiskMachine`"),
    ({"token": None}, "invalid token None"),
    ({"data_dir": None}, "invalid data_dir None"),
    ({"listen": 5}, "invalid listen 5"),
    ({"limits": Limits(batch_bytes=1 << 30)}, "invalid batch_bytes"),
]


@pytest.mark.parametrize(("wrong", "text"), WRONG_STARTS)
def test_a_wrong_start_is_explained_and_creates_nothing(tmp_path: Path, wrong: dict[str, Any], text: str) -> None:
    arguments = {"machine": Counter, "name": "a", "peers": {"a": "http://localhost:1"}, "data_dir": tmp_path / "a"}
    with pytest.raises(ConfigurationError) as raised:
        asyncio.run(Node.start(**arguments | wrong))
    assert text in str(raised.value)
    assert list(tmp_path.iterdir()) == []


@with_cluster("a")
async def test_a_directory_and_a_port_have_one_owner(cluster: Cluster) -> None:
    await cluster.start("a")
    with pytest.raises(DiskError, match="is in use"):
        await cluster.start("a")
    with pytest.raises(ConfigurationError, match="belongs to a, not b"):
        await Node.start(Counter, "b", {"b": cluster.urls["b"]}, cluster.directory / "a")
    with pytest.raises(ConfigurationError, match="cannot listen"):
        await Node.start(Counter, "b", {"b": cluster.urls["a"]}, cluster.directory / "b")
