"""cvc5 checks the exported queries of every proof. It may give up, which confirms nothing, but it must not disagree.

`pytest -rP` shows how many queries cvc5 confirms.
"""

import json
import re
import shlex
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import z3

from raftimpl.description import STANDARD
from raftproof.cli.main import main
from raftproof.common.worker_pool import tasks_on
from raftproof.proving import CodeOptions, collect_queries, prove_raft
from raftproof.proving.code import theorems as code
from raftproof.proving.interpreter.path import path
from raftproof.proving.liveness import theorems as liveness
from raftproof.proving.quorum import theorems as quorums
from raftproof.proving.quorum.search import QuorumSearch
from raftproof.proving.safety import induction
from raftproof.proving.safety.portfolio import load_certificate
from raftproof.proving.smtlib import map_proofs, record, recording
from raftproof.proving.z3_queries import Theorem
from raftspec import quorum
from raftspec.logic import TRUE, Proposition
from raftspec.proof import RAFT
from tests.conftest import ROOT
from tests.support.second_solver import ARITHMETIC, QUICK, THOROUGH, second_opinion
from tests.support.sizes import sized

x = z3.Int("x")


def export(prove: Callable[[], object], directory: Path) -> list[Path]:
    with collect_queries() as queries:
        prove()
    return [file.path for file in queries.write(str(directory))]


def export_queries(queries: list[Any], directory: Path) -> list[Path]:
    @recording("A theorem")
    def claim_unsat() -> None:
        for assertions in queries:
            record(assertions, "unsat")

    return export(claim_unsat, directory)


def run_prove(arguments: str, directory: Path) -> tuple[dict[str, Any], list[Path]]:
    """Run `raftproof prove` with --smtlib; return the JSON report and the exported files."""
    main(["prove", *shlex.split(arguments), "--smtlib", str(directory), "--json", str(directory / "report.json")])
    report = json.loads((directory / "report.json").read_text())
    return report, [Path(file["path"]) for file in report["smtlib"]["files"]]


# The proofs


@pytest.mark.slow
@pytest.mark.parametrize("executed_servers", sized([3], plus=[quorums.MAX_EXECUTED_SERVERS]))
def test_every_quorum_theorem_is_confirmed(
    executed_servers: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(quorums, "MAX_EXECUTED_SERVERS", executed_servers)
    _, files = run_prove("quorum", tmp_path)
    counts = second_opinion(files, ARITHMETIC)
    print(counts)
    assert len(files) == len(quorums.THEOREMS)
    assert counts.keys() == {"confirmed"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "verdict"),
    sized(
        [
            ("--rule '2*n//3 + 1'", "proved"),
            ("--rule '(n+1)//2'", "refuted"),
            ("--smallest --survive zone --max-zones 3", "proved"),
            ("--zones 2,2,1 --survive zone", "proved"),
            ("--zones 2,2,1 --survive zone+server", "refuted"),
            ("--zones 1,1,1 --replace s0", "proved"),
            ("--servers 3 --witness s2 --read-rule 2 --write-rule 2", "refuted"),
        ],
        plus=[
            ("--rule '(2*n+2)//3' --byzantine '(n-1)//3'", "proved"),
            ("--rule 'max(-n // -2, n//2 + 1) if n != 3 else 3' --fast-rule n", "proved"),
            ("--rule 'majority(majority(a,b,c), majority(d,e,f), majority(g,h,i))'", "proved"),
            ("--zones eu/a=2,eu/b=1,us/a=3,asia/a=3 --down s0 --survive region", "proved"),
            ("--weights 3,1,1,1,1 --learner s4 --survive server", "refuted"),
            ("--servers 1 --survive 0", "proved"),
            ("--servers 51 --survive 25servers", "proved"),
        ],
    ),
)
def test_user_defined_quorums_are_confirmed(options: str, verdict: str, tmp_path: Path) -> None:
    report, files = run_prove(f"quorum {options}", tmp_path)
    assert second_opinion(files, ARITHMETIC).keys() == {"confirmed"}
    assert report["verdict"] == verdict
    assert report["smtlib"]["proved_without_queries"] == []


@pytest.mark.parametrize("uses_certificate", sized([True], plus=[False]))
def test_election_safety_is_confirmed(uses_certificate: bool, tmp_path: Path) -> None:
    theorem = next(theorem for theorem in induction.theorems(RAFT) if theorem.name == "Election Safety")
    prover = induction.Prover(RAFT, load_certificate() if uses_certificate else {}, None)
    assert second_opinion(export(lambda: prover.outcome(theorem), tmp_path), THOROUGH) == {"confirmed": 1}


@pytest.mark.slow
def test_the_specification_is_confirmed(tmp_path: Path) -> None:
    report, files = run_prove("raft --workers 2", tmp_path)
    assert report["verdict"] == "proved"
    obligations = {theorem["name"]: theorem["queries"] or 0 for theorem in report["theorems"]}
    exported = {file["theorem"]: file["queries"] for file in report["smtlib"]["files"]}
    assert exported | dict.fromkeys(report["smtlib"]["proved_without_queries"], 0) == obligations
    counts = second_opinion(files, THOROUGH)
    print(counts)
    assert counts.total() == sum(obligations.values())
    assert counts["confirmed"] >= 0.95 * counts.total()


