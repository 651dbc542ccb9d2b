"""The suite: small, complete explorations that together execute the whole core.

States multiply with each kind of event, so no single exploration can have all kinds. But a bug needs only a few.
Its first wrong step is enough, because each step is compared with the specification and the contract.

`python -m benchmarks.mutation` measures how many bugs the suite finds.
"""

import gc
import signal
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import asdict, replace
from typing import Any, NamedTuple, Protocol

from raftproof.budget import INTERRUPTED, Budget, Limit, LimitKind, SearchLimits, default_memory
from raftproof.engine import Mode, Result
from raftproof.engine.case_split import MIN_CASE_BYTES, Case
from raftproof.engine.result import Arc
from raftproof.model import PropertyKind
from raftproof.raft.bounds import Bounds
from raftproof.raft.case_split import RaftCheck
from raftproof.raft.coverage import DIFFERS, coverage_of
from raftproof.raft.properties import raft_properties
from raftproof.raft.properties.availability import AVAILABILITY
from raftproof.raft.properties.liveness import LIVENESS
from raftproof.raft.rules import code_of, variant_named
from raftproof.tasks import Tasks


class Exploration(NamedTuple):
    """A part of the suite. It checks all safety properties, the reachability properties `must_reach`, and `also`."""

    name: str
    bounds: Bounds
    must_reach: tuple[str, ...] = ()
    also: tuple[str, ...] = ()

    @property
    def properties(self) -> tuple[str, ...]:
        """The names of the properties that must always hold."""
        return (*(each.name for each in raft_properties(self.bounds) if each.kind is PropertyKind.ALWAYS), *self.also)


MAX_STATES = 2_000_000
"""The default limit of one exploration: changed rules may have infinitely many states."""

GRACE_S = 5
"""A worker is interrupted this long after the limit of time."""

MAX_ALARM_S = 10**8

S0_LEADS = {1: 0}
S0_THEN_S1 = {1: 0, 2: 1}

PROMOTION = Bounds(
    writes=0, changes=2, spares=1, learners=True, promotions_only=True, candidates=S0_THEN_S1, cut=((0, 2), (2, 3))
)
"""s0 promotes the learner s3, and s2 can elect s1 without that entry. No smaller cluster can lose a promotion."""

