"""`raftproof mutants`: check that the checker finds the known bugs, and reports no others."""

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import typer
from rich.table import Column, Table

from raftproof.budget import Progress
from raftproof.cli import options as o
from raftproof.cli.exits import INCONCLUSIVE
from raftproof.cli.output import progress_on_stderr, require_folder, require_writable, stdout, write_document
from raftproof.cli.results import LABELS, recorded_and_saved
from raftproof.engine import Result, check
from raftproof.raft.mutants import MUTANTS, Mutant, mutant_named
from raftproof.raft.properties import property_named, raft_properties
from raftproof.raft.refinement import NAME, refused_at
from raftproof.raft.rules import code_of, variant_name, variant_named
from raftproof.raft.system import raft_system
from raftproof.report import result_document
from raftproof.tasks import Tasks, tasks_on

HARMLESS = "nothing: harmless"

FOOTER = """\
Refused at: the first action of the specification that the implementation claims and must not take.
Bounds: servers/terms/entries/crashes/reads; + also has heartbeats, compactions, transfers, quorum timeouts; * also \
limits who may be elected or which links work."""


class MutantRow(NamedTuple):
    """A checked mutant: the results for its property, and for the refinement of the specification.

    A harmless mutant is explored once, for all properties.
    """

    mutant: Mutant
    result: Result
    refined: Result

    @property
    def refused_at(self) -> str | None:
        """The action that the specification refuses, if it refuses one."""
        found = self.refined.counterexample
        return refused_at(found) if found else None

    @property
    def is_decided(self) -> bool:
        """Return whether both explorations were complete."""
        return "inconclusive" not in (self.result.verdict, self.refined.verdict)

    @property
    def is_as_expected(self) -> bool:
        """Return whether the results are those that the mutant declares."""
        return is_as_expected(self.mutant, self.result) and is_refused_as_expected(self.mutant, self.refined)


def mutants(
    name: Annotated[list[str] | None, typer.Argument(metavar="NAME", help="Mutants; by default, all.")] = None,
    list_only: Annotated[bool, typer.Option("--list", help="Only list the mutants.")] = False,
    rules: o.RulesOption = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
    save: o.SaveOption = None,
) -> int:
    """Check that known bugs are found in broken variants.

    Each harmful variant must violate the property that its row names, and the specification must refuse one of its
    actions, or the table says why it cannot. The harmless variants must pass. With --rules, each mutant changes your
    rules instead of the original ones.

    Exit codes: 0 every row is as expected, 1 a row is not, 2 invalid arguments, 3 interrupted.
    """
    chosen = [mutant_named(wanted) for wanted in name] if name else list(MUTANTS.values())
    names = [str(variant_name(mutant.name, rules)) for mutant in chosen]
    chosen = [replace(m, name=each, variant=variant_named(each)) for m, each in zip(chosen, names, strict=True)]
    if list_only:
        print_list(chosen)
        return 0
    require_writable(json)
    require_folder(save, "--save")
    with progress_on_stderr("mutants") as progress, tasks_on(ray, partial(code_of, rules)) as tasks:
        rows = list(check_on_workers(chosen, tasks, progress) if ray else check_mutants(chosen, progress))
    documents = [document_of(row, save) for row in rows]
    write_document("mutants", {"rows": documents}, json)
    wrong = ", ".join(row.mutant.name for row in rows if row.is_decided and not row.is_as_expected)
    inconclusive = ", ".join(row.mutant.name for row in rows if not row.is_decided)
    if json != "-":
        print_table(rows)
        if wrong:
            typer.echo(f"Not as the table says: {wrong}")
        elif inconclusive:
            typer.echo(f"Interrupted at {inconclusive}: the rows from there on are not decided.")
        else:
            typer.echo(f"All {len(rows)} rows are as the table says.")
    return 1 if wrong else INCONCLUSIVE if inconclusive else 0


def check_mutants(chosen: Sequence[Mutant], progress: Callable[[Progress], None]) -> Iterator[MutantRow]:
    """Check the mutants one after another, up to the first that is interrupted."""
    for mutant in chosen:
        result = refined = explore_mutant(mutant, mutant.violates, progress)
        if mutant.violates and result.limit != "interrupted":
            refined = explore_mutant(mutant, NAME, progress)
        yield MutantRow(mutant, result, refined)
        if refined.limit == "interrupted":
            return


