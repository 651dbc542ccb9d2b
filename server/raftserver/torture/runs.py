"""Runs of clusters under faults: clients, faults, the liveness test and other checks.

A simulated run depends only on its seed, so every failure can be reproduced. With real processes, a seed reproduces the
faults and the clients' requests, but not the result, because the timing of processes is random.
"""

import asyncio
import shlex
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, islice
from pathlib import Path
from random import Random

from raftimpl.core.types import Configuration
from raftimpl.description import STANDARD, Description
from raftproof import Conclusion
from raftproof.server_support.checker import connected_groups, design_options
from raftproof.server_support.files import write_file
from raftproof.server_support.judges import merge_traces
from raftproof.server_support.reports import BaseResult
from raftserver.etcd.server.process import Build
from raftserver.torture.checks import (
    FAULTS_FILE,
    HISTORY_FILE,
    LIBRARY_LOG_FILE,
    LOG_FILE,
    TRACE_FILE,
    Changes,
    changes_of,
    count_events,
    judge_files,
    store_violations,
)
from raftserver.torture.etcd.admin_operations import SPARES
from raftserver.torture.etcd.cluster import VirtualCluster
from raftserver.torture.etcd.faults import FAULT_KINDS as SIMULATED_FAULT_KINDS
from raftserver.torture.lasting_cuts import cut_text, find_outage
from raftserver.torture.library import fault_phases
from raftserver.torture.mutants import ServerMutant
from raftserver.torture.nemesis import Fault, Link, kinds_for, schedule
from raftserver.torture.polling import poll_until_gone
from raftserver.torture.processes.cluster import RealCluster
from raftserver.torture.processes.faults import FAULT_KINDS as REAL_FAULT_KINDS
from raftserver.torture.promises import must_progress, tolerates_cuts
from raftserver.torture.requests import get_all
from raftserver.torture.simulated import virtual_time
from raftserver.torture.simulated.faults import BASIC_FAULT_KINDS
from raftserver.torture.simulated.host import NAMES
from raftserver.torture.simulated.log_file import logging_to
from raftserver.torture.violations import TortureViolation, conclusion_of
from raftserver.torture.workload import HistoryRecorder, WorkloadClient

CLIENTS = 4

FINAL_CLIENT = 1_000
"""The id of the client that checks the cluster after the last fault."""

FAULTS_PER_SIMULATION = 18

VIRTUAL_SECONDS = 15.0
"""Duration of the requests and faults in a simulated run."""

MAX_STEPS_PER_SERVER = 1_000_000
"""How many callbacks per server a simulation may run before it counts as stuck. A normal run needs a few percent."""

REAL_SECONDS_PER_FAULT = 2.0

STEADY_UNDER_CUT = "runs with steady writes under the given cut"
"""The name of the counter, in `TortureRun.counts`, of runs that kept committing writes despite --cut."""

LOAD_PAUSE_S = 0.03
"""The pause between background writes while members catch up. A simulated log is then compacted about once a second."""


