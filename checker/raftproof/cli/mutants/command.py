"""`raftproof mutants`: check that the checker finds the known bugs, and reports no others."""

from functools import partial
from typing import Annotated

import typer

from raftproof.cli import options as o
from raftproof.cli.check.report import recorded_and_saved
from raftproof.cli.exits import EXIT_CODES, SUCCESS
from raftproof.cli.mutants.report import mutant_document, mutant_list, mutants_text
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import status_on_stderr
from raftproof.files import require_directory, require_writable
from raftproof.raft.mutant_checks import check_mutants, mutant_of_variant, verdict_of_mutants
from raftproof.raft.mutants import MUTANTS, mutant_named
from raftproof.raft.rules import code_of, variant_name
from raftproof.tasks import tasks_on

NAMES = typer.Argument(metavar="[NAME...]", help="The mutants to check. [default: all]")


def mutants(
    names: Annotated[list[str] | None, NAMES] = None,
    list_only: Annotated[
        bool, o.OUTPUT.flag("Only list the mutants, with their changes and sources.", "--list")
    ] = False,
    rules: o.RulesOption = None,
    workers: o.WorkersOption = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
    save: o.SaveOption = None,
) -> int:
    """Check that the checker finds known bugs.

    A mutant is Raft with one changed rule. Each harmful mutant must violate the property that its row names. It must
    also violate an action of the specification, or the table says why it cannot. The harmless mutants must pass. With
    --rules, each mutant changes your rules instead of the original ones. For one mutant alone, the counterexample is
    printed too.

    Exit codes:
      0  every row is as expected
      1  a row is not
      2  invalid options
      3  inconclusive: Ctrl-C

    Examples:
      raftproof mutants --list
      raftproof mutants commit-old-terms --save found
      raftproof mutants
    """
    chosen = [mutant_of_variant(variant_name(mutant_named(name).name, rules) or name) for name in names or MUTANTS]
    if list_only:
        typer.echo(mutant_list(chosen))
        return SUCCESS
    require_writable(json)
    require_directory(save, "--save")
    with status_on_stderr("mutants") as status, tasks_on(workers, ray, partial(code_of, rules)) as tasks:
        rows = check_mutants(chosen, tasks, lambda done, total: status.show(f"{done} of {total} explorations"))
    checked = {row.mutant.name for row in rows}
    unchecked = [mutant.name for mutant in chosen if mutant.name not in checked]
    documents = []
    for row in rows:
        counterexample = None
        if row.result.counterexample:
            saved = recorded_and_saved(row.result.counterexample, row.mutant.bounds, row.mutant.name, save)
            counterexample = saved.document
        documents.append(mutant_document(row, counterexample))
    write_document("mutants", {"rows": documents, "unchecked": unchecked}, json)
    print_text(mutants_text(rows, unchecked), json)
    return EXIT_CODES[verdict_of_mutants(rows, unchecked)]
