"""`raftproof prove` prints results as they finish, fits the screen, survives Ctrl-C, and explains one property.

Most tests replace the slow provers, so that they do not depend on the load of the machine.
"""

import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import z3

from raftproof.cli.prove.interrupts import interruptible_z3
from raftproof.cli.prove.names import resolve_name
from raftproof.common.verdict import Verdict
from raftproof.common.wording import slug_of
from raftproof.proving import TheoremResult
from raftproof.proving.code.theorems import CodeOutcome
from raftproof.proving.plan import OVERLAP_THEOREMS, provable_names
from raftproof.proving.safety import induction
from raftproof.proving.safety.portfolio import Certificate
from raftproof.proving.z3_queries import Query, Theorem, answer_of, ask
from raftspec.logic import Specification
from raftspec.proof import RAFT
from tests.support.screens import assert_fits_the_screen, last_screen, run_on_screen
from tests.support.sizes import sized

Capture = pytest.CaptureFixture[str]


@dataclass
class FakeProvers:
    """Every theorem is proved at once, unless it has one of the `verdicts`, or Ctrl-C comes before it."""

    verdicts: dict[str, Verdict] = field(default_factory=dict)
    interrupt_at: str = ""
    before_theorem: Callable[[str], None] = lambda _: None
    suspects: list[str] = field(default_factory=list)
    asked: list[str] = field(default_factory=list)
    certificates: list[Certificate] = field(default_factory=list)

    def outcome(self, name: str) -> TheoremResult:
        self.before_theorem(name)
        if name == self.interrupt_at:
            raise KeyboardInterrupt
        self.asked.append(name)
        return TheoremResult(name, "Its meaning.", "", self.verdicts.get(name, "proved"), 100.0)

    def prove_specification(self, certificate: Certificate, specification: Specification, *others: Any) -> None:
        self.certificates.append(certificate)
        on_result = others[-1]
        for name in (*(theorem.name for theorem in induction.theorems(specification)), induction.NOT_VACUOUS):
            on_result(self.outcome(name))

    def results_in_turn(self, _: object, names: Iterable[str], *__: object) -> Iterator[CodeOutcome]:
        return (CodeOutcome(self.outcome(name)) for name in names)


@pytest.fixture
def provers(monkeypatch: pytest.MonkeyPatch) -> FakeProvers:
    fake = FakeProvers()
    monkeypatch.setattr(Theorem, "prove", lambda theorem: fake.outcome(theorem.name))
    monkeypatch.setattr("raftproof.proving.stages.prove_specification", fake.prove_specification)
    monkeypatch.setattr("raftproof.proving.code.theorems.results_in_turn", fake.results_in_turn)
    monkeypatch.setattr("raftproof.cli.prove.running.find_suspects", lambda *_: fake.suspects)
    return fake


@pytest.fixture
def ctrl_c() -> Iterator[None]:
    """A background job ignores Ctrl-C, and passes that on to its children."""
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, previous)


def words(text: str) -> str:
    return " ".join(text.split())


def verdict_paragraph(text: str) -> str:
    return words(text.rpartition("\n\n")[2])


# The screen


@pytest.mark.slow
@pytest.mark.usefixtures("provers")
@pytest.mark.parametrize(
    "arguments",
    sized(
        [
            *("", "quorum", "raft", "code", "liveness"),
            *("election-safety", "linearizable-reads", "commits-agree --mutant vote-only-once"),
        ],
        plus=[
            "leadership-transfers-complete",  # it builds the formulas of a hundred lemmas
        ],
    ),
)
def test_a_successful_proof_fits_the_screen_and_ends_with_its_verdict(arguments: str, capsys: Capture) -> None:
    code, out = run_on_screen(f"prove {arguments}", capsys)
    assert code == 0
    assert_fits_the_screen(out if arguments else out[out.index("✓") :])  # the expected duration may scroll away
    assert verdict_paragraph(out).startswith("PROVED: ")


@pytest.mark.usefixtures("provers")
@pytest.mark.parametrize("subject", ["code", "liveness"])
def test_assumptions_are_summarized_and_verbose_has_them_all(subject: str, capsys: Capture) -> None:
    short = words(run_on_screen(f"prove {subject}", capsys)[1])
    assert "No server loses its disk" in short
    assert "Not covered: " in short
    for limit in ("fully connected", "2H+20D", "learner", "Recovery"):
        assert (limit in short) == (subject == "liveness")
    _, full = run_on_screen(f"prove {subject} --verbose", capsys)
    assert "- disks: no server loses its disk" in full
    assert ("- partial synchrony: " in full) == (subject == "liveness")
    assert len(json.loads(run_on_screen(f"prove {subject} --json -", capsys)[1])["assumptions"]) == full.count("\n- ")


