"""`raftproof prove PROPERTY`: the statement of one property, the lemmas that it rests on, and the verdict."""

from collections.abc import Sequence
from typing import Any

from raftproof.common.report.wrapping import SCREEN_LINES, wrapped
from raftproof.common.verdict import Conclusion, Verdict
from raftproof.common.wording import counted, slug_of
from raftproof.proving.code.theorems import theorem_phrase
from raftproof.proving.plan import FAULT_TOLERANCE, INTERMEDIATE_STEP, QUORUM_OVERLAP, QUORUM_PROPERTIES, NamedProperty
from raftproof.proving.report.assumptions import CRASH_FAULTS, DISKS, LIVENESS_SUMMARY, scope_lines
from raftproof.proving.report.document import SYMBOLS
from raftproof.proving.report.stages import Reporter
from raftproof.proving.report.theorems import INDENT
from raftproof.proving.results import describe_missing_proofs
from raftproof.proving.stages import ProofRun, ProofStage

FRAME_LINES = 9
"""The number of screen lines reserved for the fixed parts of the report, such as the verdict and the shell prompt."""

BEYOND_QUORUM_SIZES = (
    "To survive means that the remaining servers are a quorum. To prove that they also elect a leader and answer "
    "requests, run raftproof prove progress-despite-failures, which takes longer. To watch the implementation run "
    "with failed servers, use the command raftproof fault-tolerance."
)


