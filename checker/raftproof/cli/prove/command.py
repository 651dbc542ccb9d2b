"""`raftproof prove`: theorems about clusters of every size."""

import time
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from raftimpl.core.raft import Raft
from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import status_on_stderr
from raftproof.cli.prove.report import code_report, theorems_report
from raftproof.errors import UsageError
from raftproof.files import require_directory, require_writable, write_file
from raftproof.prove import (
    CodeOptions,
    CodeProof,
    TheoremResult,
    prove_code,
    prove_quorums,
    prove_raft,
)
from raftproof.prove.safety.portfolio import BUILT_IN_CERTIFICATE, certificate_document, load_certificate
from raftproof.raft.rules import code_of, variant_name, variant_named
from raftproof.report.json_text import json_text
from raftproof.tasks import Tasks, tasks_on

SUBJECTS = ("all", "quorum", "raft", "code")
MAX_SEED = 2**31 - 1

CODE = o.OptionGroup("The code (with `prove code`)")
STORED_PROOFS = o.OptionGroup("Stored proofs (with `prove raft`)")

SEED = CODE.option("N", "Random seed of the solver. [default: 0]")
COMPARE = CODE.flag("Test the prover: run an example of each path on CPython, too.", "--compare")
SMTLIB = CODE.option("DIR", "Write the proved queries there, in SMT-LIB, for another solver.")
COLD = STORED_PROOFS.flag("Search for every proof; use no stored ones.", "--cold")
CERTIFICATE = STORED_PROOFS.option("FILE", "Use the proofs in this file, instead of those of this version.")
WRITE_CERTIFICATE = STORED_PROOFS.option("FILE", "Store the proofs in this file.")


def prove(
    subject: Annotated[
        str, typer.Argument(metavar="[THEOREMS]", help="all, quorum, raft or code. [default: all]")
    ] = "all",
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    seed: Annotated[int | None, SEED] = None,
    compare: Annotated[bool, COMPARE] = False,
    smtlib: Annotated[Path | None, SMTLIB] = None,
    cold: Annotated[bool, COLD] = False,
    certificate: Annotated[Path | None, CERTIFICATE] = None,
    write_certificate: Annotated[Path | None, WRITE_CERTIFICATE] = None,
    workers: o.WorkersOption = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
) -> int:
    """Prove theorems for clusters of every size.

    `prove code` proves the Python source of the core, or of your rules: for every state and input, a step is a sequence
    of the specification's actions, raises nothing, writes to disk first, and applies the committed entries in order.
    A bug is refuted with a small step that was replayed on CPython. It takes about three minutes of CPU time.

    `prove raft` proves the specification safe for any number of servers, terms and entries: an invariant is true
    initially, every action preserves it, and it implies the safety properties. Stored proofs make this fast, but Z3
    still checks every query.

    `prove quorum` proves the theorems about the quorum functions that the implementation calls: any two quorums share a
    server, 2k+1 servers survive k failures, and others. It also checks your own quorums and deployments: see
    `raftproof prove quorum -h`.

    Exit codes:
      0  proved
      1  refuted: the report has a counterexample
      2  invalid options
      3  inconclusive: Z3 gave up, the code uses unsupported Python, or Ctrl-C

    Examples:
      raftproof prove
      raftproof prove code --rules my_rules:MyRaft
      raftproof prove code --mutant half-rounded-up
      raftproof prove raft --cold
    """
    subject = o.one_of("proof", subject, SUBJECTS)
    of_code = {"--rules": rules, "--mutant": mutant, "--seed": seed, "--smtlib": smtlib}
    refuse_ignored(subject, "code", of_code | {"--compare": compare or None})
    refuse_ignored(subject, "raft", {"--certificate": certificate, "--write-certificate": write_certificate})
    o.require_range("--seed", seed, 0, MAX_SEED)
    variant = variant_name(mutant, rules)
    variant_named(variant)
    require_writable(json, write_certificate)
    require_directory(smtlib, "--smtlib")
    outcomes: list[TheoremResult] = []
    with tasks_on(workers, ray, partial(code_of, variant)) as tasks:
        if subject in ("all", "quorum"):
            outcomes += prove_quorums()
        if subject in ("all", "raft"):
            stored = None if cold else certificate or BUILT_IN_CERTIFICATE
            outcomes += prove_safety(stored, write_certificate, tasks)
        if subject in ("all", "code"):
            options = CodeOptions(seed or 0, compare, smtlib and smtlib.absolute())
            proof = prove_rules(variant, options, tasks)
            report = code_report(subject, outcomes, proof, variant)
        else:
            report = theorems_report(subject, outcomes)
    write_document("proof", report.document, json)
    print_text(report.text, json)
    return EXIT_CODES[report.verdict]


def refuse_ignored(subject: str, owner: str, options: dict[str, object]) -> None:
    """Raise UsageError for an option of the subject `owner`, unless that is proved."""
    for option, value in options.items():
        if value is not None and subject not in ("all", owner):
            raise UsageError(f"{option} is for the proof of {owner} alone: raftproof prove {owner} {option} ...")


def prove_rules(variant: str | None, options: CodeOptions, tasks: Tasks) -> CodeProof:
    started = time.monotonic()
    with status_on_stderr("prove code") as status:

        def progress(done: int, count: int, theorem: str) -> None:
            status.show(f"{done} of {count} theorems, the last: {theorem}, {time.monotonic() - started:.0f} s")

        return prove_code(partial(variant_named, variant) if variant else Raft, options, progress, tasks)


def prove_safety(certificate: Path | None, write_certificate: Path | None, tasks: Tasks) -> tuple[TheoremResult, ...]:
    """Prove Raft's safety, with the stored proofs of a certificate if there is one."""
    known = load_certificate(certificate) if certificate else {}
    started = time.monotonic()
    with status_on_stderr("prove") as status:

        def progress(done: int, count: int, obligation: str) -> None:
            status.show(f"{done} of {count} queries, {time.monotonic() - started:.0f} s")

        proof = prove_raft(known, progress=progress, tasks=tasks)
        if write_certificate:
            status.show("minimizing the proofs before they are stored", at_once=True)
            write_file(write_certificate, json_text(certificate_document(proof.certificate())))
    return proof.outcomes
