"""Restarts never go back, backups are never stale, and a survivor recovers a cluster that has lost its majority."""

import asyncio
import json
import os
import shutil
from pathlib import Path
from urllib.request import urlopen

import pytest
from msgspec.structs import replace

from raftserver.cli.main import main
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.services.cluster_and_maintenance import MaintenanceService
from raftserver.etcd.store.errors import RequestError
from raftserver.launcher import message_of
from raftserver.node.errors import DiskError, RemovedError
from raftserver.node.storage.commit_file import encode_index
from raftserver.node.storage.files import Files
from raftserver.node.storage.snapshots import Snapshots
from raftserver.torture.etcd.host import initial_member_options, options_for
from raftserver.torture.etcd.restore_checks import save_snapshot
from raftserver.torture.simulated.host import TIMING
from raftserver.torture.simulated.slow_failing_disk import VirtualDisk
from raftserver.torture.workload import RefusedError
from tests.server.etcd.server.machines import Machines, on_machines, until
from tests.server.node.storage.directories import opened
from tests.server.system.cluster.processes import encoded, running
from tests.support.sizes import sized


@pytest.mark.slow
@pytest.mark.parametrize("end", sized(["kill", "power failure"], plus=["clean stop and power failure"]))
def test_a_server_restarts_with_its_revision_without_a_leader(end: str) -> None:
    @on_machines
    async def scenario(cluster: Machines) -> None:
        await cluster.bootstrap(3)
        server = cluster[1]
        for number in range(10):
            await cluster.put(1, b"%d" % number)
            revision = cluster.node(1).replica.machine.store.revision
            cluster.isolate(1)
            if end == "kill":
                server.kill()
            elif end == "power failure":
                await asyncio.sleep(1.5 * TIMING.heartbeat_interval)
                server.lose_power()
            else:
                server.terminate()
                await until(lambda: not server.process)
                server.lose_power()
            server.start()
            await until(lambda: server.is_serving)
            assert cluster.node(1).replica.machine.store.revision == revision
            cluster.network.heal()

    scenario()


@pytest.mark.parametrize(("content", "text"), [(b"x" * 12, "is damaged: delete it"), (encode_index(9), "an old copy")])
def test_an_impossible_commit_index_is_refused(tmp_path: Path, content: bytes, text: str) -> None:
    opened(tmp_path).close()
    (tmp_path / "committed").write_bytes(content)
    with pytest.raises(DiskError, match=text):
        opened(tmp_path)


@pytest.mark.slow
def test_a_server_whose_commit_index_was_deleted_recovers_it_before_serving(tmp_path: Path) -> None:
    with running(tmp_path, servers=1) as cluster:
        cluster.client(0).put("name", "x")
        cluster.terminate(0)
        (tmp_path / "s0/committed").unlink()
        cluster.servers[0].log.unlink()
        cluster.restart(0)
        cluster.wait_for_log(0, "no commit index yet")
        cluster.wait_for_log(0, '"serving"')
        assert cluster.client(0).get("name", serializable=True) == "x"
        assert (tmp_path / "s0/committed").exists()


@on_machines
async def test_a_server_that_is_cut_off_gives_no_backup(cluster: Machines) -> None:
    await cluster.bootstrap(3)
    cluster.isolate(2)
    await cluster.put(0, b"missed")
    with pytest.raises(RefusedError, match="could lack acknowledged writes"):
        await cluster[2].call(save_snapshot)
    cluster.network.heal()
    assert b"missed" in await cluster[2].call(save_snapshot)


async def force(cluster: Machines, number: int) -> None:
    usual = cluster[number].options
    cluster[number].options = replace(usual, force_new_cluster=True)
    cluster[number].start()
    await cluster.put(number)
    cluster[number].options = usual


@on_machines
async def test_a_survivor_keeps_writes_whose_commit_it_has_not_learned(cluster: Machines) -> None:
    await cluster.bootstrap(2)
    cluster.network.distance_s = 0.05
    await cluster.put(0, b"last")
    cluster.kill(0, 1)
    assert b"last" not in cluster.stored_keys(1)
    await force(cluster, 1)
    await cluster.grow("s0", through=1)
    await cluster.put(2)
    assert b"last" in cluster.stored_keys(2)


