"""`raftproof prove`: theorems about clusters of every size."""

import time
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from raftimpl.core.raft import Raft
from raftproof.budget import available_cores
from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import status_on_stderr
from raftproof.errors import UsageError
from raftproof.files import require_folder, require_writable, write_file
from raftproof.prove import (
    CodeOptions,
    CodeProof,
    Outcome,
    check_quorum_rule,
    check_weights,
    prove_code,
    prove_quorums,
    prove_raft,
)
from raftproof.prove.safety.portfolio import BUILT_IN_CERTIFICATE, certificate_document, load_certificate
from raftproof.raft.rules import code_of, variant_name, variant_named
from raftproof.report.commands.json_text import json_text
from raftproof.report.commands.proofs import code_report, rule_report, theorems_report, weights_report
from raftproof.tasks import LocalTasks, Tasks, tasks_on

SUBJECTS = ("all", "quorum", "raft", "code")
MAX_WORKERS = 256
MAX_SEED = 2**31 - 1

QUORUMS = o.OptionGroup("Your own quorums (with `prove quorum`)")
CODE = o.OptionGroup("The code (with `prove code`)")
STORED_PROOFS = o.OptionGroup("Stored proofs (with `prove raft`)")

RULE = QUORUMS.option("FORMULA", "Quorum size for elections and commits, from the cluster size n, such as n // 2 + 1.")
ELECTION_RULE = QUORUMS.option("FORMULA", "Quorum size for elections. [default: a majority]")
COMMIT_RULE = QUORUMS.option("FORMULA", "Quorum size for commits. [default: a majority]")
WEIGHTS = QUORUMS.option(
    "W,W,...",
    "Weights of the servers of one cluster. A quorum has more than half of the total weight, or the weight that a "
    "rule returns for the total weight n.",
)
FIXED_MEMBERS = QUORUMS.flag("Assume that members never change.", "--fixed-members")
WORKERS = CODE.option("N", "Number of processes. [default: one for each core]")
SEED = CODE.option("N", "Random seed of the solver. [default: 0]")
COMPARE = CODE.flag("Test the prover: run an example of each path on CPython, too.", "--compare")
SMTLIB = CODE.option("FOLDER", "Write the proved queries there, in SMT-LIB, for another solver.")
COLD = STORED_PROOFS.flag("Search for every proof; use no stored ones.", "--cold")
CERTIFICATE = STORED_PROOFS.option("FILE", "Use the proofs in this file, instead of those of this version.")
WRITE_CERTIFICATE = STORED_PROOFS.option("FILE", "Store the proofs in this file.")


