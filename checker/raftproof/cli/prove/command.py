"""`raftproof prove`: theorems about clusters of every size."""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated, NamedTuple

import typer

from raftimpl.core.raft import Raft
from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import print_text, write_document
from raftproof.cli.progress import StatusLine, status_on_stderr
from raftproof.cli.prove.export import SMTLIB, prove_and_export
from raftproof.cli.prove.report import ProofReport, code_report, theorems_report
from raftproof.errors import UsageError
from raftproof.files import require_writable, write_file
from raftproof.prove import (
    CodeOptions,
    CodeProof,
    TheoremResult,
    check_quorum_rule,
    prove_code,
    prove_liveness,
    prove_quorums,
    prove_raft,
)
from raftproof.prove.code.quorums import with_quorum_rules
from raftproof.prove.safety.portfolio import BUILT_IN_CERTIFICATE, certificate_document, load_certificate
from raftproof.raft.own_quorums import names_servers
from raftproof.raft.rules import code_of, variant_name, variant_named
from raftproof.report.json_text import json_text
from raftproof.tasks import Tasks, tasks_on

PROOFS_OF_RULES = {"code": prove_code, "liveness": prove_liveness}
SUBJECTS = ("all", "quorum", "raft", *PROOFS_OF_RULES)
MAX_SEED = 2**31 - 1

CODE = o.OptionGroup("The code (with `prove code` and `prove liveness`)")
QUORUMS = o.OptionGroup("Flexible quorums (with `prove code`)")
STORED_PROOFS = o.OptionGroup("Stored proofs (with `prove raft`)")

SEED = CODE.option("N", "Random seed of the solver. [default: 0]")
COMPARE = CODE.flag("Test the prover: run an example of each path on CPython, too.", "--compare")
ELECTION_RULE = QUORUMS.option("FORMULA", "The size of election quorums among n voters. [default: a majority]")
COMMIT_RULE = QUORUMS.option("FORMULA", "The size of commit quorums. [default: a majority]")
FIXED_MEMBERS = QUORUMS.flag("Refuse all membership changes, so that smaller quorums are safe.", "--fixed-members")
COLD = STORED_PROOFS.flag("Search for every proof; use no stored ones.", "--cold")
CERTIFICATE = STORED_PROOFS.option("FILE", "Use the proofs in this file, instead of those of this version.")
WRITE_CERTIFICATE = STORED_PROOFS.option("FILE", "Store the proofs in this file.")


class QuorumRules(NamedTuple):
    """The options for flexible quorums."""

    election_rule: str | None = None
    commit_rule: str | None = None
    fixed_members: bool = False

    @property
    def are_given(self) -> bool:
        return self != QuorumRules()

    @property
    def text(self) -> str:
        """The words after the name of the rules; empty without such options."""
        election, commit = (rule or "a majority" for rule in (self.election_rule, self.commit_rule))
        members = "fixed" if self.fixed_members else "changing"
        return f" (elections by {election}, commits by {commit}, {members} members)" if self.are_given else ""

    def validate(self, subject: str) -> None:
        """Raise UsageError unless they are formulas, for the proof of the code."""
        if self.are_given and subject != "code":
            raise UsageError("--election-rule, --commit-rule and --fixed-members are for prove code and prove quorum")
        for rule in filter(names_servers, (self.election_rule, self.commit_rule)):
            raise UsageError(f"invalid rule {rule!r}: expected a formula in n, because the proof is for every size")

    def prove_overlap(self) -> list[TheoremResult]:
        """Return the theorems of `prove quorum` about the given rules. Raises UsageError."""
        if not self.are_given:
            return []
        result = check_quorum_rule(**self._asdict())
        if result.verdict == "vacuous":
            raise UsageError("invalid quorum rules: no cluster has both quorums; expected sizes of at most n")
        return list(result.outcomes)

    def applied_to(self, variant: str | None) -> type[Raft]:
        """Return the class of a variant with these quorums. Raises UsageError."""
        return with_quorum_rules(variant_named(variant), *self) if self.are_given else variant_named(variant)


