"""Commands and programs in the documents run, and print what is shown. `pytest --rewrite` updates the outputs.

The output of a block is the next block of text below the same heading. A line "..." in it stands for any lines. A
comment before a block may say that it is slow (executed only by `make soak`) or why it is not run.
A block marked "continues" runs after the last one.
A block marked "file: NAME" is added to that file.
"""

import contextlib
import difflib
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftproof.checking.raft import Bounds
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.counterexample_file import load, narrated, replay
from raftproof.judging.adapter.reproductions.saved_schedules import read_schedule
from raftproof.judging.report.narrators.schedules import narrate_schedule
from raftproof.narration.records import Narration
from raftproof.narration.svg import svg
from raftserver.torture.processes.ports import free_ports
from tests.conftest import ROOT
from tests.structure.outputs import is_shown
from tests.support.screens import COLUMNS
from tests.support.sizes import IS_SOAK
from tests.support.systems import EXAMPLES_PYTHON
from tests.support.toolchains import missing

READMES = [ROOT / folder / "README.md" for folder in (".", "spec", "impl", "checker", "server")]
DOCUMENTS = [*READMES, ROOT / "CONTRIBUTING.md", *sorted((ROOT / "docs").rglob("*.md"))]
PICTURES = ROOT / "docs" / "images"
BLOCK = re.compile(
    r"(?:^<!-- (?P<note>[^\n]*) -->\n)?^```(?P<kind>sh|python)\n(?P<code>.*?)^```\n"
    r"(?:(?:(?!^```|^#).)*?^```text\n(?P<shown>.*?)^```\n)?",
    re.DOTALL | re.MULTILINE,
)
FAILED = re.compile(r"VIOLATED|REFUTED|REJECT|DEVIATES|UNAVAILABLE|INCONCLUSIVE|NOT CONFIRMED|FAILED|violated")
INSTEAD = {
    "make run": "raftproof demo",
    "make test": "true",  # this is one of its tests
    "source .venv/bin/activate": "true",
}
MAIN_DOCUMENTS = ("README", "adapter", "check", "protocols")
"""These run in the small size. `make release` adds the tutorials."""
CONTINUED = "<continued>"
CLUSTER_STOP_SECONDS = 60


def examples(path: Path) -> list[re.Match[str]]:
    """Return the blocks of a document that can be executed."""
    found = BLOCK.finditer(path.read_text(encoding="utf-8"))
    return [block for block in found if not (block["note"] or "").startswith(("not run:", "tested in"))]


def add_to_file(block: re.Match[str], directory: Path) -> bool:
    """Append a block to the file that its note names, and return whether it names one."""
    named = re.fullmatch("file: (.+)", block["note"] or "")
    if named:
        with (directory / named[1]).open("a", encoding="utf-8") as file:
            file.write(block["code"])
    return named is not None


