"""The parts of the suite. Each is a cluster and a way to choose its events, and runs with an adapter of its own."""

import time
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from raftproof.conformance.errors import InconclusiveError
from raftproof.conformance.lockstep.driver import LockstepOutcome, LockstepPlan, differs, drive
from raftproof.conformance.lockstep.findings import Finding, distinct_findings, finding_of
from raftproof.conformance.lockstep.harm_search import HarmSearch
from raftproof.conformance.lockstep.protocol import Adapter, AdapterError, ClusterOptions, LockstepEvent
from raftproof.conformance.lockstep.schedules import replay
from raftproof.conformance.scripts.api import SCRIPTS, follow
from raftproof.conformance.scripts.cluster import SEED, ScriptedCluster
from raftproof.conformance.suite.random_scenes import play_random_scenes
from raftproof.conformance.suite.search import DirectedSearch, Limits
from raftproof.engine.simulation.walks import seed_of_walk
from raftproof.judgement import Difference
from raftproof.wording import counted

SIZES = (3, 4, 5)

REQUESTS_OF_SCENES = 150
"""The length of a run of random scenes. Few bugs need more, and old runs get stuck."""

SHRINK_REQUESTS = 20_000


@dataclass(frozen=True)
class Part:
    """A part of the suite. A "script" has the name of its `script`, and a "search" its `limits`."""

    method: Literal["script", "events", "scenes", "search"]
    plan: LockstepPlan
    script: str = ""
    limits: Limits | None = None

    def __str__(self) -> str:
        plan = self.plan
        words = [
            {"script": f"script {self.script}", "search": "search"}.get(self.method, f"random {self.method}"),
            counted(plan.servers, "server") + (f" and {counted(plan.spares, 'spare')}" if plan.spares else ""),
        ]
        if plan.options.pre_vote:
            words.append("PreVote")
        if self.limits is not None:
            units = ("term", "write", "change", "reboot")
            words += [counted(number, unit) for number, unit in zip(self.limits, units, strict=True) if number]
        return ", ".join(words)


def abilities_of(adapter: Adapter, plan: LockstepPlan) -> frozenset[str]:
    """Return the capabilities of an adapter. It need not declare "change", so that one is tried.

    Raises AdapterError, and InconclusiveError if the adapter does not respond.
    """
    can = plan.begin(adapter, SEED).can
    with suppress(AdapterError):  # it may know nothing of spares
        run = replace(plan, spares=1).begin(adapter, SEED)
        run.execute(LockstepEvent(1, "change", run.servers[0], member=run.servers[-1], to="voter"))
        if "change" not in run.unsupported and run.rejection is None:
            return can | {"change"}
    return can


