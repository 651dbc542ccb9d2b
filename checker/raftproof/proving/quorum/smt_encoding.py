"""Encode the questions that `search` answers as formulas, so that an SMT solver can check the answers.

No verdict depends on this module. Variables are numbered, because a server's name need not be an SMT-LIB symbol.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

import z3

from raftproof.proving.quorum.domain_hierarchy import LEVELS, Domain, Loss, with_parts
from raftproof.quorum_rules.systems import QuorumSystem


def encode_disjoint_quorums(first: QuorumSystem, second: QuorumSystem, shared: Collection[str]) -> Iterator[Any]:
    """Yield formulas that are satisfiable exactly if `QuorumSearch.disjoint_quorums` finds two quorums."""
    servers = dict.fromkeys((*first.servers, *second.servers))
    in_first = indicators("in_first", servers)
    in_second = indicators("in_second", servers)
    yield are_zero_or_one([*in_first.values(), *in_second.values()])
    yield from (in_first[server] + in_second[server] <= 1 for server in servers if server not in shared)
    yield is_quorum(first, in_first)
    yield is_quorum(second, in_second)


def encode_failure(fatal: QuorumSystem, domains: Sequence[Domain], most: Loss) -> Iterator[Any]:
    """Yield formulas that are satisfiable exactly if `QuorumSearch.smallest_failure` finds a failure."""
    all_domains = list(with_parts(domains))
    fails = indicators("fails", [domain.name for domain in all_domains])
    is_lost = indicators("is_lost", [server for domain in domains for server in domain.servers])
    yield are_zero_or_one([*fails.values(), *is_lost.values()])
    for server in is_lost:
        yield is_lost[server] <= total([fails[domain.name] for domain in all_domains if server in domain.servers])
    for level in LEVELS:
        yield total([fails[domain.name] for domain in all_domains if domain.level == level]) <= most.of(level)
    yield is_quorum(fatal, is_lost)


def indicators(stem: str, names: Iterable[str]) -> dict[str, Any]:
    """Return an integer for each name. With Booleans, a solver would need exponential time to count majorities."""
    return {name: z3.Int(f"{stem}_{number}") for number, name in enumerate(names)}


def are_zero_or_one(variables: Sequence[Any]) -> Any:
    bounds = [bound for variable in variables for bound in (variable >= 0, variable <= 1)]
    return z3.And(bounds) if bounds else True


def is_quorum(system: QuorumSystem, members: Mapping[str, Any]) -> Any:
    weights = [
        weight * members[part] if isinstance(part, str) else z3.If(is_quorum(part, members), weight, 0)
        for weight, part in system.parts
    ]
    return total(weights) >= system.threshold


def total(terms: Sequence[Any]) -> Any:
    """Return the sum of some terms. Unlike Z3, SMT-LIB requires at least two operands for +."""
    if len(terms) > 1:
        return z3.Sum(terms)
    return terms[0] if terms else z3.IntVal(0)
