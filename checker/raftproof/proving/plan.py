"""The plan of a proof: what can be proved by name, and which stages prove a whole subject or a single property."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import NamedTuple

from raftimpl.description import STANDARD, Description
from raftimpl.features import Feature
from raftproof.common.errors import UsageError
from raftproof.common.wording import listed, sentence
from raftproof.proving.code import theorems as code
from raftproof.proving.designs import has_reads, specification_of
from raftproof.proving.export.notation import formula_text
from raftproof.proving.liveness import theorems as liveness
from raftproof.proving.liveness.logic import Lemma, RunFact
from raftproof.proving.quorum import theorems as quorum
from raftproof.proving.quorum.size_rule_safety import RuleResultData
from raftproof.proving.safety.dependencies import PropositionId, dependencies_of, propositions_of, restrict
from raftproof.proving.safety.portfolio import Certificate, load_certificate
from raftproof.proving.stages import (
    CustomQuorumStage,
    DesignLivenessStage,
    ProofStage,
    QuorumStage,
    RulesStage,
    SpecificationStage,
    Subject,
)
from raftspec.extension import added
from raftspec.logic import Specification
from raftspec.proof import RAFT
from raftspec.properties import LINEARIZABLE_READS

SUBJECTS = ("all", "quorum", "raft", "code", "liveness")

QUORUM_OVERLAP = "Quorum overlap"
FAULT_TOLERANCE = "Fault tolerance"

OVERLAP_THEOREMS = (
    quorum.TWO_QUORUMS_SHARE_A_SERVER,
    "Adding or removing one server is safe",
    "Joint quorums overlap with old, new and joint quorums",
)
"""The theorems that justify the axioms of the specification."""

QUORUM_PROPERTIES = {
    QUORUM_OVERLAP: (
        "any two quorums share a server, even during a single-server change or joint consensus",
        OVERLAP_THEOREMS,
    ),
    FAULT_TOLERANCE: (
        "2k+1 servers survive k failures, and 2k servers survive k-1 failures",
        ("2k+1 servers survive k failures", "2k servers survive k-1 failures"),
    ),
}
"""The statement of each property that consists of several theorems about quorums, and the names of those theorems."""

FIRST_ARGUMENT_THEOREM = "The liveness invariants hold"
"""The first of the liveness theorems that follow from the step lemmas alone, without reading the code."""

INTERMEDIATE_STEP = "An intermediate step."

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


def lemmas_about_runs(facts: list[RunFact]) -> dict[str, Lemma]:
    """Return the lemmas among some facts and their direct or indirect premises, by name, the closest ones first."""
    for fact in facts:  # grows meanwhile
        facts += [premise for premise in dict.fromkeys(fact.premises) if premise not in facts]
    return {fact.name.replace("_", " "): fact for fact in facts if isinstance(fact, Lemma)}


@cache
def liveness_lemmas(omits: frozenset[Feature] = frozenset()) -> dict[str, tuple[str, Lemma]]:
    """Return each lemma about runs by its name, with the theorem that proves it, which is the first that needs it."""
    found: dict[str, tuple[str, Lemma]] = {}
    for theorem, conclusions in liveness.conclusions_without(omits).items():
        for name, lemma in lemmas_about_runs(list(conclusions)).items():
            found.setdefault(name, (theorem, lemma))
    return found


def provable_names(specification: Specification = RAFT) -> dict[str, Subject]:
    """Return the name of everything that can be proved on its own, with the subject that it belongs to."""
    names: dict[str, Subject] = dict.fromkeys(QUORUM_PROPERTIES, "quorum")
    names |= {theorem.name: "quorum" for theorem in quorum.THEOREMS}
    names |= {proposition.name: "raft" for proposition in propositions_of(specification)}
    names |= dict.fromkeys((*liveness.THEOREMS, *liveness_lemmas()), "liveness")
    return names


def plan_subject(
    subject: str,
    prove_overlap: Callable[[], RuleResultData] | None,
    certificate: Path | None,
    write_certificate: Path | None,
    rules_stage: MakeRulesStage,
    design: Description = STANDARD,
) -> list[ProofStage]:
    """Return the stages that prove one of SUBJECTS, with the quick ones first.

    If the user has given custom quorums, `prove_overlap` proves that they overlap. If the design has its own
    specification, the proof of the code includes its safety. "all" leaves out liveness if that has no proof.
    """
    specification = specification_of(design)
    obstacle = liveness.obstacle(design)
    stages: list[ProofStage] = [CustomQuorumStage(prove_overlap)] if prove_overlap else []
    if subject in ("all", "quorum"):
        stages.append(QuorumStage(quorum.THEOREMS))
    if subject in ("all", "raft") or (subject == "code" and specification.base):
        stored = load_certificate(certificate) if certificate else {}
        stages.append(SpecificationStage(specification, stored, write_certificate))
    if subject in ("all", "code"):
        stages.append(rules_stage("code", code.theorem_names(design)))
    if subject in ("all", "liveness") and not obstacle:
        stages.append(rules_stage("liveness", liveness.theorem_names(design)))
    if subject == "liveness" and obstacle:
        stages.append(DesignLivenessStage(obstacle))
    return stages


def plan_property(name: str, cold: bool, rules_stage: MakeRulesStage, design: Description = STANDARD) -> NamedProperty:
    """Plan the proof of a property. For any design but our own Raft, the proof also has to read the source.

    Raises UsageError if the property is about a feature that a design has left out.
    """
    specification = specification_of(design)
    subject = provable_names(specification).get(name)
    if subject is None:
        raise UsageError(f"{name} is not part of the permissive specification, which this design needs")
    if subject == "quorum":
        return plan_quorum_property(name)
    if subject == "liveness":
        planned = plan_liveness_property(name, design, rules_stage)
        obstacle = liveness.obstacle(design)
        return replace(planned, stages=[DesignLivenessStage(obstacle)]) if obstacle else planned
    if name == LINEARIZABLE_READS.name and not has_reads(design):
        raise UsageError(f"{name} says nothing about this design, whose specification has no reads")
    planned = plan_safety_property(name, load_certificate(), cold, specification)
    if not design.is_standard:
        planned.stages.append(rules_stage("code", code.theorem_names(design)))
    return planned


def plan_safety_property(name: str, certificate: Certificate, cold: bool, whole: Specification) -> NamedProperty:
    propositions = propositions_of(whole)
    wanted = next(proposition for proposition in propositions if proposition.name == name)
    if whole.base:
        # Raft's certificate does not tell what a design's proofs use, and the proof of its code needs all theorems.
        own = added(whole.invariants, RAFT.invariants)
        derived = [derivation.proposition for derivation in whole.derived]
        invariants = (PropositionId(invariant.name) for invariant in (*own, *whole.invariants, *derived))
        needed = [invariant for invariant in dict.fromkeys(invariants) if invariant != wanted]
        specification = whole
    else:
        needed = dependencies_of(wanted, whole, certificate)
        specification = restrict(whole, [wanted, *needed])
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


def plan_liveness_property(name: str, design: Description, rules_stage: MakeRulesStage) -> NamedProperty:
    names = liveness.theorem_names(design)
    if name not in (*names, *liveness_lemmas(design.omits)):
        raise UsageError(f"{name} says nothing about this design, which omits {listed(design.omitted_names)}")
    if name in names:
        theorem, statement = name, liveness.meaning_of(name, design)
        premises: list[RunFact] = list(liveness.CONCLUSIONS[name][1]) if name in liveness.CONCLUSIONS else []
    else:
        theorem, lemma = liveness_lemmas(design.omits)[name]
        statement, premises = lemma.meaning, list(lemma.premises)
    last = names.index(theorem)
    # Each theorem proves only the lemmas that no earlier theorem needs, so all earlier theorems have to run.
    first = min(last, names.index(FIRST_ARGUMENT_THEOREM)) if design.is_standard else 0
    lemmas = [SupportingLemma(title, used.meaning) for title, used in lemmas_about_runs(premises).items()]
    return NamedProperty(name, "liveness", statement, [rules_stage("liveness", names[first : last + 1])], lemmas)
