"""A command that receives a valid file of another kind names the command that opens the file."""

import gzip
import json
import shlex
from pathlib import Path

import pytest

from raftproof.cli.main import main
from raftproof.common.errors import FormatError
from raftproof.common.saved_files import FileKind, identify_file
from raftproof.judging.threads.reproductions import read_saved_run
from tests.conftest import ROOT

Files = dict[FileKind, Path]

OPENS = {
    "replay": {FileKind.COUNTEREXAMPLE},
    "explorer --html page.html": {
        FileKind.COUNTEREXAMPLE,
        FileKind.ADAPTER_SCHEDULE,
        FileKind.TRACE,
        FileKind.ETCD_TRACE,
    },
    "judge adapter unused --replay": {FileKind.ADAPTER_SCHEDULE},
    "judge threads unused --replay": {FileKind.THREADS_SCHEDULE},
    "judge lab unused --replay": {FileKind.THREADS_SCHEDULE},
    "judge trace": {FileKind.TRACE, FileKind.ETCD_TRACE},
    "judge trace --format etcd": {FileKind.TRACE, FileKind.ETCD_TRACE},
    "judge history": {FileKind.HISTORY},
    "prove raft --workers 1 --certificate": {FileKind.CERTIFICATE},
}


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    folder = tmp_path_factory.mktemp("saved")
    check = "check --mutant half-rounded-down --terms 1 --writes 0 --crashes 0 --mode reference --workers 1"
    main([*check.split(), "--property=election-safety", f"--save={folder}", f"--json={folder / 'report'}"])
    (folder / "trace").write_bytes(gzip.compress(b'{"format": "raftproof/trace/1", "servers": ["a"]}\n{}\n'))
    (folder / "etcd").write_text('{"tag":"trace","event":{"name":"InitState","nid":"1"}}\n' * 2)
    (folder / "corpus").write_text('{"format": "raftproof/corpus/1"}')
    return {
        FileKind.CORPUS: folder / "corpus",
        FileKind.COUNTEREXAMPLE: next(folder.glob("*safety.json")),
        FileKind.ITF: next(folder.glob("*.itf.json")),
        FileKind.REPORT: folder / "report",
        FileKind.ADAPTER_SCHEDULE: ROOT / "tests/data/schedules/stall-with-loop.json",
        FileKind.THREADS_SCHEDULE: ROOT / "tests/data/go/figure-8.json",
        FileKind.TRACE: folder / "trace",
        FileKind.ETCD_TRACE: folder / "etcd",
        FileKind.HISTORY: ROOT / "tests/data/histories/etcd-revisions.jsonl",
        FileKind.CERTIFICATE: ROOT / "checker/raftproof/proving/safety/certificate.json",
    }


@pytest.mark.parametrize("command", OPENS)
def test_the_error_names_the_right_command(
    command: str, files: Files, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    for kind in set(FileKind) - OPENS[command]:
        assert main([*command.split(), str(files[kind])]) == 2
        (error,) = capsys.readouterr().err.splitlines()
        assert error.endswith(kind.advice.format(file=shlex.quote(str(files[kind]))))


@pytest.mark.parametrize("indent", [None, 4])
@pytest.mark.parametrize("kind", [FileKind.COUNTEREXAMPLE, FileKind.ADAPTER_SCHEDULE, FileKind.THREADS_SCHEDULE])
def test_a_reformatted_file_keeps_its_kind(kind: FileKind, indent: int | None, files: Files, tmp_path: Path) -> None:
    (tmp_path / "file").write_text(json.dumps(json.loads(files[kind].read_text()), indent=indent, sort_keys=True))
    assert identify_file(tmp_path / "file") is kind


def test_a_newer_format_is_not_called_damaged(tmp_path: Path) -> None:
    (tmp_path / "file").write_text('{"format": "raftproof/threads/2", "new": 1}')
    with pytest.raises(FormatError, match="the format is 'raftproof/threads/2', expected 'raftproof/threads/1'"):
        read_saved_run(tmp_path / "file")
