"""`raftproof judge trace` reads the files that the servers of a real cluster write with `--trace`."""

import gzip
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from raftproof import FormatError, judge_trace
from raftproof.cli.main import main
from raftserver.launcher import ServerProcess, launch, local_url, server_options
from raftserver.torture.processes.ports import free_ports
from tests.server.system.cluster.processes import MAX_WAIT_S, GatewayError, Running

pytestmark = pytest.mark.slow

NAMES = ("s1", "s2", "s3")
"""The last name is also the one that the number of the first new member would suggest."""


def start(directory: Path, name: str, peer_ports: dict[str, int], *more: str) -> ServerProcess:
    (port,) = free_ports(1)
    options = server_options(name, directory / name, port, peer_ports)
    options |= {"trace": str(directory / f"{name}.trace"), "snapshot-count": "10"}
    arguments = (*(part for option, value in options.items() for part in (f"--{option}", value)), *more)
    return launch(name, local_url(port), directory / f"{name}.log", arguments)


def retry(action: Callable[[], object]) -> None:
    deadline = time.monotonic() + MAX_WAIT_S
    while time.monotonic() < deadline:
        with suppress(OSError, GatewayError):
            action()
            return
        time.sleep(0.1)
    action()


def write(cluster: Running, server: int, count: int = 15) -> None:
    for number in range(count):
        retry(lambda number=number: cluster.client(server).put(f"key {number}", "value"))


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """Record a killed leader that returns, a graceful restart, and a killed server that a new one replaces."""
    directory = tmp_path_factory.mktemp("traces")
    *ports, new_port = free_ports(4)
    peer_ports = dict(zip(NAMES, ports, strict=True))
    cluster = Running([start(directory, name, peer_ports) for name in NAMES])
    try:
        write(cluster, 0)
        shutil.copy(directory / "s1.trace", directory / "early copy")
        leader = cluster.leader()
        cluster.kill(leader)
        write(cluster, (leader + 1) % 3)
        cluster.restart(leader)
        write(cluster, leader)
        cluster.terminate(1)
        cluster.restart(1)
        write(cluster, 1)
        removed = cluster.client(2).status()["header"]["member_id"]
        cluster.kill(2)
        write(cluster, 0)
        retry(lambda: cluster.client(0).call("cluster/member/remove", {"ID": removed}))
        retry(lambda: cluster.client(0).call("cluster/member/add", {"peerURLs": [local_url(new_port)]}))
        del peer_ports["s3"]
        cluster.servers.append(
            start(directory, "new", peer_ports | {"new": new_port}, "--initial-cluster-state", "existing")
        )
        write(cluster, 3)
    finally:
        for number in range(len(cluster.servers)):
            cluster.kill(number)
    return [directory / f"{name}.trace" for name in (*NAMES, "new")]


def test_the_files_of_all_servers_are_accepted_in_any_order(
    files: list[Path], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["judge", "trace", *map(str, files)]) == 0
    assert "The trace involves 4 servers." in capsys.readouterr().out
    judgement = judge_trace(files[::-1])
    assert (judgement.verdict, judgement.caveats) == ("accept", ())
    assert judgement.details.actions["Restart"] == 2


def test_concatenated_and_compressed_files_are_accepted(files: list[Path], tmp_path: Path) -> None:
    (tmp_path / "all.gz").write_bytes(gzip.compress(b"".join(file.read_bytes() for file in files) + b'{"clock":9'))
    assert judge_trace(tmp_path / "all.gz").is_accepted


@pytest.mark.parametrize("server", range(4))
def test_one_file_alone_or_all_but_one_are_inconclusive(files: list[Path], server: int) -> None:
    for given in (files[server], [*files[:server], *files[server + 1 :]]):
        judgement = judge_trace(given)
        assert (judgement.verdict, judgement.deviations) == ("inconclusive", ())
        assert "nothing was recorded for server" in judgement.summary


def test_a_file_that_was_copied_early_is_inconclusive(files: list[Path]) -> None:
    judgement = judge_trace([files[0].with_name("early copy"), *files[1:]])
    assert (judgement.verdict, judgement.deviations) == ("inconclusive", ())
    assert "the recording of server s1 has ended" in str(judgement)


def test_a_violation_is_reported_with_the_line_in_the_file_of_its_server(files: list[Path], tmp_path: Path) -> None:
    *lines, last = files[1].read_text().splitlines(keepends=True)
    before, _, after = last.partition('"state":{"term":')
    (tmp_path / "changed").write_text("".join(lines) + f'{before}"state":{{"term":0,{after.partition(",")[2]}')
    violation = judge_trace([files[0], tmp_path / "changed", *files[2:]]).violation
    assert violation.requirement == "Terms Never Go Back"
    assert violation.where.endswith(f"(line {len(lines) + 1:,} of {tmp_path / 'changed'})")


def test_files_that_do_not_form_one_recording_are_refused(files: list[Path], tmp_path: Path) -> None:
    first, *rest = files[1].read_text().splitlines(keepends=True)
    for text, problem in (
        (files[0].read_text(), "the clock of server s1 goes back"),
        (first.replace('"s3"', '"other"'), "expected the files of one cluster"),
        (first[:50] + "\n" + rest[0], "cut off, but is not the last"),
        ('{"format": "raftproof/trace/1", "servers": ["a"]}', "invalid line for a file of `raftserver serve --trace`"),
    ):
        (tmp_path / "wrong").write_text(text)
        with pytest.raises(FormatError, match=problem):
            judge_trace([files[0], tmp_path / "wrong"])
    with pytest.raises(FormatError, match="only the files of `raftserver serve --trace` can be merged"):
        judge_trace([tmp_path / "wrong", files[0]])
    (tmp_path / "wrong").write_text(rest[0])
    with pytest.raises(FormatError, match="expected each file from its beginning"):
        judge_trace(tmp_path / "wrong")
