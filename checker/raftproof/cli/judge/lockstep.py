"""`raftproof judge lockstep`: drive another implementation through an adapter, and judge each step."""

import shlex
import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from raftproof.adapter.api import judge_lockstep, replay_lockstep
from raftproof.adapter.driver import LockstepPlan
from raftproof.adapter.findings import saved_files
from raftproof.adapter.process import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.adapter.scripts.api import SCRIPTS, judge_script
from raftproof.adapter.self_check import check_adapter
from raftproof.adapter.shrinking import read_schedule
from raftproof.adapter.suite.api import judge_lockstep_suite
from raftproof.adapter.suite.seeds import SeedJudge, judge_seeds
from raftproof.cli import options as o
from raftproof.cli.bounds import parse_network
from raftproof.cli.judge.options import AllowOption, NetworkOption, StrictOption
from raftproof.cli.output import print_judgement
from raftproof.cli.progress import counter_on_stderr, status_on_stderr
from raftproof.errors import UsageError
from raftproof.files import require_writable, write_file
from raftproof.judgement import Judgement
from raftproof.oracle.trace.guards import allowed_guards
from raftproof.raft.rules import code_of, variant_name, variant_options
from raftproof.report.narration.recordings import narrate_schedule
from raftproof.report.web.page import Page, html
from raftproof.tasks import Tasks, tasks_on

REFERENCE_ADAPTER = "raftproof.adapter.reference"

SUBJECT = o.OptionGroup("The implementation (give --adapter or --rules)")
SCHEDULES = o.OptionGroup("Schedules")
RANDOM = o.OptionGroup("Only random runs of one cluster, instead of the suite")

ADAPTER = SUBJECT.option("COMMAND", "Command that starts the adapter; see docs/guides/lockstep.md.")
RULES = SUBJECT.option("MODULE:CLASS", "Judge your subclass of Raft, such as my_rules:MyRaft.")
CHECK_ADAPTER = SUBJECT.flag("Only look for the usual mistakes of an adapter. Do this first.", "--check-adapter")
SERVERS = SCHEDULES.option("N", "Number of servers. [default: 3, 4 and 5; for only random runs, 3]")
EFFORT = SCHEDULES.option("FACTOR", "Multiply the requests of the suite, such as by 0.1 or 10. [default: 1]")
STEPS = RANDOM.option("N", f"Number of random requests. [default: {LockstepPlan.steps}]")
RUNS = RANDOM.option("N", "Number of runs, each with empty disks. [default: one for every 400 requests]")
SPARES = RANDOM.option("N", "Additional servers that can join. With them, the members change.")
SEEDS = SCHEDULES.option("N", "Use N consecutive seeds, and report the worst verdict.")
REPLAY = SCHEDULES.option("FILE", "Only repeat the schedule in this file, written by --save.")
SCRIPT = SCHEDULES.option("NAME", f"Only run this schedule, written by hand: {', '.join(SCRIPTS)}.")
TIMEOUT = o.LIMITS.option("SECONDS", "Timeout for one response of the adapter. Time without a CPU does not count.")
SAVE = o.OUTPUT.option("FILE", "Save the schedule of each finding; FILE.html draws it. More files get -2, -3.")