def prove(
    subject: Annotated[
        str, typer.Argument(metavar="[THEOREMS]", help="all, quorum, raft or code. [default: all]")
    ] = "all",
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    rule: Annotated[str | None, RULE] = None,
    election_rule: Annotated[str | None, ELECTION_RULE] = None,
    commit_rule: Annotated[str | None, COMMIT_RULE] = None,
    weights: Annotated[str | None, WEIGHTS] = None,
    fixed_members: Annotated[bool, FIXED_MEMBERS] = False,
    workers: Annotated[int | None, WORKERS] = None,
    seed: Annotated[int | None, SEED] = None,
    compare: Annotated[bool, COMPARE] = False,
    smtlib: Annotated[Path | None, SMTLIB] = None,
    cold: Annotated[bool, COLD] = False,
    certificate: Annotated[Path | None, CERTIFICATE] = None,
    write_certificate: Annotated[Path | None, WRITE_CERTIFICATE] = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
) -> int:
    """Prove theorems for clusters of every size, or check a quorum rule.

    `prove code` proves the Python source of the core, or of your rules: for every state and input, a step is a sequence
    of the specification's actions, raises nothing, writes to disk first, and applies the committed entries in order.
    A bug is refuted with a small step that was replayed on CPython. It takes about three minutes of CPU time.

    `prove raft` proves the specification safe for any number of servers, terms and entries: an invariant is true
    initially, every action preserves it, and it implies the safety properties. Stored proofs make this fast, but Z3
    still checks every query.

    `prove quorum` proves the theorems about the quorum functions that the implementation calls: any two quorums share a
    server, 2k+1 servers survive k failures, and others.

    With a rule of your own, it checks that rule instead. A rule is arithmetic in n, the number of servers: + - * // %,
    parentheses, whole numbers, min, max, and 'a if n > 3 else b'. It is proved for every n >= 1, or refuted by two
    disjoint quorums in the smallest such cluster. Any two election quorums must overlap (a term has one leader), and
    any election quorum with any commit quorum (a new leader has all committed entries). Without --fixed-members, they
    must also overlap between n and n + 1 servers.

    Exit codes:
      0  proved
      1  refuted: the report has a counterexample
      2  invalid options
      3  inconclusive: Z3 gave up, the code uses unsupported Python, or Ctrl-C
      4  vacuous: safe only because there never is a quorum

    Examples:
      raftproof prove
      raftproof prove code --rules my_rules:MyRaft
      raftproof prove code --mutant half-rounded-up
      raftproof prove raft --cold
      raftproof prove quorum --rule "(2*n)//3 + 1"
      raftproof prove quorum --election-rule "n - n // 4" --commit-rule "n // 4 + 1" --fixed-members
      raftproof prove quorum --weights 3,1,1,1
    """
    subject = o.one_of("proof", subject, SUBJECTS)
    own_quorums = {"--rule": rule, "--election-rule": election_rule, "--commit-rule": commit_rule, "--weights": weights}
    given = [option for option, value in own_quorums.items() if value is not None]
    of_code = {"--rules": rules, "--mutant": mutant, "--workers": workers, "--seed": seed, "--smtlib": smtlib}
    refuse_conflicts(subject, given, ray)
    refuse_ignored(subject, "code", of_code | {"--compare": compare or None})
    refuse_ignored(subject, "raft", {"--certificate": certificate, "--write-certificate": write_certificate})
    require_valid_numbers(workers, seed, ray)
    variant = variant_name(mutant, rules)
    variant_named(variant)
    require_writable(json, write_certificate)
    require_folder(smtlib, "--smtlib")
    if weights is not None:
        weighted = check_weights(o.parse_weights(weights), rule, election_rule=election_rule, commit_rule=commit_rule)
        report = weights_report(weighted)
    elif given:
        result = check_quorum_rule(
            rule, election_rule=election_rule, commit_rule=commit_rule, fixed_members=fixed_members
        )
        report = rule_report(result)
    else:
        outcomes: list[Outcome] = []
        if subject in ("all", "quorum"):
            outcomes += prove_quorums()
        with tasks_on(ray, partial(code_of, variant)) as tasks:
            if subject in ("all", "raft"):
                stored = None if cold else certificate or BUILT_IN_CERTIFICATE
                outcomes += prove_safety(stored, write_certificate, tasks if ray else None)
            if subject in ("all", "code"):
                options = CodeOptions(seed or 0, compare, smtlib and smtlib.absolute())
                proof = prove_rules(variant, options, tasks if ray else LocalTasks(workers or available_cores()))
                report = code_report(subject, outcomes, proof, variant)
            else:
                report = theorems_report(subject, outcomes)
    write_document("proof", report.document, json)
    print_text(report.text, json)
    return EXIT_CODES[report.verdict]


def refuse_conflicts(subject: str, quorum_options: list[str], ray: str | None) -> None:
    """Raise UsageError for options that the subject would ignore, or that contradict each other."""
    if quorum_options and subject != "quorum":
        raise UsageError(f"{quorum_options[0]} is about quorums alone: raftproof prove quorum {quorum_options[0]} ...")
    if "--rule" in quorum_options and {"--election-rule", "--commit-rule"} & set(quorum_options):
        raise UsageError("give --rule for both, or --election-rule and --commit-rule")
    if subject == "quorum" and ray:
        raise UsageError("--ray is for the proofs of raft and of the code")


def require_valid_numbers(workers: int | None, seed: int | None, ray: str | None) -> None:
    o.require_range("--workers", workers, 1, MAX_WORKERS)
    o.require_range("--seed", seed, 0, MAX_SEED)
    if workers and ray:
        raise UsageError("--workers cannot be combined with --ray: give --ray local:WORKERS")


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


def prove_safety(certificate: Path | None, write_certificate: Path | None, tasks: Tasks | None) -> tuple[Outcome, ...]:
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