@on_machines
async def test_a_survivor_that_was_behind_does_not_reuse_revisions(cluster: Machines) -> None:
    await cluster.bootstrap(3)
    await cluster.put(2, b"kept")
    cluster.isolate(2)
    await cluster.put(0, b"lost")
    seen = cluster.node(0).replica.machine.store.revision
    cluster.kill(0, 1, 2)
    await force(cluster, 2)
    assert {b"kept", b"lost"} & set(cluster.stored_keys(2)) == {b"kept"}
    with pytest.raises(RequestError, match="compacted"):
        cluster.node(2).replica.machine.store.changes(seen + 1, 1)


@on_machines
async def test_a_forced_cluster_keeps_out_old_members_that_it_never_knew(cluster: Machines) -> None:
    await cluster.bootstrap(3)
    cluster.isolate(2)
    new = await cluster.add("s3")
    cluster.kill(2)
    await cluster.join(new)
    cluster.kill(0, 1, 3)
    cluster.network.heal()
    await force(cluster, 2)
    assert (await cluster.add("another", through=2)).number == new.number
    for number in (0, 1, 3):
        cluster[number].start()
    await asyncio.sleep(3)
    assert all(isinstance(cluster[number].error, RemovedError) for number in (0, 1))
    assert cluster.node(3).state.leader_id != 2, "it has never met the survivor, so it cannot verify the refusal"
    await cluster.put(2)


@pytest.mark.parametrize("removal", ["forced cluster", "membership changes"])
def test_servers_that_know_of_their_removal_start_only_to_force_a_new_cluster(removal: str) -> None:
    @on_machines
    async def scenario(cluster: Machines) -> None:
        await cluster.bootstrap(3)
        if removal == "forced cluster":
            cluster.kill(0, 1, 2)
            await force(cluster, 2)
            cluster[0].start()
            cluster[1].start()
        else:
            await cluster.remove(1, through=2)
            await cluster.remove(0, through=2)  # the leader applies its own removal
        await until(lambda: all(isinstance(cluster[number].error, RemovedError) for number in (0, 1)))
        cluster.kill(2)
        for number in (0, 1):
            cluster[number].lose_power()
            cluster[number].start()
        await asyncio.sleep(3)
        assert all("must not start again" in str(cluster[number].error) for number in (0, 1))
        await force(cluster, 1)
        cluster.kill(1)
        cluster[1].options = replace(cluster[1].options, force_new_cluster=False)
        cluster[1].start()
        await cluster.put(1)

    scenario()


@pytest.mark.parametrize("initial_size", [1, 3])
def test_a_majority_with_empty_directories_does_not_start(initial_size: int) -> None:
    @on_machines
    async def scenario(cluster: Machines) -> None:
        await cluster.bootstrap(initial_size)
        for number in range(initial_size, 3):
            await cluster.grow(f"s{number}")
        cluster.kill(1, 2)
        for number in (1, 2):
            cluster[number].disk = VirtualDisk()
            cluster[number].options = replace(cluster[number].options, initial_cluster_state="new")
            cluster[number].start()
        await asyncio.sleep(3)
        for number in (1, 2):
            assert "has already been bootstrapped" in str(cluster[number].error)
            assert not cluster[number].disk.root.entries

    scenario()


@on_machines
async def test_a_wiped_initial_member_is_refused_by_a_server_that_has_never_met_it(cluster: Machines) -> None:
    options = initial_member_options(3)
    for number in (0, 1):
        cluster.start(number, options[number])
    await asyncio.sleep(3)
    cluster.kill(1)
    cluster.start(2, options[2])
    await cluster.put(2)
    cluster.kill(0)
    cluster.start(1, options[1])
    await asyncio.sleep(3)
    assert "has already been bootstrapped" in str(cluster[1].error)


@on_machines
async def test_a_joiner_without_the_data_cannot_be_forced(cluster: Machines) -> None:
    await cluster.bootstrap(1)
    await cluster.add("s1")
    cluster.start(1, options_for("s1", "http://s1:1", ["s0=http://s0:1"], initial_cluster_state="existing"))
    while not cluster[1].latest:
        await asyncio.sleep(0.0001)
    cluster.kill(1)
    cluster[1].options = replace(cluster[1].options, force_new_cluster=True)
    cluster[1].start()
    await asyncio.sleep(3)
    assert "has never caught up" in str(cluster[1].error)
    await cluster.put(0)


