"""`raftproof prove`: theorems about clusters of every size."""

import time
from pathlib import Path
from typing import Annotated

import typer

from raftproof.budget import Progress
from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import json_text, progress_on_stderr, require_writable, write_document, write_file
from raftproof.cli.proofs import report_of_rule, report_of_theorems, report_of_weights
from raftproof.errors import UsageError
from raftproof.prove import Outcome, check_quorum_rule, check_weights, prove_quorums, prove_raft
from raftproof.prove.safety.portfolio import BUILT_IN_CERTIFICATE, certificate_document, load_certificate
from raftproof.tasks import tasks_on

SUBJECTS = ("all", "quorum", "raft")


def rule_option(purpose: str) -> object:
    return typer.Option(metavar="TEXT", help=f"Quorum size for {purpose}, from the cluster size n: n // 2 + 1.")


def prove(
    what: Annotated[str, typer.Argument(metavar="THEOREMS", help="all, quorum, or raft.")] = "all",
    rule: Annotated[str | None, rule_option("elections and commits")] = None,
    election_rule: Annotated[str | None, rule_option("elections; by default, a majority")] = None,
    commit_rule: Annotated[str | None, rule_option("commits; by default, a majority")] = None,
    weights: Annotated[
        str | None,
        o.option(
            "Weights of the servers of one cluster. A quorum has more than half of the total weight, or the "
            "weight that a rule returns for the total weight n.",
            "W,W,...",
        ),
    ] = None,
    fixed_members: Annotated[bool, typer.Option("--fixed-members", help="Assume that members never change.")] = False,
    cold: Annotated[bool, typer.Option("--cold", help="Search for every proof; use no stored ones.")] = False,
    certificate: Annotated[
        Path | None, o.option("File with stored proofs, instead of those of this version.", "FILE")
    ] = None,
    write_certificate: Annotated[
        Path | None, o.option("Store the proofs of Raft's safety in this file.", "FILE")
    ] = None,
    ray: o.RayOption = None,
    json: o.JsonOption = None,
) -> int:
    """Prove theorems for clusters of every size, or check a quorum rule.

    "quorum" proves the theorems about the quorum functions that the implementation calls: any two quorums share a
    server, 2k+1 servers survive k failures, and others. "raft" proves the specification safe for any number of servers,
    terms and entries: an invariant is true initially, every action preserves it, and it implies the safety properties.
    Stored proofs make this fast, but Z3 still checks every query. A theorem that cannot be proved is reported as
    refuted, with a concrete counterexample, or as unknown.

    A rule is arithmetic in n, the number of servers: + - * // % parentheses, whole numbers, min, max, and
    'a if n > 3 else b'. It is proved for every n >= 1, or refuted by two disjoint quorums in the smallest such cluster.
    With different rules for elections and commits, any two election quorums must overlap (a term has one leader), and
    any election quorum with any commit quorum (a new leader has all committed entries). Without --fixed-members, they
    must also overlap between n and n + 1 servers.

    Exit codes: 0 proved, 1 refuted, 2 invalid arguments, 3 Z3 gave up, 4 safe only because there never is a quorum.

    \b
    Examples:
      raftproof prove
      raftproof prove raft --cold
      raftproof prove quorum
      raftproof prove quorum --rule "(2*n)//3 + 1"
      raftproof prove quorum --election-rule "n - n // 4" --commit-rule "n // 4 + 1" --fixed-members
      raftproof prove quorum --weights 3,1,1,1
    """
    if what not in SUBJECTS:
        raise UsageError(f"there is no proof named {what!r}; there are: {', '.join(SUBJECTS)}")
    rules = {"--rule": rule, "--election-rule": election_rule, "--commit-rule": commit_rule, "--weights": weights}
    given = [option for option, value in rules.items() if value is not None]
    if given and what != "quorum":
        raise UsageError(f"{given[0]} is about quorums alone: raftproof prove quorum {given[0]} ...")
    if rule is not None and (election_rule is not None or commit_rule is not None):
        raise UsageError("give --rule for both, or --election-rule and --commit-rule")
    if what == "quorum" and (certificate or write_certificate or ray):
        raise UsageError("--ray, --certificate and --write-certificate are for the proof of raft alone")
    require_writable(json, write_certificate)
    if weights is not None:
        found = check_weights(o.weights(weights), rule, election_rule=election_rule, commit_rule=commit_rule)
        report = report_of_weights(found)
    elif given:
        result = check_quorum_rule(
            rule, election_rule=election_rule, commit_rule=commit_rule, fixed_members=fixed_members
        )
        report = report_of_rule(result)
    else:
        outcomes = [] if what == "raft" else [*prove_quorums()]
        if what != "quorum":
            outcomes += prove_safety(cold, certificate or BUILT_IN_CERTIFICATE, write_certificate, ray)
        report = report_of_theorems(what, outcomes)
    write_document("proof", report.document, json)
    if json != "-":
        report.show()
    return EXIT_CODES[report.verdict]


def prove_safety(cold: bool, certificate: Path, write_certificate: Path | None, ray: str | None) -> tuple[Outcome, ...]:
    """Prove Raft's safety, with the stored proofs unless `cold`; store the proofs if a file is given for them."""
    known = {} if cold else load_certificate(certificate)
    started = time.monotonic()
    with progress_on_stderr("prove", proofs_line) as show, tasks_on(ray) as tasks:

        def progress(done: int, count: int, obligation: str) -> None:
            show(Progress(done, count, 0, 0, time.monotonic() - started))

        proof = prove_raft(known, progress=progress, tasks=tasks if ray else None)
        if write_certificate:
            show(Progress(0, 0, 0, 0, 0.0, note="minimizing the proofs before they are stored"))
            write_file(write_certificate, json_text(certificate_document(proof.certificate())))
    return proof.outcomes


def proofs_line(progress: Progress) -> str:
    return progress.note or f"{progress.states} of {progress.transitions} queries, {progress.seconds:.0f} s"
