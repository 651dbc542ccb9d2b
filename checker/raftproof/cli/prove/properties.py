"""`raftproof prove PROPERTY`: the statement of one property, the lemmas that it rests on, and the verdict."""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from raftproof.cli.prove.report import Reporter
from raftproof.cli.prove.stages import ProofRun, ProofStage, QuorumStage, RulesStage, SpecificationStage, Subject
from raftproof.errors import UsageError, unknown_name
from raftproof.prove.code import theorems as code
from raftproof.prove.code.theorems import theorem_phrase
from raftproof.prove.export.notation import formula_text
from raftproof.prove.liveness import theorems as liveness
from raftproof.prove.liveness.logic import Lemma, RunFact
from raftproof.prove.quorum import theorems as quorum
from raftproof.prove.results import describe_missing_proofs
from raftproof.prove.safety.dependencies import PropositionId, dependencies_of, propositions_of, restrict
from raftproof.prove.safety.portfolio import Certificate, load_certificate
from raftproof.raft.suite import SUITE
from raftproof.report.proofs.assumptions import CRASH_FAULTS, DISKS, LIVENESS_SUMMARY, scope_lines
from raftproof.report.proofs.document import SYMBOLS
from raftproof.report.proofs.theorems import INDENT
from raftproof.verdict import Conclusion, Verdict
from raftproof.wording import counted
from raftproof.wrapping import SCREEN_LINES, wrapped
from raftspec.proof import RAFT
from raftspec.properties import CATALOGUE, REFINES_THE_SPECIFICATION

SUBJECTS = ("all", "quorum", "raft", "code", "liveness")

OVERLAP_THEOREMS = (
    quorum.TWO_QUORUMS_SHARE_A_SERVER,
    "Adding or removing one server is safe",
    "Joint quorums overlap with old, new and joint quorums",
)
"""The theorems that justify the axioms of the specification."""

RELATED_PROOFS = {
    "safety": "raft",
    "linearizability": "linearizable-reads",
    "no-panic": "code",
    "persist-first": "code",
    "disk-holds-durable-state": "code",
    "applies-committed-entries-in-order": "code",
    "liveness-under-synchrony": "liveness",
    "availability": "liveness",
}
"""Names that users may try, and the proof that contains a theorem about the same subject."""

FIRST_ARGUMENT_THEOREM = "Invariants"
"""From this one on, the liveness theorems follow from the step lemmas, without reading the code."""

FRAME_LINES = 9
"""The lines that a screen needs besides the statement, the lemmas and the scope, such as the verdict and the prompt."""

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


def slug_of(name: str) -> str:
    """Return a name as it is typed on the command line, such as "election-safety"."""
    return "-".join(re.findall("[a-z0-9+]+", name.lower().replace("'", "")))


def provable_names() -> dict[str, Subject]:
    """Return the name of everything that can be proved on its own, with the subject that it belongs to."""
    names: dict[str, Subject] = {theorem.name: "quorum" for theorem in quorum.THEOREMS}
    names |= {proposition.name: "raft" for proposition in propositions_of(RAFT) if not proposition.action}
    for name in ("Candidate", *liveness.CONCLUSIONS):
        names[name] = "liveness"
    return names


def resolve_name(given: str) -> str:
    """Return one of SUBJECTS, or the exact name of a provable property. Raises UsageError."""
    known = {slug_of(name): name for name in (*SUBJECTS, *provable_names())}
    known[slug_of(REFINES_THE_SPECIFICATION.name)] = "code"
    unproved = {slug_of(name): name for name in CATALOGUE if slug_of(name) not in known}
    slug = slug_of(given)
    for known_slug, name in known.items():
        if known_slug.replace("-", "") == slug.replace("-", ""):
            return name
    if slug in RELATED_PROOFS:
        name = unproved.get(slug, repr(given))
        raise UsageError(f"{name} has no proof of its own: the closest one is raftproof prove {RELATED_PROOFS[slug]}")
    if slug in unproved:
        name = unproved[slug]
        if any(name in exploration.properties for exploration in SUITE):
            raise UsageError(f"{name} has no proof of its own: model-check it with raftproof check --property {slug}")
        raise UsageError(f"{name} has no proof of its own: raftproof judge checks it in other implementations")
    advice = f"expected one of {', '.join(SUBJECTS)}, or a property such as election-safety"
    raise unknown_name("proof", given, [*known, *unproved], advice)