@dataclass(frozen=True)
class TorturePlan:
    """The parameters of a run."""

    seed: int
    servers: int = 3
    mutant: ServerMutant | None = None
    seconds: float | None = None
    """The duration of a run with real processes, or None for a simulated run."""
    faults: int | None = None
    """How many faults of its schedule a simulated run injects; None for all. No other random choice depends on it."""
    cut: frozenset[Link] = frozenset()
    """Links that stay cut during all other faults. The members then never change, so that the topology is fixed."""
    design: Description = STANDARD
    """The rules of the servers, and the contract of the checks. Real processes load them from their location."""

    @property
    def random_seed(self) -> str:
        """The text from which all random choices derive."""
        return f"{self.seed}/{self.servers}"

    @property
    def schedule(self) -> tuple[Fault, ...]:
        if self.seconds is None:
            servers = self.servers + SPARES
            kinds = BASIC_FAULT_KINDS if self.cut else kinds_for(self.design, SIMULATED_FAULT_KINDS)
            return schedule(self.random_seed, servers, VIRTUAL_SECONDS, FAULTS_PER_SIMULATION, kinds)[: self.faults]
        faults = max(1, int(self.seconds / REAL_SECONDS_PER_FAULT))
        real_kinds = {name: kind for name, kind in REAL_FAULT_KINDS.items() if not (self.cut and name == "replacement")}
        return schedule(self.random_seed, self.servers, self.seconds, faults, kinds_for(self.design, real_kinds))

    @property
    def build(self) -> Build:
        return self.mutant.build if self.mutant else Build()

    @property
    def running_design(self) -> Description:
        """The design with the mutant's bug, if that is in the core."""
        return self.mutant.planted_in(self.design) if self.mutant else self.design

    @property
    def must_survive_cut(self) -> bool:
        """Whether the servers must keep writing while the `cut` lasts."""
        members = Configuration(frozenset(range(self.servers)))
        groups = connected_groups(self.cut, self.servers)
        return tolerates_cuts(self.design) and any(must_progress(self.design, group, members) for group in groups)

    @property
    def command(self) -> tuple[str, ...]:
        seed = ["--seed", str(self.seed)]
        cluster = ["--servers", str(self.servers)]
        if self.cut:
            cluster += ["--cut", cut_text(self.cut, NAMES)]
        if self.mutant:
            cluster += ["--mutant", self.mutant.name]
        cluster += design_options(self.design)
        if self.seconds is not None:
            return ("raftserver", "torture", *seed, "--seconds", f"{self.seconds:g}", *cluster)
        faults = () if self.faults in (None, FAULTS_PER_SIMULATION) else ("--faults", str(self.faults))
        return ("raftserver", "torture", "--simulated", *seed, "--runs", "1", *cluster, *faults)


@dataclass(frozen=True)
class TortureRun(BaseResult):
    """The result of a run."""

    seed: int
    repeat: tuple[str, ...]
    """The command line that reproduces the run."""
    directory: Path
    """The directory with the run's history, trace, list of faults, and logs."""
    violations: Sequence[TortureViolation]
    operations: Counter[str] = field(default_factory=Counter)
    """The number of client requests, by operation type."""
    successes: Counter[str] = field(default_factory=Counter, kw_only=True)
    """The number of successful client requests, by operation type."""
    outcomes: Counter[str] = field(default_factory=Counter)
    """The number of client requests by outcome, in Jepsen's words: ok, fail, or info for unknown."""
    faults: Counter[str] = field(default_factory=Counter)
    """The number of injected faults, by kind."""
    counts: Counter[str] = field(default_factory=Counter)
    """Counts of server events, such as crashes and elections. They show that the faults had an effect."""
    changes: Changes | None = None
    """The writes of each revision, as the servers have them at the end."""
    seconds: float = 0.0

    @property
    def conclusion(self) -> Conclusion:
        conclusion = conclusion_of(f"the run with seed {self.seed} passes all checks", self.violations)
        if self.violations or self.successes.total():
            return conclusion
        return conclusion.with_open("no request succeeded, so the run shows nothing")


def torture(plan: TorturePlan, directory: Path, max_violations: int | None = None) -> TortureRun:
    """Run a cluster, write its files to a directory, and judge them.

    Stop judging after `max_violations`: explaining a violation can take longer than finding it.
    """
    started = time.monotonic()
    directory.mkdir(parents=True, exist_ok=True)
    run = torture_servers(plan, directory, max_violations)
    if plan.seconds is None and run.verdict != "violated":
        library = torture_library(plan, directory)
        violations = [*library.violations, *run.violations][:max_violations]
        run = replace(
            run, violations=violations, faults=run.faults + library.faults, counts=run.counts + library.counts
        )
    return replace(run, seconds=time.monotonic() - started)


