"""`raftproof mutants`: check that the checker finds the known bugs, and reports no others."""

from collections.abc import Sequence
from functools import partial
from itertools import count
from pathlib import Path

import typer

from raftproof.checking.raft.mutant_checks import CheckedMutant, MutantsResult, check_mutants, mutant_in_design
from raftproof.checking.raft.mutants import MUTANTS, Mutant, mutant_named
from raftproof.checking.raft.rules_loader import code_of, design_from_options, design_of
from raftproof.checking.report.commands.mutants import mutant_document, mutant_list, mutants_text, result_summary
from raftproof.checking.report.commands.raft_check import recorded_and_saved
from raftproof.cli import options as o
from raftproof.cli.exit_codes import SUCCESS, exit_code
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import status_on_stderr
from raftproof.common.files import require_directory, require_writable
from raftproof.common.tasks import Tasks
from raftproof.common.worker_pool import tasks_on


def mutants(
    names: list[str] | None = o.argument("[NAME...]", "The mutants to check. [default: all]", default=None),
    list_only: bool = o.OUTPUT.flag(
        "List the mutants instead of checking them. A mutant is a version of Raft with a deliberate bug. The list "
        "describes each bug and where it comes from.",
        "--list",
    ),
    rules: str | None = o.RULES,
    workers: int | None = o.WORKERS,
    ray: str | None = o.RAY,
    json: str | None = o.JSON,
    save: Path | None = o.SAVE,
    verbose: bool = o.VERBOSE,
) -> int:
    """Test the checker itself: it must find each known Raft bug, and accept each harmless change.

    A mutant is Raft with one changed rule. If the change is a bug, the checker must detect it in two ways: as a
    violation of the expected property, such as Election Safety, and as a step that the specification forbids. For bugs
    outside the specification's scope, the property violation is enough. --list shows what is expected of each mutant.

    To plant the bugs in your own Python subclass of Raft, pass --rules. To see a counterexample, name a single mutant
    and pass --verbose.

    Exit codes:
      0  every mutant behaves as expected
      1  a bug was missed, or a mutant violates something unexpected
      2  invalid options
      3  inconclusive: a limit was reached, or Ctrl-C

    Examples:
      raftproof mutants --list
      raftproof mutants commit-old-terms --verbose
      raftproof mutants
      raftproof mutants commit-old-terms --save found
    """
    wanted = dict.fromkeys(names or MUTANTS)
    chosen = [mutant_in_design(design_from_options(mutant_named(name).name, rules)) for name in wanted]
    if list_only:
        typer.echo(mutant_list(chosen))
        return SUCCESS
    require_writable(json)
    require_directory(save, "--save")
    with tasks_on(workers, ray, partial(code_of, design_of(rules))) as tasks:
        rows = check_with_progress(chosen, tasks)
    checked = {row.mutant.name for row in rows}
    unchecked = [mutant.name for mutant in chosen if mutant.name not in checked]
    conclusion = MutantsResult(rows, unchecked).conclusion
    code = exit_code(conclusion)
    documents = []
    for row in rows:
        counterexample = None
        if row.result.counterexample:
            saved = recorded_and_saved(row.result.counterexample, row.bounds, design_of(row.mutant.name), save)
            counterexample = saved.document
        documents.append(mutant_document(row, counterexample))
    write_document("mutants", {**conclusion.to_dict(), "rows": documents, "unchecked": unchecked}, json)
    print_text(mutants_text(rows, unchecked, verbose), json)
    return code


def check_with_progress(chosen: Sequence[Mutant], tasks: Tasks) -> list[CheckedMutant]:
    finished = count(1)
    with status_on_stderr("mutants") as status:

        def announce(row: CheckedMutant) -> None:
            if len(chosen) > 1:  # otherwise the report follows at once
                status.announce(result_summary(row))
                status.show(f"{next(finished)} of {len(chosen)} checked")

        status.show(f"0 of {len(chosen)} checked")
        return check_mutants(chosen, tasks, announce)
