"""A second solver checks the queries that Z3 has answered with "unsat". It may give up, but it must not disagree.

`pytest -s` shows how many it confirms.
"""

from collections import Counter
from pathlib import Path

import pytest
import z3

from raftimpl.core.raft import Raft
from raftproof.prove import CodeOptions
from raftproof.prove.code.theorems import THEOREMS, prove_theorem
from raftproof.prove.interpreter import smtlib

RLIMIT = 100_000
"""cvc5's resource units for a query."""


def answers_of_cvc5(script: Path) -> Counter[str]:
    cvc5 = pytest.importorskip("cvc5", reason="cvc5 is not installed: pip install '.[second-opinion]'")
    solver = cvc5.Solver(cvc5.TermManager())
    solver.setOption("incremental", "true")
    solver.setOption("rlimit-per", str(RLIMIT))
    parser = cvc5.InputParser(solver)
    parser.setFileInput(cvc5.InputLanguage.SMT_LIB_2_6, str(script))
    answers: Counter[str] = Counter()
    while not (command := parser.nextCommand()).isNull():
        answers.update(command.invoke(solver, parser.getSymbolManager()).split()[:1])
    return answers


@pytest.mark.thorough
@pytest.mark.parametrize("theorem", THEOREMS)
def test_cvc5_contradicts_no_query(theorem: str, tmp_path: Path) -> None:
    assert prove_theorem(Raft, CodeOptions(smtlib=tmp_path), theorem).outcome.verdict == "proved"
    (script,) = tmp_path.iterdir()
    answers = answers_of_cvc5(script)
    print(f"{theorem}: cvc5 confirms {answers['unsat']} of {answers.total()} queries")
    assert answers.keys() <= {"unsat", "unknown"}
    assert answers.total() == script.read_text().count("(check-sat)")
    assert answers["unsat"] > answers["unknown"]


@pytest.mark.thorough
def test_cvc5_notices_a_query_that_is_satisfiable(tmp_path: Path) -> None:
    x = z3.Int("x")
    script = tmp_path / "queries.smt2"
    script.write_text(smtlib.script([[(x > 0, x < 0), (x > 0, x < 2)]]))
    assert answers_of_cvc5(script) == {"unsat": 1, "sat": 1}


@pytest.mark.thorough
def test_a_name_may_have_other_sorts_on_another_path(tmp_path: Path) -> None:
    constant = z3.Int("x")
    applied = z3.Function("x", z3.IntSort(), z3.IntSort())(0)
    script = tmp_path / "queries.smt2"
    script.write_text(smtlib.script([[(each > 0, each < 0)] for each in (constant, applied)]))
    assert answers_of_cvc5(script) == {"unsat": 2}