class PropertyReporter(Reporter):
    """Describes a run that proves one property."""

    def __init__(
        self, run: ProofRun, verbose: bool, rule_options: Sequence[str], planned: NamedProperty, is_checkable: bool
    ) -> None:
        super().__init__(run, verbose, rule_options)
        self._property = planned
        self._is_checkable = is_checkable
        """Whether the default suite of `raftproof check` has this property too."""
        self._own_stages = [stage for stage in run.stages if stage.subject != "code"]

    @property
    def conclusion(self) -> Conclusion:
        run = self.run.conclusion
        claim = f"{self._property.name}{self._proved_for()}"
        is_violated = self.run.failing_run and self.run.failing_run.property == self._property.name
        if run.verdict == "refuted" and self._property.subject != "quorum" and not is_violated:
            # A failed lemma or step shows that the argument is broken, not that the property is false.
            return Conclusion(claim, "inconclusive", (describe_missing_proofs(self.run.outcomes),))
        # The run's partial claim is dropped, because its stages contain only the theorems that this property needs.
        return Conclusion(claim, run.outcome, run.open_conditions)

    @property
    def premise(self) -> str:
        if self._property.subject != "liveness":
            return CRASH_FAULTS
        if self.run.design.name:
            return super().premise
        return "the code is safe and satisfies the step lemmas (raftproof prove proves both for the core)"

    @property
    def _lemma_verdict(self) -> Verdict:
        """The verdict shared by all lemmas. They are proved together by induction, so all are proved or none is."""
        return "proved" if all(stage.verdict == "proved" for stage in self._own_stages) else "inconclusive"

    def opening_lines(self) -> list[str]:
        lines = wrapped(f"{self._property.name}: {self._property.statement}", rest=INDENT)
        if self.verbose and self._property.formula:
            lines += wrapped(self._property.formula, INDENT)
        return [*lines, ""]

    def stage_lines(self, stage: ProofStage) -> list[str]:
        if stage.subject == "code" or stage.verdict != "proved":
            return super().stage_lines(stage)
        if stage is not self._own_stages[-1] or self._lemma_verdict != "proved":
            return []
        return [*([""] if self.verbose else []), *self._lemma_lines()]

    def _lemma_lines(self) -> list[str]:
        lemmas = self._property.lemmas
        if not lemmas:
            is_direct = self._property.subject == "raft"
            return ["✓ Z3 proved this directly from the actions." if is_direct else "✓ Z3 proved this theorem."]
        room = SCREEN_LINES - FRAME_LINES - len(self.opening_lines()) - len(self.scope_lines())
        lines: list[str] = []
        shown = 0
        for lemma in lemmas:
            name = f"{lemma.name} (a lemma for {lemma.action})" if lemma.action else lemma.name
            lemma_lines = wrapped(f"{name}: {lemma.meaning or INTERMEDIATE_STEP}", f"{SYMBOLS['proved']} ", INDENT)
            if not self.verbose and len(lines) + len(lemma_lines) > room:
                break
            lines += lemma_lines
            shown += 1
        if shown < len(lemmas):
            lines.append(f"✓ ... and {len(lemmas) - shown} more, which --verbose lists")
        if self._property.subject == "raft" and "quorum" in self.subjects:
            overlap, _ = QUORUM_PROPERTIES[QUORUM_OVERLAP]
            lines += wrapped(f"{QUORUM_OVERLAP}: {overlap}.", "✓ ", INDENT)
        count = counted(len(lemmas), "lemma")
        return [*wrapped(f"The proof rests on {count}, which Z3 has just proved (most relevant first):"), *lines]

    def scope_lines(self) -> list[str]:
        if self._property.subject == "raft" and not self.run.design.name:
            return wrapped(
                f"This proof is about the specification, where servers may crash but are not Byzantine, and {DISKS}. "
                "To prove that the Python code follows it, run raftproof prove code."
            )
        if self._property.subject == "liveness" and not self.verbose:
            return wrapped(f"Assumed: {self.premise}; {DISKS}; {LIVENESS_SUMMARY}. Add --verbose for all assumptions.")
        related = wrapped(BEYOND_QUORUM_SIZES) if self._property.name == FAULT_TOLERANCE else []
        is_design = self.run.excludes_liveness
        return [*scope_lines(self.premise, self.subjects, self.verbose, self.rule_options, is_design), *related]

    def check_options(self) -> list[str]:
        name = self._property.name
        return [*super().check_options(), *(["--property", slug_of(name)] if self._is_checkable else [])]

    def verdict_text(self) -> str:
        name = self._property.name
        rules = self.run.design.name
        if self.verdict == "proved":
            caveat = ", under these assumptions" if self._property.subject == "liveness" else ""
            return f"PROVED: {self.conclusion.claim}{caveat}.{self.unused_text()}"
        if self.verdict == "refuted":
            return f"REFUTED: {name}."
        if self.verdict == "vacuous":
            return super().verdict_text()
        if self.refutation:
            theorem = theorem_phrase(self.run.outcomes[-1].name)
            reason = "leaves the specification" if self.verdict == "deviates" else f"contradicts {theorem}"
            return f"{self.verdict.upper()}: {name} is not proved for {self.rules}, because the step above {reason}."
        subject = f"{name} is not proved for {rules}" if rules else f"{name} is not proved"
        return f"INCONCLUSIVE: {subject}, because {self.open_conditions_text()}"

    def _proved_for(self) -> str:
        rules = self.run.design.name
        if self._property.subject == "raft" and self.run.extension:
            return f" holds for the design {rules} for every cluster size{self.without_text()}"
        if self._property.subject == "raft":
            follows = f", and {rules} follows the specification{self.without_text()}" if rules else ""
            return f" holds in the specification for every cluster size{follows}"
        if self._property.subject == "liveness":
            return f" holds for {self.rules}{self.without_text()}"
        if self._property.name in QUORUM_PROPERTIES:
            statement, _ = QUORUM_PROPERTIES[self._property.name]
            return f" ({statement})"
        return ""

    def document(self) -> dict[str, Any]:
        planned = self._property
        lemmas = [{**lemma._asdict(), "status": self._lemma_verdict} for lemma in planned.lemmas]
        described = {"name": planned.name, "statement": planned.statement, "formula": planned.formula, "lemmas": lemmas}
        return super().document() | {"property": described}
