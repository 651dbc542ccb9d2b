"""The parts of the suite. Each is a cluster and a way to choose its events, and runs with an adapter of its own."""

import time
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal

from raftproof.adapter.driver import LockstepOutcome, LockstepPlan, differs, drive
from raftproof.adapter.findings import Finding, distinct_findings, finding_of
from raftproof.adapter.harm_search import HarmSearch
from raftproof.adapter.protocol import Adapter, AdapterError, ClusterOptions, LockstepEvent, single_entries
from raftproof.adapter.scripts.api import SCRIPTS, follow
from raftproof.adapter.scripts.cluster import SEED, ScriptedCluster
from raftproof.adapter.shrinking import replay
from raftproof.adapter.suite.random_scenes import play_random_scenes
from raftproof.adapter.suite.search import DirectedSearch, Limits
from raftproof.engine.simulation.walks import seed_of_walk
from raftproof.judgement import Deviation
from raftproof.oracle.errors import InconclusiveError
from raftproof.wording import counted

SIZES = (3, 4, 5)

REQUESTS_OF_SCENES = 150
"""The length of a run of random scenes. Few bugs need more, and old runs get stuck."""

SHRINK_REQUESTS = 10_000
"""For all findings of one part."""

HARM_REQUESTS = 400
"""The random requests after the differences of each part."""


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
        if "change" not in run.unsupported:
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
    """Yield the parts for one number of initial members. Their requests add up to about a minute of CPU time."""
    changes = "change" in can
    single = single_entries(can)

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


@dataclass
class PartResult:
    """The result of a part, as plain values.

    Attributes:
        requests: Without those for shrinking, and for the search for harm.
        first_difference: The shortest schedule to a difference that is not allowed.
        is_stuck: Whether a run with fixed members did not recover.
        unfollowed: The reason if the library cannot follow the script.
        why: The reason if the part is inconclusive.
        error: How the adapter has broken the protocol, if it has.
    """

    part: Part
    requests: int = 0
    checked: int = 0
    rejections: int = 0
    figures: Counter[str] = field(default_factory=Counter)
    findings: list[Finding] = field(default_factory=list)
    differences: dict[str, Deviation] = field(default_factory=dict)
    first_difference: Finding | None = None
    unsupported: dict[str, str] = field(default_factory=dict)
    remark: str = ""
    is_stuck: bool = False
    unfollowed: str = ""
    why: str = ""
    error: str = ""

    @property
    def summary(self) -> str:
        findings = counted(len(self.findings), "finding") if self.findings else ""
        if self.rejections > len(self.findings):
            findings += f" from {self.rejections:,} rejected runs"
        words = (counted(self.requests, "request"), self.remark, findings, self.unfollowed, self.why, self.error)
        return "; ".join(filter(None, words))


class PartRunner:
    """Runs a part, at most until `time.time()` reaches the deadline."""

    def __init__(self, adapter: Adapter, part: Part, deadline: float | None = None) -> None:
        self._adapter = adapter
        self._part = part
        self._plan = replace(part.plan, max_seconds=None if deadline is None else deadline - time.time())
        self._is_over = self._plan.timer()
        self._outcome = LockstepOutcome()
        self._result = PartResult(part)

    def result(self) -> PartResult:
        result = self._result
        outcome = self._outcome
        try:
            if not self._is_over():
                self._run()
                self._search_for_harm()
        except InconclusiveError as error:
            outcome.why = str(error)
        except AdapterError as error:  # the findings so far still count
            result.error = str(error)
        result.why = outcome.why or ("time limit reached" if self._is_over() else "")
        result.findings = distinct_findings(self._adapter, self._plan, outcome.rejected, self._is_over)
        if outcome.unrecovered:
            result.remark = f"{len(outcome.unrecovered)} of {counted(outcome.runs, 'run')} did not recover"
            # After careless membership changes, even a correct cluster may be stuck.
            result.is_stuck = not self._plan.spares
        return replace(
            result,
            requests=outcome.requests,
            checked=outcome.checked,
            rejections=outcome.rejections,
            figures=outcome.figures,
            differences=outcome.differences,
            unsupported=outcome.unsupported,
        )

    def _run(self) -> None:
        match self._part.method:
            case "events":
                drive(self._adapter, self._plan, outcome=self._outcome)
            case "scenes":
                drive(self._adapter, self._plan, play=play_random_scenes, outcome=self._outcome)
            case "script":
                self._run_script()
            case "search":
                assert self._part.limits is not None
                search = DirectedSearch(self._adapter, self._plan, self._part.limits, self._outcome)
                end = "no more were predicted" if search.search(self._is_over) else "more are left"
                self._result.remark = f"{counted(search.states, 'state')}, {end}"

    def _run_script(self) -> None:
        """Follow a script until the library cannot, then judge its events as a run."""
        plan = self._plan
        cluster = ScriptedCluster(self._adapter, plan.names, judged=False, options=plan.options)
        unfollowed, failure = follow(SCRIPTS[self._part.script], cluster)
        self._outcome.add(replay(lambda: plan.begin(self._adapter, SEED), cluster.events))
        if not self._outcome.rejected:
            self._result.unfollowed = unfollowed
            if failure is not None:
                self._outcome.why = f"the library has failed once, but not again: {failure.reason}"

    def _search_for_harm(self) -> None:
        """Continue the runs that differ, if none was rejected."""
        outcome = self._outcome
        if outcome.rejected or outcome.why or not outcome.schedules:
            return
        plan = replace(self._plan, steps=HARM_REQUESTS, runs=None)
        search = HarmSearch(self._adapter, plan, outcome, self._is_over)
        search.search()
        if not differs(outcome.differences):
            outcome.why = search.why
        shortest = search.first_difference()
        if shortest is not None:
            self._result.first_difference = finding_of(shortest, "lead to the first deviation")


def run_part(adapter: Adapter, part: Part, deadline: float | None = None) -> PartResult:
    return PartRunner(adapter, part, deadline).result()
