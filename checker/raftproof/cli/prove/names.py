"""The names that `raftproof prove` accepts: every subject, theorem and lemma that a proof prints."""

import shlex
from collections.abc import Sequence

from raftimpl.description import STANDARD, Description
from raftproof.checking.raft.suite import SUITE
from raftproof.common.errors import UsageError, unknown_name
from raftproof.common.report.wrapping import wrapped, wrapped_list
from raftproof.common.wording import counted, find_name, slug_of
from raftproof.proving.code import theorems as code
from raftproof.proving.designs import specification_of
from raftproof.proving.plan import QUORUM_OVERLAP, QUORUM_PROPERTIES, SUBJECTS, provable_names
from raftproof.proving.report.stages import MAIN_THEOREMS
from raftproof.proving.report.theorems import INDENT
from raftproof.proving.safety import induction
from raftspec.properties import CATALOGUE, REFINES_THE_SPECIFICATION

SYNONYMS = {
    "Quorum intersection": QUORUM_OVERLAP,
    "Quorums": "quorum",
    "Specification": "raft",
    REFINES_THE_SPECIFICATION.name: "code",
}

RELATED_PROOFS = {
    "safety": "raft",
    "linearizability": "linearizable-reads",
    "no-panic": "code",
    "persists-before-sending": "code",
    "disk-holds-durable-state": "code",
    "applies-committed-entries-in-order": "code",
    "liveness-under-synchrony": "liveness",
    "availability": "liveness",
}
"""Maps names without a proof of their own to the proof that the error message suggests instead."""


def resolve_name(given: str, rule_options: Sequence[str] = (), design: Description = STANDARD) -> str:
    """Return one of SUBJECTS, or the exact name of a property that can be proved for a design.

    Raises UsageError. A command that the error suggests keeps the `rule_options`, such as --rules.
    """
    specification = specification_of(design)
    known = {name: name for name in (*SUBJECTS, *provable_names(specification))} | SYNONYMS
    if name := find_name(given, known):
        return known[name]
    unproved = find_name(given, CATALOGUE)
    if related := find_name(given, RELATED_PROOFS):
        # `prove raft` reads no rules. For them, safety follows from the proof of the code.
        subject = "code" if rule_options and RELATED_PROOFS[related] == "raft" else RELATED_PROOFS[related]
        closest = shlex.join(["raftproof", "prove", subject, *rule_options])
        raise UsageError(f"{unproved or repr(given)} has no proof of its own: the closest one is {closest}")
    # The steps of an induction prove nothing on their own, so their names stand for the whole proof.
    if find_name(given, code.theorem_names(design)):
        return "code"
    steps = [induction.preservation_name(action.name) for action in specification.actions]
    if find_name(given, (induction.HOLDS_INITIALLY, *steps, induction.NOT_VACUOUS)):
        return "raft"
    if unproved and any(unproved in exploration.properties for exploration in SUITE):
        command = shlex.join(["raftproof", "check", "--property", slug_of(unproved), *rule_options])
        raise UsageError(f"{unproved} has no proof of its own: model-check it with {command}")
    if unproved:
        raise UsageError(f"{unproved} has no proof of its own: raftproof judge checks it in other implementations")
    advice = f"expected one of {', '.join(SUBJECTS)}, or a property such as election-safety (see --list)"
    raise unknown_name("proof", given, map(slug_of, (*known, *CATALOGUE)), advice)


def name_list(verbose: bool) -> str:
    """Return the text of `prove --list`. Without `verbose`, it names only the main theorems."""
    provable = provable_names()
    main = {"quorum": list(QUORUM_PROPERTIES), **MAIN_THEOREMS}
    titles = {"quorum": "Quorums", "raft": "Safety of the specification", "liveness": "Liveness"}
    lines = [f"Whole proofs: {', '.join(SUBJECTS)}"]
    for subject, title in titles.items():
        names = [name for name in provable if provable[name] == subject] if verbose else main[subject]
        slugs = [slug_of(name) for name in names]
        lines += [
            "",
            f"{title}:",
            *([INDENT + slug for slug in slugs] if verbose else wrapped_list(slugs, ",", INDENT)),
        ]
    others = len(provable) - sum(map(len, main.values()))
    more = "" if verbose else f" Add --verbose to list {counted(others, 'more theorem')} and lemmas."
    return "\n".join([*lines, "", *wrapped(f"To prove one of these, run raftproof prove NAME.{more}")])
