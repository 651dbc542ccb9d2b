"""The runs of `raftproof torture`. Only that command imports this module: it needs the extra `server`."""

import shutil
import signal
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import count, islice
from pathlib import Path
from tempfile import TemporaryDirectory

import typer

from raftproof.budget import Progress
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import progress_on_stderr, require_folder, temporary_folder, write_document
from raftproof.errors import UsageError
from raftproof.raft.rules import code_of, variant_text
from raftproof.tasks import Tasks, tasks_on
from raftproof.torture.mutants import MUTANTS, mutant_named
from raftproof.torture.report import document_of, text_of, verdict_of
from raftproof.torture.runs import Plan, TortureRun, torture, with_fewest_faults


def torture_and_report(
    seconds: float,
    seed: int,
    servers: int,
    simulated: bool,
    mutant: str | None,
    runs: int | None,
    faults: int | None,
    keep: Path | None,
    ray: str | None,
    json: str | None,
) -> int:
    if mutant == "list":
        for each in MUTANTS.values():
            typer.echo(f"{each.name:34} {each.description}")
        return 0
    broken = mutant_named(mutant) if mutant else None
    if not simulated:
        if ray:
            raise UsageError("--ray needs --simulated")
        runs = runs or 1
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # as Ctrl-C, so that no server outlives this process
    plan = Plan(seed, servers, broken, None if simulated else seconds, faults)
    started = time.monotonic()
    with tasks_on(ray, partial(code_of, mutant)) as tasks:
        done = list(all_runs(plan, runs, seconds, keep, tasks if ray else None))
    spent = time.monotonic() - started
    what = f"{servers} servers, {'simulated' if simulated else 'real processes'}"
    what += variant_text(mutant)
    write_document("torture", document_of(done, what, spent), json)
    if json != "-":
        typer.echo(text_of(done, what, spent))
    return EXIT_CODES[verdict_of(done)]


def all_runs(
    plan: Plan, runs: int | None, seconds: float, keep: Path | None, tasks: Tasks | None
) -> Iterator[TortureRun]:
    """Yield runs with this seed and the next ones, up to the limit, or up to the first with findings."""
    started = time.monotonic()

    def line(progress: Progress) -> str:
        return f"{progress.states:,} runs, the last with seed {progress.depth}, {progress.seconds:.0f} s"

    plans = (replace(plan, seed=seed) for seed in islice(count(plan.seed), runs))
    done = tasks.map(run_without_files, plans) if tasks else (run_in_new_folder(each, keep) for each in plans)
    with progress_on_stderr("torture", line) as progress:
        for number, run in enumerate(done, 1):
            progress(Progress(number, sum(run.operations.values()), run.seed, 0, time.monotonic() - started))
            if tasks and run.findings:  # again here, for its files
                again = run_in_new_folder(replace(plan, seed=run.seed), keep)
                run = again if again.findings else run
            yield run
            if run.findings or (runs is None and time.monotonic() - started >= seconds):
                return


def run_without_files(plan: Plan) -> TortureRun:
    with TemporaryDirectory() as folder:
        return torture(plan, Path(folder), max_findings=1)


def run_in_new_folder(plan: Plan, keep: Path | None) -> TortureRun:
    """Execute a run in a new folder. Delete the folder, unless the run has findings or raises an error."""
    if keep is None:
        folder = temporary_folder(f"raftproof-torture-{plan.seed}-", "--keep")
    else:
        folder = keep / f"seed-{plan.seed}"
        require_folder(folder, "--keep")
    try:
        run = torture(plan, folder, max_findings=None if plan.seconds else 1)
        if run.verdict == "violated" and plan.seconds is None:
            run = with_fewest_faults(plan, folder) if plan.faults is None else torture(plan, folder)
    except KeyboardInterrupt:
        shutil.rmtree(folder, ignore_errors=True)
        raise
    except Exception:
        print(f"raftproof: the run of seed {plan.seed} failed; its files are in {folder}", file=sys.stderr)
        raise
    if not run.findings:
        shutil.rmtree(folder)
    return run
