"""`raftproof prove PROPERTY`: the statement of one property, the lemmas that it rests on, and the verdict."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from raftproof.checking.raft.suite import SUITE
from raftproof.cli.prove.names import (
    FAULT_TOLERANCE,
    OVERLAP_THEOREMS,
    QUORUM_OVERLAP,
    QUORUM_PROPERTIES,
    lemmas_about_runs,
    liveness_lemmas,
    provable_names,
)
from raftproof.cli.prove.report import Reporter
from raftproof.cli.prove.stages import ProofRun, ProofStage, QuorumStage, RulesStage, SpecificationStage, Subject
from raftproof.common.report.wrapping import SCREEN_LINES, wrapped
from raftproof.common.verdict import Conclusion, Verdict
from raftproof.common.wording import counted, sentence, slug_of
from raftproof.proving.code import theorems as code
from raftproof.proving.code.theorems import theorem_phrase
from raftproof.proving.export.notation import formula_text
from raftproof.proving.liveness import theorems as liveness
from raftproof.proving.liveness.logic import RunFact
from raftproof.proving.quorum import theorems as quorum
from raftproof.proving.report.assumptions import CRASH_FAULTS, DISKS, LIVENESS_SUMMARY, scope_lines
from raftproof.proving.report.document import SYMBOLS
from raftproof.proving.report.theorems import INDENT
from raftproof.proving.results import describe_missing_proofs
from raftproof.proving.safety.dependencies import dependencies_of, propositions_of, restrict
from raftproof.proving.safety.portfolio import Certificate, load_certificate
from raftspec.proof import RAFT

FIRST_ARGUMENT_THEOREM = "Invariants"
"""From this one on, the liveness theorems follow from the step lemmas, without reading the code."""

FRAME_LINES = 9
"""The lines that a screen needs besides the statement, the lemmas and the scope, such as the verdict and the prompt."""

INTERMEDIATE_STEP = "An intermediate step."

BEYOND_QUORUM_SIZES = (
    "To survive means that the remaining servers are a quorum. To prove that they also elect a leader and answer "
    "requests, run raftproof prove progress-despite-failures, which takes longer. To watch the implementation run "
    "with failed servers, use the command raftproof fault-tolerance."
)

MakeRulesStage = Callable[[Subject, list[str]], RulesStage]


class SupportingLemma(NamedTuple):
    """A lemma that a property rests on. With an `action`, it is about the states in which that action is enabled."""

    name: str
    meaning: str
    action: str = ""


@dataclass
class NamedProperty:
    """A property with the stages that prove it. The closest of its `lemmas` come first."""

    name: str
    subject: Subject
    statement: str
    stages: list[ProofStage]
    lemmas: list[SupportingLemma] = field(default_factory=list)
    formula: str | None = None


def plan_property(name: str, cold: bool, has_rules: bool, rules_stage: MakeRulesStage) -> NamedProperty:
    """Plan the proof of a property. If `has_rules`, the proof also has to read the source of the user's rules."""
    subject = provable_names()[name]
    if subject == "quorum":
        return plan_quorum_property(name)
    if subject == "liveness":
        return plan_liveness_property(name, has_rules, rules_stage)
    planned = plan_safety_property(name, load_certificate(), cold)
    if has_rules:
        planned.stages.append(rules_stage("code", list(code.THEOREMS)))
    return planned


def plan_safety_property(name: str, certificate: Certificate, cold: bool) -> NamedProperty:
    propositions = propositions_of(RAFT)
    (wanted,) = (proposition for proposition in propositions if proposition.name == name)
    needed = dependencies_of(wanted, RAFT, certificate)
    specification = restrict(RAFT, [wanted, *needed])
    stages: list[ProofStage] = [SpecificationStage(specification, {} if cold else certificate)]
    if specification.axioms:
        stages.insert(0, QuorumStage([theorem for theorem in quorum.THEOREMS if theorem.name in OVERLAP_THEOREMS]))
    lemmas = [SupportingLemma(lemma.name, propositions[lemma].meaning, lemma.action) for lemma in needed]
    proposition = propositions[wanted]
    statement = proposition.meaning or INTERMEDIATE_STEP
    if wanted.action:
        statement += f" This lemma is about the states in which {wanted.action} is enabled."
    return NamedProperty(name, "raft", statement, stages, lemmas, formula_text(proposition.formula))


def plan_quorum_property(name: str) -> NamedProperty:
    theorems = {theorem.name: theorem for theorem in quorum.THEOREMS}
    if name not in QUORUM_PROPERTIES:
        return NamedProperty(name, "quorum", theorems[name].meaning, [QuorumStage([theorems[name]])])
    statement, part_names = QUORUM_PROPERTIES[name]
    parts = [theorems[part_name] for part_name in part_names]
    lemmas = [SupportingLemma(part.name, part.meaning) for part in parts]
    return NamedProperty(name, "quorum", sentence(statement), [QuorumStage(parts)], lemmas)


