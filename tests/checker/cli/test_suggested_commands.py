"""Every command that a report or an error suggests can be pasted into a shell, and checks the same subject."""

import html
import re
import shlex
import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.continuations import lifting_text
from raftproof.checking.raft.rules_loader import design_of
from raftproof.cli.main import parser_of
from raftproof.common.report.wrapping import wrapped
from raftproof.judging.threads.program import Program, SimulatedRun
from raftproof.judging.threads.schedules import FaultSchedule
from raftproof.proving.report.assumptions import scope_lines
from raftserver.report.data import last_resort
from tests.checker.judging.threads.test_reports import SCHEDULE, recorded_events
from tests.conftest import ROOT
from tests.server.cli.test_data import report as directory_report
from tests.server.cli.test_torture import LOSES_A_WRITE, fake_runs
from tests.support.programs import COMMANDS, program_of, run_in_its_program

Capture = pytest.CaptureFixture[str]

MODULE = """
from raftimpl.core.raft import Raft
from raftimpl.timers import Timers

class Alone(Raft):
    def quorum(self, voters):
        return 1

class Fixed(Raft):
    def quorum(self, voters):
        return voters // 2 + 1

class SlowTimers(Timers):
    def reset_election(self, timers, draw):
        return super().reset_election(timers, draw / 2)

class Timed(Raft):
    timers = SlowTimers
"""

MODEL = """
from raftproof import Step, System, always, no_deadlock

LIMIT = 9

class Counter:
    def initial(self, pid):
        return 0

    def inputs(self, state):
        return ["tick"] if state < 3 else []

    def step(self, state, input):
        return Step(state + 1)

SYSTEM = System([Counter()])
PROPERTIES = [always("Small", lambda state: state < LIMIT, "process"), no_deadlock()]
"""

# The space shows whether a command is quoted, and the length whether it is wrapped.
FOLDER = "a folder whose name does not fit on the rest of the line"
ALONE, FIXED, TIMED = (shlex.join(["--rules", f"{FOLDER}/suggested.py:{name}"]) for name in ("Alone", "Fixed", "Timed"))
MUTANT = "--mutant half-rounded-down"
FAULTY = shlex.quote(f"{shlex.quote(sys.executable)} -m raftproof.judging.adapter.reference {MUTANT}")
SAFETY = "--property election-safety"
TINY = "--servers 2 --terms 1 --writes 0 --crashes 0"
COUNTER = shlex.join([f"{FOLDER}/counter.py", "--set", "LIMIT=2"])
SAVE = "--save 'my findings'"
SCRIPTS = f"--only scripts --servers 3 --fail-fast --workers 1 {SAVE}"


class Case(NamedTuple):
    """A command line, the options that name its subject, and the commands that its output must suggest."""

    command: str
    subject: str
    options: str
    suggests: set[str]


