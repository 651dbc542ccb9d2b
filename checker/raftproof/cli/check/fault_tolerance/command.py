"""`raftproof fault-tolerance`: do writes resume under a lasting fault, and how many servers may fail?"""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

from raftimpl.core.raft import Raft
from raftproof.checking.raft.fault_tolerance import RUNS, explore_failures, require_time, runs_with_changes
from raftproof.checking.raft.rules import variant_name, variant_named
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
from raftproof.cli.exits import exit_code
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import exploration_progress, status_on_stderr
from raftproof.common.budget import Budget, SearchLimits
from raftproof.common.errors import UsageError
from raftproof.common.files import require_writable, write_file
from raftproof.common.tasks import tasks_on

CLUSTER = o.OptionGroup("The cluster")
FAULT = o.OptionGroup("A lasting fault")
TABLE = o.OptionGroup("The table of failures")

SERVERS = CLUSTER.option(
    "N",
    "The number of servers. [default: every cluster size up to --max-servers, or 3 if you specify a fault such as "
    "--cut]",
)
PRE_VOTE = CLUSTER.flag(
    "Use PreVote: a server starts an election only if it could win. [default: both settings are tried]"
)
CUT = FAULT.option(
    "LINKS", "Cut these links. 0-2 cuts both directions between s0 and s2; '1>0' drops only the messages from s1 to s0."
)
LINKS = FAULT.option("LINKS", "Keep only these links, such as 0-1,1-2, and cut all others.")
PAUSE = FAULT.option(
    "PAUSES",
    "Pause servers periodically. For example, 1,2:0.7/2 pauses s1 and s2 for 0.7 election timeouts, once every 2 "
    "election timeouts.",
)
STALE = FAULT.option("SERVERS", "Servers whose logs lack the latest write when the fault begins, or 'none'.")
RUN_COUNT = FAULT.option(
    "N",
    "The number of random runs for estimating when writes resume. [default: between 20 and 200, depending on how long "
    "a run takes]",
)
MAX_SERVERS = TABLE.option(
    "N", "The largest cluster whose fault tolerance is checked. [default: 5, or 3 if you use --changes]"
)
PICTURE = o.OUTPUT.option("FILE", "Draw the servers and the cut links in this SVG file.")

FAULT_OPTIONS = "--cut, --links, --down or --pause"


def fault_tolerance(
    servers: Annotated[int | None, SERVERS] = None,
    pre_vote: Annotated[bool | None, PRE_VOTE] = None,
    cut: Annotated[list[str] | None, CUT] = None,
    links: Annotated[list[str] | None, LINKS] = None,
    down: Annotated[
        list[str] | None, FAULT.option("SERVERS", "Servers that go down without warning, such as 0,3.")
    ] = None,
    pause: Annotated[str | None, PAUSE] = None,
    leader: Annotated[str | None, FAULT.option("SERVER", "The leader when the fault begins. [default: s0]")] = None,
    stale: Annotated[list[str] | None, STALE] = None,
    runs: Annotated[int | None, RUN_COUNT] = None,
    max_servers: Annotated[int | None, MAX_SERVERS] = None,
    changes: Annotated[
        int, TABLE.option("N", "Let the cluster make up to N membership changes before servers fail.")
    ] = 0,
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    max_seconds: o.MaxSecondsOption = None,
    workers: o.WorkersOption = None,
    picture: Annotated[Path | None, PICTURE] = None,
    json: o.JsonOption = None,
    verbose: o.VerboseOption = False,
) -> int:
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
    variant = variant_name(mutant, rules)
    variant_named(variant)  # rejects an unknown mutant before any progress is printed
    require_writable(json, picture)
    pre_votes = (True, False) if pre_vote is None else (pre_vote,)
    if not (cut or links or down) and pause is None:
        reject_options(f"needs a fault: add {FAULT_OPTIONS}", leader=leader, stale=stale, runs=runs, picture=picture)
        return print_table(
            servers, max_servers, changes, sorted(pre_votes), variant, max_seconds, workers, json, verbose
        )
    reject_options(f"cannot be combined with {FAULT_OPTIONS}", max_servers=max_servers, changes=changes or None)
    o.require_range("--runs", runs, 1)
    scenario = parse_scenario(servers, join(cut), join(links), join(down), pause, leader, join(stale))
    answer = FaultAnswer(scenario, variant, is_leader_given=leader is not None, are_logs_given=bool(stale))
    return print_answer(answer, pre_votes, runs, max_seconds, picture, json, verbose)


def join(values: list[str] | None) -> str | None:
    """Return the values of a repeated option as one list."""
    return ",".join(values) if values else None


def reject_options(reason: str, **options: object) -> None:
    for name, value in options.items():
        if value is not None:
            raise UsageError(f"--{name.replace('_', '-')} {reason}")


def print_answer(
    answer: FaultAnswer,
    pre_votes: Sequence[bool],
    runs: int | None,
    max_seconds: float | None,
    picture: Path | None,
    json: str | None,
    verbose: bool,
) -> int:
    with status_on_stderr("fault-tolerance") as status:
        limits = SearchLimits(max_seconds=max_seconds)
        budget = Budget(limits, lambda progress: status.show(f"running the cluster ({progress.seconds:.0f} s)"))
        find_answer(answer, pre_votes, runs, lambda: require_time(budget), status.announce)
    code = exit_code(answer.conclusion)
    if picture:
        write_file(picture, answer_picture(answer))
    write_document("recovery", answer_document(answer), json)
    print_text(answer_text(answer, verbose), json)
    return code


def print_table(
    servers: int | None,
    max_servers: int | None,
    changes: int,
    pre_votes: Sequence[bool],
    variant: str | None,
    max_seconds: float | None,
    workers: int | None,
    json: str | None,
    verbose: bool,
) -> int:
    runs = runs_with_changes(changes) if changes else RUNS
    o.require_range("--max-servers", max_servers, 1, max(runs))
    o.require_range("--servers", servers, 1, max(runs))
    if servers and max_servers:
        raise UsageError("--servers cannot be combined with --max-servers: give one cluster size, or the largest")
    sizes = [servers] if servers else range(1, (max_servers or max(runs)) + 1)
    with status_on_stderr("fault-tolerance") as status, tasks_on(workers) as tasks:
        table = explore_failures(
            sizes,
            variant or Raft,
            max_seconds,
            lambda progress: status.show(exploration_progress(progress), at_once=bool(progress.note)),
            runs,
            pre_votes,
            tasks=tasks,
            on_row=lambda row: status.announce(row_summary(row)),
        )
    code = exit_code(table.conclusion)
    write_document("failures", document_of(table, max(sizes), variant), json)
    print_text(fault_tolerance_text(table, sizes, variant, verbose), json)
    return code