@on_machines
async def test_a_forced_cluster_forgets_the_servers_that_it_has_met(cluster: Machines) -> None:
    await cluster.bootstrap(1)
    await cluster[0].call(lambda _: cluster.node(0).disk.accept_peer(1, [7]))  # a member whose addition it has missed
    cluster.kill(0)
    await force(cluster, 0)
    await cluster.grow("s1")


def test_removing_a_snapshot_harms_no_hard_link_and_no_reader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftserver.node.storage.files.FREED_BYTES", 10)
    snapshots = Snapshots(Files(), tmp_path)
    linked, read, _, latest = (snapshots.save(index, iter([bytes(100)])) for index in range(4))
    (tmp_path / "copy").hardlink_to(snapshots.path(linked))
    reader = snapshots.read(read)
    snapshots.remove_before(latest)
    assert (tmp_path / "copy").read_bytes() == b"".join(reader) == bytes(100)


# Real processes


@pytest.mark.slow
def test_the_survivor_of_three_has_all_keys(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        written = {f"k{number}": "x" for number in range(50)}
        for number, key in enumerate(written, 1):
            cluster.client(number % 3).put(key, "x")
        assert cluster.client(0).all_keys() == written
        cluster.kill(1)
        cluster.kill(2)
        assert cluster.terminate(0) == 0
        cluster.servers[0].log.unlink()
        cluster.restart(0)
        cluster.wait_for_log(0, "serving")
        assert cluster.client(0).get("k49", serializable=True) == "x"
        cluster.kill(0)
        survivor = cluster.servers[0]
        cluster.servers[0] = survivor._replace(options=(*survivor.options, "--force-new-cluster"))
        cluster.restart(0)
        assert cluster.client(cluster.leader()).all_keys() == written
        shutil.rmtree(tmp_path / "s1")
        cluster.restart(1)
        assert cluster.exit_code(1) == 2


@pytest.mark.slow
def test_a_cluster_whose_logs_are_all_torn_is_salvaged(tmp_path: Path) -> None:
    """A power failure under disks that ignore flushes (etcd-io/etcd#6191)."""
    directories = [tmp_path / name for name in ("s0", "s1", "s2")]
    with running(tmp_path) as cluster:
        written = {f"k{number}": "x" for number in range(20)}
        for key in written:
            cluster.client(0).put(key, "x")
        cluster.client(0).put("torn", "x" * 200)
        assert all(cluster.client(number).get("torn") for number in range(3))
        for number, directory in enumerate(directories):
            cluster.kill(number)
            segment = directory / "wal/0001.wal"
            os.truncate(segment, segment.stat().st_size - 100)
        cluster.restart(0)
        assert cluster.exit_code(0) == 2
        assert "raftserver data inspect" in cluster.logs(0)[-1]["msg"]

        assert main(["data", "inspect", *map(str, directories), "--json", str(tmp_path / "report.json")]) == 1
        report = json.loads((tmp_path / "report.json").read_text())
        best = directories.index(Path(report["best"]))
        damaged = directories[best].rename(tmp_path / "damaged")
        assert main(["data", "salvage", str(damaged), str(directories[best])]) == 0

        cluster.restart(best)
        assert cluster.exit_code(best) == 2
        assert "is a salvaged copy" in cluster.logs(best)[-1]["msg"]
        server = cluster.servers[best]
        cluster.servers[best] = server._replace(options=(*server.options, "--force-new-cluster"))
        cluster.restart(best)
        saved = cluster.client(cluster.leader()).all_keys()
        assert written.items() <= saved.items()
        assert report["directories"][best]["store"] == {"revision": len(saved) + 1, "keys": len(saved)}


def test_forcing_an_empty_directory_is_refused(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    assert main(["serve", "--data-dir", str(tmp_path / "typo"), "--force-new-cluster"]) == 2
    assert "expected the data directory of a surviving server" in capfd.readouterr().err


@pytest.mark.slow
def test_a_mount_point_is_used_and_restored_with_the_data_dir_alone(tmp_path: Path) -> None:
    data = tmp_path / "s0"
    (data / "lost+found").mkdir(parents=True)
    with running(tmp_path, servers=1) as cluster:
        cluster.client(0).put("name", "x")
        (tmp_path / "backup.db").write_bytes(cluster.client(0).snapshot())
        cluster.kill(0)
        shutil.rmtree(data)
        (data / "lost+found").mkdir(parents=True)
        assert main(["snapshot", "restore", str(tmp_path / "backup.db"), "--data-dir", str(data)]) == 0
        cluster.restart(0)
        cluster.wait_until_ready()
        assert cluster.client(0).get("name") == "x"
        [member] = cluster.client(0).call("cluster/member/list", {})["members"]
        assert (member["name"], member["peerURLs"]) == ("s0", ["http://{}:{}".format(*cluster.peer_address(0))])


@pytest.mark.slow
def test_a_watch_that_resumes_after_a_default_restore_is_cancelled(tmp_path: Path) -> None:
    with running(tmp_path, servers=1) as cluster:
        assert int(cluster.client(0).status()["dbSize"]) > 0, "etcdctl 3.6 divides by the size of an empty store"
        (tmp_path / "backup.db").write_bytes(cluster.client(0).snapshot())
        for _ in range(2):
            seen = cluster.client(0).put("name", "lost")
            cluster.kill(0)
            shutil.rmtree(tmp_path / "s0")
            assert main(["snapshot", "restore", str(tmp_path / "backup.db"), "--data-dir", str(tmp_path / "s0")]) == 0
            cluster.restart(0)
            cluster.wait_until_ready()
            messages = list(map(message_of, cluster.servers[0].log_lines()))
            assert messages.index("the recovered cluster has its new revision") < messages.index("serving")
            assert min(cluster.client(0).put("name", value) for value in "ab") > seen
            request = json.dumps({"create_request": {"key": encoded("name"), "start_revision": seen + 1}}).encode()
            with urlopen(f"{cluster.client(0).url}/v3/watch", request, timeout=30) as stream:
                _created, answer = (json.loads(stream.readline())["result"] for _ in range(2))
            assert answer.get("canceled")


@on_machines
async def test_a_store_with_a_flipped_bit_is_outvoted_and_a_restart_rebuilds_it(cluster: Machines) -> None:
    await cluster.bootstrap(3)
    await cluster.put(0, b"key")
    current = cluster.node(0).replica.machine.store._contents.current
    current[b"key"] = replace(current[b"key"], value=b"damaged")
    await until(cluster[0].latest.backend.diverged.is_set)
    with pytest.raises(RefusedError, match="differs from the majority"):
        await cluster[0].call(lambda api: api.confirm_read())
    await cluster.put(1)
    cluster.kill(0)
    cluster[0].start()
    await cluster.put(0)


async def alarms_at(cluster: Machines, number: int) -> list[int]:
    """Return the numbers of the servers for which `etcdctl alarm list` shows CORRUPT at a server."""
    response = await cluster[number].call(lambda api: MaintenanceService(api).alarm(rpc.AlarmRequest()))
    corrupt = {alarm.memberID for alarm in response.alarms if alarm.alarm == rpc.AlarmType.CORRUPT}
    return [other for other in cluster if cluster.id(other) in corrupt]


@on_machines
async def test_every_server_lists_the_alarms_of_a_dispute_and_of_its_decision(cluster: Machines) -> None:
    await cluster.bootstrap(3)
    await cluster.put(0, b"key")
    await cluster.put(2)
    cluster.isolate(2)
    current = cluster.node(1).replica.machine.store._contents.current
    current[b"key"] = replace(current[b"key"], value=b"damaged")
    await until(lambda: cluster[0].latest.backend.is_disputed and cluster[1].latest.backend.is_disputed)
    assert [await alarms_at(cluster, number) for number in (0, 1)] == [[0, 1], [0, 1]]
    await cluster.put(1)
    cluster.network.heal()
    await until(cluster[1].latest.backend.diverged.is_set)
    await asyncio.sleep(1)
    assert [await alarms_at(cluster, number) for number in (0, 1, 2)] == [[1], [1], [1]]