CASES = [
    Case("check", f"{ALONE} {SAFETY} --no-symmetry", "--list", {"check"}),
    Case("check", f"{ALONE} {SAFETY}", "--max-states 1 --workers 1", {"check"}),
    Case("check", MUTANT, "--max-seconds 0 --workers 1", {"check"}),
    Case("check", f"{FIXED} {SAFETY} --network fifo", "--max-states 1 --workers 1", {"check", "simulate"}),
    Case("check", f"{ALONE} {SAFETY} --commit-rule 'n // 2'", "--servers 9", {"simulate"}),
    Case("check", f"{FIXED} --pre-vote", f"{TINY} --cut 0-1 --property recovery --workers 1", {"fault-tolerance"}),
    Case("check", ALONE, f"{TINY} --workers 1 {SAVE}", {"replay"}),
    Case("check", COUNTER, "--workers 1", {"explorer"}),
    Case("simulate", COUNTER, "--seed 1 --walks 1", {"check", "explorer"}),
    Case("simulate", ALONE, f"--servers 2 --seed 1 --walks 1 --steps 100 --workers 1 {SAVE}", {"replay"}),
    Case("mutants", ALONE, "half-rounded-down --workers 1", set()),
    Case("fault-tolerance", ALONE, "--servers 2 --workers 1", {"check"}),
    Case("fault-tolerance", f"{ALONE} --pre-vote", "--cut 0-1,0-2 --runs 1", {"check"}),
    Case("fault-tolerance", TIMED, "--down 0 --pre-vote --runs 1", {"check"}),
    Case("prove", ALONE, "liveness --workers 1", {"check"}),
    Case("prove", f"{TIMED} --commit-rule 'n // 2 + 1'", "code --workers 1", {"check"}),
    Case("prove", ALONE, "safety", {"prove"}),
    Case("prove", ALONE, "recovery", {"check"}),
    Case("prove quorum", "--election-rule 'n // 2'", "--json report.json", {"check"}),
    Case("judge adapter", f"{ALONE} --allow Timeout --baseline 'my baseline.toml'", SCRIPTS, {"judge adapter"}),
    Case("judge adapter", f"{FAULTY} --timeout 99", SCRIPTS, {"judge adapter"}),
    Case("judge lab", "'my raft' --field 'vote=my vote'", f"--replay {SCHEDULE.name} {SAVE}", {"judge lab"}),
    Case("judge threads", "'my raft'", f"--replay {SCHEDULE.name} {SAVE}", {"judge threads"}),
    Case("judge history", "stale-read.log --model register --initial 7", "--json report.json", set()),
    Case("judge trace", "20-base.jsonl --network fifo --allow Timeout", "--json report.json", set()),
    Case("explorer", ALONE, "--html page.html", set()),
    Case("torture", f"{ALONE} --servers 5 --cut '1>0' --simulated", "--runs 1 --workers 1 --keep kept", {"torture"}),
]

TESTED_SEPARATELY = {"replay", "data inspect"}

WITHOUT_SUBJECT = {
    "demo",
    "docs",
    "spec",
    "new adapter",
    "cluster",
    "serve",
    "snapshot status",
    "snapshot restore",
    "data salvage",
}
"""The commands that check nothing of the user's, so that a suggestion has nothing to keep."""

NAMES = "|".join(sorted(COMMANDS, key=len, reverse=True))
SUGGESTION = re.compile(rf"\braft(?:proof|server)\s+({NAMES})\b([^`\n<\"]*)")

SPELLINGS = {"only": "properties", "file": "model"}
"""The parameters that have different names in different commands."""


@pytest.fixture(autouse=True)
def own_files(write_module: Callable[[str, str], None], monkeypatch: pytest.MonkeyPatch) -> None:
    write_module("suggested", MODULE)  # the fixture forgets this module after the test
    monkeypatch.setenv("COLUMNS", "80")
    Path(FOLDER).mkdir()
    shutil.move("suggested.py", FOLDER)
    Path(FOLDER, "counter.py").write_text(MODEL)
    Path("my baseline.toml").touch()
    data = ROOT / "tests/data"
    for file in (SCHEDULE, data / "histories/stale-read.log", data / "traces/cases/20-base.jsonl"):
        shutil.copy(file, ".")


@pytest.fixture(autouse=True)
def without_long_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the runs of Go programs and of whole servers by recorded results, and leave proofs unfinished."""

    def run(_: Program, schedule: FaultSchedule) -> SimulatedRun:
        return SimulatedRun(schedule, recorded_events())

    monkeypatch.setattr(Program, "run", run)
    for builder in ("build_lab", "build_simulation"):
        monkeypatch.setattr(f"raftproof.cli.judge.threads.{builder}", lambda *_, **__: Program(()))
    fake_runs(monkeypatch, [LOSES_A_WRITE])
    monkeypatch.setattr("raftproof.cli.prove.command.run_stages", lambda *_: None)


def given_values(command: str, arguments: str) -> dict[str, str]:
    """Parse a command line with the command's own parser, and return the values that it sets."""
    parser = parser_of(program_of(command), COMMANDS[command])
    context = parser.make_context(command, shlex.split(arguments))
    sources = {name: context.get_parameter_source(name) for name in context.params}
    given = [name for name, source in sources.items() if source and source.name == "COMMANDLINE"]
    return {SPELLINGS.get(name, name): normal_form(context.params[name]) for name in given}


