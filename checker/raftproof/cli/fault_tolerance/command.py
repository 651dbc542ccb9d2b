"""`raftproof fault-tolerance`: how many servers of a cluster may fail permanently?"""

from typing import Annotated

from raftimpl.core.raft import Raft
from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.fault_tolerance.report import document_of, fault_tolerance_text, row_summary, verdict_of
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import exploration_progress, status_on_stderr
from raftproof.errors import UsageError
from raftproof.files import require_writable
from raftproof.raft.fault_tolerance import RUNS, explore_failures, runs_with_changes
from raftproof.raft.rules import variant_name, variant_named
from raftproof.tasks import tasks_on

MAX_SERVERS = o.CLUSTER.option("N", "Largest cluster size. [default: 5; with --changes, 3]")


def fault_tolerance(
    servers: Annotated[int | None, o.CLUSTER.option("N", "Only this cluster size.")] = None,
    max_servers: Annotated[int | None, MAX_SERVERS] = None,
    changes: Annotated[int, o.EVENTS.option("N", "Membership changes before the failures.")] = 0,
    pre_vote: Annotated[bool, o.FEATURES.flag("Servers start an election only if they would win it.")] = False,
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    max_seconds: o.MaxSecondsOption = None,
    workers: o.WorkersOption = None,
    json: o.JsonOption = None,
) -> int:
    """Count the permanent failures that clusters of each size survive.

    A cluster survives if the other servers can still elect a leader and commit a new write. Each cell of the table is
    the result of executing the implementation: from every vector of local states that a bounded run reaches, for
    every choice of failed servers, with all messages in flight lost. The table is compared with the specification's
    function. Each row is also printed on stderr as soon as it is ready.

    For your own deployment, with its zones, failed servers and changes, `raftproof prove quorum` answers at once.

    Exit codes:
      0  the table is as specified
      1  a cell differs: the report has an example
      2  invalid options
      3  inconclusive: a limit was reached, or Ctrl-C

    Examples:
      raftproof fault-tolerance --max-servers 5
      raftproof fault-tolerance --servers 4 --workers 2
      raftproof fault-tolerance --max-servers 2 --mutant half-rounded-up
      raftproof fault-tolerance --max-servers 3 --pre-vote
      raftproof fault-tolerance --changes 1
    """
    runs = runs_with_changes(changes) if changes else RUNS
    o.require_range("--max-servers", max_servers, 1, max(runs))
    o.require_range("--servers", servers, 1, max(runs))
    if servers and max_servers:
        raise UsageError("--servers cannot be combined with --max-servers: give one cluster size, or the largest")
    sizes = [servers] if servers else range(1, (max_servers or max(runs)) + 1)
    variant = variant_name(mutant, rules)
    variant_named(variant)  # rejects an unknown mutant before any progress is printed
    require_writable(json)
    with status_on_stderr("fault-tolerance") as status, tasks_on(workers) as tasks:
        table = explore_failures(
            sizes,
            variant or Raft,
            max_seconds,
            lambda progress: status.show(exploration_progress(progress), at_once=bool(progress.note)),
            runs,
            pre_vote,
            tasks=tasks,
            on_row=lambda row: status.announce(row_summary(row)),
        )
    write_document("failures", document_of(table, max(sizes), variant), json)
    print_text(fault_tolerance_text(table, sizes, variant), json)
    return EXIT_CODES[verdict_of(table)]