SUITE = (
    Exploration(
        "one server",
        Bounds(servers=1, crashes=1, saved_commits=True, reads=1, compactions=1, quorum_timeouts=1, pre_vote=True),
        ("A leader steps down",),
        also=(LIVENESS,),
    ),
    Exploration(
        "elections",
        Bounds(writes=0, crashes=1),
        (
            "A leader is elected",
            "Leaders of two terms",
            "A vote is refused for a stale log",
            "A server restarts after a vote",
        ),
    ),
    # Only from four servers on, a candidate can have another's vote and still lose.
    Exploration("four servers", Bounds(servers=4, writes=0, candidates={2: 0}), ("An entry is committed everywhere",)),
    Exploration("five servers", Bounds(servers=5, terms=1, writes=0, candidates=S0_LEADS), also=(LIVENESS,)),
    Exploration(
        "nine servers",
        Bounds(servers=9, terms=1, writes=0, candidates=S0_LEADS, cut=((0, 5), (0, 6), (0, 7), (0, 8))),
        also=(LIVENESS,),
    ),
    Exploration("availability", Bounds(servers=4, terms=1, writes=0, candidates=S0_LEADS), also=(AVAILABILITY,)),
    Exploration("crash points", Bounds(terms=1, writes=0, crashes=1, crash_points=True)),
    Exploration("liveness", Bounds(writes=0, candidates={2: 1}), also=(LIVENESS,)),
    Exploration(
        "replication",
        Bounds(terms=1, writes=2, heartbeats=1, quorum_timeouts=1, batch_bytes=3, forwarding=True, candidates=S0_LEADS),
        (
            "A write is committed everywhere",
            "Several entries arrive in one message",
            "A forwarded write is appended",
            "A leader sends heartbeats",
        ),
    ),
    Exploration(
        "new leader",
        Bounds(batch=1, batch_bytes=1, candidates=S0_THEN_S1),
        ("A conflicting suffix is truncated",),
        also=(LIVENESS,),
    ),
    Exploration("Figure 8", Bounds(terms=4, writes=0, batch=1, candidates={2: 1, 3: 0, 4: 1}, cut=((0, 1),))),
    Exploration(
        "snapshots",
        Bounds(terms=1, compactions=2, heartbeats=1, candidates=S0_LEADS),
        (
            "A snapshot is installed",
            "AppendEntries reaches back behind a snapshot",
        ),
        also=(LIVENESS,),
    ),
    Exploration(
        "learners",
        Bounds(servers=2, terms=1, writes=0, changes=2, spares=1, learners=True, candidates=S0_LEADS),
        ("A leader removes itself", "A server is replaced"),
        also=(LIVENESS, AVAILABILITY),
    ),
    Exploration(
        "flow control",
        Bounds(servers=2, terms=1, writes=3, heartbeats=1, batch=1, candidates=S0_LEADS),
        also=(LIVENESS,),
    ),
    Exploration("lost snapshots", Bounds(terms=1, writes=0, compactions=1, heartbeats=2, candidates=S0_LEADS)),
    Exploration(
        "joint consensus",
        Bounds(servers=1, terms=1, writes=0, changes=2, spares=1, joint=True, learners=True, crashes=1),
        ("Joint consensus ends",),
        also=(LIVENESS, AVAILABILITY),
    ),
    Exploration(
        "joint snapshots and reads",
        Bounds(servers=2, terms=1, writes=0, changes=1, joint=True, compactions=1, reads=1, candidates=S0_LEADS),
    ),
    Exploration("PreVote", Bounds(writes=0, pre_vote=True, candidates=S0_THEN_S1), also=(LIVENESS, AVAILABILITY)),
    Exploration("PreVote with four", Bounds(servers=4, writes=0, pre_vote=True, candidates={1: 0, 2: 0})),
    Exploration(
        "transfer",
        Bounds(writes=0, transfers=1, quorum_timeouts=1, pre_vote=True, candidates=S0_THEN_S1),
        ("An election is started for the leader",),
    ),
    Exploration("late transfer", Bounds(servers=2, terms=3, writes=0, transfers=2)),
    Exploration("reads", Bounds(writes=0, reads=2, candidates=S0_THEN_S1)),
    Exploration("reads of a deposed leader", Bounds(writes=0, reads=1, quorum_timeouts=1, candidates=S0_THEN_S1)),
    Exploration("reads in two terms", Bounds(servers=2, writes=0, reads=2, quorum_timeouts=1)),
    Exploration("reads of a removed leader", Bounds(servers=2, writes=0, changes=1, reads=1, forwarding=True)),
    Exploration(
        "reads behind a snapshot", Bounds(terms=1, reads=1, compactions=1, forwarding=True, candidates=S0_LEADS)
    ),
    Exploration("members from a snapshot", Bounds(servers=2, writes=0, changes=1, crashes=1, compactions=1)),
    Exploration("members", Bounds(writes=0, changes=2, candidates=S0_THEN_S1)),
    Exploration(
        "reads and crashes",
        Bounds(writes=0, reads=1, crashes=1, forwarding=True, candidates=S0_THEN_S1),
        ("A linearizable read is answered", "A follower answers a linearizable read"),
    ),
    Exploration(
        "snapshots and crashes",
        Bounds(servers=2, crashes=1, crash_points=True, saved_commits=True, compactions=1, candidates=S0_THEN_S1),
    ),
    Exploration("snapshots and liveness", Bounds(writes=0, compactions=1, candidates=S0_THEN_S1), also=(LIVENESS,)),
    Exploration(
        "members and crashes",
        Bounds(servers=2, writes=0, changes=1, spares=1, crashes=1, candidates=S0_THEN_S1),
        ("A server joins, and its vote decides an election",),
        also=(LIVENESS,),
    ),
    Exploration(
        "a removal and a restart",
        Bounds(servers=1, writes=0, changes=2, spares=1, crashes=1),
        also=(LIVENESS, AVAILABILITY),
    ),
    Exploration(
        "learners and snapshots",
        Bounds(servers=2, terms=1, writes=0, changes=1, spares=1, learners=True, compactions=1, candidates=S0_LEADS),
        also=(LIVENESS,),
    ),
    Exploration(
        "joint elections",
        Bounds(servers=2, writes=0, changes=1, spares=1, joint=True, candidates=S0_THEN_S1),
        also=(LIVENESS,),
    ),
    Exploration(
        "snapshots and pipelining",
        Bounds(terms=1, writes=2, compactions=1, heartbeats=1, candidates=S0_LEADS),
        ("A suffix survives an installed snapshot",),
    ),
    Exploration("a promotion is undone", PROMOTION, also=(AVAILABILITY,)),
    Exploration(
        "a learner leads",
        replace(PROMOTION, terms=4, candidates={1: 0, 2: 1, 3: 0, 4: 3}),
        ("A learner leads, commits and steps down",),
    ),
    Exploration("three terms", Bounds(terms=3, candidates={1: 0, 2: 1, 3: 2}), also=(LIVENESS,)),
    Exploration(
        "a change is undone",
        Bounds(terms=3, writes=0, changes=1, spares=1, candidates=S0_LEADS, cut=((0, 1), (1, 3), (2, 3))),
    ),
    Exploration("reads and snapshots", Bounds(reads=1, compactions=1, candidates=S0_THEN_S1, cut=((0, 2),))),
    Exploration(
        "members and PreVote",
        Bounds(servers=2, writes=0, changes=1, spares=1, pre_vote=True, quorum_timeouts=1, candidates=S0_THEN_S1),
        also=(AVAILABILITY,),
    ),
    Exploration(
        "members and transfer",
        Bounds(writes=0, changes=1, transfers=1, pre_vote=True, candidates=S0_THEN_S1),
        also=(LIVENESS,),
    ),
    Exploration(
        "members and reads",
        Bounds(
            writes=0, changes=1, spares=1, learners=True, reads=1, candidates=S0_THEN_S1, cut=((1, 3), (2, 3), (0, 2))
        ),
    ),
    Exploration("members and snapshots", Bounds(writes=0, changes=1, compactions=1, candidates=S0_THEN_S1)),
    Exploration("snapshots and elections", Bounds(compactions=1, heartbeats=1, candidates=S0_THEN_S1)),
)
"""Short explorations come first, so that most bugs are reported within seconds.

Those that complete the coverage are next, because the others then need not measure it.
"""


