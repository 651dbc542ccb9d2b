"""`raftproof prove`: theorems about clusters of every size."""

import time
from pathlib import Path
from typing import Annotated

import typer

from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import status_on_stderr
from raftproof.errors import UsageError
from raftproof.files import require_writable, write_file
from raftproof.prove import Outcome, check_quorum_rule, check_weights, prove_quorums, prove_raft
from raftproof.prove.safety.portfolio import BUILT_IN_CERTIFICATE, certificate_document, load_certificate
from raftproof.report.commands.json_text import json_text
from raftproof.report.commands.proofs import rule_report, theorems_report, weights_report
from raftproof.tasks import tasks_on

SUBJECTS = ("all", "quorum", "raft")

QUORUMS = o.OptionGroup("Your own quorums (with `prove quorum`)")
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
COLD = STORED_PROOFS.flag("Search for every proof; use no stored ones.", "--cold")
CERTIFICATE = STORED_PROOFS.option("FILE", "Use the proofs in this file, instead of those of this version.")
WRITE_CERTIFICATE = STORED_PROOFS.option("FILE", "Store the proofs in this file.")


def prove(
    subject: Annotated[str, typer.Argument(metavar="[THEOREMS]", help="all, quorum, or raft. [default: all]")] = "all",
    rule: Annotated[str | None, RULE] = None,
    election_rule: Annotated[str | None, ELECTION_RULE] = None,
    commit_rule: Annotated[str | None, COMMIT_RULE] = None,
    weights: Annotated[str | None, WEIGHTS] = None,
    fixed_members: Annotated[bool, FIXED_MEMBERS] = False,
    cold: Annotated[bool, COLD] = False,
    certificate: Annotated[Path | None, CERTIFICATE] = None,
    write_certificate: Annotated[Path | None, WRITE_CERTIFICATE] = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
) -> int:
    """Prove theorems for clusters of every size, or check a quorum rule.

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
      3  inconclusive: Z3 gave up, or Ctrl-C
      4  vacuous: safe only because there never is a quorum

    Examples:
      raftproof prove
      raftproof prove raft --cold
      raftproof prove quorum --rule "(2*n)//3 + 1"
      raftproof prove quorum --election-rule "n - n // 4" --commit-rule "n // 4 + 1" --fixed-members
      raftproof prove quorum --weights 3,1,1,1
    """
    subject = o.one_of("proof", subject, SUBJECTS)
    own_quorums = {"--rule": rule, "--election-rule": election_rule, "--commit-rule": commit_rule, "--weights": weights}
    given = [option for option, value in own_quorums.items() if value is not None]
    refuse_conflicts(subject, given, has_safety_options=bool(certificate or write_certificate or ray))
    require_writable(json, write_certificate)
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
        if subject in ("all", "raft"):
            outcomes += prove_safety(None if cold else certificate or BUILT_IN_CERTIFICATE, write_certificate, ray)
        report = theorems_report(subject, outcomes)
    write_document("proof", report.document, json)
    print_text(report.text, json)
    return EXIT_CODES[report.verdict]


def refuse_conflicts(subject: str, quorum_options: list[str], has_safety_options: bool) -> None:
    """Raise UsageError for options that the subject would ignore, or that contradict each other."""
    if quorum_options and subject != "quorum":
        raise UsageError(f"{quorum_options[0]} is about quorums alone: raftproof prove quorum {quorum_options[0]} ...")
    if "--rule" in quorum_options and {"--election-rule", "--commit-rule"} & set(quorum_options):
        raise UsageError("give --rule for both, or --election-rule and --commit-rule")
    if subject == "quorum" and has_safety_options:
        raise UsageError("--ray, --certificate and --write-certificate are for the proof of raft alone")


def prove_safety(certificate: Path | None, write_certificate: Path | None, ray: str | None) -> tuple[Outcome, ...]:
    """Prove Raft's safety, with the stored proofs of a certificate if there is one."""
    known = load_certificate(certificate) if certificate else {}
    started = time.monotonic()
    with status_on_stderr("prove") as status, tasks_on(ray) as tasks:

        def progress(done: int, count: int, obligation: str) -> None:
            status.show(f"{done} of {count} queries, {time.monotonic() - started:.0f} s")

        proof = prove_raft(known, progress=progress, tasks=tasks if ray else None)
        if write_certificate:
            status.show("minimizing the proofs before they are stored", at_once=True)
            write_file(write_certificate, json_text(certificate_document(proof.certificate())))
    return proof.outcomes
