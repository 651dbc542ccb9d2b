"""Every kind of file gives the same result, however people, editors and Windows have saved it."""

import bz2
import gzip
import io
import json
import lzma
import re
import shutil
import sys
from compression import zstd
from pathlib import Path

import pytest

from raftproof import judge_history, judge_trace
from raftproof.cli.main import main
from raftproof.common import line_reader
from raftproof.common.errors import FormatError
from raftproof.common.line_reader import open_lines, read_text
from raftproof.judging.adapter.baseline.file_format import read_baseline
from raftproof.judging.adapter.reproductions.saved_schedules import read_schedule
from tests.conftest import ROOT

DATA = ROOT / "tests/data"
RELEASE = DATA / "releases/0.3.0"

SAVED_AS = {
    "UTF-8 with a mark": lambda text: text.encode("utf-8-sig"),
    "PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "big-endian": lambda text: f"\ufeff{text}".encode("utf-16-be"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-le"),
    "UTF-32": lambda text: text.encode("utf-32"),
    "carriage returns": lambda text: text.replace("\n", "\r").encode(),
    "doubled carriage returns": lambda text: text.replace("\n", "\r\r\n").encode(),
    "blank lines": lambda text: ("\n \t\n" + text.replace("\n", "\n\n")).encode(),
    "no last line end": lambda text: text.rstrip("\n").encode(),
    "compressed UTF-16": lambda text: gzip.compress(text.encode("utf-16")),
}


def history(file: Path) -> object:
    judgement = judge_history(file)
    return judgement.verdict, [(call.operation, call.result) for call in judgement.history.calls]


def trace(file: Path) -> object:
    judgement = judge_trace(file)
    return judgement.verdict, judgement.checked


def baseline(file: Path) -> object:
    read = read_baseline(file)
    return read.accept, [(known.symptom, known.parsed_schedule()) for known in read.known]


def command(*words: str):
    def run(file: Path) -> object:
        report = file.with_name("report.json")
        assert main([*words, str(file), "--json", str(report)]) in (0, 1, 3)
        return json.loads(report.read_bytes())["claim"]

    return run


def replayed(file: Path) -> object:
    return main(["replay", str(file)])


FILES = [
    (DATA / "histories/stale-read.log", history),
    (DATA / "histories/append-lost.txt", history),
    (DATA / "histories/independent-keys.edn", history),
    (RELEASE / "history.jsonl", history),
    (RELEASE / "baseline.toml", baseline),
    (RELEASE / "adapter-schedule.json", read_schedule),
    pytest.param(RELEASE / "trace.jsonl", trace, marks=pytest.mark.slow),
    pytest.param(RELEASE / "counterexample.json", replayed, marks=pytest.mark.slow),
    pytest.param(
        DATA / "inventory/members-learner.json", command("prove", "quorum", "--servers"), marks=pytest.mark.slow
    ),
]


@pytest.mark.parametrize(("sample", "read"), FILES, ids=lambda value: getattr(value, "name", ""))
def test_the_way_of_saving_does_not_matter(sample: Path, read, tmp_path: Path) -> None:
    text = sample.read_text(encoding="utf-8")
    (file := tmp_path / sample.name).write_bytes(text.encode())
    clean = read(file)
    assert clean != 2
    for way, save in SAVED_AS.items():
        file.write_bytes(save(text))
        assert read(file) == clean, way


def test_lines_keep_their_numbers_and_text(tmp_path: Path) -> None:
    (file := tmp_path / "file").write_bytes("\ufeffa\r\n\r\n b\u2028c \r\ufeffd\n".encode())
    with open_lines(str(file)) as lines:
        assert (lines.peek(), list(lines.ahead())[-1]) == ("a", "d")
        assert [(lines.number, line) for line in lines] == [(1, "a"), (3, " b\u2028c "), (4, "d")]