def lockstep(
    adapter: Annotated[str | None, ADAPTER] = None,
    rules: Annotated[str | None, RULES] = None,
    only_check_adapter: Annotated[bool, CHECK_ADAPTER] = False,
    servers: Annotated[int | None, SERVERS] = None,
    effort: Annotated[float | None, EFFORT] = None,
    seed: Annotated[int | None, SCHEDULES.option("N", o.SEED_HELP)] = None,
    seeds: Annotated[int, SEEDS] = 1,
    replay: Annotated[Path | None, REPLAY] = None,
    script: Annotated[str | None, SCRIPT] = None,
    steps: Annotated[int | None, STEPS] = None,
    runs: Annotated[int | None, RUNS] = None,
    spares: Annotated[int | None, SPARES] = None,
    network: NetworkOption = None,
    allow: AllowOption = None,
    strict: StrictOption = False,
    max_seconds: o.MaxSecondsOption = None,
    timeout: Annotated[float, TIMEOUT] = RESPONSE_TIMEOUT_S,
    workers: o.WorkersOption = None,
    ray: o.RayOption = None,
    save: Annotated[Path | None, SAVE] = None,
    json: o.JsonOption = None,
) -> int:
    """Drive another implementation step by step, and judge each step.

    An adapter is a small program that runs your servers, and takes requests on stdin. raftproof leads them through a
    suite: classic schedules, random runs and a directed search, with 3, 4 and 5 servers. This takes about two minutes.
    Each finding names the violated property, and has a short schedule that leads to it. Steps that deviate from the
    specification without violating a property are listed.

    An adapter that does nothing breaks no rule. So it must achieve elections, writes and restarts, as the reference
    implementation does.

    Exit codes:
      0  accept
      1  reject
      2  invalid options, or an adapter that breaks the protocol
      3  inconclusive: a limit was reached, or too little happened
      5  deviates: some steps are not in the specification, but no property is violated

    Examples:
      raftproof judge lockstep --adapter ./adapter --check-adapter
      raftproof judge lockstep --adapter ./adapter --save found.json
      raftproof judge lockstep --adapter ./adapter --servers 5 --steps 2000
      raftproof judge lockstep --adapter ./adapter --replay found.json
      raftproof judge lockstep --adapter ./adapter --script figure-8
      raftproof judge lockstep --adapter "python -m raftproof.adapter.reference"
    """
    command = adapter_command(adapter, rules)
    require_writable(json, save)
    allowed = allowed_guards(allow or ())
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
    common = given(servers=servers, network=chosen_network, allow=allowed, strict=strict, max_seconds=max_seconds)
    random = given(steps=steps, runs=runs, spares=spares)
    if random and effort is not None:
        raise UsageError(f"--effort is for the suite: it cannot be combined with --{min(random)}")
    first_seed = o.seed_or_random(seed)
    with tasks_on(workers, ray, partial(code_of, rules)) as tasks:
        if random:
            judge = partial(judge_lockstep, command, timeout=timeout, **common, **random)
        else:
            # The parts of the suite are smaller tasks than its seeds. On Ray, each seed has one CPU.
            of_suite = given(effort=effort, workers=1 if ray else tasks.width)
            judge = partial(judge_lockstep_suite, command, timeout=timeout, **common, **of_suite)
        if seeds > 1 or ray:
            for_seeds = tasks if random or ray else Tasks()
            judgement = judge_seeds(judge, range(first_seed, first_seed + seeds), for_seeds, save, print_headline)
        else:
            judgement = judge_with_progress(judge, first_seed, save, is_suite=not random)
    draw_schedules(judgement)
    return print_judgement(judgement, json)


def given(**options: Any) -> dict[str, Any]:
    return {name: value for name, value in options.items() if value is not None}


def adapter_command(adapter: str | None, rules: str | None) -> str:
    """Return the command of --adapter, or that of the reference adapter with --rules."""
    if (adapter is None) == (rules is None):
        raise UsageError("expected either --adapter COMMAND or --rules MODULE:CLASS")
    if adapter is not None:
        return adapter
    return shlex.join([sys.executable, "-m", REFERENCE_ADAPTER, *variant_options(variant_name(None, rules))])


def judge_with_progress(judge: SeedJudge, seed: int, save: Path | None, is_suite: bool) -> Judgement:
    """Judge with a line on stderr: about the last part of the suite, or a count of random requests."""
    if is_suite:
        with status_on_stderr("judge lockstep") as status:
            status.show("starting the suite")
            return judge(seed=seed, save=save, progress=partial(status.show, at_once=True))
    with counter_on_stderr("judge lockstep", "requests") as progress:
        return judge(seed=seed, save=save, progress=progress)


def draw_schedules(judgement: Judgement) -> None:
    for file in saved_files(judgement):
        if file.is_file():
            write_file(Path(f"{file}.html"), html(Page(narrate_schedule(read_schedule(file)))))


def print_headline(judgement: Judgement) -> None:
    typer.echo(str(judgement).partition("\n")[0], err=True)
