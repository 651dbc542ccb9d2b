"""`raftproof torture`: test clusters of complete servers under faults."""

from math import inf
from pathlib import Path
from typing import Annotated

import typer

from raftimpl.core.raft import MAX_SERVERS
from raftproof.cli import options as o
from raftproof.cli.output import require_folder, require_writable
from raftproof.cli.serve import server_modules
from raftproof.errors import UsageError
from raftproof.raft.rules import variant_name


def torture(
    seconds: Annotated[
        float, o.option("Duration of the faults in a run. With --simulated: start no new run after this time.")
    ] = 60.0,
    seed: Annotated[int | None, o.option("Seed of the first run; by default, a new one. Later runs count up.")] = None,
    servers: o.ServersOption = 3,
    simulated: Annotated[
        bool, typer.Option("--simulated", help="Virtual time, disks and network, in one process.")
    ] = False,
    mutant: Annotated[str | None, o.option('Test this broken variant ("list" lists them).', "NAME")] = None,
    rules: o.RulesOption = None,
    runs: Annotated[
        int | None, o.option("Number of runs. By default 1; with --simulated, as many as fit in the time.")
    ] = None,
    faults: Annotated[int | None, o.option("With --simulated: use only this many faults of the schedule.")] = None,
    keep: Annotated[Path | None, o.option("Folder for the files of a run with findings.", "DIR")] = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
) -> int:
    """Run clusters under faults, and judge their behaviour.

    Clients on all servers record their requests, and the servers record their steps; both recordings are judged.

    The servers are processes with proxies between them. Faults: kill -9, pauses, slow, broken and cut links (in one
    direction or both), full disks (if this process may mount a tmpfs, as root can), a torn end of the log, which must
    be harmless, a damaged byte in fsynced data, which the server must refuse, and servers that lose their disk and are
    replaced. A seed repeats the faults, not the result.

    With --simulated, complete servers run on virtual disks and virtual TCP. A run takes a few seconds. It has lost,
    repeated and reordered messages, crashes during a sync, wrong clocks, and operators who change the members. Then
    each majority of the voters is left alone, and must write. The same seed gives the same run, to the byte. A run that
    finds a violation is repeated with as few of its first faults as possible. Half of the seeds use PreVote.

    After the last fault the cluster must recover completely. The files of a run with findings are kept for raftproof
    judge.

    Exit codes: 0 nothing found (which proves nothing), 1 violated, 2 invalid arguments, 3 inconclusive.

    \b
    Examples:
      raftproof torture --seconds 60 --seed 1
      raftproof torture --simulated --seed 1 --runs 100
      raftproof torture --simulated --seconds 600 --servers 5
      raftproof torture --simulated --mutant sends-before-sync --seed 1
    """
    if not 1 <= servers <= MAX_SERVERS:
        raise UsageError(f"--servers must be from 1 to {MAX_SERVERS}, not {servers}")
    if not 0 < seconds < inf:
        raise UsageError(f"--seconds must be a number above 0, not {seconds:g}")
    if runs is not None and runs < 1:
        raise UsageError(f"--runs must be at least 1, not {runs}")
    if faults is not None and faults < 0:
        raise UsageError(f"--faults must be at least 0, not {faults}")
    require_writable(json)
    require_folder(keep, "--keep")
    server_modules("process")
    from raftproof.cli.torture_runs import torture_and_report  # needs the extra `server`

    mutant = variant_name(mutant, rules)
    return torture_and_report(seconds, o.seed_of(seed), servers, simulated, mutant, runs, faults, keep, ray, json)