def plan_liveness_property(name: str, has_rules: bool, rules_stage: MakeRulesStage) -> NamedProperty:
    if name in liveness.THEOREMS:
        theorem, statement = name, liveness.THEOREMS[name].meaning
        premises: list[RunFact] = list(liveness.CONCLUSIONS[name][1]) if name in liveness.CONCLUSIONS else []
    else:
        theorem, lemma = liveness_lemmas()[name]
        statement, premises = lemma.meaning, list(lemma.premises)
    names = list(liveness.THEOREMS)
    last = names.index(theorem)
    # Each theorem proves only the lemmas that no earlier theorem needs, so all earlier theorems have to run.
    first = 0 if has_rules else min(last, names.index(FIRST_ARGUMENT_THEOREM))
    lemmas = [SupportingLemma(title, used.meaning) for title, used in lemmas_about_runs(premises).items()]
    return NamedProperty(name, "liveness", statement, [rules_stage("liveness", names[first : last + 1])], lemmas)


class PropertyReporter(Reporter):
    """Describes a run that proves one property."""

    def __init__(self, run: ProofRun, verbose: bool, planned: NamedProperty) -> None:
        super().__init__(run, verbose)
        self._property = planned
        self._own_stages = [stage for stage in run.stages if stage.subject != "code"]

    @property
    def conclusion(self) -> Conclusion:
        run = self.run.conclusion
        claim = f"{self._property.name}{self._proved_for()}"
        if run.verdict == "refuted" and self._property.subject != "quorum":
            # A failed lemma or step shows that the argument is broken, not that the property is false.
            return Conclusion(claim, "inconclusive", (describe_missing_proofs(self.run.outcomes),))
        # The run's partial claim is dropped, because its stages contain only the theorems that this property needs.
        return Conclusion(claim, run.outcome, run.open_conditions)

    @property
    def premise(self) -> str:
        if self._property.subject != "liveness":
            return CRASH_FAULTS
        if self.run.variant:
            return super().premise
        return "the code is safe and satisfies the step lemmas (raftproof prove proves both for the core)"

    @property
    def _lemma_verdict(self) -> Verdict:
        """The lemmas are proved together, by induction, so either all of them count as proved or none does."""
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
        if self._property.subject == "raft" and not self.run.variant:
            return wrapped(
                f"This proof is about the specification, where servers may crash but are not Byzantine, and {DISKS}. "
                "To prove that the Python code follows it, run raftproof prove code."
            )
        if self._property.subject == "liveness" and not self.verbose:
            return wrapped(f"Assumed: {self.premise}; {DISKS}; {LIVENESS_SUMMARY}. Add --verbose for all assumptions.")
        related = wrapped(BEYOND_QUORUM_SIZES) if self._property.name == FAULT_TOLERANCE else []
        return [*scope_lines(self.premise, self.subjects, self.verbose), *related]

    def check_options(self) -> list[str]:
        name = self._property.name
        is_checked = any(name in exploration.properties for exploration in SUITE)
        return [*super().check_options(), *(["--property", slug_of(name)] if is_checked else [])]

    def verdict_text(self) -> str:
        name = self._property.name
        rules = self.run.variant
        if self.verdict == "proved":
            caveat = ", under these assumptions" if self._property.subject == "liveness" else ""
            return f"PROVED: {self.conclusion.claim}{caveat}."
        if self.verdict == "refuted":
            return f"REFUTED: {name}."
        if self.refutation:
            theorem = theorem_phrase(self.run.outcomes[-1].name)
            reason = "leaves the specification" if self.verdict == "deviates" else f"contradicts {theorem}"
            return f"{self.verdict.upper()}: {name} is not proved for {self.rules}, because the step above {reason}."
        subject = f"{name} is not proved for {rules}" if rules else f"{name} is not proved"
        return f"INCONCLUSIVE: {subject}, because {self.open_conditions_text()}"

    def _proved_for(self) -> str:
        rules = self.run.variant
        if self._property.subject == "raft":
            follows = f", and {rules} follows the specification" if rules else ""
            return f" holds in the specification for every cluster size{follows}"
        if self._property.subject == "liveness":
            return f" holds for {self.rules}"
        if self._property.name in QUORUM_PROPERTIES:
            statement, _ = QUORUM_PROPERTIES[self._property.name]
            return f" ({statement})"
        return ""

    def document(self) -> dict[str, Any]:
        planned = self._property
        lemmas = [{**lemma._asdict(), "status": self._lemma_verdict} for lemma in planned.lemmas]
        described = {"name": planned.name, "statement": planned.statement, "formula": planned.formula, "lemmas": lemmas}
        return super().document() | {"property": described}
