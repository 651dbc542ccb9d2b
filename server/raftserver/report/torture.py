"""The report of `raftserver torture`, as text and as JSON."""

import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from raftproof import Conclusion, Verdict
from raftproof.server_support.checker import design_options, design_suffix
from raftproof.server_support.judges import success_caveats
from raftproof.server_support.reports import (
    BaseResult,
    Block,
    InlineList,
    Paragraph,
    counted,
    keep_verdict_on_screen,
    listed,
    render,
    sentence,
    span,
    with_caveats,
    wrapped,
)
from raftserver.torture.checks import HISTORY_FILE, TRACE_FILE
from raftserver.torture.lasting_cuts import cut_text
from raftserver.torture.mutants import MUTANTS
from raftserver.torture.promises import design_caveats
from raftserver.torture.runs import STEADY_UNDER_CUT, TorturePlan, TortureRun
from raftserver.torture.simulated.host import NAMES

COMMON_CHECKS = (
    "the clients' history is linearizable, including its revision numbers (raftproof judge history)",
    "the specification allows every step in the servers' trace (raftproof judge trace)",
    "the final store contains every acknowledged write exactly once, at the revision reported to the client",
    "every read, even a stale one, returned the correct data for the revision that it reported",
    "after the last fault, writes succeed on all servers, leases expire, and all stores are equal",
    "a fully connected quorum keeps writing while other links stay cut (with --simulated or --cut)",
)
SIMULATED_CHECKS = (
    "a watch receives every change to its server's store once, in order",
    "clients see only committed membership changes, and a restart never lowers the revision",
    "with only a majority running, writes succeed and no acknowledged write is lost",
    "restores and --force-new-cluster lose no writes and reuse no revisions; wiped servers refuse to start",
    "calls never hang; stopped nodes close their files; nodes can restart after a power failure",
    "corrupted state is detected by comparing replicas, with no false alarms",
    "a retried request id has no further effect; embedded nodes survive long faults and interrupted repairs",
)
CHECKS = (*COMMON_CHECKS, *(f"{check} (simulated runs only)" for check in SIMULATED_CHECKS))

TOTALS_TITLES = {"operations": "Requests", "outcomes": "Outcomes", "faults": "Faults", "servers": "Events"}

COUNTER_LABELS = {
    "ok": "succeeded",
    "fail": "failed",
    "info": "unknown",
    "cut": "cut link",
    "concurrent operators": "concurrent admin calls",
    "interrupted writes": "interrupted disk writes",
    "crash within a change": "crash during a membership change",
    "crash within a sync": "crash during fsync",
    "failing machine": "failing state machine",
    "slow machine": "slow state machine",
    "missed changes": "missed membership changes",
    "no descriptors": "out of file descriptors",
    "majorities left alone": "tests with only a majority running",
    "majorities under lasting faults": "progress tests during long faults",
    "random lasting cuts": "long link failures",
    "survivors of two leaders left alone": "tests of successive leader failures",
}
"""Labels for the counters whose JSON keys would be unclear in the text report."""

MAX_DETAIL_LINES = 30
"""How many lines of a violation's details the report shows. The commands printed below them show the rest."""


@dataclass(frozen=True)
class TortureSeries(BaseResult):
    """The finished runs of a series that began with `plan`."""

    plan: TorturePlan
    runs: Sequence[TortureRun]
    seconds: float
    is_interrupted: bool = False

    @property
    def conclusion(self) -> Conclusion:
        outcome: Verdict = "violated" if any(run.verdict == "violated" for run in self.runs) else "not violated"
        conditions = [f"seed {run.seed}: {text}" for run in self.runs for text in run.conclusion.open_conditions]
        if self.is_interrupted:
            conditions.append("the test was interrupted")
        if not self.runs:
            conditions.append("no run has finished")
        passed = sum(run.conclusion.is_positive for run in self.runs)
        partial_claim = f"{counted(passed, 'run')} passed all checks" if passed else ""
        claim = f"the requested runs pass all checks ({cluster_text(self.plan)})"
        return Conclusion(claim, outcome, tuple(conditions), partial_claim)


def mutant_list() -> str:
    lines = []
    for mutant in MUTANTS.values():
        lines += [mutant.name, *wrapped(mutant.description, "    ")]
    return "\n".join(lines)


def run_summary(run: TortureRun) -> str:
    work = f"{counted(run.operations.total(), 'request')}, {counted(run.faults.total(), 'fault')}"
    return f"seed {run.seed}: {run.verdict} ({work}, {run.seconds:.0f} s)"


def cluster_text(plan: TorturePlan) -> str:
    kind = "simulated" if plan.seconds is None else "real processes"
    if plan.cut:
        kind += f", cut {cut_text(plan.cut, NAMES)}"
    if plan.mutant:
        kind += f", mutant {plan.mutant.name}"
    return f"{counted(plan.servers, 'server')}, {kind}{design_suffix(plan.design)}"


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
    if plan.must_survive_cut:
        return summary
    if not plan.design.is_standard:
        return f"{summary}; this was not required, because the design promises no progress under this cut"
    return f"{summary}; this was not required, because no majority is fully connected"


