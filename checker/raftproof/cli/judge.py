"""`raftproof judge`: check whether the behaviour of another implementation is allowed."""

import shlex
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated

import typer

from raftproof.cli import options as o
from raftproof.cli.history import WORST_FIRST, report
from raftproof.cli.history import history as history
from raftproof.cli.output import counter_on_stderr, require_writable, write_file
from raftproof.conformance.lockstep.adapter import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.conformance.lockstep.adapter_check import check_adapter
from raftproof.conformance.lockstep.api import judge_lockstep, replay_lockstep
from raftproof.conformance.lockstep.schedules import read_schedule
from raftproof.conformance.trace.api import judge_trace
from raftproof.conformance.trace.conditions import allowed_conditions
from raftproof.conformance.trace.formats import FORMATS as TRACE_FORMATS
from raftproof.errors import UsageError
from raftproof.judgement import Judgement
from raftproof.model import Network
from raftproof.raft.rules import code_of, variant_name, variant_options
from raftproof.report.web.page import html
from raftproof.report.web.recordings import schedule_page
from raftproof.tasks import tasks_on

HELP = (
    "Judge another implementation: does its behaviour follow Raft?\n\n"
    "The answer is accept (everything that was read is allowed), reject (with the first impossible event and the "
    "rule that it breaks), differs (steps that the specification does not know, but no broken promise) or "
    "inconclusive (a limit was reached, or the recording has too little data).\n\n"
    "Exit codes: 0 accept, 1 reject, 2 invalid arguments or unreadable file, 3 inconclusive, 5 differs."
)

FileArgument = Annotated[str, typer.Argument(metavar="FILE", help='The recording; "-" reads stdin.')]
NetworkOption = Annotated[
    str | None,
    o.option(
        "duplicating (may lose, repeat, reorder), unordered (may lose, reorder) or fifo (may lose). By default the "
        "network that the trace or the adapter names, or duplicating.",
        "NETWORK",
    ),
]
CheckAdapterOption = Annotated[
    bool, typer.Option("--check-adapter", help="Only look for the usual mistakes of an adapter, with three servers.")
]
AllowOption = Annotated[
    list[str] | None,
    o.option(
        "Accept differences from one condition, by its name in the report (repeatable). The name of an action, such "
        "as Timeout, stands for its harmless conditions.",
        "CONDITION",
        "--allow",
    ),
]
StrictOption = Annotated[bool, typer.Option("--strict", help="Reject the first difference that --allow does not name.")]


def trace(
    file: FileArgument,
    format: Annotated[
        str, o.option("raftproof (docs/reference/traces.md) or etcd (the traces of etcd's raft).", "FORMAT")
    ] = "raftproof",
    network: NetworkOption = None,
    allow: AllowOption = None,
    strict: StrictOption = False,
    json: o.JsonOption = None,
) -> int:
    """Check whether Raft allows the recorded trace of a cluster.

    Every event should be an action of the specification. State that the trace does not contain is inferred. A broken
    promise of Raft, such as two leaders in a term, is a rejection. The report names the event, the promise, and the
    known state of the server before it. Other steps that the specification does not know are listed as differences.
    If the proof needs the condition from which a step differs, the first line says "unsafe".

    In the format etcd, the first difference is rejected.

    Exit codes: 0 accept, 1 reject, 2 invalid arguments or unreadable file, 3 inconclusive, 5 differs.

    \b
    Examples:
      raftproof judge trace cluster.jsonl
      raftproof judge trace etcd.ndjson --format etcd --network unordered
      raftproof judge trace huge.ndjson.gz --format etcd
    """
    require_writable(json)
    allowed = allowed_conditions(allow or ())
    form = o.one_of("--format", format, TRACE_FORMATS)
    named = o.one_of("--network", network, Network) if network else None
    with counter_on_stderr("judge trace", "events") as progress:
        judgement = judge_trace(file, form, named, progress, allow=allowed, strict=strict)
    return report(judgement, json)


