"""Upgrades of servers, data directories and backups. The old code comes from the repository's history."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import get_args
from urllib.request import urlopen

import pytest
from msgspec.structs import replace

from raftimpl.codec import ENCODER
from raftimpl.core.types import Change, Configuration, Entry, Message, Snapshot
from raftimpl.node.storage.data_dir import Members, Owner
from raftimpl.node.transport.protocol import VERSION, Handshake
from raftimpl.store.requests import Compaction, StoredKeyValue
from raftimpl.store.snapshots import RevisionChanges
from raftproof.cli.main import main
from tests.conftest import ROOT
from tests.system.cluster.processes import Running, running
from tests.system.library.programs import PATIENT, answer, starting

BASELINE = "a397803f"
"""The oldest commit whose data directories, backups and peer protocol are supported."""

FIELDS = {
    1: {
        "RequestVote": "term last_log_index last_log_term is_transfer",
        "RequestPreVote": "term last_log_index last_log_term",
        "RequestVoteResponse": "term vote_granted",
        "PreVoteResponse": "term vote_granted",
        "AppendEntries": "term prev_log_index prev_log_term entries leader_commit read_round",
        "AppendEntriesResponse": "term success index conflict_index conflict_term read_round",
        "InstallSnapshot": "term snapshot read_round",
        "ForwardedRequest": "term command change",
        "ReadIndexRequest": "term request_id",
        "ReadIndexResponse": "term request_id read_index",
        "TimeoutNow": "term",
        "Entry": "term command configuration",
        "Snapshot": "last_included_index last_included_term content configuration",
        "Configuration": "voters learners removed outgoing",
        "Change": "server to",
    }
}


def test_other_messages_need_another_version() -> None:
    kinds = (*get_args(Message), Entry, Snapshot, Configuration, Change)
    assert {kind.__name__: " ".join(kind.__struct_encode_fields__) for kind in kinds} == FIELDS[VERSION]


def test_renamed_classes_and_fields_keep_their_serialized_names() -> None:
    tags = [kind.__struct_config__.tag for kind in (Compaction, StoredKeyValue, RevisionChanges)]
    assert tags == ["Compact", "KeyValue", "Changes"]
    assert "founders" in Members.__struct_encode_fields__
    assert "founders" in Owner.__struct_encode_fields__
    assert "founder" in Handshake.__struct_encode_fields__


def test_a_configuration_has_the_field_of_joint_consensus_only_while_it_is_joint() -> None:
    """Older servers would refuse the field. The etcd server never asks for joint consensus."""
    configuration = Configuration(frozenset({0, 1}))
    assert b"outgoing" not in ENCODER.encode(configuration)
    assert b"outgoing" in ENCODER.encode(replace(configuration, outgoing=frozenset({2})))


def metrics_of(cluster: Running, server: int) -> str:
    with urlopen(f"{cluster.servers[server].client_url}/metrics") as response:
        return response.read().decode()


def extract_commit(commit: str, directory: Path) -> str:
    """Write the code of a commit to a directory, and return the PYTHONPATH that selects it."""
    packages = ("spec", "impl", "checker")
    archive = directory / "code.tar"
    command = ["git", "-C", ROOT, "archive", "--output", archive, commit, *packages]
    if not shutil.which("git") or subprocess.run(command, capture_output=True, check=False).returncode:
        pytest.skip(f"this copy of the repository does not have the commit {commit}")
    subprocess.run(["tar", "-xf", archive], cwd=directory, check=True)
    return os.pathsep.join(str(directory / package) for package in packages)


@contextmanager
def running_commit(commit: str, directory: Path) -> Iterator[Running]:
    """Run three servers of a commit. A server that is restarted has the current code."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", extract_commit(commit, directory))
        with running(directory, options=["--snapshot-count", "20"]) as cluster:
            patch.undo()
            cluster.wait_for_log(0, '"serving"')
            assert "raftproof_server_is_diverged" not in metrics_of(cluster, 0), "only the current code has it"
            yield cluster


@pytest.mark.thorough
@pytest.mark.parametrize("leader_first", [True, False])
def test_a_rolling_upgrade_keeps_serving(tmp_path: Path, leader_first: bool) -> None:
    written: dict[str, str] = {}

    def write(*servers: int) -> None:
        for server in servers * 15:
            cluster.client(server).put(key := f"k{len(written)}", "x")
            written[key] = "x"
        assert all(cluster.client(server).all_keys() == written for server in servers)

    with running_commit(BASELINE, tmp_path) as cluster:
        write(0, 1, 2)
        cluster_id = cluster.client(0).status()["header"]["cluster_id"]
        cluster.client(0).call("cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"]})
        (tmp_path / "backup.db").write_bytes(cluster.client(0).snapshot())
        leader = cluster.leader()
        for server in sorted(range(3), key=leader.__eq__, reverse=leader_first):
            assert cluster.terminate(server) == 0
            known = len(written)
            write(*{0, 1, 2} - {server})
            cluster.servers[server].log.unlink()
            cluster.restart(server)
            cluster.wait_for_log(server, '"serving"')
            assert cluster.client(server).get(f"k{known - 1}", serializable=True) == "x"
            write(0, 1, 2)
        assert {cluster.client(server).status()["header"]["cluster_id"] for server in range(3)} == {cluster_id}
        for server in range(3):
            assert "raftproof_server_differing_members 0" in metrics_of(cluster, server)
        members = cluster.client(0).call("cluster/member/list", {})["members"]
        assert sorted(member.get("isLearner", False) for member in members) == [False, False, False, True]
    restored = tmp_path / "restored"
    assert main(["snapshot", "restore", str(tmp_path / "backup.db"), "--data-dir", str(restored / "s0")]) == 0
    with running(restored, servers=1) as cluster:
        assert len(cluster.client(0).all_keys()) == 45


@pytest.mark.thorough
def test_a_rolling_upgrade_of_the_sqlite_example_keeps_serving(tmp_path: Path) -> None:
    old_path = extract_commit(BASELINE, tmp_path)
    example = "examples/replicated_sqlite.py"
    old = subprocess.check_output(["git", "-C", ROOT, "show", f"{BASELINE}:{example}"], text=True)
    prelude = f"{PATIENT}; n.Limits.__new__.__defaults__ = n.Limits(snapshot_entries=10, catch_up_entries=2)"
    with starting(old, tmp_path, prelude) as start:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PYTHONPATH", old_path)
            nodes = {name: start(name) for name in "abc"}
        answer(nodes["a"], "create table t (n)")
        rows = 0

        def write() -> None:
            nonlocal rows
            for node in [*nodes.values()] * 10:
                assert answer(node, "insert into t values (1)") == "[]"
                rows += 1
                assert answer(node, "select count(*) from t") == f"[({rows},)]"

        write()
        program = tmp_path / "program.py"
        [peers] = re.findall("PEERS = .*", program.read_text())
        program.write_text(f"{prelude}\n{re.sub('PEERS = .*', peers, (ROOT / example).read_text())}")
        for name in "abc":
            nodes.pop(name).communicate()
            write()
            nodes[name] = start(name)
            assert answer(nodes[name], "select count(*) from t") == f"[({rows},)]"
            write()
