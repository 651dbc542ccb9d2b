"""`raftproof fault-tolerance`: how many servers of a cluster may fail permanently?"""

from typing import Annotated

import typer
from rich.table import Column, Table

from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import progress_on_stderr, require_writable, stdout, write_document
from raftproof.errors import UsageError
from raftproof.raft.bounds import counted
from raftproof.raft.fault_tolerance import MORE_TERMS, RUNS, FailureTable, explore_failures, runs_with_changes
from raftproof.raft.rules import variant_name, variant_named
from raftproof.report.fault_tolerance import document_of, example_lines, headline, verdict_of, wrong_cells

EXPLANATION = f"""\
yes   in every situation the others can elect a leader, or still have one, and commit a new write;
      an execution was found for each situation
no    in no situation can they do so: all their behaviours with {MORE_TERMS} more terms, one new write and any
      number of heartbeats were explored
some  in some situations they can, in others not

A situation: a run of the cluster has reached a combination of server states; then any subset of the
servers fails permanently, and all messages in flight are lost. All runs with these terms and client
entries were explored, without crashes, reads and heartbeats, on a network that loses, repeats and
reorders messages; situations that differ only in the servers' names count once. `different`
situations differ in the survivors' states; `longest` is the number of events of the longest
execution; `hopeless` states were visited for the answers no. The table shows possible behaviour; it
does not promise that an election ends in time.

With --changes, one more server can join, also as a learner, and any server can be removed. Then only
failures count that leave a majority of the current members."""


def fault_tolerance(
    max_servers: Annotated[int | None, o.option("Greatest cluster size; by default 5, with --changes 3.")] = None,
    changes: Annotated[int, o.option("Membership changes before the failures.")] = 0,
    pre_vote: Annotated[bool, o.option("Servers start an election only if they would win it.")] = False,
    mutant: o.MutantOption = None,
    rules: o.RulesOption = None,
    max_seconds: o.MaxSecondsOption = None,
    json: o.JsonOption = None,
) -> int:
    """Explore how many permanent failures a cluster survives.

    It survives them if the other servers can still elect a leader and commit a new write. Each cell of the table is the
    result of executing the implementation: from every combination of server states that a bounded run reaches, for
    every choice of failed servers, with all messages in flight lost. The table is compared with the specification's
    function.

    Exit codes: 0 the table is as specified, 1 a cell differs, 2 invalid arguments, 3 a limit was reached.

    \b
    Examples:
      raftproof fault-tolerance --max-servers 5
      raftproof fault-tolerance --max-servers 2 --mutant half-rounded-up
      raftproof fault-tolerance --max-servers 3 --pre-vote
      raftproof fault-tolerance --changes 1
    """
    runs = runs_with_changes(changes) if changes else RUNS
    max_servers = max(runs) if max_servers is None else max_servers
    if max_servers not in runs:
        raise UsageError(f"--max-servers must be from 1 to {max(runs)}, not {max_servers}")
    mutant = variant_name(mutant, rules)
    variant = variant_named(mutant)
    require_writable(json)
    with progress_on_stderr("failures") as progress:
        table = explore_failures(max_servers, variant, max_seconds, progress, runs, pre_vote)
    write_document("failures", document_of(table, max_servers, mutant), json)
    if json != "-":
        typer.echo(headline(table, mutant) + "\n")
        stdout().print(answers(table, max_servers))
        typer.echo()
        stdout().print(figures(table))
        typer.echo(f"\n{EXPLANATION}")
        for row, cell, example in wrong_cells(table):
            typer.echo("\n" + "\n".join(example_lines(row, cell, example)))
    return EXIT_CODES[verdict_of(table)]


def answers(table: FailureTable, max_servers: int) -> Table:
    """Return the answers: a line for each cluster size, a column for each number of failures."""
    columns = 1 + max([max_servers, *(cell.failures for row in table.rows for cell in row.cells)])
    titles = (f"{failures} fail" for failures in range(columns))
    size, survives = Column("servers", justify="right"), Column("survives", justify="right")
    shown = Table(size, *titles, survives, box=None, pad_edge=False)
    for servers in range(1, max_servers + 1):
        cells, survived = ["?"] * (servers + 1), "unknown"
        if servers <= len(table.rows):
            row = table.rows[servers - 1]
            found = {cell.failures: cell.answer for cell in row.cells}
            cells = [found.get(failures, "") for failures in range(columns)]
            survived = "nothing" if row.survives is None else counted(row.survives, "failure", "failures")
            if row.bounds.changes:
                survived = "any minority" if set(found.values()) == {"yes"} else "not any minority"
        shown.add_row(str(servers), *cells, *[""] * (columns - len(cells)), survived)
    return shown


def figures(table: FailureTable) -> Table:
    titles = ("servers", "terms", "entries", "states", "combinations", "situations", "different", "longest", "hopeless")
    shown = Table(*(Column(title, justify="right") for title in (*titles, "took")), box=None, pad_edge=False)
    for row in table.rows:
        bounds, cells = row.bounds, row.cells
        situations, different = sum(cell.situations for cell in cells), sum(cell.different for cell in cells)
        explored = (row.states, row.combinations, situations, different, max(cell.longest for cell in cells))
        numbers = (bounds.servers, bounds.terms, bounds.entries, *explored, row.hopeless)
        shown.add_row(*(f"{number:,}" for number in numbers), f"{row.seconds:.1f} s")
    return shown
