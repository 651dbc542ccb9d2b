"""`raftproof judge lockstep`: drive another implementation through an adapter, and judge each step."""

import shlex
import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from raftproof.cli import options as o
from raftproof.cli.bounds import parse_network
from raftproof.cli.judge_options import AllowOption, NetworkOption, StrictOption
from raftproof.cli.output import print_judgement
from raftproof.cli.progress import counter_on_stderr
from raftproof.conformance.lockstep.adapter import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.conformance.lockstep.adapter_check import check_adapter
from raftproof.conformance.lockstep.api import judge_lockstep, replay_lockstep
from raftproof.conformance.lockstep.schedules import read_schedule
from raftproof.conformance.lockstep.seeds import SeedJudge, judge_seeds
from raftproof.conformance.scripts.api import SCRIPTS, judge_script
from raftproof.conformance.trace.conditions import allowed_conditions
from raftproof.errors import UsageError
from raftproof.files import require_writable, write_file
from raftproof.judgement import Judgement
from raftproof.raft.rules import code_of, variant_name, variant_options
from raftproof.report.narration.recordings import narrate_schedule
from raftproof.report.web.page import Page, html
from raftproof.tasks import tasks_on

REFERENCE_ADAPTER = "raftproof.conformance.lockstep.reference_adapter"

SUBJECT = o.OptionGroup("The implementation (give --adapter or --rules)")
SCHEDULES = o.OptionGroup("Schedules")

ADAPTER = SUBJECT.option("COMMAND", "Command that starts the adapter; see docs/guides/lockstep.md.")
RULES = SUBJECT.option("MODULE:CLASS", "Judge your subclass of Raft, such as my_rules:MyRaft.")
CHECK_ADAPTER = SUBJECT.flag("Only look for the usual mistakes of an adapter. Do this first.", "--check-adapter")
SPARES = SCHEDULES.option("N", "Additional servers that can join. With them, the members change.")
STEPS = SCHEDULES.option("N", "Number of random requests; each run then ends without faults.")
RUNS = SCHEDULES.option("N", "Number of runs, each with empty disks. [default: one for every 400 requests]")
SEEDS = SCHEDULES.option("N", "Use N consecutive seeds, and report the worst verdict.")
REPLAY = SCHEDULES.option("FILE", "Only repeat the schedule in this file, written by --save.")
SCRIPT = SCHEDULES.option("NAME", f"Run a schedule written by hand instead of random ones: {', '.join(SCRIPTS)}.")
TIMEOUT = o.LIMITS.option("SECONDS", "Timeout for one response of the adapter. Time without a CPU does not count.")
SAVE = o.OUTPUT.option("FILE", "Save the shortest rejected schedule; FILE.html draws it.")


def lockstep(
    adapter: Annotated[str | None, ADAPTER] = None,
    rules: Annotated[str | None, RULES] = None,
    only_check_adapter: Annotated[bool, CHECK_ADAPTER] = False,
    servers: Annotated[int, SCHEDULES.option("N", "Number of servers.")] = 3,
    spares: Annotated[int, SPARES] = 0,
    steps: Annotated[int, STEPS] = 2_000,
    runs: Annotated[int | None, RUNS] = None,
    seed: Annotated[int | None, SCHEDULES.option("N", o.SEED_HELP)] = None,
    seeds: Annotated[int, SEEDS] = 1,
    replay: Annotated[Path | None, REPLAY] = None,
    script: Annotated[str | None, SCRIPT] = None,
    network: NetworkOption = None,
    allow: AllowOption = None,
    strict: StrictOption = False,
    max_seconds: o.MaxSecondsOption = None,
    timeout: Annotated[float, TIMEOUT] = RESPONSE_TIMEOUT_S,
    ray: o.RayOption = None,
    save: Annotated[Path | None, SAVE] = None,
    json: o.JsonOption = None,
) -> int:
    """Drive another implementation step by step, and judge each step.

    An adapter is a small program that runs your servers, and takes requests on stdin. raftproof leads them through
    elections, message losses and crashes. A rejection names the violated property, and a short schedule that leads to
    it. Steps that differ from the specification without violating a property are listed; further requests then search
    for a schedule in which they do harm.

    An adapter that does nothing breaks no rule. So the report compares the number of elections, writes and restarts
    with those of the reference implementation.

    Exit codes:
      0  accept
      1  reject
      2  invalid options, or an adapter that breaks the protocol
      3  inconclusive: a limit was reached, or too little happened
      5  differs: some steps are not in the specification, but no property is violated

    Examples:
      raftproof judge lockstep --adapter ./adapter --check-adapter
      raftproof judge lockstep --adapter ./adapter --servers 5 --steps 20000 --save found.json
      raftproof judge lockstep --adapter ./adapter --replay found.json
      raftproof judge lockstep --adapter ./adapter --script figure-8
      raftproof judge lockstep --adapter "python -m raftproof.conformance.lockstep.reference_adapter"
    """
    command = adapter_command(adapter, rules)
    require_writable(json, save)
    allowed = allowed_conditions(allow or ())
    chosen_network = parse_network(network) if network else None
    if script is not None:
        if only_check_adapter or replay or save:
            raise UsageError("--script cannot be combined with --check-adapter, --replay or --save")
        return print_judgement(judge_script(command, script, timeout=timeout, allow=allowed, strict=strict), json)
    if only_check_adapter:
        if replay or save:
            raise UsageError("--check-adapter cannot be combined with --replay or --save")
        with closing(AdapterProcess(command, timeout)) as process:
            return print_judgement(check_adapter(process, chosen_network, allowed), json)
    if replay is not None:
        return print_judgement(replay_lockstep(command, replay, timeout=timeout, allow=allowed, strict=strict), json)
    o.require_range("--seeds", seeds, 1)
    judge = partial(
        judge_lockstep,
        command,
        servers,
        steps,
        spares=spares,
        runs=runs,
        network=chosen_network,
        allow=allowed,
        strict=strict,
        max_seconds=max_seconds,
        timeout=timeout,
    )
    judgement = judge_with_progress(judge, o.seed_or_random(seed), seeds, ray, rules, save)
    if save and save.is_file() and "saved" in judgement.details:
        write_file(Path(f"{save}.html"), html(Page(narrate_schedule(read_schedule(save)))))
    return print_judgement(judgement, json)


def adapter_command(adapter: str | None, rules: str | None) -> str:
    """Return the command of --adapter, or that of the reference adapter with --rules."""
    if (adapter is None) == (rules is None):
        raise UsageError("expected either --adapter COMMAND or --rules MODULE:CLASS")
    if adapter is not None:
        return adapter
    return shlex.join([sys.executable, "-m", REFERENCE_ADAPTER, *variant_options(variant_name(None, rules))])


def judge_with_progress(
    judge: SeedJudge, first_seed: int, seeds: int, ray: str | None, rules: str | None, save: Path | None
) -> Judgement:
    """Judge with a count of requests on stderr; for several seeds, with the verdict of each."""
    if seeds == 1 and not ray:
        with counter_on_stderr("judge lockstep", "requests") as progress:
            return judge(first_seed, save=save, progress=progress)
    with tasks_on(ray, partial(code_of, rules)) as tasks:
        return judge_seeds(judge, range(first_seed, first_seed + seeds), tasks, save, print_headline)


def print_headline(judgement: Judgement) -> None:
    typer.echo(str(judgement).partition("\n")[0], err=True)
