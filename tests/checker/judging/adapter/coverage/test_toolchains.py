"""Each template's recipe for code coverage works with the installed toolchain."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from raftproof.kit.projects import LANGUAGES, write_project
from tests.checker.judging.adapter.coverage.samples import RECORDING, SAMPLES, check_sample, source_files
from tests.support.toolchains import missing

SHORT_RUN = "--only random --servers 3 --effort 0.0003 --workers 1 --json report.json"

RAFTPROOF = """\
#!/bin/sh
exec {python} -c '
import sys
from raftproof.cli.main import main
if sys.argv[-2] == "--lcov":
    sys.argv[-1] = f"({{sys.argv[-1]}}) > printed.lcov && cat printed.lcov"
sys.exit(main(sys.argv[1:]))' "$@"
"""
"""The command `raftproof`, which also keeps what the command of --lcov prints."""


class Recipe(NamedTuple):
    """How to add a sample to a template, and to measure it. Each edit has a file, an old text and a new text."""

    tools: str
    edits: tuple[tuple[str, str, str], ...] = ()
    command: str = "sh coverage.sh"


RECIPES = {
    "c": Recipe("cc c++ gcov gcovr", (("coverage.sh", " kit/*.c\n", " kit/*.c *.cpp -lstdc++\n"),)),
    "go": Recipe("go", command=f"{LANGUAGES['go'].build} && {LANGUAGES['go'].judge}"),
    "python": Recipe(
        "",
        (("adapter.py", "from raft import", "import generated, sample\nfrom raft import"),),
        f"{LANGUAGES['python'].judge} --coverage sample --coverage generated --coverage adapter.py",
    ),
    "javascript": Recipe("node npx", (("adapter.js", "class Adapter", 'require("./sample");\nclass Adapter'),)),
    "java": Recipe("java mvn", (("Adapter.java", "throws Exception {\n", "throws Exception {\nSample.step(1);\n"),)),
    "rust": Recipe(
        "cargo c++filt", (("src/main.rs", "fn main() {", "mod generated;\nmod sample;\nfn main() {\nsample::step(1);"),)
    ),
}


def require_tools(language: str) -> None:
    for tool in RECIPES[language].tools.split():
        if not shutil.which(tool):
            missing(f"{tool} is not installed")
    if language == "rust":
        libraries = subprocess.check_output(["rustc", "--print", "target-libdir"], text=True).strip()
        if not Path(libraries).with_name("bin").joinpath("llvm-cov").exists():
            missing("rustup's component llvm-tools is not installed")


def edit(project: Path, name: str, old: str, new: str) -> None:
    text = (project / name).read_text(encoding="utf-8")
    assert old in text
    (project / name).write_text(text.replace(old, new, 1), encoding="utf-8")


def judge(project: Path, command: str) -> Any:
    """Run a recipe in a project; return the JSON report."""
    program = project.with_name("raftproof")
    program.write_text(RAFTPROOF.format(python=shlex.quote(sys.executable)), encoding="utf-8")
    program.chmod(0o755)
    environment = os.environ | {"PATH": f"{program.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"}
    done = subprocess.run(command, shell=True, cwd=project, env=environment, capture_output=True, text=True)
    assert (project / "report.json").exists(), done.stdout + done.stderr
    return json.loads((project / "report.json").read_bytes())


def record(project: Path, language: str) -> None:
    """Keep the sample's part of what the recipe has printed, with relative paths."""
    printed = re.sub(r"(?m)^SF:.*/", "SF:", (project / "printed.lcov").read_text(encoding="utf-8"))
    names = "|".join(re.escape(file.name) for file in source_files(language))
    sections = re.findall(rf"(?ms)^SF:(?:{names})\n.*?^end_of_record\n", printed)
    (SAMPLES / language / RECORDING).write_text("".join(sections), encoding="utf-8")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("language", "style"),
    [
        ("c", "steps"),
        ("go", "steps"),
        ("python", "steps"),
        pytest.param("javascript", "steps", marks=pytest.mark.external),
        pytest.param("javascript", "event-loop", marks=pytest.mark.external),
        pytest.param("java", "steps", marks=pytest.mark.external),
        pytest.param("java", "event-loop", marks=pytest.mark.external),
        pytest.param("rust", "steps", marks=pytest.mark.external),
    ],
)
def test_a_recipe_lists_only_the_librarys_code(
    language: str, style: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    require_tools(language)
    project = tmp_path / "my project"
    write_project(language, project, style)
    for file in source_files(language):
        shutil.copy(file, (project / LANGUAGES[language].adapter_file).parent)
    for change in RECIPES[language].edits:
        edit(project, *change)
    coverage = judge(project, f"{RECIPES[language].command} {SHORT_RUN}")["details"]["code_coverage"]
    check_sample(language, coverage)
    assert {Path(gap["file"]).stem.lower() for gap in coverage["gaps"]} <= {"raft", "sample"}
    assert "adapter" in coverage["left_out"].values()
    assert coverage["functions_run"] > 10, "the tiny Raft has run"
    if request.config.getoption("--rewrite") and style == "steps" and (project / "printed.lcov").exists():
        record(project, language)


CRASHING_PROPOSAL = """
#include <stdlib.h>
void kit_fail(const char *format, ...);
uint64_t raft_describe(const Raft *r) { return r->log[1ull << 40].term; }
static bool before_abort(void) { return true; }
static bool before_fault(void) { return true; }
static bool before_failure(void) { return true; }
static void fault(void) { *(volatile int *)0 = 1; }

bool raft_propose(Raft *r, const void *command, size_t size) {
    if (*(const char *)command == 'a' && before_abort()) abort();
    if (*(const char *)command == 'b' && before_fault()) fault();
    if (*(const char *)command == 'c' && before_failure()) kit_fail("failed");
"""


@pytest.mark.slow
def test_a_library_in_c_keeps_its_coverage_when_it_crashes(tmp_path: Path) -> None:
    require_tools("c")
    project = tmp_path / "project"
    write_project("c", project)
    edit(project, "raft.c", "bool raft_propose(Raft *r, const void *command, size_t size) {", CRASHING_PROPOSAL)
    begin = {"do": "begin", "servers": ["1"], "spares": [], "seed": 1}
    requests = [begin, *({"do": "propose", "server": "1", "value": value} for value in "abc")]
    (project / "requests").write_text("".join(f"{json.dumps(request)}\n" for request in requests), encoding="utf-8")
    edit(project, "coverage.sh", "exec raftproof", "coverage-data/adapter < requests > responses\nexec raftproof")
    gaps = judge(project, f"sh coverage.sh {SHORT_RUN}")["details"]["code_coverage"]["gaps"]
    errors = [json.loads(line)["error"] for line in (project / "responses").read_bytes().splitlines()[1:]]
    assert errors == ["SIGABRT", "SIGSEGV (invalid memory access)", "failed"]
    never_ran = {gap["function"] for gap in gaps if gap["kind"] == "function"}
    assert never_ran & {"raft_describe", "before_abort", "before_fault", "before_failure"} == {"raft_describe"}