def test_no_query_about_the_code_is_contradicted(tmp_path: Path) -> None:
    """The tests that prove the whole code and its liveness give the queries of the other theorems to cvc5."""
    theorem = "Executions refine the specification"
    with collect_queries() as queries:
        assert code.prove_theorem(STANDARD, CodeOptions(), theorem).outcome.verdict == "proved"
    (file,) = queries.write(tmp_path)
    counts = second_opinion([file.path], QUICK)
    print(counts)
    assert counts.total() == file.queries
    assert counts["confirmed"] > counts["unknown"]


# The check can fail


def false_quorum_theorem() -> str:
    halves_overlap = quorums.sizes_overlap(lambda n: n / 2, lambda n: n / 2)
    return Theorem("Any two halves share a server", "", "", lambda: halves_overlap).prove().verdict


def false_safety_theorem() -> str:
    false = Proposition("False", ~TRUE, "")
    specification = replace(
        RAFT, axioms=(), invariants=(), derived=(), actions=(), lemmas={}, steps=(), safety=(false,)
    )
    return next(outcome.verdict for outcome in prove_raft({}, specification).outcomes if outcome.name == "False")


def false_code_theorem() -> str:
    theorem = code.CodeTheorem("Positive", "", lambda _: [lambda: path.require("x is positive", x > 0)])
    return code.attempt_theorem(theorem, STANDARD, CodeOptions()).outcome.verdict


@pytest.mark.parametrize("prove", [false_quorum_theorem, false_safety_theorem, false_code_theorem])
def test_a_false_theorem_that_z3_accepts_is_contradicted(
    prove: Callable[[], str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(z3.Solver, "check", lambda *_: z3.unsat)
    with collect_queries() as queries:
        assert prove() == "proved"
    with pytest.raises(AssertionError, match="cvc5 contradicts unsat with sat"):
        second_opinion([file.path for file in queries.write(tmp_path)], THOROUGH)


def test_a_wrong_simplification_is_contradicted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(z3, "simplify", lambda _: z3.BoolVal(True))
    with pytest.raises(AssertionError, match="cvc5 contradicts"):
        second_opinion(export(false_code_theorem, tmp_path), QUICK)


@pytest.mark.parametrize(
    ("method", "options"),
    [("disjoint_quorums", "--servers 4 --rule 2"), ("smallest_failure", "--zones 2,2 --survive zone")],
)
def test_a_wrong_quorum_search_is_contradicted(
    method: str, options: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(QuorumSearch, method, lambda *_: None)
    report, files = run_prove(f"quorum {options}", tmp_path)
    assert report["verdict"] == "proved"
    with pytest.raises(AssertionError, match="cvc5 contradicts"):
        second_opinion(files, ARITHMETIC)


def test_a_wrong_commit_index_is_contradicted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quorum, "greatest_index_held_by", lambda _, indexes: max(indexes))
    with pytest.raises(AssertionError, match="cvc5 contradicts"):
        second_opinion(export_queries([quorums.encode_executions(3)], tmp_path), ARITHMETIC)


def test_reaching_the_limit_confirms_nothing(tmp_path: Path) -> None:
    files = export_queries([quorums.encode_executions(3)], tmp_path)
    assert second_opinion(files, [{"rlimit-per": "10"}]) == {"unknown": 1}


# The export


def test_a_name_may_have_other_sorts_in_another_query(tmp_path: Path) -> None:
    applied = z3.Function("x", z3.IntSort(), z3.IntSort())(0)
    files = export_queries([(True, term > 0, term < 0) for term in (x, applied, x)], tmp_path)
    assert second_opinion(files, QUICK) == {"confirmed": 3}


def test_a_query_does_not_inherit_a_contradiction(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="cvc5 contradicts"):
        second_opinion(export_queries([(x > 0, x < 0), (x > 0, x < 2)], tmp_path), QUICK)


@pytest.mark.parametrize("workers", sized([1], plus=[2]))
def test_workers_return_their_queries(workers: int) -> None:
    with tasks_on(workers) as tasks, collect_queries() as queries:
        outcomes = list(map_proofs(tasks, Theorem.prove, quorums.THEOREMS[:2]))
    assert [queries.commands[outcome.name].count("(check-sat)") for outcome in outcomes] == [2, 1]


def test_the_report_names_what_the_export_does_not_cover(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    obvious = Theorem("Obvious", "", "", lambda: iter(()))
    monkeypatch.setattr("raftproof.proving.api.quorums.THEOREMS", [obvious])
    (tmp_path / "old.smt2").touch()
    assert main(["prove", "quorum", "--smtlib", str(tmp_path)]) == 0
    output = capsys.readouterr().out
    assert "1 .smt2 file from before this run" in output
    assert "cannot confirm the theorems that needed no query: Obvious" in output


def test_theorem_names_are_unique() -> None:
    """The export groups queries by name, so one theorem could otherwise hide that another has none."""
    names = [theorem.name for theorem in (*quorums.THEOREMS, *induction.theorems(RAFT))]
    names += [*code.THEOREMS, *liveness.THEOREMS]
    assert len(set(names)) == len(names)


def test_only_one_function_calls_the_solver() -> None:
    sources = (ROOT / "checker/raftproof/proving").rglob("*.py")
    assert [file.name for file in sources for _ in re.findall(r"\.check\(", file.read_text())] == ["z3_queries.py"]
