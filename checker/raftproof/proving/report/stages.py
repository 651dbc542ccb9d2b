"""The report of `raftproof prove`. Its parts are printed while the proof runs, and the verdict comes last."""

import shlex
from collections.abc import Iterator, Sequence
from typing import Any

from raftproof.common.report.model import Block, Paragraph, Report
from raftproof.common.report.wrapping import wrapped, wrapped_list
from raftproof.common.verdict import Conclusion, Verdict
from raftproof.common.wording import counted, listed
from raftproof.proving.code.counterexamples import Refutation
from raftproof.proving.code.theorems import CodeProofData, unused_actions
from raftproof.proving.designs import has_reads, lacking_text, refused_features
from raftproof.proving.quorum.theorems import TWO_QUORUMS_SHARE_A_SERVER
from raftproof.proving.report.assumptions import CRASH_FAULTS, PREMISES, assumptions_of, scope_lines
from raftproof.proving.report.document import SYMBOLS, proof_document
from raftproof.proving.report.refutation import advice_blocks, refutation_blocks, refutation_document
from raftproof.proving.report.theorems import (
    INDENT,
    INVARIANTS,
    counterexample_sections,
    theorem_lines,
    verdict_sentence,
)
from raftproof.proving.results import TheoremResult
from raftproof.proving.safety.extensions import kind_of
from raftproof.proving.stages import TITLES, ProofRun, ProofStage, RulesStage, Subject
from raftspec.extension import removed_features
from raftspec.proof import RAFT
from raftspec.properties import LINEARIZABLE_READS

SHORT_CLAIMS = {
    "raft": "safe for any number of servers, terms and entries",
    "code": "every step of {rules} follows {whose} specification",
}
"""Shorter wordings of some stages' claims, by subject, which the report prints after the title of a proved stage."""

HIGHLIGHTS = {
    "quorum": (TWO_QUORUMS_SHARE_A_SERVER, "2k+1 servers survive k failures", "2k servers survive k-1 failures"),
    "raft": ("Election Safety", "Log Matching", "Leader Completeness", "State Machine Safety", "Linearizable Reads"),
}
"""The theorems that the report names for each subject when all subjects are proved in one run."""

MAIN_THEOREMS = {
    "raft": [proposition.name for proposition in (*RAFT.safety, *RAFT.steps)],
    "liveness": [
        "A stable leader emerges",
        "Every entry is committed",
        "Membership changes complete",
        "Every write is applied",
        "Every read is answered",
        "Leadership transfers complete",
        "Progress despite failures",
    ],
}
"""The theorems that the report names when a single subject is proved. The others are only steps of the proof."""


def theorems_report(subject: Subject, outcomes: Sequence[TheoremResult], verbose: bool = False) -> Report:
    """Return the whole report on theorems that are already decided."""
    stage = ProofStage(subject, [outcome.name for outcome in outcomes])
    stage.outcomes += outcomes
    reporter = Reporter(ProofRun(subject, [stage]), verbose)
    lines = [line for outcome in outcomes for line in reporter.theorem_lines(outcome)]
    report = reporter.ending()
    report.sections.insert(0, [*lines, *reporter.stage_lines(stage)])
    return report


