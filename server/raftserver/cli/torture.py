"""`raftserver torture`: test clusters of complete servers under faults."""

import signal
import time
from collections.abc import Iterable
from math import inf
from pathlib import Path

import typer

from raftimpl.core.raft import MAX_SERVERS
from raftproof import UsageError
from raftproof.server_support.checker import require_runnable, server_design, torture_workers
from raftproof.server_support.commands import (
    JSON,
    OUTPUT,
    RAY,
    SUCCESS,
    VERBOSE,
    WORKERS,
    OptionGroup,
    exit_code,
    parse_directed_cut,
    print_text,
    require_range,
    seed_or_random,
    status_on_stderr,
    write_document,
)
from raftproof.server_support.files import require_directory, require_writable
from raftserver.report.torture import TortureSeries, mutant_list, run_summary, torture_document, torture_text
from raftserver.torture.mutants import mutant_named
from raftserver.torture.runs import TorturePlan, TortureRun
from raftserver.torture.series import run_series

CLUSTER = OptionGroup("The cluster")
RUNS = OptionGroup("Runs")

SIMULATED = CLUSTER.flag("Simulate time, disks and the network, which makes runs fast and reproducible.", "--simulated")
RULES = CLUSTER.option("FILE:CLASS", "Use your subclass of Raft, such as my_rules.py:MyRaft or my_rules:MyRaft.")
MUTANT = CLUSTER.option("NAME", "Run servers that have this known bug. `--mutant list` prints the names of the bugs.")
CUT = CLUSTER.option(
    "LINKS",
    "Cut these links for the whole run. 0-2 cuts both directions between s0 and s2; '1>0' drops only the messages "
    "from s1 to s0.",
)
SECONDS = RUNS.option(
    "SECONDS",
    "How long each run injects faults. With --simulated, this is instead an alternative to --runs: new runs start "
    "until the time is up.",
    default=60.0,
)
SEED = RUNS.option("N", "Seed for the first run; later runs use N+1, N+2, and so on. [default: random]")
RUN_COUNT = RUNS.option("N", "Number of runs. [default: 1; with --simulated, as many as fit in --seconds]")
FAULTS = RUNS.option("N", "With --simulated, inject only the first N faults of each run.")
KEEP = OUTPUT.option("DIR", "Keep the logs and recordings of a failed run here. [default: a temporary directory]")


def torture(
    servers: int = CLUSTER.option("N", "Number of servers.", default=3),
    simulated: bool = SIMULATED,
    rules: str | None = RULES,
    mutant: str | None = MUTANT,
    cut: str | None = CUT,
    seconds: float = SECONDS,
    seed: int | None = SEED,
    runs: int | None = RUN_COUNT,
    faults: int | None = FAULTS,
    workers: int | None = WORKERS,
    ray: str | None = RAY,
    keep: Path | None = KEEP,
    json: str | None = JSON,
    verbose: bool = VERBOSE,
) -> int:
    """Run whole clusters under random crashes, network faults and disk faults, and check that they stay correct.

    Clients record their requests, servers record their steps, and raftproof checks both recordings. After the last
    fault, the cluster must recover completely. If a run fails a check, its files are kept.

    By default, the servers are real processes with proxies between them. The faults are kill -9, pauses, slow and cut
    links, torn and damaged logs, lost disks, and (as root) full disks. A seed reproduces the faults, but not their
    exact timing.

    With --simulated, the servers run on virtual disks and virtual TCP, and a run takes a few seconds. The faults
    include lost, duplicated and reordered messages, failed fsyncs, damaged files, wrong clocks, and membership changes.
    The same seed gives the same run, byte for byte. If a run fails, raftproof tries to reproduce the failure with fewer
    faults. Each simulated run tests both the key-value server and the library.

    `raftproof docs server/design` describes the faults and checks.

    Exit codes:
      0  no violation was found, which is not a proof
      1  violated: the report shows a command that reproduces the run
      2  invalid options
      3  inconclusive: a check could not decide, no request succeeded, or Ctrl-C

    Examples:
      raftserver torture --simulated --runs 3
      raftserver torture --seconds 60 --seed 1
      raftserver torture --simulated --seconds 600 --servers 5
      raftserver torture --simulated --cut '0-2,1>0' --runs 5
      raftserver torture --simulated --rules my_rules.py:MyRaft --runs 3
      raftserver torture --simulated --mutant sends-before-sync --seed 1
    """
    require_range("--servers", servers, 1, MAX_SERVERS)
    require_range("--runs", runs, 1)
    require_range("--faults", faults, 0)
    if not 0 < seconds < inf:
        raise UsageError(f"invalid --seconds {seconds:g}: expected a number above 0")
    if not simulated and (ray or workers is not None):  # clusters of real processes would disturb each other's timing
        raise UsageError(f"{'--ray' if ray else '--workers'} needs --simulated")
    links = parse_directed_cut(cut, [f"s{server}" for server in range(servers)])
    require_writable(json)
    require_directory(keep, "--keep")
    if mutant == "list":
        typer.echo(mutant_list())
        return SUCCESS
    design = server_design(rules)
    broken = mutant_named(mutant) if mutant else None
    plan = TorturePlan(seed_or_random(seed), servers, broken, None if simulated else seconds, faults, links, design)
    require_runnable(plan.running_design)  # a mutant may serve a feature that the design omits
    if not simulated:
        runs = runs or 1
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # as Ctrl-C, so that no server outlives this process
    with torture_workers(workers, ray, design) as tasks:
        series = collect_runs(plan, run_series(plan, runs, seconds, keep, tasks))
    code = exit_code(series.conclusion)
    write_document("torture", torture_document(series), json)
    print_text(torture_text(series, verbose), json)
    return code


def collect_runs(plan: TorturePlan, runs: Iterable[TortureRun]) -> TortureSeries:
    """Execute the runs, and print each result on stderr as it arrives. After Ctrl-C, return the finished runs."""
    started = time.monotonic()
    finished = []
    is_interrupted = False
    with status_on_stderr("torture") as status:
        try:
            status.show(f"running seed {plan.seed}")
            for run in runs:
                finished.append(run)
                status.announce(run_summary(run))
                status.show(f"finished seed {run.seed}")
        except KeyboardInterrupt:
            is_interrupted = True
    return TortureSeries(plan, finished, time.monotonic() - started, is_interrupted)
