"""Quorum systems as text, such as `majority(majority(a, b, c), majority(d, e, f), 2*g)`. It is never executed."""

import ast
from collections.abc import Callable, Sequence
from typing import NamedTuple

from raftproof.common.errors import UsageError
from raftproof.quorum_rules.rule_fractions import ROUNDINGS, SIZE_NAMES
from raftproof.quorum_rules.rule_text import (
    CHOICES,
    MAX_NUMBER,
    number,
    parsed,
    refusal,
    shown,
    without_fractions,
)
from raftproof.quorum_rules.sizes import executed
from raftproof.quorum_rules.systems import QuorumSystem, Weighted, all_of, any_of, at_least, majority_of

MAX_CHARACTERS = 4_000
MAX_NODES = 2_000
MAX_DEPTH = 20

FUNCTIONS = {"majority": majority_of, "all": all_of, "joint": all_of, "any": any_of}

EXPECTED = (
    "expected majority(...), all(...), any(...) or at_least(K, ...) of servers and zones, "
    "or a formula in n such as n // 2 + 1"
)

Meaning = Callable[[str], Sequence[Weighted]]
"""A function that returns the servers that a name in a rule stands for, with their weights."""


def is_expression(text: str) -> bool:
    """Return whether a rule is an expression over names, and no formula in n. Raises UsageError if it is neither."""
    match tree_of(text):
        case ast.Call(func=ast.Name(id=name)):
            return name not in (*CHOICES, *ROUNDINGS)
        case ast.Name(id=name):
            return name not in SIZE_NAMES
        case ast.Constant(value=str()):
            return True
        case ast.BoolOp(values=values):
            return not any(isinstance(value, ast.Compare) for value in values)
    return False


def tree_of(text: str) -> ast.expr:
    return parsed(" ".join(text.split()), MAX_CHARACTERS, MAX_NODES)


def read_system(text: str, meaning: Meaning = lambda name: [(1, name)]) -> QuorumSystem:
    """Return the system of an expression. Raises UsageError.

    >>> print(read_system("at_least(n - 1, a, b, 'c-1', d) and (a or b)"))
    all(majority(a, b, 'c-1', d), any(a, b))
    """
    text = " ".join(text.split())
    match Reader(text, meaning).parts([tree_of(text)], 0):
        case [(_, QuorumSystem() as system)]:
            return system
        case [server]:
            return any_of(server)
    raise UsageError(f"invalid rule {shown(text)}: it does not say how many servers form a quorum; {EXPECTED}")


class Reader(NamedTuple):
    """Converts the syntax of an expression."""

    text: str
    meaning: Meaning

    def parts(self, nodes: Sequence[ast.expr], depth: int) -> list[Weighted]:
        if depth > MAX_DEPTH:
            raise UsageError(f"invalid rule {shown(self.text)}: expected at most {MAX_DEPTH} levels")
        return [part for node in nodes for part in self._parts_in(node, depth + 1)]

    def _parts_in(self, node: ast.expr, depth: int) -> Sequence[Weighted]:
        match node:
            case ast.Name(id=name) | ast.Constant(value=str(name)):
                return self.meaning(name)
            case ast.BinOp(left=ast.Constant(value=int(factor)), op=ast.Mult(), right=right) if factor <= MAX_NUMBER:
                return [(factor * weight, part) for weight, part in self.parts([right], depth)]
            case ast.BoolOp(op=op, values=values):
                return [(1, (all_of if isinstance(op, ast.And) else any_of)(*self.parts(values, depth)))]
            case ast.Call(func=ast.Name(id=name), args=[_, *_] as arguments, keywords=[]) if name in FUNCTIONS:
                return [(1, FUNCTIONS[name](*self.parts(arguments, depth)))]
            case ast.Call(func=ast.Name(id="no_votes"), args=[], keywords=[]):
                return [(1, any_of())]
            case ast.Call(func=ast.Name(id="at_least"), args=[size, *arguments], keywords=[]) if arguments:
                parts = self.parts(arguments, depth)
                compute = number(without_fractions(size, self.text), self.text)
                threshold = executed(compute, shown(self.text), any_of(*parts).total)
                return [(1, at_least(threshold, *parts))]
        raise refusal(node, self.text, EXPECTED)
