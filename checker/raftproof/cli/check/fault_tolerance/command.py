"""`raftproof fault-tolerance`: do writes resume under a lasting fault, and how many servers may fail?"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from raftimpl.description import Description, Tool
from raftproof.checking.raft.fault_tolerance import RUNS, explore_failures, require_time, runs_with_changes
from raftproof.checking.raft.rules_loader import design_from_options, require_supported
from raftproof.checking.report.fault_tolerance.failure_table import document_of, fault_tolerance_text, row_summary
from raftproof.checking.report.fault_tolerance.lasting_fault import (
    FaultAnswer,
    answer_document,
    answer_picture,
    answer_text,
    find_answer,
)
from raftproof.cli import options as o
from raftproof.cli.check.fault_tolerance.scenario import parse_scenario
from raftproof.cli.exit_codes import exit_code
from raftproof.cli.option_records import OptionsRecord
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import exploration_progress, status_on_stderr
from raftproof.common.errors import UsageError
from raftproof.common.files import require_writable, write_file
from raftproof.common.resource_limits import Budget, SearchLimits
from raftproof.common.worker_pool import tasks_on

CLUSTER = o.OptionGroup("The cluster")
FAULT = o.OptionGroup("A lasting fault")
TABLE = o.OptionGroup("The table of failures")


FAULT_OPTIONS = "--cut, --links, --down or --pause"


@dataclass(frozen=True)
class FaultToleranceOptions(OptionsRecord):
    """The options of `fault-tolerance`."""

    servers: int | None = CLUSTER.option(
        "N",
        "The number of servers. [default: every cluster size up to --max-servers, or 3 if you specify a fault such as "
        "--cut]",
    )
    pre_vote: bool | None = CLUSTER.flag(
        "Use PreVote: a server starts an election only if it could win. [default: both settings are tried]",
        default=None,
    )
    cut: list[str] | None = FAULT.option(
        "LINKS",
        "Cut these links. 0-2 cuts both directions between s0 and s2; '1>0' drops only the messages from s1 to s0.",
    )
    links: list[str] | None = FAULT.option("LINKS", "Keep only these links, such as 0-1,1-2, and cut all others.")
    down: list[str] | None = FAULT.option("SERVERS", "Servers that go down without warning, such as 0,3.")
    pause: str | None = FAULT.option(
        "PAUSES",
        "Pause servers periodically. For example, 1,2:0.7/2 pauses s1 and s2 for 0.7 election timeouts, once every 2 "
        "election timeouts.",
    )
    leader: str | None = FAULT.option("SERVER", "The leader when the fault begins. [default: s0]")
    stale: list[str] | None = FAULT.option(
        "SERVERS", "Servers whose logs lack the latest write when the fault begins, or 'none'."
    )
    runs: int | None = FAULT.option(
        "N",
        "The number of random runs for estimating when writes resume. [default: between 20 and 200, depending on how "
        "long a run takes]",
    )
    max_servers: int | None = TABLE.option(
        "N", "The largest cluster whose fault tolerance is checked. [default: 5, or 3 if you use --changes]"
    )
    changes: int = TABLE.option("N", "Let the cluster make up to N membership changes before servers fail.", default=0)
    rules: str | None = o.RULES
    mutant: str | None = o.MUTANT
    max_seconds: float | None = o.MAX_SECONDS
    workers: int | None = o.WORKERS
    picture: Path | None = o.OUTPUT.option("FILE", "Draw the servers and the cut links in this SVG file.")
    json: str | None = o.JSON
    verbose: bool = o.VERBOSE


def fault_tolerance(options: FaultToleranceOptions) -> int:
    """Find out how soon writes resume, if at all, when links stay cut or servers stay down. If you specify no fault,
    print how many server failures each cluster size survives.

    If you give a fault with --cut, --links, --down or --pause, the command runs the Raft implementation and its timers
    under that fault. The answer is usually exact if at most three servers are up. Otherwise, it is estimated from
    random runs, and the report says so. Writes must also resume if another server leads when the fault begins, unless
    you give --leader, and if a log is stale, unless you give --stale.

    If you specify no fault, the command explores all states of a cluster within small bounds. In each state, it stops
    some servers permanently and tests whether the others can still commit a write. The result is a table of how many
    failures each cluster size survives. For a deployment with zones, use `raftproof prove quorum`.

    Exit codes:
      0  writes continue or resume (for the table: every majority can commit, and no minority can)
      1  writes keep stopping or might never resume (for the table: a majority cannot commit, or a minority can), or a
         run violates safety
      2  invalid options
      3  inconclusive: the answer depends on the leader or on stale logs, a limit was reached, or Ctrl-C
      4  vacuous: --rules or --mutant had no effect on any step

    Examples:
      raftproof fault-tolerance --down 0
      raftproof fault-tolerance --servers 5 --cut '0-2,1>0'
      raftproof fault-tolerance --max-servers 3
      raftproof fault-tolerance --servers 5 --links 1-2,1-3,1-4 --stale 1
      raftproof fault-tolerance --down 0 --pause 1:0.7/2 --picture fault.svg
      raftproof fault-tolerance --max-servers 2 --mutant half-rounded-up
      raftproof fault-tolerance --changes 1
    """
    design = design_from_options(options.mutant, options.rules)
    require_supported(Tool.FAULT_TOLERANCE, design)  # this also rejects an unknown mutant before any progress
    require_writable(options.json, options.picture)
    pre_votes = (True, False) if options.pre_vote is None else (options.pre_vote,)
    if not (options.cut or options.links or options.down) and options.pause is None:
        for name in ("leader", "stale", "runs", "picture"):
            if name in options.given:
                raise UsageError(f"--{name} needs a fault: add {FAULT_OPTIONS}")
        return print_table(sorted(pre_votes), design, options)
    options.refuse(["max_servers", "changes"] if options.changes else ["max_servers"], FAULT_OPTIONS)
    o.require_range("--runs", options.runs, 1)
    cut, links, down, stale = map(join, (options.cut, options.links, options.down, options.stale))
    scenario = parse_scenario(options.servers, cut, links, down, options.pause, options.leader, stale)
    answer = FaultAnswer(
        scenario, design, is_leader_given=options.leader is not None, are_logs_given=bool(options.stale)
    )
    return print_answer(answer, pre_votes, options)


def join(values: list[str] | None) -> str | None:
    """Join the values of an option that was given several times into one comma-separated list."""
    return ",".join(values) if values else None


def print_answer(answer: FaultAnswer, pre_votes: Sequence[bool], options: FaultToleranceOptions) -> int:
    with status_on_stderr("fault-tolerance") as status:
        limits = SearchLimits(max_seconds=options.max_seconds)
        budget = Budget(limits, lambda progress: status.show(f"running the cluster ({progress.seconds:.0f} s)"))
        find_answer(answer, pre_votes, options.runs, lambda: require_time(budget), status.announce)
    code = exit_code(answer.conclusion)
    if options.picture:
        write_file(options.picture, answer_picture(answer))
    write_document("recovery", answer_document(answer), options.json)
    print_text(answer_text(answer, options.verbose), options.json)
    return code


def print_table(pre_votes: Sequence[bool], design: Description, options: FaultToleranceOptions) -> int:
    runs = runs_with_changes(options.changes) if options.changes else RUNS
    o.require_range("--max-servers", options.max_servers, 1, max(runs))
    o.require_range("--servers", options.servers, 1, max(runs))
    if options.servers and options.max_servers:
        raise UsageError("--servers cannot be combined with --max-servers: give one cluster size, or the largest")
    sizes = [options.servers] if options.servers else range(1, (options.max_servers or max(runs)) + 1)
    with status_on_stderr("fault-tolerance") as status, tasks_on(options.workers) as tasks:
        table = explore_failures(
            sizes,
            design,
            options.max_seconds,
            lambda progress: status.show(exploration_progress(progress), at_once=bool(progress.note)),
            runs,
            pre_votes,
            tasks=tasks,
            on_row=lambda row: status.announce(row_summary(row)),
        )
    code = exit_code(table.conclusion)
    write_document("failures", document_of(table, max(sizes), design), options.json)
    print_text(fault_tolerance_text(table, sizes, design, options.verbose), options.json)
    return code
