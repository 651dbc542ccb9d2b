"""Chooses the quorums with which the given rules refine the specification.

The choice need not be trusted, because the theorem "The counted quorums overlap" proves that the chosen quorums
overlap, and the theorems about steps prove that the code waits for such quorums.
"""

import ast
import copyreg
import linecache
from functools import cache, reduce
from typing import Any

from raftimpl.core.raft import Raft
from raftimpl.description import Description, FlexibleQuorums
from raftproof.common.errors import UsageError
from raftproof.proving.code.spec_state import IS_IN, MAJORITIES, SERVERS, VOTER_COUNT, Quorums, larger
from raftproof.proving.interpreter.calls import Interpreter
from raftproof.proving.interpreter.path import SYMBOL, Effort, path
from raftproof.proving.interpreter.terms import Term, all_of, any_of, as_z3, if_else
from raftproof.proving.interpreter.values import RecordValue, number
from raftproof.quorum_rules.rule_text import RuleText
from raftspec.quorum import greatest_index_held_by

MAJORITY = VOTER_COUNT / 2 + 1

WEIGHTED_TEXT = (
    "the voters never change. The sets that `is_quorum` accepts elect a leader, and a commit shares a server with each"
)


def quorums_of(design: Description) -> Quorums:
    """Return the quorums for the proof: majorities, unless the rules weigh voters or count commits their own way."""
    if weighted := design.weighted_quorums:
        elects = any_of(*(all_of(size == SERVERS, formula_of(quorums)) for size, quorums in weighted.items()))
        return Quorums(fixed_voters=True, text=WEIGHTED_TEXT, elects=as_z3(elects))
    if not design.changes_commit_rules:
        return MAJORITIES
    tried = design.quorums_with_options
    if tried and tried.fixed_voters:
        return Quorums(table_of(tried), fixed_voters=True, text=sizes_text(tried))
    formula = election_formula(design.rules)
    if formula is None:
        return MAJORITIES
    text = "quorum(n) of n voters elect, and a commit shares a server with each such quorum, also one change apart"
    return Quorums(larger(formula, MAJORITY), text=text)


@cache
def formula_of(quorums: frozenset[frozenset[int]], server: int = 0) -> Term:
    """Return the formula that some quorum has only servers that satisfy IS_IN. No quorum has one below `server`."""
    if not quorums or frozenset() in quorums:
        return bool(quorums)
    if_in = frozenset(quorum - {server} for quorum in quorums)
    if_out = frozenset(quorum for quorum in quorums if server not in quorum)
    return if_else(IS_IN[server], formula_of(if_in, server + 1), formula_of(if_out, server + 1))


def table_of(quorums: FlexibleQuorums) -> Term:
    sizes = enumerate(quorums.election_sizes, 1)
    return reduce(lambda rest, row: if_else(row[0] == VOTER_COUNT, row[1], rest), sizes, MAJORITY)


def sizes_text(quorums: FlexibleQuorums) -> str:
    counts = range(1, len(quorums.election_sizes) + 1)
    elect, commit = (", ".join(map(str, map(size, counts))) for size in (quorums.election_size, quorums.commit_size))
    return (
        f"the voters never change. For 1 to {counts[-1]} voters, the election quorum sizes are {elect}, "
        f"and the commit quorum sizes are {commit}"
    )


def election_formula(rules: type[Raft]) -> Term | None:
    """Return the result of the method `quorum` as a formula in the number of voters.

    Return None if the quorum size depends on an option, or if it is never larger than a majority.
    """
    formulas = []

    def interpret() -> None:
        interpreter = Interpreter()
        path.assume(VOTER_COUNT >= 1)
        size = as_z3(number(interpreter.call(interpreter.attribute(RecordValue(rules, {}), "quorum"), VOTER_COUNT)))
        # All servers must mean the same quorums, so the formula may have no symbol but the number of voters.
        if not (SYMBOL.search(size.sexpr()) or path.proves(size <= MAJORITY, Effort.QUICK)):
            formulas.append(size)

    list(path.explore(interpret))
    return formulas[0] if formulas else None


SOURCE = """\
class WithQuorumRules(Base):
    def quorum(self, n):
        return {election}

    def index_held_by_quorum(self, state):
        return min(self.index_held_among(state, voters) for voters in self.configuration(state).voter_sets)

    def index_held_among(self, state, voters):
        n = len(voters)
        size = max(1, {commit})
        return greatest_index_held_by(size, [state.match_index[voter] for voter in voters]) if size <= n else 0
"""
FIXED_MEMBERS_SOURCE = """
    def configuration_after(self, state, change):
        return None
"""


def with_quorum_rules(
    design: Description, election_rule: str | None, commit_rule: str | None, fixed_members: bool = False
) -> type[Raft]:
    """Return a subclass whose quorum sizes are two formulas, as in `prove quorum`. A formula of None means a majority.

    The prover reads source code, so the formulas are written into SOURCE.

    Raises:
        UsageError: A formula is invalid, or the design has quorums of its own.

    Examples:
        >>> from raftimpl.description import STANDARD
        >>> with_quorum_rules(STANDARD, "n - n // 4", "n // 4 + 1", fixed_members=True)(5).quorum(5)
        4
    """
    for rule in filter(design.changes, ("quorum", "is_quorum", "index_held_by_quorum")):
        raise UsageError(f"conflicting quorums: {design.title} overrides {rule}, so you cannot also give a quorum rule")
    # RuleText accepts only arithmetic, so it is safe to execute the text.
    rules = (RuleText("n // 2 + 1" if rule is None else rule) for rule in (election_rule, commit_rule))
    election, commit = (ast.unparse(rule.tree) for rule in rules)
    source = SOURCE.format(election=election, commit=commit) + (FIXED_MEMBERS_SOURCE if fixed_members else "")
    file = f"<quorums of {election} and {commit}{', fixed members' if fixed_members else ''}>"
    linecache.cache[file] = (len(source), None, source.splitlines(keepends=True), file)
    names: dict[str, Any] = {
        "__name__": __name__,
        "Base": design.rules,
        "greatest_index_held_by": greatest_index_held_by,
    }
    exec(compile(source, file, "exec", dont_inherit=True), names)
    cls: type[Raft] = names["WithQuorumRules"]
    # A counterexample contains an instance, which a worker sends to a process that cannot import this class.
    arguments = (design, election_rule, commit_rule, fixed_members)
    copyreg.pickle(cls, lambda rules: (blank_rules, arguments, vars(rules)))
    return cls


def blank_rules(*arguments: Any) -> Raft:
    """Return an uninitialized instance of the class that `with_quorum_rules` makes from `arguments`."""
    return object.__new__(with_quorum_rules(*arguments))
