"""The proof that the code refines the specification, and its result."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from raftimpl.core.raft import Raft
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.tasks import Tasks
from raftproof.common.wording import listed
from raftproof.proving.api.base import ProofResult
from raftproof.proving.code.theorems import (
    CodeOptions,
    CodeOutcome,
    CodeProofData,
    claim_of,
    prove_in_turn,
    prove_theorem,
    theorem_names,
    unused_actions,
)
from raftproof.proving.designs import design_from_argument, require_provable, specification_of
from raftproof.proving.safety.induction import prove_specification


@dataclass(frozen=True)
class CodeProof(CodeProofData, ProofResult):
    """The result of `prove_code` or `prove_liveness`.

    The proof stops at the first theorem that has a counterexample. `results` has one item for each theorem that was
    attempted, whereas `total` counts all theorems, attempted or not. `claim` is what they establish together.
    """

    def __str__(self) -> str:
        from raftproof.proving.report.theorems import code_proof_text

        return code_proof_text(self)


@checks_arguments
def prove_code(
    rules: type[Raft] | Callable[[], type[Raft]] = Raft,
    options: CodeOptions | None = None,
    progress: Callable[[int, int, str], None] | None = None,
    tasks: Tasks | None = None,
) -> CodeProof:
    """Prove that the source code of a Raft class refines the specification, for every state, input and cluster size.

    This function is not thread-safe. To prove that Raft's specification itself is safe, use `prove_raft`. If the class
    is a design with its own `specification`, this function first proves that specification safe, because refining an
    unsafe specification would mean nothing. For each feature in the class's `omits`, it proves that no step serves
    that feature.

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
        UsageError: The class is a design with its own durable fields, messages or timers, or with other
            members than the log's. Or it serves a feature that it omits, in a short trial run.

    Examples:
        >>> from raftproof.checking.raft.mutants import mutant_named
        >>> proof = prove_code(mutant_named("compare-index-only").variant)
        >>> proof.verdict, proof.refutation.place.function
        ('deviates', 'CompareIndexOnly.is_log_up_to_date')
    """
    design = design_from_argument(rules)
    require_provable(design)
    specification = specification_of(design)
    names = theorem_names(design)
    results = tuple(map(CodeOutcome, prove_specification(None, specification).outcomes)) if specification.base else ()
    total = len(results) + len(names)
    if all(result.is_positive for result in results):
        prove = partial(prove_theorem, design, options or CodeOptions())
        results += prove_in_turn(prove, names, progress, tasks).results
    proof = CodeProof(results, total, claim_of(design))
    if proof.is_positive and (unused := unused_actions(specification, results)):
        return replace(proof, claim=f"{proof.claim}; no step needs {listed(unused, 'or')}")
    return proof
