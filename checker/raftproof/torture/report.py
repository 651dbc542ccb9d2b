"""The report of `raftproof torture`, as text and as JSON."""

import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from raftproof.torture.checks import HISTORY, TRACE
from raftproof.torture.runs import TortureRun
from raftproof.verdict import Verdict

JUDGES = (
    "the clients' history: linearizable, revisions included (raftproof judge history, model etcd)",
    "the servers' trace: the specification allows every step (raftproof judge trace)",
    "every acknowledged write is in the store at the end, at the revision of its response",
    "every read, also a serializable one, returned the data of the revision in its response",
    "after the last fault: writes succeed on all servers, leases expire, all servers have equal stores",
    "watches: every change of the server's store arrives once, in order (simulated runs only)",
    "listed voters and answered changes are committed; restarts do not go back (simulated runs only)",
    "any majority of the voters, left alone, writes and has all acknowledged writes (simulated runs only)",
    "backups, a restore and --force-new-cluster lose no write; wiped servers do not start (simulated runs only)",
)

SHOWN = 30
"""Number of lines of a finding that are shown; the commands below it show the rest."""


def verdict_of(runs: Sequence[TortureRun]) -> Verdict:
    """Return the common verdict of all runs; "inconclusive" if there are none."""
    verdicts = {run.verdict for run in runs}
    return "violated" if "violated" in verdicts else "not violated" if verdicts == {"not violated"} else "inconclusive"


def totals(runs: Sequence[TortureRun]) -> dict[str, Counter[str]]:
    return {
        "operations": sum((run.operations for run in runs), Counter()),
        "outcomes": sum((run.outcomes for run in runs), Counter()),
        "faults": sum((run.faults for run in runs), Counter()),
        "servers": sum((run.counts for run in runs), Counter()),
    }


def text_of(runs: Sequence[TortureRun], what: str, seconds: float) -> str:
    """Return the report; the first line is the verdict."""
    count = f"{len(runs)} {'run' if len(runs) == 1 else 'runs'}"
    lines = [f"{verdict_of(runs).upper()}: {what}, {count} ({seconds:.0f} s)"]
    for name, counter in totals(runs).items():
        lines.append(f"{name}: {', '.join(f'{key} {number:,}' for key, number in sorted(counter.items())) or 'none'}")
    lines += ["judged:", *(f"  {judge}" for judge in JUDGES)]
    for run in runs:
        if run.findings:
            lines += lines_of_findings(run)
    return "\n".join(lines)


def lines_of_findings(run: TortureRun) -> Iterator[str]:
    """Yield the findings of a run, and the commands that repeat and judge it."""
    yield f"\nseed {run.seed}: {run.verdict}"
    for finding in run.findings:
        first, *more = finding.what.splitlines()
        yield f"  {finding.judge}: {first}"
        yield from (f"    {line}" for line in more[:SHOWN])
    yield f"  logs and recordings: {run.folder}"
    yield "  to repeat the run:"
    yield f"    {shlex.join(run.repeat)}"
    yield "  to judge it again:"
    yield f"    raftproof judge history {shlex.quote(str(run.folder / HISTORY))} --format json --model etcd"
    yield f"    raftproof judge trace {shlex.quote(str(run.folder / TRACE))}"


def document_of(runs: Sequence[TortureRun], what: str, seconds: float) -> dict[str, Any]:
    return {
        "verdict": verdict_of(runs),
        "what": what,
        "seconds": round(seconds, 1),
        **totals(runs),
        "judges": list(JUDGES),
        "runs": [
            {
                "seed": run.seed,
                "verdict": run.verdict,
                "seconds": round(run.seconds, 2),
                "repeat": shlex.join(run.repeat),
                "folder": str(run.folder) if run.findings else None,
                "findings": [
                    {"judge": finding.judge, "what": finding.what, "open": finding.is_inconclusive}
                    for finding in run.findings
                ],
            }
            for run in runs
        ],
    }