@pytest.mark.slow
@pytest.mark.usefixtures("provers")
@pytest.mark.parametrize(
    "subject", ["raft", "election-safety", "election-safety --mutant forget-log", "every-read-is-answered"]
)
def test_every_proof_about_raft_says_that_disks_must_survive(subject: str, capsys: Capture) -> None:
    for options in ("", "--verbose", "--json -"):
        assert "no server loses its disk" in words(run_on_screen(f"prove {subject} {options}", capsys)[1]).lower()


@pytest.mark.usefixtures("provers")
def test_liveness_of_changed_rules_says_how_to_check_their_safety(capsys: Capture) -> None:
    _, out = run_on_screen("prove liveness --mutant forget-log", capsys)
    assert "(to check this, run `raftproof prove code --mutant forget-log`)" in words(out)


def test_the_quick_results_are_printed_before_the_code_is_proved(provers: FakeProvers, capsys: Capture) -> None:
    printed: list[str] = []
    provers.before_theorem = lambda name: printed.append(capsys.readouterr().out if name == "Start" else "")
    run_on_screen("prove", capsys)
    assert "2k servers survive k-1 failures" in "".join(printed)
    assert "Election Safety" in "".join(printed)


def test_cold_uses_no_stored_proofs(provers: FakeProvers, capsys: Capture) -> None:
    for arguments in ("raft --cold", "raft", "election-safety --cold"):
        assert run_on_screen(f"prove {arguments}", capsys)[0] == 0
    assert [not certificate for certificate in provers.certificates] == [True, False, True]


# Ctrl-C


@pytest.mark.parametrize(
    "theorem",
    [
        "Two zones are never enough to survive a zone outage",
        "Log Matching",
        "Membership queries are pure",
        "Progress despite failures",
    ],
)
def test_ctrl_c_keeps_the_finished_theorems(
    theorem: str, provers: FakeProvers, tmp_path: Path, capsys: Capture
) -> None:
    provers.interrupt_at = theorem
    code, out = run_on_screen(f"prove --json {tmp_path}/proof.json", capsys)
    assert code == 3
    assert "k-1 failures" in out
    assert provers.asked[-1] in last_screen(out)
    assert "PROVED" not in out
    assert verdict_paragraph(out).startswith("INCONCLUSIVE: the run was interrupted before it finished ")
    assert verdict_paragraph(out).endswith("run the command again.")
    found = json.loads((tmp_path / "proof.json").read_text())
    assert (found["verdict"], found["interrupted"], found["unfinished"][0]) == ("inconclusive", True, theorem)
    assert found["open_conditions"][0] in verdict_paragraph(out)
    assert [finished["name"] for finished in found["theorems"]] == provers.asked


def test_ctrl_c_does_not_hide_a_refutation(provers: FakeProvers, capsys: Capture) -> None:
    provers.verdicts["No smaller quorum is safe"] = "refuted"
    provers.interrupt_at = "Start"
    code, out = run_on_screen("prove", capsys)
    assert (code, verdict_paragraph(out)) == (1, "REFUTED: No smaller quorum is safe.")


@pytest.mark.usefixtures("ctrl_c")
def test_one_ctrl_c_stops_a_query_that_would_run_on() -> None:
    x, y, z = z3.Ints("x y z")
    solver = z3.Solver()
    solver.add(x * x * x + y * y * y + z * z * z == 114)  # an open problem
    timer = threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT))

    def solve_forever() -> None:
        with interruptible_z3():
            timer.start()
            while True:
                answer_of(solver, rlimit=1_000_000_000, assertions=None)

    with pytest.raises(KeyboardInterrupt):
        solve_forever()
    assert ask(Query("Z3 still works", x + 1 > x)).verdict == "proved"


@pytest.mark.usefixtures("ctrl_c")
def test_ctrl_c_in_a_finalizer_is_not_lost() -> None:
    class Term:
        def __del__(self) -> None:
            signal.raise_signal(signal.SIGINT)

    def drop_a_term() -> None:
        with interruptible_z3():
            Term()
            threading.Event().wait(30)
            pytest.fail("the proof went on")

    with pytest.raises(KeyboardInterrupt):
        drop_a_term()
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


