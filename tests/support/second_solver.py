"""Gives exported SMT-LIB files to cvc5. All limits are in resource units, so the counts do not depend on the load."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import count
from pathlib import Path
from typing import NamedTuple

import cvc5

from tests.support.sizes import sized

Options = Mapping[str, str]

STATUS = "(set-info :status "

THOROUGH: Sequence[Options] = ({"rlimit-per": "20000"}, {"rlimit-per": "200000", "enum-inst": "true"})
"""cvc5 gives up when no pattern of a quantifier matches. The second attempt then enumerates instances."""

ARITHMETIC: Sequence[Options] = ({"rlimit-per": "5000000", "enum-inst": "true"},)
"""For quorums, where every query must be confirmed."""

QUICK: Sequence[Options] = ({"rlimit-per": "20000", "simplification": "none"},)
"""For the many small queries about the code. Preprocessing each of them costs more than it saves."""

BY_PATTERNS: Sequence[Options] = (
    {"rlimit-per": "500000", "simplification": "none", "user-pat": "strict", "cbqi": "false"},
)
"""For the liveness lemmas, which are few and large. Their patterns name exactly the instances that a proof needs."""


class Answer(NamedTuple):
    line: int
    title: str
    expected: str
    actual: str


class Session:
    """A cvc5 solver that executes SMT-LIB commands, and rejects everything that is not in the standard."""

    def __init__(self, options: Options) -> None:
        self._solver = cvc5.Solver(cvc5.TermManager())
        for name, value in {"strict-parsing": "true", **options}.items():
            self._solver.setOption(name, value)
        self._symbols = cvc5.SymbolManager(self._solver.getTermManager())

    def check(self, commands: Iterable[str]) -> str:
        """Execute some commands and a check-sat; return "sat", "unsat" or "unknown"."""
        parser = cvc5.InputParser(self._solver, self._symbols)
        parser.setStringInput(cvc5.InputLanguage.SMT_LIB_2_6, "\n".join(commands) + "\n", "query")
        while not (command := parser.nextCommand()).isNull():
            error = command.invoke(self._solver, self._symbols)
            assert not error, error
        return str(self._solver.checkSat()).split()[0]


def answer_queries(file: Path, attempts: Sequence[Options], every: int) -> Iterator[Answer]:
    """Yield cvc5's answer for each query.

    The first attempt runs the file incrementally, as it is written. After an "unknown", each further attempt gives that
    query alone to a new solver. cvc5 never sees the expected status.
    """
    first, *retries = attempts
    session = Session({"incremental": "true", **first})
    pending: list[str] = []
    stack: list[list[str]] = [[]]
    title = expected = ""
    queries = count()
    for number, line in enumerate(file.read_text(encoding="utf-8").splitlines(), 1):
        if line.startswith("; "):
            title = line.removeprefix("; ")
        elif line.startswith(STATUS):
            expected = line.removeprefix(STATUS).removesuffix(")")
        elif line == "(check-sat)" and next(queries) % every:
            title = expected = ""
        elif line == "(check-sat)":
            if every > 1:  # replaying the skipped queries would cost as much as answering them
                session = Session({"incremental": "true", **first})
                pending = [command for level in stack for command in level]
            answer = session.check(pending)
            for options in retries:
                if answer == "unknown":
                    alone = Session({"incremental": "false", **options})
                    answer = alone.check(command for level in stack for command in level)
            yield Answer(number, title, expected, answer)
            pending.clear()
            title = expected = ""
        else:
            pending.append(line)
            update_stack(stack, line)


def update_stack(stack: list[list[str]], command: str) -> None:
    """Keep track of the commands that are in force at each level of the assertion stack."""
    if command == "(push 1)":
        stack.append([])
    elif command.startswith("(pop "):
        del stack[-int(command.removeprefix("(pop ").removesuffix(")")) :]
    else:
        stack[-1].append(command)


def second_opinion(files: Iterable[Path], attempts: Sequence[Options], every: int = 1) -> Counter[str]:
    """Count the "confirmed" and the "unknown" queries. Fail if cvc5 contradicts the expected status of any query.

    Simplifications are counted separately: they are so many and so easy that they would hide the other queries.
    With `every=100`, cvc5 answers only the first of each hundred queries in a file.
    """
    counts: Counter[str] = Counter()
    for file in files:
        for line, title, expected, answer in answer_queries(file, attempts, every):
            assert expected in ("sat", "unsat"), f"{file}:{line}: the query lacks a status"
            assert answer in (expected, "unknown"), f"{file}:{line}: cvc5 contradicts {expected} with {answer}"
            result = "confirmed" if answer == expected else "unknown"
            counts[f"{result} simplifications" if title == "simplification" else result] += 1
    return counts


def assert_mostly_confirmed(files: Iterable[Path], attempts: Sequence[Options]) -> None:
    """Give cvc5 some queries of each theorem, or all of them in the large size. `pytest -rP` shows the counts."""
    by_file = {file.stem: second_opinion([file], attempts, every=sized(200, 1)) for file in files}
    total = sum(by_file.values(), Counter())
    print(by_file, total)
    for counts in sized([total], plus=by_file.values()):  # the sample of a single theorem is too small for a majority
        assert counts["confirmed"] > counts["unknown"]
