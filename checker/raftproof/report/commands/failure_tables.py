"""The text of `raftproof fault-tolerance`: a table of answers, and a table of the work behind them."""

from raftproof.raft.bounds import counted
from raftproof.raft.fault_tolerance import FailureTable
from raftproof.raft.properties.availability import MORE_TERMS
from raftproof.report.commands.tables import number_column, plain_table, table_text
from raftproof.report.fault_tolerance import example_lines, headline, wrong_cells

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
does not guarantee that an election ends in time.

With --changes, one more server can join, also as a learner, and any server can be removed. Then only
failures count that leave a majority of the current members."""


def fault_tolerance_text(table: FailureTable, max_servers: int, variant: str | None) -> str:
    """Return the verdict, both tables, and an example for each cell that differs from the specification."""
    paragraphs = [headline(table, variant), answers_table(table, max_servers), figures_table(table), EXPLANATION]
    for row, cell, example in wrong_cells(table):
        paragraphs.append("\n".join(example_lines(row, cell, example)))
    return "\n\n".join(paragraphs)


def answers_table(table: FailureTable, max_servers: int) -> str:
    """Return a line for each cluster size, with a column for each number of failures."""
    explored_failures = [cell.failures for row in table.rows for cell in row.cells]
    columns = range(1 + max([max_servers, *explored_failures]))
    titles = [f"{failures} fail" for failures in columns]
    shown = plain_table(number_column("servers"), *titles, number_column("survives"))
    for servers, row in enumerate(table.rows[:max_servers], 1):
        answers = {cell.failures: cell.answer for cell in row.cells}
        if row.bounds.changes:
            survives = "any minority" if set(answers.values()) == {"yes"} else "not any minority"
        else:
            survives = "nothing" if row.survives is None else counted(row.survives, "failure", "failures")
        shown.add_row(str(servers), *(answers.get(failures, "") for failures in columns), survives)
    for servers in range(len(table.rows) + 1, max_servers + 1):  # a limit was reached before these sizes
        shown.add_row(str(servers), *("?" if failures <= servers else "" for failures in columns), "unknown")
    return table_text(shown)


def figures_table(table: FailureTable) -> str:
    titles = ("servers", "terms", "entries", "states", "combinations", "situations", "different", "longest", "hopeless")
    shown = plain_table(*map(number_column, titles), number_column("took"))
    for row in table.rows:
        numbers = (
            row.bounds.servers,
            row.bounds.terms,
            row.bounds.entries,
            row.states,
            row.combinations,
            sum(cell.situations for cell in row.cells),
            sum(cell.different for cell in row.cells),
            max(cell.longest for cell in row.cells),
            row.hopeless,
        )
        shown.add_row(*(f"{number:,}" for number in numbers), f"{row.seconds:.1f} s")
    return table_text(shown)
