"""`raftproof prove`: theorems about clusters of every size."""

import sys
from contextlib import redirect_stdout
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

import typer

from raftimpl.description import Description
from raftproof.checking.raft.rules_loader import code_of, design_from_options
from raftproof.checking.raft.suite import SUITE
from raftproof.cli import options as o
from raftproof.cli.exit_codes import SUCCESS, exit_code
from raftproof.cli.option_records import OptionsRecord
from raftproof.cli.output import print_text, write_document
from raftproof.cli.prove.names import name_list, resolve_name
from raftproof.cli.prove.running import run_stages
from raftproof.cli.prove.smtlib import SMTLIB, prove_and_export
from raftproof.common.errors import UsageError
from raftproof.common.files import require_writable
from raftproof.common.report.model import Report
from raftproof.common.report.wrapping import wrapped
from raftproof.common.worker_pool import tasks_on
from raftproof.proving import CodeOptions, RuleResult, check_quorum_rule
from raftproof.proving.code.quorums import with_quorum_rules
from raftproof.proving.designs import first_approach, specification_of
from raftproof.proving.plan import SUBJECTS, plan_property, plan_subject, provable_names
from raftproof.proving.report.properties import PropertyReporter
from raftproof.proving.report.stages import Reporter
from raftproof.proving.safety.portfolio import BUILT_IN_CERTIFICATE
from raftproof.proving.stages import (
    LeavesRaft,
    ProofRun,
    RulesStage,
    Subject,
)
from raftproof.quorum_rules.custom_quorums import names_servers
from raftspec.logic import Specification

MAX_SEED = 2**31 - 1

CODE = o.OptionGroup("The code (with `prove code` and `prove liveness`)")
QUORUMS = o.OptionGroup("Flexible quorums (with `prove code`)")
STORED_PROOFS = o.OptionGroup("Stored proofs (with `prove raft`)")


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
        """A description of these quorums for the report's title. It is empty for the default quorums."""
        election, commit = (rule or "a majority" for rule in (self.election_rule, self.commit_rule))
        members = "fixed" if self.fixed_members else "changing"
        return f" (elections by {election}, commits by {commit}, {members} members)" if self.are_given else ""

    def validate(self, subject: str) -> None:
        """Raise UsageError if quorum rules are given for a proof other than `prove code`, or are not formulas in n."""
        if self.are_given and subject != "code":
            raise UsageError("--election-rule, --commit-rule and --fixed-members are for prove code and prove quorum")
        for rule in filter(names_servers, (self.election_rule, self.commit_rule)):
            raise UsageError(f"invalid rule {rule!r}: expected a formula in n, because the proof is for every size")

    def prove_overlap(self) -> RuleResult:
        """Prove that the custom quorums overlap, as `prove quorum` does, and return the result. Raises UsageError."""
        result = check_quorum_rule(**self._asdict())
        if result.verdict == "vacuous":
            raise UsageError("invalid quorum rules: no cluster has both quorums; expected sizes of at most n")
        return result

    def applied_to(self, design: Description) -> Description:
        """Return a design, changed to use these quorum rules. Raises UsageError."""
        if not self.are_given:
            return design
        subclass = partial(with_quorum_rules, design, *self)  # a worker cannot import the class, so it makes its own
        subclass()
        return replace(design, origin=subclass)