def prepare_folder(document: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    is_tutorial = document.parent.name == "tutorials" or document.stem == "run"
    if not is_tutorial:  # a tutorial must work without a clone
        for directory in ("tests", "examples"):
            (folder / directory).symlink_to(ROOT / directory)
    if is_tutorial or document.stem == "README":  # a newcomer must not wait for a compiler
        (folder / "no_compiler").mkdir()
        (folder / "no_compiler/numba.py").write_text("raise SystemExit('this example imports numba')")
        monkeypatch.setenv("PYTHONPATH", str(folder / "no_compiler"), prepend=os.pathsep)
        monkeypatch.setenv("RAFTPROOF_CACHE", str(folder / "empty_cache"))


@pytest.mark.slow
@pytest.mark.parametrize(
    "path",
    [path for path in DOCUMENTS if examples(path) and (IS_SOAK or path.stem in MAIN_DOCUMENTS)],
    ids=lambda path: path.relative_to(ROOT).as_posix(),
)
def test_examples_print_the_shown_output(
    path: Path, tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    prepare_folder(path, tmp_path, monkeypatch)
    renewed = text = path.read_text(encoding="utf-8")
    with contextlib.ExitStack() as cluster:
        ports: dict[str, str] = {}
        exports = program = ""
        for block in examples(path):
            if add_to_file(block, tmp_path) or (block["note"] == "slow" and not IS_SOAK):
                continue
            if block["note"] == "cluster":
                if shutil.which("etcdctl") is None:
                    missing("etcdctl is not installed")
                ports = cluster.enter_context(running_cluster(tmp_path))
                continue
            code = replace_all(block["code"], ports)
            if block["kind"] == "sh":
                code = exports + code
                exports = "".join(re.findall("^export .*\n", code, re.MULTILINE))
            else:
                code = program = f"{program}print(end={CONTINUED!r})\n{code}" if block["note"] == "continues" else code
            out = execute(block["kind"], code, tmp_path)
            out = out.rpartition(CONTINUED)[2]
            shown = block["shown"]
            if shown is None or is_shown(shown, out):
                continue
            assert request.config.getoption("--rewrite"), f"{block['code']}\nprints\n\n{out}"
            before = text[block.start() : block.start("shown")]
            renewed = renewed.replace(before + shown, before + renew(shown, out))
    if renewed != text:
        path.write_text(renewed, encoding="utf-8")
    compare_drawn(path.stem, tmp_path, request.config.getoption("--rewrite"))


def compare_drawn(document: str, directory: Path, rewrite: bool) -> None:
    """Check that the pictures of a document are those that its commands draw."""
    for picture in directory.glob("*.svg"):
        if rewrite:
            shutil.copy(picture, PICTURES)
        assert picture.read_bytes() == (PICTURES / picture.name).read_bytes()
    if document == "check" and IS_SOAK:  # the block that saves the counterexample is slow
        compare_picture(directory / "found", rewrite)
    if document == "adapter":
        [saved] = (directory / "stall").glob("finding-1-*.json")  # the neglect behind it is saved too
        compare_themes("stall", narrate_schedule(read_schedule(saved)), rewrite)


def compare_picture(directory: Path, rewrite: bool) -> None:
    """Check that the pictures of the README show the counterexample of the tutorial."""
    saved = directory / "vote-for-whoever-asks-first-leader-completeness.json"
    read = load(saved)
    narration = narrated(replay(read).found, Bounds.from_dict(read.bounds), design_of(read.mutant))
    assert saved.with_suffix(".svg").read_text(encoding="utf-8") == svg(narration)
    compare_themes("counterexample", narration, rewrite)


def compare_themes(name: str, narration: Narration, rewrite: bool) -> None:
    for theme in ("light", "dark"):
        path = PICTURES / f"{name}-{theme}.svg"
        if rewrite:
            path.write_text(svg(narration, theme), encoding="utf-8")
        assert path.read_text(encoding="utf-8") == svg(narration, theme)


def execute(kind: str, code: str, directory: Path) -> str:
    """Return what a program or some commands print."""
    for line, instead in INSTEAD.items():
        code = re.sub(rf"^{re.escape(line)}\b.*$", instead, code, flags=re.MULTILINE)
    command = [EXAMPLES_PYTHON, "-c", code] if kind == "python" else ["bash", "-c", code]
    path = f"{Path(EXAMPLES_PYTHON).parent}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "COLUMNS": str(COLUMNS)}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    assert done.returncode == 0 or (done.returncode in (1, 3, 5) and FAILED.search(done.stdout)), (
        f"{code}\n{done.stderr}"
    )
    return done.stdout


def renew(shown: str, out: str) -> str:
    """Return what a document should show: the same lines as before, as they are now."""
    lines = out.splitlines()
    if "..." not in shown.splitlines():
        return out.rstrip("\n") + "\n"
    kept: list[str] = []
    following = 0
    for line in shown.splitlines():
        if following == len(lines):
            break
        if line != "...":
            position = lines.index(difflib.get_close_matches(line, lines[following:], 1, 0)[0], following)
            if position > following and kept[-1:] != ["..."]:
                kept.append("...")
            following = position + 1
        kept.append(line if line == "..." or ("..." in line and is_shown(line, lines[position])) else lines[position])
    if following < len(lines) and kept[-1] != "...":
        kept.append("...")
    return "\n".join(kept) + "\n"


def test_a_renewed_output_marks_the_lines_that_it_leaves_out() -> None:
    out = "head\nstep 1\nstep 2\nstep 3\ntail\n"
    renewed = renew("head\nstep 1\nstep 3\n...\n", out)
    assert renewed == "head\nstep 1\n...\nstep 3\n...\n"
    assert is_shown(renewed, out)
    assert renew("head\n...\ntail\nno longer printed\n", out) == "head\n...\ntail\n"


@pytest.mark.parametrize("duration", [" (9.8 s)", " (19.8\n  s)", "\n  (119.8 s)"])
def test_a_duration_may_wrap(duration: str) -> None:
    assert is_shown("ACCEPT: all is well (0.1 s)\n", f"ACCEPT: all is well{duration}\n")


def test_dots_within_a_line_stand_for_a_number() -> None:
    shown = "all ... theorems\n...\n"
    assert is_shown(shown, "all 27 theorems\n")
    assert not is_shown(shown, "all but 2 theorems\n")
    assert renew(shown, "all 27 theorems\ntail\n") == shown


@contextlib.contextmanager
def running_cluster(directory: Path) -> Iterator[dict[str, str]]:
    """Run `raftserver cluster` on free ports; return by which text to replace the default ports."""
    client = free_ports(8)[0]  # one server can join
    arguments = ["--data-dir", "data", "--client-port", str(client), "--peer-port", str(client + 1)]
    arguments += ["--port-spacing", "2"]
    command = [EXAMPLES_PYTHON, "-m", "raftserver", "cluster", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=directory) as process:
        try:
            assert process.stdout is not None
            assert "is running" in process.stdout.readline()
            ports = [port for port in (2379, 12379, 22379, 32379) for port in (port, port + 1)]
            yield {f":{port}": f":{client + number}" for number, port in enumerate(ports)}
        finally:
            process.terminate()  # SIGINT is ignored if these tests run in the background of a shell
            try:
                process.communicate(timeout=CLUSTER_STOP_SECONDS)
            finally:
                process.kill()


def replace_all(text: str, replacements: dict[str, str]) -> str:
    """Replace ports in one pass, because a free port may happen to be another of the default ports."""
    return re.sub(r":\d+", lambda port: replacements.get(port[0], port[0]), text)
