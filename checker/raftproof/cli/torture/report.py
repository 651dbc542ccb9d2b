"""The report of `raftproof torture`, as text and as JSON."""

import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from raftproof.history.gaps import success_gaps
from raftproof.judgement import with_gaps
from raftproof.raft.rules import variant_text
from raftproof.torture.checks import HISTORY_FILE, TRACE_FILE
from raftproof.torture.lasting_cuts import cut_text, leaves_connected_majority
from raftproof.torture.mutants import MUTANTS
from raftproof.torture.runs import STEADY_UNDER_CUT, TorturePlan, TortureRun, verdict_of_runs
from raftproof.torture.simulated.server import NAMES
from raftproof.wording import counted

CHECKS = (
    "the clients' history: linearizable, revisions included (raftproof judge history, model etcd)",
    "the servers' trace: the specification allows every step (raftproof judge trace)",
    "every acknowledged write is in the store at the end, at the revision of its response; none is repeated",
    "every read, also a serializable one, returned the data of the revision in its response",
    "after the last fault: writes succeed on all servers, leases expire, all servers have equal stores",
    "writes continue while links stay cut, if a quorum is fully connected (simulated runs, and with --cut)",
    "watches: every change of the server's store arrives once, in order (simulated runs only)",
    "listed voters and answered changes are committed; restarts do not go back (simulated runs only)",
    "any majority of the voters, left alone, writes and has all acknowledged writes (simulated runs only)",
    "backups, a restore and --force-new-cluster lose no write; wiped servers do not start (simulated runs only)",
    "calls return, stopped nodes close their files, disks open after a power failure (simulated runs only)",
    "the comparison of replicas raises no false alarm, and detects a damaged state (simulated runs only)",
    "library nodes: request ids, progress under lasting faults, interrupted recoveries (simulated runs only)",
)

MAX_DETAIL_LINES = 30
"""Lines of a violation that are shown after its first; the commands below it show the rest."""


def mutant_list() -> str:
    return "\n".join(f"{mutant.name:34} {mutant.description}" for mutant in MUTANTS.values())


def cluster_text(plan: TorturePlan) -> str:
    kind = "simulated" if plan.seconds is None else "real processes"
    if plan.cut:
        kind += f", cut {cut_text(plan.cut, NAMES)}"
    return f"{counted(plan.servers, 'server')}, {kind}{variant_text(plan.mutant.name if plan.mutant else None)}"


def totals(runs: Sequence[TortureRun]) -> dict[str, Counter[str]]:
    return {
        "operations": sum((run.operations for run in runs), Counter()),
        "outcomes": sum((run.outcomes for run in runs), Counter()),
        "faults": sum((run.faults for run in runs), Counter()),
        "servers": sum((run.counts for run in runs), Counter()),
    }


def cut_summary(plan: TorturePlan, runs: Sequence[TortureRun]) -> str:
    steady = sum(run.counts[STEADY_UNDER_CUT] for run in runs)
    summary = f"while the cut lasted, writes resumed and continued in {steady} of {counted(len(runs), 'run')}"
    if leaves_connected_majority(plan.cut, plan.servers):
        return summary
    return f"{summary}; this was not required, because no majority is fully connected"


def find_gaps(plan: TorturePlan, runs: Sequence[TortureRun]) -> Iterator[str]:
    """Yield what a series without a violation does not cover."""
    if verdict_of_runs(runs) != "not violated":
        return
    yield from success_gaps(totals(runs)["operations"], sum((run.successes for run in runs), Counter()))
    if not plan.cut and not any(run.faults for run in runs):
        yield "no fault was injected"
    if plan.cut and not leaves_connected_majority(plan.cut, plan.servers):
        yield "progress under the cut was not required"
    if plan.seconds is not None:
        skipped = sum(check.endswith("(simulated runs only)") for check in CHECKS)
        yield f"{skipped} of {len(CHECKS)} checks run only with --simulated"


def torture_text(plan: TorturePlan, runs: Sequence[TortureRun], seconds: float) -> str:
    """Return the report of a series of runs that began with this plan. The first line is the verdict."""
    count = with_gaps(counted(len(runs), "run"), list(find_gaps(plan, runs)))
    lines = [f"{verdict_of_runs(runs).upper()}: {cluster_text(plan)}, {count} ({seconds:.0f} s)"]
    if plan.cut:
        lines.append(cut_summary(plan, runs))
    for title, counter in totals(runs).items():
        listed = ", ".join(f"{name} {number:,}" for name, number in sorted(counter.items()))
        lines.append(f"{title}: {listed or 'none'}")
    lines += ["judged:", *(f"  {check}" for check in CHECKS)]
    for run in runs:
        if run.violations:
            lines += violation_lines(run)
    return "\n".join(lines)


def violation_lines(run: TortureRun) -> Iterator[str]:
    """Yield the violations of a run, and the commands that repeat and judge it."""
    yield f"\nseed {run.seed}: {run.verdict}"
    for violation in run.violations:
        first, *details = violation.text.splitlines()
        yield f"  {violation.check}: {first}"
        yield from (f"    {line}" for line in details[:MAX_DETAIL_LINES])
    yield f"  logs and recordings: {run.directory}"
    yield "  to repeat the run:"
    yield f"    {shlex.join(run.repeat)}"
    if not (run.directory / TRACE_FILE).exists():  # the run has reached its step limit
        return
    yield "  to judge it again:"
    yield f"    raftproof judge history {shlex.quote(str(run.directory / HISTORY_FILE))} --format json --model etcd"
    yield f"    raftproof judge trace {shlex.quote(str(run.directory / TRACE_FILE))}"


def torture_document(plan: TorturePlan, runs: Sequence[TortureRun], seconds: float) -> dict[str, Any]:
    return {
        "verdict": verdict_of_runs(runs),
        "what": cluster_text(plan),
        "gaps": list(find_gaps(plan, runs)),
        "seconds": round(seconds, 1),
        **totals(runs),
        **({"cut": cut_summary(plan, runs)} if plan.cut else {}),
        "judges": list(CHECKS),
        "runs": [run_document(run) for run in runs],
    }


def run_document(run: TortureRun) -> dict[str, Any]:
    return {
        "seed": run.seed,
        "verdict": run.verdict,
        "seconds": round(run.seconds, 2),
        "repeat": shlex.join(run.repeat),
        "directory": str(run.directory) if run.violations else None,
        "violations": [
            {"judge": each.check, "what": each.text, "open": each.is_inconclusive} for each in run.violations
        ],
    }