def plan_property(name: str, cold: bool, has_rules: bool, rules_stage: MakeRulesStage) -> NamedProperty:
    """Plan the proof of a property. If `has_rules`, the proof also has to read the source of the user's rules."""
    subject = provable_names()[name]
    if subject == "quorum":
        (theorem,) = (theorem for theorem in quorum.THEOREMS if theorem.name == name)
        return NamedProperty(name, subject, theorem.meaning, [QuorumStage([theorem])])
    if subject == "liveness":
        names = list(liveness.THEOREMS)
        first = 0 if has_rules else names.index(FIRST_ARGUMENT_THEOREM)
        # Each theorem proves only the lemmas that no earlier theorem needs, so all earlier theorems have to run.
        stage = rules_stage("liveness", names[first : names.index(name) + 1])
        return NamedProperty(name, subject, liveness.THEOREMS[name].meaning, [stage], liveness_lemmas(name))
    planned = plan_safety_property(name, load_certificate(), cold)
    if has_rules:
        planned.stages.append(rules_stage("code", list(code.THEOREMS)))
    return planned


def plan_safety_property(name: str, certificate: Certificate, cold: bool) -> NamedProperty:
    propositions = propositions_of(RAFT)
    needed = dependencies_of(name, RAFT, certificate)
    specification = restrict(RAFT, [PropositionId(name), *needed])
    stages: list[ProofStage] = [SpecificationStage(specification, {} if cold else certificate)]
    if specification.axioms:
        stages.insert(0, QuorumStage([theorem for theorem in quorum.THEOREMS if theorem.name in OVERLAP_THEOREMS]))
    lemmas = [SupportingLemma(lemma.name, propositions[lemma].meaning, lemma.action) for lemma in needed]
    proposition = propositions[PropositionId(name)]
    return NamedProperty(name, "raft", proposition.meaning, stages, lemmas, formula_text(proposition.formula))


def liveness_lemmas(name: str) -> list[SupportingLemma]:
    """Return the lemmas about runs that a liveness theorem uses, directly or indirectly, the closest ones first."""
    facts: list[RunFact] = list(liveness.CONCLUSIONS[name][1]) if name in liveness.CONCLUSIONS else []
    for fact in facts:  # grows meanwhile
        facts += [premise for premise in dict.fromkeys(fact.premises) if premise not in facts]
    return [SupportingLemma(fact.name.replace("_", " "), fact.meaning) for fact in facts if isinstance(fact, Lemma)]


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
            lemma_lines = wrapped(
                f"{name}: {lemma.meaning or 'An intermediate step.'}", f"{SYMBOLS['proved']} ", INDENT
            )
            if not self.verbose and len(lines) + len(lemma_lines) > room:
                break
            lines += lemma_lines
            shown += 1
        if shown < len(lemmas):
            lines.append(f"✓ ... and {len(lemmas) - shown} more, which --verbose lists")
        if "quorum" in self.subjects:
            overlap = "any two quorums share a server, even during a single-server change or joint consensus."
            lines += wrapped(f"Quorum overlap: {overlap}", "✓ ", INDENT)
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
        return scope_lines(self.premise, self.subjects, self.verbose)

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
        return ""

    def document(self) -> dict[str, Any]:
        planned = self._property
        lemmas = [{**lemma._asdict(), "status": self._lemma_verdict} for lemma in planned.lemmas]
        described = {"name": planned.name, "statement": planned.statement, "formula": planned.formula, "lemmas": lemmas}
        return super().document() | {"property": described}
