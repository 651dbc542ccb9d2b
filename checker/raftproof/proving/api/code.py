"""The proof that the code refines the specification, and its result."""

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, replace

from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.tasks import Tasks
from raftproof.common.wording import listed
from raftproof.proving.api.base import ProofResult
from raftproof.proving.code.theorems import (
    CodeOptions,
    CodeOutcome,
    CodeProofData,
    theorem_names,
    unused_actions,
)
from raftproof.proving.designs import design_from_argument, first_approach, require_provable, specification_of
from raftproof.proving.results import TheoremResult
from raftproof.proving.safety.induction import prove_specification
from raftproof.proving.stages import LeavesRaft, RulesStage


@dataclass(frozen=True)
class CodeProof(CodeProofData, ProofResult):
    """The result of `prove_code` or `prove_liveness`.

    The proof stops at the first theorem that has a counterexample. `results` has one item for each theorem that was
    attempted, whereas `total` counts all theorems, attempted or not. `claim` is what they establish together.

    `invariants` says in words what the proof has guessed about a design's own fields and messages, and relies on. They
    are proved if the verdict is "proved". `unproved_guesses` would have helped, but could not be proved.
    """

    def __str__(self) -> str:
        from raftproof.proving.report.theorems import code_proof_text

        return code_proof_text(self)


def prove_quietly(stage: RulesStage, progress: Callable[[int, int, str], None] | None, tasks: Tasks | None) -> None:
    def on_result(outcome: TheoremResult) -> None:
        if progress:
            progress(len(stage.outcomes), len(stage.theorems), outcome.name)

    stage.prove(tasks or Tasks(), on_result, lambda _: nullcontext(NoStatus()))


class NoStatus:
    """A status line that shows nothing."""

    def show(self, text: str, at_once: bool = False) -> None:
        """Drop the text."""


@checks_arguments
def prove_code(
    rules: type[Raft] | Callable[[], type[Raft]] = Raft,
    options: CodeOptions | None = None,
    progress: Callable[[int, int, str], None] | None = None,
    tasks: Tasks | None = None,
) -> CodeProof:
    """Prove that the source code of a Raft class refines the specification, for every state, input and cluster size.

    This function is not thread-safe. To prove that Raft's specification itself is safe, use `prove_raft`. If the class
    does not refine that specification, this function tries the permissive one, unless the class has its own
    `specification`. It also proves either of these safe, because refining an unsafe specification would mean nothing.
    For each feature in the class's `omits`, it proves that no step serves that feature.

    `raftproof docs tutorials/prove` lists the supported Python. In these places, the proof asks for more than CPython:

    - The order of a set is unknown, so a search must be correct for every order. The same applies to a loop over the
      result of `sorted`, unless it sorted a set or a range.
    - The value of a sum or running total is unknown, unless it counts items. So is the length of a list inside the loop
      that builds it.
    - The solver knows only which sets are empty, and that a subset is no larger than its superset.
    - A binary search over unsorted items may end wherever the comparison changes.
    - An iterator is evaluated eagerly, so it must not raise even for items that are never used.
    - Formatted strings are allowed only in unreachable code, such as a `raise`.

    The proof covers every value of an option, which is a named parameter of the constructor. Without an annotation, an
    option has the type of its default, which must not be `None` or `()`. An option cannot come from `*args` or
    `**kwargs`, take the position of one of Raft's parameters, or be a record that has subclasses. To exclude some of
    its values, raise an exception in `__init__`.

    The core refuses a message that contains a negative number or one of more than 63 bits, and the proof treats that
    message as lost. `prove_liveness` requires numbers from 0 to 2^50.

    Args:
        rules: The class whose code is verified: `Raft` or a subclass. If the worker processes cannot unpickle your
            class, pass a function that returns the class instead.
        options: The solver's seed, and any additional checks to run.
        progress: Called after each theorem with the number of finished theorems, the total number of theorems, and the
            name of the theorem that has just finished.
        tasks: A worker pool from `raftproof.common.worker_pool.tasks_on`, to prove the theorems in parallel.

    Returns:
        One result per theorem. The proof stops at the first counterexample, which is a single step of the code. The
        verdict is then one of:

        - "refuted": the step raises an exception or violates a property.
        - "deviates": the specification does not allow the step, although the code might still be safe.

    Raises:
        ModelError: The specification of a design is not well formed, or is weaker than Raft's.
        UsageError: The class is a design with its own timers, or with other members than the log's.
            Or it serves a feature that it omits, in a short trial run.

    Examples:
        >>> from raftproof.checking.raft.mutants import mutant_named
        >>> proof = prove_code(mutant_named("compare-index-only").variant)
        >>> proof.verdict, proof.refutation.place.function
        ('deviates', 'CompareIndexOnly.is_log_up_to_date')
    """
    design = design_from_argument(rules)
    require_provable(design)
    try:
        return proof_of(first_approach(design), options, progress, tasks)
    except LeavesRaft:
        return proof_of(replace(design, is_permissive=True), options, progress, tasks)


def proof_of(
    design: Description,
    options: CodeOptions | None,
    progress: Callable[[int, int, str], None] | None,
    tasks: Tasks | None,
) -> CodeProof:
    specification = specification_of(design)
    names = theorem_names(design)
    stage = RulesStage("code", names, design, options or CodeOptions())
    if design.is_permissive:  # that specification is known to be safe, so a failure is in the code
        prove_quietly(stage, progress, tasks)
    results: tuple[CodeOutcome, ...] = ()
    if specification.base and not stage.has_failed:
        results = tuple(map(CodeOutcome, prove_specification(None, specification).outcomes))
    if all(result.is_positive for result in results):
        prove_quietly(stage, progress, tasks)
    proof = CodeProof(
        **vars(replace(stage.proof, results=results + stage.proof.results, total=len(results) + len(names)))
    )
    if proof.is_positive and (unused := unused_actions(specification, proof.results)):
        return replace(proof, claim=f"{proof.claim}; no step needs {listed(unused, 'or')}")
    return proof