def find_caveats(series: TortureSeries) -> Iterator[str]:
    """Yield what a series without a violation does not cover."""
    plan, runs = series.plan, series.runs
    if not series.conclusion.is_positive:
        return
    yield from success_caveats(totals(runs)["operations"], sum((run.successes for run in runs), Counter()))
    if not plan.cut and not any(run.faults for run in runs):
        yield "no fault was injected"
    if plan.cut and not plan.must_survive_cut:
        yield "progress under the cut was not required"
    yield from design_caveats(plan.design, plan.servers)
    if plan.seconds is not None:
        yield f"{len(SIMULATED_CHECKS)} of {len(CHECKS)} checks run only with --simulated"


def torture_text(series: TortureSeries, verbose: bool) -> str:
    """Return the report on a series of runs. It starts with the verdict."""
    plan, runs = series.plan, series.runs
    overview: list[Block] = [Paragraph(sentence(cut_summary(plan, runs)))] if runs and plan.cut else []
    if runs:
        overview += detail_blocks(runs) if verbose else summary_blocks(series)
    violations = [violation_blocks(run, plan) for run in runs if run.violations]
    return keep_verdict_on_screen(render([Paragraph(verdict_line(series))], overview, *violations))


def verdict_line(series: TortureSeries) -> str:
    plan, runs = series.plan, series.runs
    count = counted(len(runs), "run")
    took = f"({series.seconds:.0f} s)"
    if series.verdict == "violated":
        checks = dict.fromkeys(found.check for found in runs[-1].violations if not found.is_inconclusive)
        failed = f"{listed([repr(check) for check in checks])} {'check' if len(checks) == 1 else 'checks'}"
        return f"VIOLATED: seed {runs[-1].seed} fails the {failed}; {cluster_text(plan)}, {count} {took}"
    if series.is_interrupted:
        progress = f"after {count} without a violation" if runs else "before the first run had finished"
        return f"INCONCLUSIVE: interrupted {progress}; {cluster_text(plan)} {took}"
    caveats = series.conclusion.open_conditions[:1] or list(find_caveats(series))
    return f"{series.verdict.upper()}: {cluster_text(plan)}, {with_caveats(count, caveats)} {took}"


def summary_blocks(series: TortureSeries) -> Iterator[Block]:
    runs = series.runs
    counters = totals(runs)
    outcomes, faults = counters["outcomes"], counters["faults"]
    rows = {
        "Seeds": span(runs[0].seed, runs[-1].seed),
        "Requests": f"{outcomes['ok']:,} succeeded, {outcomes['fail']:,} failed, {outcomes['info']:,} with an unknown "
        "outcome",
        "Faults": f"{faults.total():,} injected, of {counted(len(faults), 'kind')}",
    }
    if series.verdict != "violated":
        rows["Checked"] = "linearizability, conformance to the specification, durability, liveness, and more"
    for title, text in rows.items():
        yield Paragraph(text, f"{title + ':':10}")
    if series.verdict != "violated":
        real_world = "real disks, real sockets, and " if series.plan.seconds is None else ""
        yield ""
        yield Paragraph(
            f"Not covered: {real_world}schedules that these random runs did not try. "
            "To list all faults and checks, add --verbose."
        )


def detail_blocks(runs: Sequence[TortureRun]) -> Iterator[Block]:
    yield f"Seeds:    {span(runs[0].seed, runs[-1].seed)}"
    for key, counter in totals(runs).items():
        counts = sorted(f"{COUNTER_LABELS.get(name, name)}: {number:,}" for name, number in counter.items())
        yield InlineList(counts or ["none"], ",", f"{TOTALS_TITLES[key] + ':':10}")
    yield from ("", "Checks:")
    for check in CHECKS:
        yield Paragraph(check, "  - ")


def violation_blocks(run: TortureRun, plan: TorturePlan) -> Iterator[Block]:
    """Yield the violations of a run, and the commands that repeat and judge it."""
    yield f"Seed {run.seed}: {run.verdict}"
    for violation in run.violations:
        first, *details = violation.text.splitlines()
        yield Paragraph(f"{violation.check}: {first}", "  ", "    ")
        yield from (f"    {line}" for line in details[:MAX_DETAIL_LINES])
    if run.directory.exists():  # Ctrl-C may have come before the files were written
        yield f"  Logs and recordings: {run.directory}"
    yield "  To reproduce the run:"
    yield f"    {shlex.join(run.repeat)}"
    if not (run.directory / TRACE_FILE).exists():  # the run has reached its step limit
        return
    yield "  To check its recordings again:"
    yield f"    raftproof judge history {shlex.quote(str(run.directory / HISTORY_FILE))} --format json --model etcd"
    yield f"    raftproof judge trace {shlex.join([str(run.directory / TRACE_FILE), *design_options(plan.design)])}"


def torture_document(series: TortureSeries) -> dict[str, Any]:
    plan, runs = series.plan, series.runs
    return {
        **series.conclusion.to_dict(),
        "interrupted": series.is_interrupted,
        "what": cluster_text(plan),
        "caveats": list(find_caveats(series)),
        "seconds": round(series.seconds, 1),
        **totals(runs),
        **({"cut": cut_summary(plan, runs)} if plan.cut else {}),
        "judges": list(CHECKS),
        "runs": [run_document(run) for run in runs],
    }


def run_document(run: TortureRun) -> dict[str, Any]:
    return {
        "seed": run.seed,
        **run.conclusion.to_dict(),
        "seconds": round(run.seconds, 2),
        "repeat": shlex.join(run.repeat),
        "directory": str(run.directory) if run.violations and run.directory.exists() else None,
        "violations": [
            {"judge": found.check, "what": found.text, "open": found.is_inconclusive} for found in run.violations
        ],
    }