def test_stdin_is_decoded_and_stays_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(gzip.compress("é\r\n".encode("utf-16")))))
    with open_lines("-") as lines:
        assert list(lines) == ["é"]
    assert not sys.stdin.closed


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("a\n# café\n".encode("cp1252"), "line 2: invalid UTF-8 in column 6"),
        ("a\n".encode("utf-16") + b"b", "begins as UTF-16-LE, but a later part is cut off or in another encoding"),
        (gzip.compress(b"abc\n" * 9)[:-9], "invalid gzip"),
        (b"a" * 200_001, "the file is longer than 200,000 characters"),
        (gzip.compress(b"\n" * 200_001), "the file is longer than 200,000 characters"),
    ],
    ids=range(5),
)
def test_a_refusal_names_the_cause(content: bytes, cause: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(line_reader, "MAX_CHARACTERS", 200_000)
    (file := tmp_path / "file").write_bytes(content)
    with pytest.raises(FormatError, match=cause):
        read_text(file)


def test_an_endless_line_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(line_reader, "MAX_CHARACTERS", 200_000)
    with open_lines("/dev/zero") as lines, pytest.raises(FormatError, match="line 1: the line is longer than 200,000"):
        lines.peek()


READERS = [judge_history, judge_trace, read_baseline, read_schedule]


@pytest.mark.parametrize("read", READERS)
@pytest.mark.parametrize("blank", ["\n", " \t\r\n", "\ufeff\n", "\u00a0" * 600 + "\n"], ids=range(4))
def test_a_flood_of_blank_lines_is_refused(read, blank: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(line_reader, "MAX_EXTRA_BLANK_CHARACTERS", 1000)
    (file := tmp_path / "file").write_bytes(gzip.compress(blank.encode() * 2000))
    with pytest.raises(FormatError, match="too many blank lines"):
        read(file)


def test_a_long_file_may_have_any_number_of_blank_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(line_reader, "MAX_EXTRA_BLANK_CHARACTERS", 1000)
    (file := tmp_path / "file").write_text("\n" * 1000 + "line\n\n\n" * 1000)
    with open_lines(str(file)) as lines:
        assert list(lines) == ["line"] * 1000
    file.write_text(("line" + "\n" * 500) * 1000)
    with pytest.raises(FormatError, match="line 1019: too many blank lines"):
        read_text(file)


@pytest.mark.parametrize("read", READERS)
@pytest.mark.parametrize(
    ("pack", "cause"),
    [
        (zstd.compress, "compressed with zstd"),
        (lzma.compress, "compressed with xz"),
        (lambda content: lzma.compress(content, lzma.FORMAT_ALONE, preset=1), "compressed with lzma"),
        (bz2.compress, "compressed with bzip2"),
        (lambda content: gzip.compress(gzip.compress(content)), "compressed twice"),
        ("zip", "a zip archive"),
        ("tar", "a tar archive"),
        ("gztar", "a tar archive"),
    ],
)
def test_a_packed_file_is_told_so(read, pack, cause: str, tmp_path: Path) -> None:
    if callable(pack):
        (file := tmp_path / "file").write_bytes(pack((RELEASE / "history.jsonl").read_bytes()))
    else:
        file = Path(shutil.make_archive(str(tmp_path / "file"), pack, RELEASE, "history.jsonl"))
    with pytest.raises(FormatError, match=f"the file is {cause}: .* unpack it first"):
        read(file)


@pytest.mark.parametrize("text", ["PK 1", "BZh9 wrote", "x" * 257 + "ustar", "]"], ids=range(4))
@pytest.mark.parametrize("encoding", ["utf-8", "utf-32-le"])
def test_text_that_resembles_a_packed_file_is_read(text: str, encoding: str, tmp_path: Path) -> None:
    (file := tmp_path / "file").write_text(text + "\n", encoding)
    assert read_text(file) == text


STEPS = [json.loads(line) for line in (RELEASE / "trace.jsonl").read_text(encoding="utf-8").splitlines()[:4]]
LINES = "".join(json.dumps(step) + "\n" for step in STEPS)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (json.dumps(STEPS, indent=2), "line 1: this is a JSON array"),
        (json.dumps(STEPS), "line 1: this is a JSON array"),
        ("\n".join(json.dumps(step, indent=2) for step in STEPS), "line 1: the object goes on beyond this line"),
        (f"Run of 3 March\n{LINES}", "line 1: 'Run of 3 March' is not a JSON object"),
        (re.sub("(?m)^(?=.)", "10:00Z ", LINES), "line 1: '10:00Z ' precedes the object"),
        (LINES.replace("\n", ",\n"), "line 1: ',' follows the object"),
        (LINES[:-9], "line 4: the line is cut off"),
        (LINES + LINES.encode("utf-16-le").decode(), "line 5: .* UTF-16 is appended to UTF-8"),
        ("\n; a history\n[\n{:process 0, :type :invoke}]", "looks like a history of clients"),
    ],
    ids=range(9),
)
def test_a_trace_in_another_layout_is_told_so(text: str, cause: str, tmp_path: Path) -> None:
    (file := tmp_path / "trace").write_text(text, encoding="utf-8")
    with pytest.raises(FormatError, match=cause):
        judge_trace(file)


def test_the_names_of_a_baseline_are_read_like_options(tmp_path: Path) -> None:
    def accepted(guard: str, role: str, received: str) -> object:
        (file := tmp_path / "baseline.toml").write_text(
            f'[[accept]]\nguard="{guard}"\nrole="{role}"\ninput="{received}"'
        )
        return read_baseline(file).accept

    standard = accepted("match-index-goes-back", "leader", "AppendEntriesResponse")
    assert accepted("MatchIndexGoesBack", "Leader", "append_entries_response") == standard
    with pytest.raises(FormatError, match="entry 1: unknown input 'AppendEntriesResponce': did you mean"):
        accepted("match-index-goes-back", "leader", "AppendEntriesResponce")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"[[accept]]\nguard = {'9' * 5000}", "a number has more than 4,300 digits"),
        (f"accept = {'[' * 5000}", "nested too deeply"),
        ("# format: raftproof/baseline/2\nnew = 1", "the format is 'raftproof/baseline/2'"),
    ],
    ids=range(3),
)
def test_an_invalid_baseline_is_refused(text: str, cause: str, tmp_path: Path) -> None:
    (file := tmp_path / "baseline.toml").write_text(text)
    with pytest.raises(FormatError, match=cause):
        read_baseline(file)