@pytest.mark.slow  # it really proves the specification first, which takes five seconds
@pytest.mark.usefixtures("ctrl_c")
def test_one_real_ctrl_c_keeps_the_quorum_theorems() -> None:
    command = [sys.executable, "-m", "raftproof", "prove", "--workers", "1"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout
        assert process.stderr
        assert any(line.startswith("prove code") for line in process.stderr)
        process.send_signal(signal.SIGINT)
        process.stderr.read()  # it ends only when the workers have ended too
        out = process.stdout.read()
    assert process.returncode == 3
    assert "k-1 failures" in out
    assert verdict_paragraph(out).startswith("INCONCLUSIVE: the run was interrupted before it finished Code (")


# One property


def test_names_ignore_case_and_hyphens() -> None:
    for given in ("Leader Append-Only", "leader_append_only", "LeaderAppendOnly"):
        assert resolve_name(given) == "Leader Append-Only"
    assert [resolve_name(slug_of(name)) for name in provable_names()] == list(provable_names())
    assert resolve_name("refines-the-specification") == "code"


def test_election_safety_shows_its_statement_and_its_closest_lemmas(provers: FakeProvers, capsys: Capture) -> None:
    _, out = run_on_screen("prove election-safety", capsys)
    assert out.startswith("Election Safety: At most one leader")
    for shown in ("✓ One Vote per Term: No server votes", "✓ Quorum overlap: ", "raftproof prove code"):
        assert shown in out
    assert provers.asked[:3] == list(OVERLAP_THEOREMS)
    assert all(name in RAFT.axioms[0].source for name in OVERLAP_THEOREMS)
    assert "Start" not in provers.asked
    _, full = run_on_screen("prove election-safety -v", capsys)
    described = json.loads(run_on_screen("prove election-safety --json -", capsys)[1])["property"]
    assert described["formula"] in words(full)
    assert all(f"✓ {lemma['name']}" in words(full) for lemma in described["lemmas"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "failing"),
    [
        ("election-safety", "Any two quorums share a server"),
        ("election-safety", "Restart preserves the invariant"),
        ("election-safety --mutant forget-log", "Compact"),
        ("every-read-is-answered", "An undisturbed candidate wins"),
        ("every-read-is-answered --mutant forget-log", "Step lemmas for Compact"),
    ],
)
def test_a_broken_argument_neither_proves_nor_refutes_a_property(
    arguments: str, failing: str, provers: FakeProvers, capsys: Capture
) -> None:
    provers.verdicts[failing] = "refuted"
    code, out = run_on_screen(f"prove {arguments}", capsys)
    assert code == 3
    assert verdict_paragraph(out).startswith("INCONCLUSIVE: ")
    assert failing in verdict_paragraph(out)
    assert ("proof rests on" in out) == (failing == "Compact"), "only a failure of the code leaves the lemmas proved"


@pytest.mark.slow
def test_a_refuted_step_points_to_the_model_checker(capsys: Capture) -> None:
    code, out = run_on_screen("prove terms-never-go-back --mutant forget-snapshot --workers 1", capsys)
    assert code == 3
    assert "  raftproof check --mutant forget-snapshot --property terms-never-go-back\n" in out
    assert verdict_paragraph(out).startswith("INCONCLUSIVE: Terms Never Go Back is not proved for forget-snapshot")


def test_suspect_theorems_come_first_and_the_report_stays_the_same(provers: FakeProvers, capsys: Capture) -> None:
    commands = ["prove --mutant vote-only-once", "prove --mutant vote-only-once --json -"]
    reports = [run_on_screen(command, capsys) for command in commands]
    usual = sorted(provers.asked)
    provers.asked.clear()
    provers.suspects = ["Compact", "Step lemmas for Compact"]
    assert [run_on_screen(command, capsys) for command in commands] == reports
    assert provers.asked[:2] == provers.suspects
    assert sorted(provers.asked) == usual


def test_an_interrupted_property_has_no_proved_lemmas(provers: FakeProvers, capsys: Capture) -> None:
    provers.interrupt_at = "Restart preserves the invariant"
    code, out = run_on_screen("prove election-safety --json -", capsys)
    assert code == 3
    assert {lemma["status"] for lemma in json.loads(out)["property"]["lemmas"]} == {"inconclusive"}


@pytest.mark.parametrize(
    "name",
    sized(["terms-never-go-back"], plus=["election-safety", "linearizable-reads", "no-learner-is-ahead-of-all-voters"]),
)
def test_a_property_is_really_proved_and_exported(name: str, tmp_path: Path, capsys: Capture) -> None:
    code, out = run_on_screen(f"prove {name} --smtlib {tmp_path} --json -", capsys)
    found = json.loads(out)
    assert (code, found["verdict"], slug_of(found["property"]["name"])) == (0, "proved", name)
    assert found["what"] in [file["theorem"] for file in found["smtlib"]["files"]]