def parts_for(can: Collection[str], common: LockstepPlan, sizes: Sequence[int], effort: float) -> list[Part]:
    """Return the parts that an adapter can follow. `common` has the seed and the options for the judge."""
    parts = [part for size in sizes for part in parts_of_size(size, can)]
    # Fewer sizes get the requests of all.
    factor = effort * len(SIZES) / len(sizes)
    fitted = []
    for number, part in enumerate(parts):
        steps = max(1, round(part.plan.steps * factor))
        plan = replace(
            common,
            servers=part.plan.servers,
            spares=part.plan.spares,
            options=part.plan.options,
            steps=steps,
            runs=max(1, steps // REQUESTS_OF_SCENES) if part.method == "scenes" else None,
            seed=seed_of_walk(common.seed, number),
            shrink_requests=SHRINK_REQUESTS,
            goes_on=True,
        )
        fitted.append(replace(part, plan=plan))
    return fitted


def parts_of_size(servers: int, can: Collection[str]) -> Iterator[Part]:
    """Yield the parts for one number of first members. Their requests add up to about a minute of CPU time."""
    changes = "change" in can
    # One entry in a message gives the most moments at which a scene can be cut.
    single = ClusterOptions(batch=1 if "batch" in can else None)

    def plan(steps: int, spares: int = 0, options: ClusterOptions = single) -> LockstepPlan:
        return LockstepPlan(servers, steps, spares=spares, options=options)

    for name, script in SCRIPTS.items():
        if len(script.servers) == servers and (changes or not script.changes_members):
            yield Part("script", plan(1), script=name)

    is_small = servers <= 3  # most bugs show with three servers, and there each request does the most
    requests = 12_000 if is_small else 4_000
    yield Part("events", plan(requests, options=ClusterOptions()))
    yield Part("scenes", plan(2 * requests))
    if "pre_vote" in can:
        yield Part("events", plan(requests // 2, options=ClusterOptions(pre_vote=True)))
    if changes:
        yield Part("events", plan(requests // 2, spares=2))
        yield Part("scenes", plan(2 * requests, spares=1))

    if servers == 3:
        yield Part("search", plan(25_000), limits=Limits(terms=4, entries=1))
    if servers == 3 and changes:
        yield Part("search", plan(25_000, spares=1), limits=Limits(terms=2, changes=2, reboots=1))
    if servers == 4:
        limits = Limits(terms=3, changes=1) if changes else Limits(terms=3, entries=1, reboots=1)
        yield Part("search", plan(50_000 if changes else 25_000), limits=limits)


class PartResult(NamedTuple):
    """The result of a part, as plain values."""

    part: Part
    summary: str
    checked: int
    figures: Counter[str]
    is_stuck: bool
    """Whether a run with fixed members did not recover."""
    findings: list[Finding]
    differences: dict[str, Difference]
    first_difference: Finding | None
    """The shortest schedule to a difference that is not allowed."""
    unsupported: dict[str, str]
    why: str
    """The reason if the part is inconclusive."""


def run_part(adapter: Adapter, part: Part, deadline: float | None = None) -> PartResult:
    """Run a part, at most until `time.time()` reaches the deadline. Raises AdapterError."""
    plan = replace(part.plan, max_seconds=None if deadline is None else deadline - time.time())
    is_over = plan.timer()
    outcome = LockstepOutcome()
    remark = ""
    first_difference = None
    try:
        if part.method == "script" and not is_over():
            remark = run_script(adapter, plan, part.script, outcome)
        elif part.limits is not None:
            search = DirectedSearch(adapter, plan, part.limits, outcome)
            search.search(is_over)
            remark = counted(search.states, "predicted state")
        elif part.method == "scenes":
            outcome = drive(adapter, plan, play=play_random_scenes)
        elif part.method == "events":
            outcome = drive(adapter, plan)
            first_difference = search_for_harm(adapter, plan, outcome)
    except InconclusiveError as error:
        outcome.why = str(error)
    why = outcome.why or ("time limit reached" if is_over() else "")
    findings = distinct_findings(adapter, plan, outcome.rejected)
    if outcome.unrecovered:
        remark = f"{len(outcome.unrecovered)} of {counted(outcome.runs, 'run')} did not recover"
    words = (counted(outcome.requests, "request"), remark, counted(len(findings), "finding") if findings else "", why)
    return PartResult(
        part=part,
        summary="; ".join(filter(None, words)),
        checked=outcome.checked,
        figures=outcome.figures,
        # After careless changes of the members, even a correct cluster may be stuck.
        is_stuck=bool(outcome.unrecovered) and not plan.spares,
        findings=findings,
        differences=outcome.differences,
        first_difference=first_difference,
        unsupported=outcome.unsupported,
        why=why,
    )


def run_script(adapter: Adapter, plan: LockstepPlan, name: str, outcome: LockstepOutcome) -> str:
    """Follow a script as far as the library can, then judge its events as a run. Return why it ended early."""
    cluster = ScriptedCluster(adapter, plan.names, judged=False, options=plan.options)
    why, _ = follow(SCRIPTS[name], cluster)
    outcome.add(replay(lambda: plan.begin(adapter, SEED), cluster.events))
    return "" if outcome.rejected else why


def search_for_harm(adapter: Adapter, plan: LockstepPlan, outcome: LockstepOutcome) -> Finding | None:
    """Continue the runs that differ, if none was rejected. Return the shortest one up to a difference."""
    if outcome.rejected or outcome.why or not outcome.schedules:
        return None
    search = HarmSearch(adapter, replace(plan, steps=min(plan.steps, LockstepPlan.steps), runs=None), outcome)
    search.search(plan.timer())
    if not differs(outcome.differences):
        outcome.why = search.why
    shortest = search.first_difference()
    return None if shortest is None else finding_of(shortest, "lead to the first difference")