def prove(
    subject: Annotated[
        str, typer.Argument(metavar="[THEOREMS]", help="all, quorum, raft, code or liveness. [default: all]")
    ] = "all",
    rules: o.RulesOption = None,
    mutant: o.MutantOption = None,
    seed: Annotated[int | None, SEED] = None,
    compare: Annotated[bool, COMPARE] = False,
    election_rule: Annotated[str | None, ELECTION_RULE] = None,
    commit_rule: Annotated[str | None, COMMIT_RULE] = None,
    fixed_members: Annotated[bool, FIXED_MEMBERS] = False,
    cold: Annotated[bool, COLD] = False,
    certificate: Annotated[Path | None, CERTIFICATE] = None,
    write_certificate: Annotated[Path | None, WRITE_CERTIFICATE] = None,
    workers: o.WorkersOption = None,
    ray: o.RayOption = None,
    smtlib: Annotated[Path | None, SMTLIB] = None,
    json: o.JsonOption = None,
) -> int:
    """Prove theorems for clusters of every size.

    `prove code` proves the Python source of the core, or of your rules: for every state and input, a step is a sequence
    of the specification's actions, raises nothing, writes to disk first, and applies the committed entries in order.
    A counterexample is a small step that was replayed on CPython. It takes about three minutes of CPU time.

    `prove liveness` proves of the same source that a cluster with a live, fully connected quorum elects a leader,
    applies every write and answers every read, under partial synchrony and randomized timeouts. So 2k+1 servers survive
    k failures. It proves laws about one step, and composes them. The verdict lists all assumptions, and says what is
    only checked. Rules with their own timers are inconclusive.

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
      3  inconclusive: Z3 gave up, unsupported Python, a step rests on a field of your own, or Ctrl-C
      5  deviates: a step leaves the specification, so the proof does not cover these rules

    Examples:
      raftproof prove
      raftproof prove code --rules my_rules:MyRaft
      raftproof prove code --mutant half-rounded-up
      raftproof prove code --commit-rule "(n+1)//2" --fixed-members
      raftproof prove liveness --mutant learner-never-campaigns
      raftproof prove raft --cold
      raftproof prove raft --smtlib queries
    """
    subject = o.one_of("proof", subject, SUBJECTS)
    of_code = {"--rules": rules, "--mutant": mutant, "--seed": seed}
    refuse_ignored(subject, list(PROOFS_OF_RULES), of_code | {"--compare": compare or None})
    refuse_ignored(subject, ["raft"], {"--certificate": certificate, "--write-certificate": write_certificate})
    o.require_range("--seed", seed, 0, MAX_SEED)
    variant = variant_name(mutant, rules)
    quorums = QuorumRules(election_rule, commit_rule, fixed_members)
    quorums.validate(subject)
    quorums.applied_to(variant)
    require_writable(json, write_certificate)

    def run_proofs() -> ProofReport:
        outcomes = quorums.prove_overlap()
        if any(outcome.verdict != "proved" for outcome in outcomes):
            return theorems_report(subject, outcomes)
        with tasks_on(workers, ray, partial(code_of, variant)) as tasks:
            if subject in ("all", "quorum"):
                outcomes += prove_quorums()
            if subject in ("all", "raft"):
                stored = None if cold else certificate or BUILT_IN_CERTIFICATE
                outcomes += prove_safety(stored, write_certificate, tasks)
            proofs = prove_rules(subject, partial(quorums.applied_to, variant), CodeOptions(seed or 0, compare), tasks)
        if proofs:
            return code_report(subject, outcomes, proofs, variant, quorums.text)
        return theorems_report(subject, outcomes)

    return finish(prove_and_export(run_proofs, smtlib), json)


def finish(report: ProofReport, json: str | None) -> int:
    """Write a report; return the exit code."""
    write_document("proof", report.document, json)
    print_text(report.text, json)
    return EXIT_CODES[report.verdict]


def refuse_ignored(subject: str, owners: list[str], options: dict[str, object]) -> None:
    """Raise UsageError for an option of the subjects `owners`, unless one of them is proved."""
    for option, value in options.items():
        if value is not None and subject not in ("all", *owners):
            example = f"raftproof prove {owners[0]} {option} ..."
            raise UsageError(f"{option} is for the proof of {' or '.join(owners)} alone: {example}")


def prove_rules(
    subject: str, rules: Callable[[], type[Raft]], options: CodeOptions, tasks: Tasks
) -> dict[str, CodeProof]:
    """Return those of PROOFS_OF_RULES that a subject has, up to the first with a counterexample."""
    proofs = {}
    for name, prove_it in PROOFS_OF_RULES.items():
        if subject in ("all", name):
            with status_on_stderr(f"prove {name}") as status:
                progress = partial(show_progress, status, time.monotonic())
                proofs[name] = prove_it(rules, options, progress, tasks)
            if proofs[name].refutation:
                break
    return proofs


def show_progress(status: StatusLine, started: float, done: int, count: int, theorem: str) -> None:
    status.show(f"{done} of {count} theorems, the last: {theorem}, {time.monotonic() - started:.0f} s")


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
