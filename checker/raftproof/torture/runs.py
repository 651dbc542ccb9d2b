"""Runs of clusters under faults: clients, faults, recovery and checks.

A simulated run depends only on its seed, so every failure can be repeated. With real processes, a seed repeats the
faults and the clients' requests, not the result: the timing of processes is random.
"""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, islice
from pathlib import Path
from random import Random

from raftimpl.server.process import Build
from raftproof.raft.rules import variant_options
from raftproof.torture.checks import FAULTS, HISTORY, LOG, TRACE, Finding, judge_files, remaining, store_findings
from raftproof.torture.mutants import Mutant
from raftproof.torture.nemesis import Fault, schedule
from raftproof.torture.processes import cluster as real_cluster
from raftproof.torture.processes.cluster import RealCluster
from raftproof.torture.requests import get_all
from raftproof.torture.simulated import virtual_time
from raftproof.torture.simulated.cluster import VirtualCluster
from raftproof.torture.simulated.faults import FAULT_KINDS
from raftproof.torture.simulated.operators import SPARES
from raftproof.torture.simulated.server import logging_to
from raftproof.torture.trace_merge import count_events, merge_traces
from raftproof.torture.workload import Client, HistoryRecorder
from raftproof.verdict import Verdict

CLIENTS = 4

FINAL_CLIENT = 1_000
"""The id of the client that checks the cluster after the last fault."""

FAULTS_PER_SIMULATION = 18

VIRTUAL_SECONDS = 15.0
"""Duration of the requests and faults in a simulated run."""

REAL_SECONDS_PER_FAULT = 2.0


@dataclass(frozen=True)
class Plan:
    """The parameters of a run: simulated, or of so many `seconds` with real processes.

    `faults` limits a simulated run to the first faults of its schedule. It changes no other random choice.
    """

    seed: int
    servers: int = 3
    mutant: Mutant | None = None
    seconds: float | None = None
    faults: int | None = None

    @property
    def name(self) -> str:
        """The seed of all random choices."""
        return f"{self.seed}/{self.servers}"

    @property
    def schedule(self) -> tuple[Fault, ...]:
        if self.seconds is None:
            servers = self.servers + SPARES
            return schedule(self.name, servers, VIRTUAL_SECONDS, FAULTS_PER_SIMULATION, FAULT_KINDS)[: self.faults]
        faults = max(1, int(self.seconds / REAL_SECONDS_PER_FAULT))
        return schedule(self.name, self.servers, self.seconds, faults, real_cluster.FAULT_KINDS)

    @property
    def command(self) -> tuple[str, ...]:
        """The command that repeats the run."""
        seed, servers = ("--seed", str(self.seed)), ("--servers", str(self.servers))
        mutant = variant_options(self.mutant.name) if self.mutant else ()
        if self.seconds is not None:
            return ("raftproof", "torture", *seed, "--seconds", f"{self.seconds:g}", *servers, *mutant)
        faults = () if self.faults in (None, FAULTS_PER_SIMULATION) else ("--faults", str(self.faults))
        return ("raftproof", "torture", "--simulated", *seed, "--runs", "1", *servers, *mutant, *faults)


@dataclass(frozen=True)
class TortureRun:
    """A run of a cluster under faults. Its history, trace and faults are files in `folder`.

    `repeat` is the command that repeats it. `operations` counts client requests by function, `outcomes` their outcomes
    (ok, fail, or info for unknown), `faults` the faults by kind, and `counts` events of the servers.
    """

    seed: int
    repeat: tuple[str, ...]
    folder: Path
    findings: Sequence[Finding]
    operations: Counter[str]
    outcomes: Counter[str]
    faults: Counter[str]
    counts: Counter[str]
    seconds: float = 0.0

    @property
    def verdict(self) -> Verdict:
        if any(not finding.is_inconclusive for finding in self.findings):
            return "violated"
        return "inconclusive" if self.findings else "not violated"


def verdict_of_runs(runs: Sequence[TortureRun]) -> Verdict:
    """Return the common verdict of all runs; "inconclusive" if there are none."""
    verdicts = {run.verdict for run in runs}
    if "violated" in verdicts:
        return "violated"
    return "not violated" if verdicts == {"not violated"} else "inconclusive"