@dataclass(frozen=True)
class ProveOptions(OptionsRecord):
    """The options of `prove`."""

    subject: str = o.argument(
        "[THEOREMS]",
        "What to prove: all, quorum, raft, code, liveness, or one property such as election-safety. [default: all]",
        default="all",
    )
    rules: str | None = o.RULES
    mutant: str | None = o.MUTANT
    seed: int | None = CODE.option("N", "Seed for the solver's random choices. [default: 0]")
    compare: bool = CODE.flag(
        "Test the prover itself: for each path through the Raft code, run a sample input on CPython, and compare the "
        "result with the prover's prediction.",
        "--compare",
    )
    election_rule: str | None = QUORUMS.option(
        "FORMULA", "Size of an election quorum among n voters. [default: a majority]"
    )
    commit_rule: str | None = QUORUMS.option("FORMULA", "Size of a commit quorum among n voters. [default: a majority]")
    fixed_members: bool = QUORUMS.flag(
        "Disable membership changes. Some quorums that are smaller than a majority are safe only if the membership is "
        "fixed.",
        "--fixed-members",
    )
    cold: bool = STORED_PROOFS.flag(
        "Search for every proof from scratch, instead of replaying the stored proofs.", "--cold"
    )
    certificate: Path | None = STORED_PROOFS.option(
        "FILE", "Replay the proofs stored in this file, instead of the built-in ones."
    )
    write_certificate: Path | None = STORED_PROOFS.option(
        "FILE", "Store the proofs in this file, for later use with --certificate."
    )
    workers: int | None = o.WORKERS
    ray: str | None = o.RAY
    smtlib: Path | None = SMTLIB
    list_only: bool = o.OUTPUT.flag("List the names that can be proved, without proving anything.", "--list")
    json: str | None = o.JSON
    verbose: bool = o.VERBOSE


def prove(options: ProveOptions) -> int:
    """Prove with Z3 that Raft is safe and live in clusters of every size. Name a property to see why it holds, or
    give no name to prove everything, which takes minutes.

    `prove quorum` proves that any two quorums share a server, and that 2k+1 servers survive k failures. It also checks
    custom quorums and deployments: see `raftproof prove quorum -h`.

    `prove raft` proves that the specification is safe: it shows that an invariant holds initially, is preserved by
    every action, and implies the safety properties. The command takes only seconds, because Z3 rechecks stored proofs
    instead of searching for new ones.

    `prove code` proves that raftproof's Python implementation of Raft follows the specification in every step. It also
    proves that the code raises no exception, writes its state to disk before relying on it, and applies committed
    entries in order. To prove your own variant, subclass the implementation and pass the subclass with --rules.

    `prove liveness` proves that a cluster elects a leader and answers all requests, as long as a quorum of servers is
    up and fully connected. The proof assumes partial synchrony and randomized timeouts. If your --rules subclass
    defines its own timers, the result is inconclusive.

    `prove PROPERTY` proves a single theorem, such as election-safety, quorum-overlap or fault-tolerance, and lists the
    lemmas that it depends on. Each of those lemmas can be named too. If you pass --rules or --mutant (a known bug), the
    command also tries to prove the theorem for the modified code. To do so, it checks every step of that code against
    the specification or the liveness lemmas.

    If a --rules class does not follow Raft's specification, the proof takes a permissive one, and proves that safe too.
    It guesses what your own fields and messages mean, and proves each guess that it needs. The liveness of such a
    design is not proved. If the proof fails, a short check looks for a bug. A class may also bring its own
    `specification`. If it has the attribute `omits`, the proofs leave out those features, and show that it refuses
    them.

    Exit codes:
      0  proved
      1  refuted: the report shows a counterexample
      2  invalid options
      3  inconclusive: Ctrl-C, Z3 gave up, or the code uses unsupported Python or needs a fact that was not found
      4  vacuous: an action of a design's specification can never happen, or its class applies no write
      5  deviates: the code takes a step that the specification forbids, so the proof does not apply

    Examples:
      raftproof prove election-safety
      raftproof prove
      raftproof prove --list
      raftproof prove code --rules my_rules:MyRaft
      raftproof prove code --mutant half-rounded-up
      raftproof prove code --commit-rule "(n+1)//2" --fixed-members
      raftproof prove liveness --mutant learner-never-campaigns
      raftproof prove raft --smtlib queries
    """
    if options.list_only:
        typer.echo(name_list(options.verbose))
        return SUCCESS
    rule_options = options.arguments_for("mutant", "rules")
    design = design_from_options(options.mutant, options.rules)
    specification = specification_of(design)
    subject = resolve_name(options.subject, rule_options, design)
    refuse_ignored(subject, options, specification)
    o.require_range("--seed", options.seed, 0, MAX_SEED)
    quorums = QuorumRules(options.election_rule, options.commit_rule, options.fixed_members)
    quorums.validate(subject)
    require_writable(options.json, options.write_certificate)
    # Only the proof of the code can use the permissive specification.
    reads_code = subject in ("all", "code") or provable_names(specification).get(subject) == "raft"
    reporter = reporter_for(first_approach(design) if reads_code else design, subject, quorums, options)
    report = prove_and_export(partial(run_on_workers, reporter, subject, quorums, options), options.smtlib)
    code = exit_code(report.conclusion)
    write_document("proof", report.document, options.json)
    print_text(f"\n{report.text}", options.json)
    return code