def torture_servers(plan: TorturePlan, directory: Path, max_violations: int | None = None) -> TortureRun:
    """Run and judge the first part of a run, with servers of etcd's API."""
    if plan.seconds is not None:
        run = asyncio.run(run_cluster(plan, directory))
    else:
        try:
            run = simulate(plan, run_cluster(plan, directory), directory / LOG_FILE)
        except virtual_time.OutOfStepsError as error:
            return unfinished_run(plan, directory, error)
    violations = chain(run.violations, judge_files(directory, run.changes, plan.design))
    return replace(run, violations=list(islice(violations, max_violations)))


def torture_library(plan: TorturePlan, directory: Path) -> TortureRun:
    """Run the second part of a simulated run, with nodes of the library."""
    faults = fault_phases.draw_faults(plan.random_seed, plan.servers, FAULTS_PER_SIMULATION)[: plan.faults]
    work = fault_phases.run_library(plan.random_seed, plan.servers, plan.running_design, plan.build.parts, faults)
    try:
        cluster = simulate(plan, work, directory / LIBRARY_LOG_FILE)
    except virtual_time.OutOfStepsError as error:
        return unfinished_run(plan, directory, error)
    first_by_check: dict[str, TortureViolation] = {}  # one bug usually fails the same check many times
    for violation in cluster.violations:
        first_by_check.setdefault(violation.check, violation)
    violations = [first._replace(text=f"{first.text} (see {LIBRARY_LOG_FILE})") for first in first_by_check.values()]
    kinds = Counter(fault.kind for fault in faults)
    return TortureRun(plan.seed, plan.command, directory, violations, faults=kinds, counts=cluster.counts)


def unfinished_run(plan: TorturePlan, directory: Path, error: virtual_time.OutOfStepsError) -> TortureRun:
    return TortureRun(plan.seed, plan.command, directory, [TortureViolation("steps", str(error), is_inconclusive=True)])


def with_fewest_faults(plan: TorturePlan, directory: Path) -> TortureRun:
    """Repeat a simulated violation with as few of the first faults as possible, found by bisection."""
    too_few = -1  # fewer faults may fail where more pass, so the result need not be the minimum
    enough = len(plan.schedule)
    while too_few + 1 < enough:
        tried = (too_few + enough) // 2
        if torture(replace(plan, faults=tried), directory, max_violations=1).verdict == "violated":
            enough = tried
        else:
            too_few = tried
    return torture(replace(plan, faults=enough), directory)


def simulate[T](plan: TorturePlan, work: Awaitable[T], log_file: Path) -> T:
    """Run a part of a run in virtual time. Raises OutOfStepsError."""

    async def logged() -> T:
        with logging_to(log_file):
            return await work

    return virtual_time.run(logged(), MAX_STEPS_PER_SERVER * plan.servers)


async def run_cluster(plan: TorturePlan, directory: Path) -> TortureRun:
    """Run a cluster with clients and faults; check that it recovers; write the files of the run."""
    loop = asyncio.get_running_loop()
    history = HistoryRecorder(loop.time)
    faults = plan.schedule
    cluster: VirtualCluster | RealCluster
    if plan.seconds is None:
        cluster = VirtualCluster(
            plan.random_seed, plan.servers, plan.running_design, plan.build, history, SIMULATED_FAULT_KINDS
        )
    else:
        mutant = plan.mutant.name if plan.mutant else None
        cluster = RealCluster(directory, plan.servers, plan.design, mutant, REAL_FAULT_KINDS)

    def client(number: int) -> WorkloadClient:
        return WorkloadClient(number, Random(f"{plan.random_seed}/client {number}"), cluster, history)

    try:
        await cluster.begin()
        cluster.set_lasting_cut(plan.cut)
        end = loop.time() + (plan.seconds or VIRTUAL_SECONDS)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(cluster.inject_faults(faults))
            for number in range(CLIENTS):
                tasks.create_task(client(number).run(end))
        if plan.cut:
            await check_and_end_cut(cluster, plan, client)
        violations = [violation async for violation in liveness_violations(cluster, client(FINAL_CLIENT))]
    except BaseException:
        await cluster.abandon()  # without the final checks, so that Ctrl-C takes effect at once
        raise
    replicas = await cluster.end()
    parts = [trace.splitlines(keepends=True) for trace in cluster.traces()]
    trace = list(merge_traces(parts, cluster.names[: plan.servers], shlex.join(plan.command)))
    cluster.counts.update(count_events(trace))
    write_file(directory / HISTORY_FILE, b"".join(history.lines))
    write_file(directory / TRACE_FILE, b"".join(trace))
    write_file(directory / FAULTS_FILE, "".join(f"{fault}\n" for fault in faults))
    return TortureRun(
        seed=plan.seed,
        repeat=plan.command,
        directory=directory,
        violations=[*cluster.violations, *violations, *store_violations(replicas, history)],
        changes=changes_of(replicas),
        operations=history.functions,
        successes=history.successes,
        outcomes=history.outcomes,
        faults=Counter(fault.kind for fault in faults),
        counts=cluster.counts,
    )


