"""`raftserver data`: the report, the choice of a directory, and invalid requests."""

import asyncio
import os
from contextlib import closing
from pathlib import Path

import pytest

from raftimpl.core.types import Entry, Persist
from raftserver.cli.main import main
from raftserver.report.data import DirectoryReport, best_of
from tests.server.node.storage.directories import opened
from tests.server.node.test_api import Add, Cluster, with_cluster


def files_in(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_the_library_has_no_store_and_intact_directories_need_nothing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    @with_cluster("a")
    async def count(cluster: Cluster) -> None:
        await (await cluster.start("a")).propose(Add(1))

    count(tmp_path)
    assert main(["data", "inspect", str(tmp_path / "a")]) == 0
    heading, *rows = capsys.readouterr().out.splitlines()
    assert heading == f"{tmp_path / 'a'}: intact"
    assert [row.split()[0] for row in rows] == ["server", "term", "readable"]
    assert main(["data", "inspect", *[str(tmp_path / "a")] * 9]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert (len(lines), lines[-2]) == (13, "INTACT: all 9 directories.")


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("inspect missing", "cannot list missing: No such file"),
        ("inspect other/file", "cannot list other/file: Not a directory"),
        ("inspect other", "other is not a data directory"),
        ("inspect used", "used is in use by process"),
        ("salvage used new", "used is in use by process"),
        ("salvage empty new", "nothing in empty can be saved"),
        ("salvage a a", "expected a new directory outside a"),
        ("salvage a a/wal/new", "expected a new directory outside a"),
        ("salvage a empty", "already contains the data of a server"),
        ("salvage a other", "is not a data directory"),
        ("salvage a new --name b", "a belongs to alone"),
    ],
)
def test_invalid_requests_change_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], command: str, error: str
) -> None:
    monkeypatch.chdir(tmp_path)
    with closing(opened(Path("a"))) as directory:
        directory.append(Persist(1, None, 1, (Entry(1),)))
        asyncio.run(directory.sync())
    opened(Path("empty")).close()
    Path("other").mkdir()
    Path("other/file").touch()
    with closing(opened(Path("used"))):
        before = files_in(tmp_path)
        assert main(["data", *command.split()]) == 2
        assert files_in(tmp_path) == before
    [line] = capsys.readouterr().err.splitlines()
    assert error in line


def test_a_huge_file_is_not_read(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    opened(tmp_path).close()
    os.truncate(tmp_path / "wal/0001.wal", 1 << 40)
    assert main(["data", "inspect", str(tmp_path)]) == 1
    assert "0001.wal is damaged: expected at most" in capsys.readouterr().out


def report(path: str, last_term: int | None, last_index: int, **fields: object) -> DirectoryReport:
    known = {"path": path, "last_term": last_term, "last_index": last_index, "snapshot_index": 0, "damage": []}
    return DirectoryReport(**dict.fromkeys(DirectoryReport.__struct_fields__) | known | fields)


def test_the_best_directory() -> None:
    long = report("long", 1, 90)
    later = report("later", 2, 50)
    assert best_of([long, later]) == later
    snapshot = report("snapshot", None, 60, snapshot_index=60)
    assert best_of([later, snapshot]) == snapshot
    assert best_of([report("a", 1, 1, cluster_id="a"), report("b", 1, 1, cluster_id="b")]) is None