def reporter_for(design: Description, subject: str, quorums: QuorumRules, options: ProveOptions) -> Reporter:
    """Plan the run, and return its reporter. Raises UsageError."""
    rule_options = options.arguments_for("mutant", "rules")
    with_quorums = quorums.applied_to(design)
    if design.is_permissive:  # its specification depends on whether the members are fixed
        design = with_quorums

    def rules_stage(about: Subject, theorems: list[str]) -> RulesStage:
        return RulesStage(about, theorems, with_quorums, CodeOptions(options.seed or 0, options.compare))

    if subject not in SUBJECTS:
        planned = plan_property(subject, options.cold, rules_stage, design)
        is_checkable = any(planned.name in exploration.properties for exploration in SUITE)
        run = ProofRun(subject, planned.stages, design)
        return PropertyReporter(run, options.verbose, rule_options, planned, is_checkable)
    stored = None if options.cold else options.certificate or BUILT_IN_CERTIFICATE
    prove_overlap = quorums.prove_overlap if quorums.are_given else None
    stages = plan_subject(subject, prove_overlap, stored, options.write_certificate, rules_stage, design)
    quorum_options = options.arguments_for("election_rule", "commit_rule")
    quorum_options += ["--changes", "0"] if quorums.fixed_members else []
    return Reporter(ProofRun(subject, stages, design, quorums.text), options.verbose, rule_options, quorum_options)


def refuse_ignored(subject: str, options: ProveOptions, specification: Specification) -> None:
    """Raise UsageError if an option was given that the requested proof would ignore."""
    has_design = options.mutant is not None or options.rules is not None
    about = provable_names(specification).get(subject)
    reads_rules = subject in ("all", "code", "liveness") or about == "liveness" or (about == "raft" and has_design)
    for name in options.given:
        option = f"--{name.replace('_', '-')}"
        if name == "rules" and subject == "raft":
            if specification.base is None:
                raise UsageError(
                    f"{option} applies to prove raft only if the class has a `specification` of its own: choose prove "
                    "code or prove liveness, or omit the option"
                )
        elif name in ("rules", "mutant", "seed", "compare") and not reads_rules:
            raise UsageError(f"{option} applies only to prove code and prove liveness: choose one, or omit the option")
        if name in ("certificate", "write_certificate") and subject not in ("all", "raft"):
            raise UsageError(f"{option} applies only to prove raft: choose that proof, or omit the option")


def run_on_workers(reporter: Reporter, subject: str, quorums: QuorumRules, options: ProveOptions) -> Report:
    stdout = sys.stdout
    # While Ray runs, `tasks_on` sends stdout to stderr. If both are the terminal, the report may follow that detour,
    # and has to, because only the current streams erase the status line.
    needs_original_stdout = options.ray and not (stdout.isatty() and sys.stderr.isatty())

    def show(lines: list[str]) -> None:
        if lines:
            with redirect_stdout(stdout if needs_original_stdout else sys.stdout):
                print_text("\n".join(lines), options.json)

    with tasks_on(options.workers, options.ray, partial(code_of, reporter.run.design)) as tasks:
        show(reporter.opening_lines())
        try:
            run_stages(reporter, tasks, show)
        except LeavesRaft:
            show(
                wrapped(
                    "The class does not seem to follow Raft's specification, so the proof takes the permissive one."
                )
            )
            reporter = reporter_for(replace(reporter.run.design, is_permissive=True), subject, quorums, options)
            run_stages(reporter, tasks, show)
    return reporter.ending()
