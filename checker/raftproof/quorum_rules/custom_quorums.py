"""A subclass of the core that uses quorum rules from `raftproof prove quorum` instead of majorities."""

from collections.abc import Callable, Collection
from functools import cache

from raftimpl.core.raft import Raft
from raftimpl.core.types import ServerState
from raftproof.common.errors import UsageError, unknown_name
from raftproof.quorum_rules.sizes import executed, function_of
from raftproof.quorum_rules.system_text import is_expression, read_system

QuorumTest = Callable[[frozenset[int], frozenset[int]], bool]
"""A function that takes a subset of the voters and all voters, and returns whether the subset is a quorum."""


@cache
def quorum_test(rule: str | None, servers: int) -> QuorumTest:
    """Return the test of a formula in n, or of an expression over s0, s1, ... Raises UsageError."""
    if rule is None or not is_expression(rule):
        sizes = {voters: executed(*function_of(rule), voters) for voters in range(1, servers + 1)}
        return lambda some, voters: len(some) >= sizes[len(voters)]
    system = read_system(rule)
    names = [f"s{server}" for server in range(servers)]
    for name in system.servers:
        if name not in names:
            raise unknown_name("server in a rule", name, names)
    return cache(lambda some, _: system.is_quorum({names[server] for server in some}))


@cache
def names_servers(rule: str | None) -> bool:
    """Return whether a rule treats servers differently."""
    return rule is not None and is_expression(rule)


def require_rules(*rules: object, servers: int) -> None:
    for rule in rules:
        if isinstance(rule, str):
            quorum_test(rule, servers)
        elif rule is not None:
            raise UsageError(f"invalid rule {rule!r}: expected a string")


@cache
def with_quorums(base: type[Raft], election_rule: str | None, commit_rule: str | None, servers: int) -> type[Raft]:
    """Return a subclass whose elections and commits use these quorum rules. A rule of None means a majority."""
    elects = quorum_test(election_rule, servers)
    commits = quorum_test(commit_rule, servers)

    def passes(test: QuorumTest, raft: Raft, state: ServerState, some: Collection[int]) -> bool:
        return all(test(voters.intersection(some), voters) for voters in raft.configuration(state).voter_sets)

    def is_quorum(raft: Raft, state: ServerState, servers: Collection[int]) -> bool:
        return passes(elects, raft, state, servers)

    def index_held_by_quorum(raft: Raft, state: ServerState) -> int:
        held = state.match_index
        holders = {index: [server for server, last in enumerate(held) if last >= index] for index in held}
        return max((index for index, some in holders.items() if passes(commits, raft, state, some)), default=0)

    return type(base.__name__, (base,), {"is_quorum": is_quorum, "index_held_by_quorum": index_held_by_quorum})