class Checkable(Protocol):
    """An exploration as plain values, for a worker."""

    def check(self, case: Case, **options: Any) -> Result:
        """Explore; `options` are the limits and the workers of `raftproof.check`."""


class SuiteTask(NamedTuple):
    """An exploration of the suite, for a worker."""

    position: int
    problem: Checkable
    limits: SearchLimits


def run_task(task: SuiteTask) -> Result:
    gc.collect()  # frees the tables of this worker's previous exploration
    seconds = task.limits.max_seconds
    if seconds is not None:  # the search looks at the clock only between steps, and a rule may never return
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.setitimer(signal.ITIMER_REAL, min(seconds, MAX_ALARM_S) + GRACE_S)
    result = task.problem.check((), **asdict(task.limits), workers=1)
    is_alarm = seconds is not None and result.limit == INTERRUPTED
    return replace(result, limit=Limit.at(LimitKind.TIME, seconds)) if is_alarm else result


def run_suite(
    suite: Sequence[Exploration],
    tasks: Tasks,
    variant: str | None = None,
    only: Collection[str] = (),
    mode: Mode | None = None,
    symmetry: bool = True,
    limits: SearchLimits | None = None,
) -> Iterator[tuple[Exploration, Result | None]]:
    """Explore our own Raft, or other rules: see `run_explorations`.

    `only` has the names of the properties to check, by default all.
    """
    must_differ = variant is not None
    # Coverage executes each step a second time, under a tracer. Once no gap is left, that can add nothing.
    has_gaps = True
    arcs: set[Arc] = set()

    def problem_of(part: Exploration) -> RaftCheck:
        names = [name for name in part.properties if name in only or not only]
        names += [*part.must_reach, DIFFERS] if must_differ else part.must_reach
        return RaftCheck(part.bounds, variant, tuple(names), mode, symmetry, code_of(variant), has_gaps)

    # A new process must import everything. But own rules may change global variables, and limits are per process.
    in_new_process = variant is not None or limits not in (None, SearchLimits())
    for part, result in run_explorations(suite, tasks, problem_of, limits, in_new_process):
        if result and any(each.name == DIFFERS and each.verdict == "holds" for each in result.properties):
            must_differ = False
        if result and has_gaps and not result.arcs <= arcs:
            arcs |= result.arcs
            has_gaps = bool(coverage_of(arcs, variant_named(variant)).gaps)
        yield part, result


def run_explorations(
    suite: Sequence[Exploration],
    tasks: Tasks,
    problem_of: Callable[[Exploration], Checkable],
    limits: SearchLimits | None,
    in_new_process: bool = True,
) -> Iterator[tuple[Exploration, Result | None]]:
    """Yield each exploration as it ends, with its result; None if its worker died.

    After a violation, only earlier explorations are awaited. So the first violated one does not depend on timing.
    The limits of time and memory are for the whole suite.
    """
    limits = limits or SearchLimits()
    width = min(tasks.width, len(suite))
    memory = limits.max_memory or default_memory()
    if tasks.shares_memory and memory:
        width = max(1, min(width, memory // MIN_CASE_BYTES))
        limits = replace(limits, max_memory=memory // width)
    budget = Budget(replace(limits, max_states=limits.max_states or MAX_STATES), None)
    awaited = set(range(len(suite)))
    waiting = (
        SuiteTask(position, problem_of(part), budget.remaining_limits())
        for position, part in enumerate(suite)
        if position in awaited
    )
    for task, found in tasks.completed(run_task, waiting, width, in_new_process):
        # A task has only the time that was left.
        result = (
            replace(found, limit=Limit.at(LimitKind.TIME, limits.max_seconds))
            if found and found.has_reached(LimitKind.TIME)
            else found
        )
        if task.position in awaited:
            yield suite[task.position], result
        awaited.discard(task.position)
        if result and (result.counterexample or result.has_reached(LimitKind.TIME)):
            awaited -= set(range(task.position, len(suite)))
        if not awaited:
            return
