"""`raftproof torture`: test clusters of complete servers under faults."""

import signal
import time
from functools import partial
from math import inf
from pathlib import Path
from typing import Annotated

import typer

from raftimpl.core.raft import MAX_SERVERS
from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES, SUCCESS
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import status_on_stderr
from raftproof.errors import UsageError
from raftproof.files import require_directory, require_writable
from raftproof.raft.rules import code_of, variant_name
from raftproof.tasks import tasks_on

CLUSTER = o.OptionGroup("The cluster")
RUNS = o.OptionGroup("Runs")

SIMULATED = CLUSTER.flag("Use virtual time, disks and network: a cluster is one process.", "--simulated")
RULES = CLUSTER.option("MODULE:CLASS", "Use your subclass of Raft, such as my_rules:MyRaft.")
MUTANT = CLUSTER.option("NAME", "Use a server with a known bug; `--mutant list` lists them.")
CUT = CLUSTER.option("LINKS", "Links that stay cut, such as '0-2,1>0'. With 1>0, the messages from s1 to s0 are lost.")
SECONDS = RUNS.option("SECONDS", "Duration of the faults in a run. With --simulated: start no new run after this time.")
SEED = RUNS.option("N", "Seed of the first run; later runs count up. [default: a new one]")
RUN_COUNT = RUNS.option("N", "Number of runs. [default: 1; with --simulated, as many as fit in the time]")
FAULTS = RUNS.option("N", "With --simulated: use only the first N faults of the schedule.")
KEEP = o.OUTPUT.option("DIR", "Directory for the files of a run with violations. [default: a temporary one]")


def torture(
    servers: Annotated[int, CLUSTER.option("N", "Number of servers.")] = 3,
    simulated: Annotated[bool, SIMULATED] = False,
    rules: Annotated[str | None, RULES] = None,
    mutant: Annotated[str | None, MUTANT] = None,
    cut: Annotated[str | None, CUT] = None,
    seconds: Annotated[float, SECONDS] = 60.0,
    seed: Annotated[int | None, SEED] = None,
    runs: Annotated[int | None, RUN_COUNT] = None,
    faults: Annotated[int | None, FAULTS] = None,
    workers: o.WorkersOption = None,
    ray: o.RayOption = None,
    keep: Annotated[Path | None, KEEP] = None,
    json: o.JsonOption = None,
) -> int:
    """Run clusters under faults, and judge their behaviour.

    Clients on all servers record their requests, and the servers record their steps; both recordings are judged. After
    the last fault, the cluster must recover completely. The files of a run with violations are kept.

    By default, the servers are processes with proxies between them. They suffer kill -9, pauses, slow and cut links,
    torn and damaged logs, replacement after the loss of a disk, and (as root) full disks. A seed repeats the faults,
    not the result.

    With --simulated, complete servers run on virtual disks and virtual TCP, a few seconds for each run. They suffer
    lost, repeated and reordered messages, failed fsyncs, damaged files, wrong clocks, and membership changes. Nodes of
    the library then suffer lasting faults and interrupted recoveries. The same seed gives the same run, to the byte. A
    violation is repeated with as few faults as possible.

    `raftproof docs guides/torture` lists all faults and checks.

    Exit codes:
      0  not violated, which proves nothing
      1  violated: the report has a command that repeats the run
      2  invalid options
      3  inconclusive

    Examples:
      raftproof torture --seconds 60 --seed 1
      raftproof torture --simulated --seed 1 --runs 100
      raftproof torture --simulated --seconds 600 --servers 5
      raftproof torture --simulated --cut '0-2,1>0' --runs 5
      raftproof torture --simulated --mutant sends-before-sync --seed 1
    """
    o.require_range("--servers", servers, 1, MAX_SERVERS)
    o.require_range("--runs", runs, 1)
    o.require_range("--faults", faults, 0)
    if not 0 < seconds < inf:
        raise UsageError(f"invalid --seconds {seconds:g}: expected a number above 0")
    if not simulated and (ray or workers is not None):  # clusters of real processes would disturb each other's timing
        raise UsageError(f"{'--ray' if ray else '--workers'} needs --simulated")
    links = o.parse_directed_cut(cut, [f"s{server}" for server in range(servers)])
    require_writable(json)
    require_directory(keep, "--keep")
    with o.importing_server():
        from raftproof.cli.torture.report import mutant_list, torture_document, torture_text
        from raftproof.torture.mutants import mutant_named
        from raftproof.torture.runs import TorturePlan, verdict_of_runs
        from raftproof.torture.series import run_series

    if mutant == "list":
        typer.echo(mutant_list())
        return SUCCESS
    variant = variant_name(mutant, rules)
    broken = mutant_named(variant) if variant else None
    plan = TorturePlan(o.seed_or_random(seed), servers, broken, None if simulated else seconds, faults, links)
    if not simulated:
        runs = runs or 1
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # as Ctrl-C, so that no server outlives this process
    started = time.monotonic()
    done = []
    with tasks_on(workers, ray, partial(code_of, variant)) as tasks, status_on_stderr("torture") as status:
        for run in run_series(plan, runs, seconds, keep, tasks):
            done.append(run)
            status.show(f"{len(done):,} runs, the last with seed {run.seed}, {time.monotonic() - started:.0f} s")
    spent = time.monotonic() - started
    write_document("torture", torture_document(plan, done, spent), json)
    print_text(torture_text(plan, done, spent), json)
    return EXIT_CODES[verdict_of_runs(done)]