def normal_form(value: object) -> str:
    """Return a value without the differences of spelling that the commands ignore, as in "s0" for "0"."""
    return re.sub(r"\bs(\d)", r"\1", str(value)).lower().replace("election safety", "election-safety")


def suggestions_in(text: str) -> Iterator[tuple[str, str]]:
    for command, arguments in SUGGESTION.findall(text):
        if command != "docs":
            yield command, arguments


def output_of(command_line: str, capsys: Capture) -> str:
    """Run a command, and return all that it prints, together with the pages and JSON reports that it writes."""
    assert run_in_its_program(shlex.split(command_line)) != 70
    files = [*Path().glob("my findings/index.html"), *Path().glob("report.json")]
    return "\n".join([*capsys.readouterr(), *(html.unescape(file.read_text(encoding="utf-8")) for file in files)])


def assert_suggestions_keep(subject: dict[str, str], output: str, commands: set[str]) -> None:
    suggestions = list(suggestions_in(output))
    assert {command for command, _ in suggestions} == commands, output
    for command, arguments in suggestions:
        assert subject.items() <= given_values(command, arguments).items(), f"{command}{arguments}"


def test_every_command_is_covered() -> None:
    covered = {case.command for case in CASES}
    assert sorted([*covered, *TESTED_SEPARATELY, *WITHOUT_SUBJECT]) == sorted(COMMANDS)


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.command} {case.options}")
def test_a_suggested_command_keeps_the_subject(case: Case, capsys: Capture) -> None:
    output = output_of(f"{case.command} {case.subject} {case.options}", capsys)
    assert not output.startswith("\nraftproof: ") or case.suggests, output  # an error would suggest nothing either
    assert_suggestions_keep(given_values(case.command, case.subject), output, case.suggests)


@pytest.mark.slow
def test_a_replay_without_a_violation_suggests_checking_the_same_rules_and_network(capsys: Capture) -> None:
    output_of(f"check {TINY} {ALONE} --network fifo --workers 1 --save found", capsys)
    (file,) = Path("found").glob("*lost.json")
    output = output_of(f"replay {file} {FIXED}", capsys)
    assert_suggestions_keep(given_values("check", f"{FIXED} --network fifo"), output, {"check"})


def test_a_bound_is_repeated_if_random_walks_have_another_default(capsys: Capture) -> None:
    output = output_of("check --servers 9 --reads 0", capsys)
    assert_suggestions_keep(given_values("check", "--reads 0"), output, {"simulate"})


def test_a_proof_of_changed_rules_suggests_further_steps_for_the_same_rules() -> None:
    for subject, command in (("code", "prove"), ("liveness", "check")):
        output = "\n".join(scope_lines("", [subject], verbose=False, rule_options=shlex.split(ALONE)))
        assert_suggestions_keep(given_values("prove", ALONE), output, {command})


def test_no_command_is_suggested_that_cannot_express_the_subject(capsys: Capture) -> None:
    custom_quorums = Bounds(cut=((0, 1),), commit_rule="n")
    assert not list(suggestions_in(lifting_text(custom_quorums, ["Recovery"], design_of(None))))
    assert not list(suggestions_in(output_of("check --servers 9 --property recovery", capsys)))


def test_the_directory_to_salvage_is_quoted() -> None:
    damaged = directory_report("my data", 1, 1, damage=["a hole"])
    ((command, arguments),) = suggestions_in(last_resort(damaged))
    assert "my data" in given_values(command, arguments).values()


def test_wrapping_never_splits_a_command() -> None:
    command = f"raftproof check {ALONE}"
    assert wrapped(f"To go on, run `{command}`. Good luck.", columns=40) == [
        "To go on, run",
        f"`{command}`.",
        "Good luck.",
    ]
    assert wrapped(f"Run:\n{command}", columns=40) == ["Run:", command]