def torture(plan: Plan, folder: Path, max_findings: int | None = None) -> TortureRun:
    """Run a cluster, write its files to a folder, and judge them.

    Stop judging after `max_findings`: explaining a finding can take longer than finding it.
    """
    started = time.monotonic()
    folder.mkdir(parents=True, exist_ok=True)
    run = virtual_time.run(simulate(plan, folder)) if plan.seconds is None else asyncio.run(run_cluster(plan, folder))
    findings = list(islice(chain(run.findings, judge_files(folder)), max_findings))
    return replace(run, findings=findings, seconds=time.monotonic() - started)


def with_fewest_faults(plan: Plan, folder: Path) -> TortureRun:
    """Repeat a simulated violation with as few of the first faults as possible, found by bisection."""
    fewest, most = -1, len(plan.schedule)
    while fewest + 1 < most:
        tried = (fewest + most) // 2
        is_violated = torture(replace(plan, faults=tried), folder, max_findings=1).verdict == "violated"
        fewest, most = (fewest, tried) if is_violated else (tried, most)
    return torture(replace(plan, faults=most), folder)


async def simulate(plan: Plan, folder: Path) -> TortureRun:
    with logging_to(folder / LOG):
        return await run_cluster(plan, folder)


async def run_cluster(plan: Plan, folder: Path) -> TortureRun:
    """Run a cluster with clients and faults; check that it recovers; write the files of the run."""
    loop = asyncio.get_running_loop()
    history, faults = HistoryRecorder(loop.time), plan.schedule
    cluster: VirtualCluster | RealCluster
    if plan.seconds is None:
        build = plan.mutant.build if plan.mutant else Build()
        cluster = VirtualCluster(plan.name, plan.servers, build, history, FAULT_KINDS)
    else:
        cluster = RealCluster(folder, plan.servers, plan.mutant and plan.mutant.name)

    def client(number: int) -> Client:
        return Client(number, Random(f"{plan.name}/client {number}"), cluster, history)

    try:
        await cluster.begin()
        end = loop.time() + (plan.seconds or VIRTUAL_SECONDS)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(cluster.inject_faults(faults))
            for number in range(CLIENTS):
                tasks.create_task(client(number).run(end))
        findings = [finding async for finding in recovery_findings(cluster, client(FINAL_CLIENT))]
    finally:
        machines = await cluster.end()
    parts = [trace.splitlines(keepends=True) for trace in cluster.traces()]
    trace = list(merge_traces(parts, cluster.names[: plan.servers], " ".join(plan.command)))
    cluster.counts.update(count_events(trace))
    (folder / HISTORY).write_bytes(b"".join(history.lines))
    (folder / TRACE).write_bytes(b"".join(trace))
    (folder / FAULTS).write_text("".join(f"{fault}\n" for fault in faults), encoding="utf-8")
    return TortureRun(
        plan.seed,
        plan.command,
        folder,
        [*cluster.findings, *findings, *store_findings(machines, history)],
        history.functions,
        history.outcomes,
        Counter(fault.kind for fault in faults),
        cluster.counts,
    )


async def recovery_findings(cluster: VirtualCluster | RealCluster, client: Client) -> AsyncIterator[Finding]:
    """End all faults; yield a finding for each part that does not recover."""
    await cluster.heal()
    timeout_s = cluster.recovery_timeout_s
    for server in range(cluster.servers):
        if await remaining(partial(client.fails_to_write, server), timeout_s):
            yield Finding(
                "liveness", f"after {timeout_s:g} s without faults no write succeeds at {cluster.name_of(server)}"
            )
            return
        if await client.perform(get_all(), server) is None:
            yield Finding("liveness", f"no read succeeds at {cluster.name_of(server)}")
            return
    if leases := await remaining(cluster.leases, timeout_s):
        yield Finding("leases", f"leases {leases} did not expire without keep-alive requests")
    if indexes := await remaining(cluster.different_indexes, timeout_s):
        yield Finding("stores", f"the servers do not reach the same applied index: {indexes}")
    for server in range(cluster.servers):
        await client.perform(get_all(), server)
