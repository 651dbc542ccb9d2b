"""`check_raft`, which explores our Raft or a variant of it, and its result."""

from collections.abc import Collection
from dataclasses import dataclass, fields, replace
from typing import Any

from raftimpl.core.raft import Raft
from raftimpl.description import describe
from raftproof.checking.api.exploration import Result
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.coverage.result import RaftResult as RaftResultData
from raftproof.checking.raft.stages.pipeline import Resources, run_levels
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import unknown_name
from raftproof.common.interrupts import remembering_ctrl_c
from raftproof.common.resource_limits import (
    SearchLimits,
)
from raftproof.model import Property


@dataclass(frozen=True)
class RaftResult(RaftResultData, Result):
    """The result of `check_raft`. It has the attributes of its first base class, and prints like every `Result`."""


@checks_arguments
@remembering_ctrl_c()
def check_raft(
    bounds: Bounds | None = None,
    rules: type[Raft] = Raft,
    *,
    properties: Collection[str | Property] = (),
    max_states: int | None = None,
    max_seconds: float | None = None,
    **changed_bounds: Any,
) -> RaftResult:
    """Explore every behaviour of a Raft cluster within some bounds, like `raftproof check`.

    The verdict is about the bounds that you give: every field of `bounds`, and each keyword. A violation that needs
    more is only mentioned, as `RaftResult.longer_run`. If you pass only keywords, a counterexample may exceed the
    defaults of the other bounds.

    A predicate of your own may read any field, and may single out a server. A role equals its name, such as "leader".
    A predicate cannot see the messages in flight, but `always_step` sees each message when it is sent (`step.sends`)
    and when it is delivered (`input.message`). It also sees refused requests and the model's faults, such as a crash,
    but not inputs that a server ignores without any output. Test an item of `step.sends` with `isinstance` or `match`,
    not with `type`. A delivery is a `raftimpl.core.Receive`, whereas the generic `check` and `simulate` show it as a
    `raftproof.Deliver`. A property that tests for `Deliver` works here too, and `unfair` always gets that class.

    Args:
        bounds: The size of the cluster, and the events that may occur. The default is `Bounds()`.
        rules: The class that the servers run: `Raft` or a subclass.
        properties: The properties to check, instead of all built-in safety properties. Each is either the name of a
            built-in property, such as "Election Safety", or your own property, such as `always(name, predicate)`. Your
            predicate receives each server as a `ModelNode`, whose attribute `server` is its `ServerState`.
        max_states: The maximum number of distinct states to explore.
        max_seconds: The time limit.
        **changed_bounds: Fields of `Bounds`, such as `servers=2` or `crashes="any"`. They replace the values in
            `bounds`.

    Returns:
        The verdict, the statistics, and what was not covered. The verdict is "vacuous" if a method that `rules`
        overrides never ran. To execute a counterexample again, use `Result.bounds`.

    Raises:
        UsageError: An argument is invalid, a property is unknown or does not apply within the bounds, or a bound is
            "any" although the other bounds or the properties need a search that counts events.
        ModelError: One of your predicates raises an exception, does not return True or False, or tests for a class,
            a role or a server that can never occur.

    Examples:
        >>> check_raft(servers=2, terms=1, writes=0).verdict
        'holds'
        >>> from raftproof import always
        >>> no_commit = always("Nothing is committed", lambda node: node.server.commit_index == 0)
        >>> check_raft(Bounds(servers=2, terms=1), properties=["Election Safety", no_commit]).counterexample.violated
        'Nothing is committed'
    """
    known = [bound.name for bound in fields(Bounds)]
    for name in changed_bounds:
        if name not in known:
            similar = [*known, "properties", "max_states", "max_seconds"]
            raise unknown_name("argument", name, similar, "expected a field of Bounds, such as servers")
    named = known if bounds else changed_bounds
    bounds = replace(bounds or Bounds(), **changed_bounds)
    problem = new_check(bounds, describe(rules), tuple(properties), named=named)
    (level,) = run_levels([problem], Resources(SearchLimits(max_states=max_states, max_seconds=max_seconds)))
    return RaftResult(**vars(level.result))