def lockstep(
    command: Annotated[
        str | None, typer.Option("--adapter", help="Command that starts the adapter.", metavar="COMMAND")
    ] = None,
    check: CheckAdapterOption = False,
    rules: o.RulesOption = None,
    servers: o.ServersOption = 3,
    spares: Annotated[int, o.option("Servers that can join: with them, the members change.")] = 0,
    steps: Annotated[int, o.option("Number of random requests; each run then ends without faults.")] = 2_000,
    runs: Annotated[
        int | None, o.option("Number of runs, each with empty disks. By default, one for every 400 requests.")
    ] = None,
    seed: o.SeedOption = None,
    seeds: Annotated[int, o.option("Repeat with the following seeds; report the worst answer.", "N")] = 1,
    ray: o.RayOption = None,
    network: NetworkOption = None,
    max_seconds: o.MaxSecondsOption = None,
    timeout: Annotated[
        float, o.option("Timeout for one answer of the adapter. Time in which it waits for a CPU does not count.")
    ] = RESPONSE_TIMEOUT_S,
    save: Annotated[
        Path | None, o.option("File for the shortest rejected schedule; FILE.html draws it.", "FILE")
    ] = None,
    replay: Annotated[
        Path | None, o.option("Only repeat the schedule in this file, written by --save.", "FILE")
    ] = None,
    allow: AllowOption = None,
    strict: StrictOption = False,
    json: o.JsonOption = None,
) -> int:
    """Run another implementation step by step, and judge each step.

    It goes through elections, message losses and crashes. A rejection names the broken promise of Raft and a short
    schedule that leads to it. Steps that differ from the specification without breaking a promise are listed; further
    requests then search for a schedule in which they do harm. The report compares the number of elections, writes and
    restarts with the reference implementation's, because an adapter that does nothing breaks no rule.

    Exit codes: 0 accept, 1 reject, 2 invalid arguments or an adapter that breaks the protocol, 3 inconclusive, 5
    differs.

    \b
    Examples:
      raftproof judge lockstep --adapter "python -m raftproof.conformance.lockstep.reference_adapter" --seed 1
      raftproof judge lockstep --adapter ./adapter --servers 5 --steps 20000 --network unordered --save found.json
      raftproof judge lockstep --adapter ./adapter --replay found.json
    """
    command = adapter_command(command, rules)
    require_writable(json, save)
    allowed = allowed_conditions(allow or ())
    if check and (replay or save):
        raise UsageError("--check-adapter cannot be combined with --replay or --save")
    if replay is not None:
        judgement = replay_lockstep(command, replay, timeout=timeout, allow=allowed, strict=strict)
        return report(judgement, json)
    named = o.one_of("--network", network, Network) if network else None
    if check:
        with closing(AdapterProcess(command, timeout)) as adapter:
            return report(check_adapter(adapter, named, allowed), json)
    judge = partial(
        judge_lockstep, command, servers, steps, runs=runs, network=named, max_seconds=max_seconds,
        timeout=timeout, allow=allowed, strict=strict, spares=spares,
    )  # fmt: skip
    judgement = judge_seeds(judge, o.seed_of(seed), seeds, ray, rules, save)
    if save and save.is_file() and "saved" in judgement.details:
        write_file(Path(f"{save}.html"), html(schedule_page(read_schedule(save))))
    return report(judgement, json)


def judge_seeds(
    judge: Callable[..., Judgement], first: int, count: int, ray: str | None, rules: str | None, save: Path | None
) -> Judgement:
    """Judge one seed after another, up to the first rejection; return the first of the worst judgements."""
    if count < 1:
        raise UsageError(f"invalid --seeds {count}: expected at least 1")
    answers, worst = Counter[str](), None
    with counter_on_stderr("judge lockstep", "requests") as progress, tasks_on(ray, partial(code_of, rules)) as tasks:
        if count == 1 and not ray:
            return judge(first, save=save, progress=progress)
        for judgement, schedule in tasks.map(partial(with_schedule, judge), range(first, first + count)):
            typer.echo(str(judgement).partition("\n")[0], err=True)
            answers[judgement.verdict] += 1
            if worst is None or rank(judgement) < rank(worst):
                worst, saved = judgement, schedule
            if judgement.rejection:
                break
    assert worst is not None
    details = {name: value for name, value in worst.details.items() if name != "saved"}
    details["seeds"] = ", ".join(f"{number} {answer}" for answer, number in answers.items())
    if save and saved:
        write_file(save, saved)
        details["saved"] = f"{save}; repeat it with --replay"
    return replace(worst, details=details)


def rank(judgement: Judgement) -> tuple[int, bool]:
    """Return a key that sorts the worst judgement first: by its answer, then unsafe before harmless."""
    return WORST_FIRST.index(judgement.verdict), not judgement.unsafe


def with_schedule(judge: Callable[..., Judgement], seed: int) -> tuple[Judgement, str]:
    """Return a judgement, and the content of its saved schedule: a worker has another disk."""
    with TemporaryDirectory() as folder:
        file = Path(folder, "schedule.json")
        return judge(seed, save=file), file.read_text(encoding="utf-8") if file.exists() else ""


def adapter_command(command: str | None, rules: str | None) -> str:
    if (command is None) == (rules is None):
        raise UsageError("expected either --adapter COMMAND or --rules MODULE:CLASS")
    reference = [sys.executable, "-m", "raftproof.conformance.lockstep.reference_adapter"]
    return shlex.join([*reference, *variant_options(variant_name(None, rules))]) if command is None else command