async def check_and_end_cut(
    cluster: VirtualCluster | RealCluster, plan: TorturePlan, new_client: Callable[[int], WorkloadClient]
) -> None:
    """End all faults except the cut, and check that writes continue. Then heal the cut for the final checks."""
    if isinstance(cluster, RealCluster):
        await cluster.heal()
    else:
        cluster.end_faults()
    clients = [new_client(CLIENTS + server) for server in range(cluster.servers)]
    problem = await find_outage(lambda at: clients[at].fails_to_write(at), cluster.servers, cluster.election_timeout_s)
    cluster.counts[STEADY_UNDER_CUT] += not problem
    if problem and plan.must_survive_cut:
        cluster.report("lasting cuts", f"while the cut {cut_text(plan.cut, NAMES)} lasts, {problem}")
    cluster.set_lasting_cut(())


async def heal_under_load(cluster: VirtualCluster, client: WorkloadClient) -> list[str]:
    """End all faults while a client writes; return the members that do not catch up.

    It writes through the leader. At other servers it would wait for those that are behind, and so help them.
    """
    is_done = False

    async def write_steadily() -> None:
        while cluster.retains_log and not is_done:
            if cluster.leader:
                await client.fails_to_write(cluster.active.index(cluster.leader))
            await asyncio.sleep(LOAD_PAUSE_S)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(write_steadily())
        await cluster.heal()
        lagging = await poll_until_gone(cluster.lagging_members, cluster.catch_up_timeout_s)
        is_done = True
    return lagging


async def liveness_violations(
    cluster: VirtualCluster | RealCluster, client: WorkloadClient
) -> AsyncIterator[TortureViolation]:
    """End all faults; yield a violation for each part that does not recover."""
    if isinstance(cluster, RealCluster):
        await cluster.heal()
    elif lagging := await heal_under_load(cluster, client):
        after = f"after {cluster.catch_up_timeout_s:.0f} s of writes without faults"
        cluster.report("catch-up", f"{after}, {', '.join(lagging)}")  # before its consequences
    timeout_s = cluster.liveness_timeout_s
    for server in range(cluster.servers):
        if await poll_until_gone(partial(client.fails_to_write, server), timeout_s):
            yield TortureViolation(
                "liveness", f"after {timeout_s:g} s without faults no write succeeds at {cluster.name_of(server)}"
            )
            return
        if not cluster.design.lacks_reads and await client.perform(get_all(), server) is None:
            yield TortureViolation("liveness", f"no read succeeds at {cluster.name_of(server)}")
            return
    leases = await poll_until_gone(cluster.leases, timeout_s)
    if leases:
        yield TortureViolation("leases", f"leases {leases} did not expire without keep-alive requests")
    indexes = await poll_until_gone(cluster.different_indexes, timeout_s)
    if indexes:
        yield TortureViolation("stores", f"the servers do not reach the same applied index: {indexes}")
    for server in range(cluster.servers):  # these reads put the final state of each server into the history
        await client.perform(get_all(), server)