class Reporter:
    """Describes a run: its opening, each finished theorem, each finished stage, and its ending."""

    def __init__(
        self, run: ProofRun, verbose: bool, rule_options: Sequence[str] = (), quorum_options: Sequence[str] = ()
    ) -> None:
        self.run = run
        self.verbose = verbose
        self.rule_options = rule_options
        """The options that choose the changed rules, for the commands that the report suggests."""
        self.quorum_options = quorum_options
        """The options of `raftproof check` that choose the same custom quorums."""

    @property
    def conclusion(self) -> Conclusion:
        return self.run.conclusion

    @property
    def verdict(self) -> Verdict:
        return self.conclusion.verdict

    @property
    def premise(self) -> str:
        """The assumption that links this run to the other proofs."""
        if self.run.design.name and "liveness" in self.subjects and "code" not in self.subjects:
            command = shlex.join(["raftproof", "prove", "code", *self.rule_options])
            return (
                f"the rules refine Raft's specification, not just the permissive one (to check this, run `{command}`)"
            )
        if self.run.extension and self.run.subject == "code":  # this run proves the design's specification, too
            return PREMISES["raft"]
        return PREMISES.get(self.run.subject, CRASH_FAULTS)

    @property
    def rules(self) -> str:
        return (self.run.design.name or "the core") + self.run.quorums

    @property
    def subjects(self) -> list[str]:
        return [stage.subject for stage in self.run.stages]

    @property
    def refutation(self) -> Refutation | None:
        return next(filter(None, (proof.refutation for proof in self.run.code_proofs.values())), None)

    # While the proof runs

    def opening_lines(self) -> list[str]:
        if self.run.subject != "all":
            return []
        if self.run.extension or self.run.design.is_declared:
            return wrapped("Proving a design and its class takes some minutes of CPU.")
        quicker = "" if self.run.design.name else " `raftproof prove raft` takes seconds."  # that proof reads no rules
        return wrapped(f"Proving everything takes about ten minutes of CPU.{quicker}")

    def theorem_lines(self, outcome: TheoremResult) -> list[str]:
        """Describe a finished theorem. Without --verbose, only a theorem that is not proved needs lines of its own."""
        if outcome.verdict == "proved" and not self.verbose:
            return []
        return theorem_lines(outcome, self.refutation, self.verbose)

    def stage_lines(self, stage: ProofStage) -> list[str]:
        """Summarize a stage that has finished or was cut short."""
        title = f"{SYMBOLS[stage.verdict]} {TITLES[stage.subject]}"
        count = counted(len(stage.theorems), "theorem")
        if not stage.theorems:
            return [f"{title}: no theorem applies"]
        if stage.verdict == "proved":
            whose = (
                {"extended": "its extended", "permissive": "the permissive"}[kind_of(self.run.extension)]
                if self.run.extension
                else "the"
            )
            claim = SHORT_CLAIMS.get(stage.subject, stage.claim).format(rules=self.rules, whose=whose)
            lines = wrapped(f"{title}: {claim} ({count})", rest=INDENT)
            return lines if self.verbose else [*lines, *self._main_theorem_lines(stage)]
        proved = [outcome.name for outcome in stage.outcomes if outcome.verdict == "proved"]
        lines = [f"{title}: {len(proved)} of {count} proved"]
        if stage.ends_the_run and (untried := len(stage.theorems) - len(stage.outcomes)):
            failure = (
                "a counterexample" if isinstance(stage, RulesStage) and stage.proof.refutation else "the first failure"
            )
            lines = [f"{title}: stopped at {failure}, with {untried} of {count} not tried"]
        if self.run.is_interrupted and not self.verbose:
            lines += wrapped_list(proved, ",", INDENT)
        return lines

    def _main_theorem_lines(self, stage: ProofStage) -> list[str]:
        if stage.subject == "raft" and (self.run.subject == "all" or self.run.extension):
            reads = has_reads(self.run.design)
            return wrapped_list(
                [name for name in HIGHLIGHTS["raft"] if reads or name != LINEARIZABLE_READS.name], ",", INDENT
            )
        names: Sequence[str] = MAIN_THEOREMS.get(stage.subject, ())
        if stage.subject == "liveness":  # a design may omit the features of some
            names = [name for name in names if name in stage.theorems]
        if self.run.subject == "all":
            names = () if self.run.extension else HIGHLIGHTS.get(stage.subject, ())
        elif stage.subject == "quorum":
            names = stage.theorems
        return [line for name in names for line in wrapped(name, INDENT)]

    # After the proof

    def ending(self) -> Report:
        """Return the verdict, the JSON document of the whole run, and the text that has not been printed yet."""
        report = Report(self.conclusion, self.document(), list(self._counterexample_sections()))
        if self.verdict == "proved" or (self.verbose and not report.sections):
            report.add_section(*self._extension_blocks(), *self.scope_lines())
        report.add_section(Paragraph(self.verdict_text()))
        return report

    def scope_lines(self) -> list[str]:
        rule_options = None if self.quorum_options else self.rule_options  # `prove liveness` needs majorities
        lines = scope_lines(self.premise, self.subjects, self.verbose, rule_options, self.run.excludes_liveness)
        return lines if self.verbose else [*lines, "Add --verbose to see every theorem and assumption in full."]

    def check_options(self) -> list[str]:
        """Return the options with which `raftproof check` searches for the bug behind a counterexample."""
        return [*self.rule_options, *self.quorum_options]

    def verdict_text(self) -> str:
        if self.run.failing_run:
            return f"REFUTED: the run above violates {self.run.failing_run.property}."
        if self.verdict == "inconclusive":
            return f"INCONCLUSIVE: {self.open_conditions_text()}"
        text = verdict_sentence(self.conclusion, self.run.outcomes, self.refutation)
        if self.verdict == "proved" and self.run.excludes_liveness:
            subject = "The design" if "code" in self.subjects else "The design's specification"
            text += f" {subject} is safe{self.without_text()}. Its liveness is not proved."
        elif self.verdict == "proved" and (without := self.without_text()):
            text += f" They hold for the design{without}."
        return text + self.unused_text()

    def unused_actions(self) -> list[str]:
        """Return the actions that a proved design has added to its specification, but that its class never takes."""
        proof = self.run.code_proofs.get("code")
        if self.run.extension is None or proof is None or self.verdict != "proved":
            return []
        return unused_actions(self.run.extension, proof.results)

    def unused_text(self) -> str:
        unused = self.unused_actions()
        return f" No step of its class needs {listed(unused, 'or')}." if unused else ""

    def without_text(self) -> str:
        """Return the end of a sentence that names the features that a design has left out, if there are any."""
        design = self.run.design
        features = lacking_text(design, design.omits if "liveness" in self.subjects else refused_features(design))
        return f"{features}, which its class refuses" if features and "code" in self.subjects else features

    def open_conditions_text(self) -> str:
        """Return the open conditions, and a sentence that says what to run next."""
        advice = "To try another solver, export the queries with --smtlib DIR."
        if self.run.is_interrupted:
            advice = "To finish the proof, run the command again."
        elif self.run.design.name or self.quorum_options:
            command = shlex.join(["raftproof", "check", *self.check_options()])
            advice = f"To search for a violation instead, run `{command}`."
        return f"{'; '.join(self.conclusion.open_conditions)}. {advice}"

    def _counterexample_sections(self) -> Iterator[list[Block]]:
        yield from counterexample_sections(self.run.outcomes)
        if found := self.run.failing_run:
            yield [Paragraph("A short check has found a bug:")]
            yield [found.steps]
            yield [Paragraph("To check all behaviours within its bounds:"), f"  {found.command}"]
            return
        for subject, proof in self.run.code_proofs.items():
            if proof.refutation:
                yield list(refutation_blocks(proof.refutation))
            if proof.unproved_guesses and not proof.is_positive:
                yield [
                    "These guesses would have helped, but could not be proved:",
                    *(Paragraph(text, "- ") for text in proof.unproved_guesses),
                ]
            if self.run.was_checked and subject == "code":
                yield [Paragraph("A short check with random runs has found no violation, so the class may be safe.")]
            if proof.refutation:
                yield advice_blocks(subject, proof.refutation, self.check_options())

    def _code_facts(self) -> dict[str, Any]:
        """Return the JSON fields on the proof of the code: its extensions, and the numbers of paths and examples."""
        proof = next(iter(self.run.code_proofs.values()), CodeProofData((), 0))
        return {
            "extensions": proof.extensions,
            "invariants": list(proof.invariants),
            "paths": sum(result.paths for result in proof.results),
            "compared_paths": sum(result.examples for result in proof.results),
        }

    def _extension_blocks(self) -> Iterator[Block]:
        facts = self._code_facts()
        if facts["invariants"] and self.verdict == "proved":
            yield INVARIANTS
            yield from (Paragraph(text, "- ") for text in facts["invariants"])
        if facts["extensions"]:
            yield "The theorems also cover:"
            yield from (Paragraph(text, "- ") for text in facts["extensions"])
        if facts["paths"] and (self.verbose or facts["compared_paths"]):
            yield Paragraph(f"The code of {self.rules} has {counted(facts['paths'], 'path')}.")
        if facts["compared_paths"] and self.verdict == "proved":
            examples = f"{facts['compared_paths']:,}"
            yield Paragraph(
                f"CPython confirmed {examples} of these paths on a sample input; the others are proved unreachable."
            )

    def document(self) -> dict[str, Any]:
        assumptions = assumptions_of(self.premise, self.subjects)
        more: dict[str, Any] = {
            "assumption": None if self.run.subject == "all" else self.premise,
            "assumptions": [text for texts in assumptions.values() for text in texts],
            "interrupted": self.run.is_interrupted,
            "unfinished": self.run.unfinished,
        }
        if self.run.design.omits:
            more["omits"] = self.run.design.omitted_names
        if self.run.extension:
            removed = removed_features(self.run.extension)
            more |= {
                "rules": self.run.design.name,
                "specification": kind_of(self.run.extension),
                "removed": removed,
                "unused_actions": self.unused_actions(),
            }
        if any(isinstance(stage, RulesStage) for stage in self.run.stages):
            refutation = self.refutation and refutation_document(self.refutation)
            more |= {"rules": self.run.design.name, **self._code_facts(), "refutation": refutation}
        if found := self.run.failing_run:
            more["failing_run"] = {"property": found.property, "steps": found.steps, "command": found.command}
        return proof_document(self.run.subject, self.conclusion, self.run.outcomes, **more)
