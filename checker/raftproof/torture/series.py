"""A series of runs with consecutive seeds, up to the first run with findings. Only that run keeps its files."""

import shutil
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from itertools import count, islice
from pathlib import Path
from tempfile import TemporaryDirectory

from raftproof.files import require_folder, temporary_folder
from raftproof.tasks import Tasks
from raftproof.torture.runs import Plan, TortureRun, torture, with_fewest_faults


def run_series(
    first: Plan, runs: int | None, seconds: float, keep: Path | None, workers: Tasks | None
) -> Iterator[TortureRun]:
    """Yield each run as it ends.

    Args:
        first: The plan of the first run. The others differ only in their seeds.
        runs: The number of runs; None for as many as start within `seconds`.
        seconds: The time limit, if `runs` is None.
        keep: The parent of the runs' folders; None for the temporary folder of the system.
        workers: Executes the runs; None to execute them in this process.
    """
    started = time.monotonic()
    plans = (replace(first, seed=seed) for seed in islice(count(first.seed), runs))
    results = workers.map(run_without_files, plans) if workers else (run_in_new_folder(plan, keep) for plan in plans)
    for run in results:
        if run.findings:
            yield with_local_files(run, first, keep) if workers else run
            return
        yield run
        if runs is None and time.monotonic() - started >= seconds:
            return


def run_without_files(plan: Plan) -> TortureRun:
    with TemporaryDirectory() as folder:
        return torture(plan, Path(folder), max_findings=1)


def with_local_files(run: TortureRun, first: Plan, keep: Path | None) -> TortureRun:
    """Repeat the run of a worker here, to get its files. If the findings do not recur, those of the worker count."""
    repeated = run_in_new_folder(replace(first, seed=run.seed), keep)
    return repeated if repeated.findings else run


def run_in_new_folder(plan: Plan, keep: Path | None) -> TortureRun:
    """Execute a run in a new folder. Delete the folder, unless the run has findings or raises an error."""
    if keep is None:
        folder = temporary_folder(f"raftproof-torture-{plan.seed}-", "--keep")
    else:
        folder = keep / f"seed-{plan.seed}"
        require_folder(folder, "--keep")
    try:
        run = run_and_shrink(plan, folder)
    except KeyboardInterrupt:
        shutil.rmtree(folder, ignore_errors=True)
        raise
    except Exception:
        print(f"raftproof: the run of seed {plan.seed} failed; its files are in {folder}", file=sys.stderr)
        raise
    if not run.findings:
        shutil.rmtree(folder)
    return run


def run_and_shrink(plan: Plan, folder: Path) -> TortureRun:
    """Execute a run. A simulated violation is repeated with fewer faults, unless the plan fixes their number."""
    if plan.seconds is not None:  # real processes cannot repeat a run, so the first one is judged in full
        return torture(plan, folder, max_findings=None)
    run = torture(plan, folder, max_findings=1)
    if run.verdict != "violated":
        return run
    return with_fewest_faults(plan, folder) if plan.faults is None else torture(plan, folder)