def check_on_workers(chosen: Sequence[Mutant], tasks: Tasks, progress: Callable[[Progress], None]) -> list[MutantRow]:
    """Check the mutants in parallel. Explorations that find nothing take longest, so they begin first."""
    wanted = [(m, only) for m in chosen for only in ((m.violates, NAME) if m.violates else (None,))]
    wanted.sort(key=lambda task: bool(task[0].refused if task[1] == NAME else task[1]))
    results, began = {}, time.monotonic()
    for (mutant, only), result in zip(
        wanted, tasks.map(lambda task: explore_mutant(*task, workers=1), wanted), strict=True
    ):
        results[mutant.name, only] = result
        if len(results) % 10 == 0:
            progress(Progress(0, 0, 0, 0, time.monotonic() - began, f"{len(results)} of {len(wanted)} explorations"))
    return [MutantRow(m, results[m.name, m.violates], results[m.name, m.violates and NAME]) for m in chosen]


def explore_mutant(
    mutant: Mutant, only: str | None, progress: Callable[[Progress], None] | None = None, workers: int | None = None
) -> Result:
    """Explore a mutant within its bounds, for one property or for all."""
    properties = (property_named(only, mutant.bounds, mutant.variant),) if only else raft_properties(mutant.bounds)
    system = raft_system(mutant.bounds, mutant.variant)
    return check(system, properties, workers=workers, progress=progress, bounds=mutant.bounds.to_dict())


def is_as_expected(mutant: Mutant, result: Result) -> bool:
    """Return whether a harmful mutant violates its property, and a harmless one none."""
    if mutant.violates is None:
        return result.verdict == "holds"
    return result.counterexample is not None and result.counterexample.violated == mutant.violates


def is_refused_as_expected(mutant: Mutant, refined: Result) -> bool:
    """Return whether the specification refuses the action that the mutant names, or none if it names none.

    An exception ends the comparison, but is not a refusal.
    """
    found = refined.counterexample
    if mutant.refused is None:
        return refined.verdict == "holds" or (found is not None and found.error is not None)
    return found is not None and (found.violated, refused_at(found)) == (NAME, mutant.refused)


def document_of(row: MutantRow, save: Path | None) -> dict[str, Any]:
    """Return a row as JSON values; save its counterexample to the folder, if there is one."""
    mutant, found, refused = row.mutant, row.result.counterexample, row.refined.counterexample
    counterexample = recorded_and_saved(found, mutant.bounds, mutant.name, save)[0] if found else None
    return {
        "mutant": mutant.name,
        **{name: getattr(mutant, name) for name in ("description", "source", "violates", "refused")},
        "invisible": mutant.invisible or None,
        "as_expected": row.is_as_expected,
        "refused_at": row.refused_at,
        "explanation": refused.explanation if refused else None,
        "result": result_document(row.result, LABELS, counterexample),
    }


def print_list(chosen: Sequence[Mutant]) -> None:
    titles = ("change", "violates", "refused by the specification", "source")
    table = Table(Column("mutant", no_wrap=True), *titles, box=None, pad_edge=False)
    for mutant in chosen:
        refused = mutant.refused or mutant.invisible or "nothing"
        table.add_row(mutant.name, mutant.description, mutant.violates or HARMLESS, refused, mutant.source)
    stdout().print(table)


def print_table(rows: Sequence[MutantRow]) -> None:
    name, refused_at = Column("mutant", no_wrap=True), Column("refused at", no_wrap=True)
    titles = ("", name, "must violate", "bounds", "verdict", "steps", refused_at, "states", "seconds")
    table = Table(*titles, box=None, pad_edge=False)
    for row in rows:
        mutant, result, found = row.mutant, row.result, row.result.counterexample
        table.add_row(
            "✓" if row.is_as_expected else "✗",
            mutant.name,
            mutant.violates or HARMLESS,
            mutant.bounds.in_short(),
            f"{result.verdict}: {found.violated}" if found else result.verdict,
            str(found.length) if found else "",
            row.refused_at or "",
            f"{result.states:,}",
            f"{result.seconds:.1f}",
        )
    stdout().print(table)
    for reason in dict.fromkeys(row.mutant.invisible for row in rows if row.mutant.invisible):
        names = ", ".join(row.mutant.name for row in rows if row.mutant.invisible == reason)
        typer.echo(f"Not seen by the specification: {names}: {reason}.")
    typer.echo(FOOTER)
