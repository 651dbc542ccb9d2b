"""Computes the size of a quorum from a rule, which is a formula in n or a Python function."""

from collections.abc import Callable
from typing import Any

from raftproof.common.errors import UsageError
from raftproof.quorum_rules.rule_text import RuleText
from raftspec.quorum import majority

QuorumRule = str | Callable[[Any], Any]


def function_of(rule: QuorumRule | None, is_maximum: bool = False) -> tuple[Callable[[Any], Any], str]:
    """Return a rule as a function, with its name. Raises UsageError for other types."""
    if rule is None:
        return majority, "majority(n)"
    if isinstance(rule, str):
        read = RuleText(rule, is_maximum)
        return read, read.text
    if not callable(rule):
        raise UsageError(f"invalid rule {rule!r}: expected a string or a function of n")
    name = getattr(rule, "__name__", "rule")
    return rule, f"{name if name.isidentifier() else 'rule'}(n)"


def executed(compute: Callable[[Any], Any], text: str, servers: int) -> int:
    """Call a rule with a number. Raises UsageError if it fails or does not return an integer."""
    try:
        size = compute(servers)
    except ZeroDivisionError as error:
        raise UsageError(f"invalid rule {text}: it divides by zero for n = {servers}") from error
    except UsageError:
        raise
    except Exception as error:
        raise UsageError(f"invalid rule {text}: it fails for n = {servers}: {type(error).__name__}: {error}") from error
    if not isinstance(size, int) or isinstance(size, bool):
        raise UsageError(f"invalid rule {text}: it returns {size!r} for n = {servers}; expected an integer")
    return size
