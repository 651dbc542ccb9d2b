"""The proof that the specification is safe, and its result."""

from collections.abc import Callable
from dataclasses import dataclass

from raftimpl.core.raft import Raft
from raftimpl.description import Tool, describe, refusal
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError
from raftproof.common.tasks import Tasks
from raftproof.proving.api.base import ProofResult
from raftproof.proving.designs import specification_of
from raftproof.proving.results import TheoremResult
from raftproof.proving.safety.induction import ProgressCallback, SafetyProofData, prove_specification
from raftproof.proving.safety.portfolio import Certificate
from raftspec.logic import Specification
from raftspec.proof import RAFT


@dataclass(frozen=True)
class SafetyProof(SafetyProofData, ProofResult):
    """The result of `prove_raft`: the outcome of each theorem, and the proofs that were found.

    Each theorem is split into proof obligations, and `found` records how each obligation was proved.
    """

    def __str__(self) -> str:
        from raftproof.proving.report.theorems import theorems_text

        return theorems_text("raft", self.conclusion, self.outcomes, is_design=self.specification.base is not None)


@checks_arguments
def prove_raft(
    certificate: Certificate | None = None,
    specification: Specification = RAFT,
    progress: ProgressCallback | None = None,
    tasks: Tasks | None = None,
    on_result: Callable[[TheoremResult], None] | None = None,
    rules: type[Raft] | None = None,
) -> SafetyProof:
    """Prove that a specification is safe for any number of servers, terms and log entries.

    The proof assumes that an election quorum shares a server with any other quorum, which `prove_quorums` proves.

    Args:
        certificate: Proofs saved from an earlier run, which make this run faster. Z3 rechecks them, so a wrong
            certificate cannot lead to a false proof. By default, the certificate shipped with raftproof is used. Pass
            `{}` to search for all proofs from scratch.
        specification: The specification to prove. Defaults to the Raft specification. The result of `RAFT.extended`
            must keep Raft's safety properties, and its proof ends at the first theorem that fails. Any other
            specification is proved against the properties that it states itself.
        progress: Called with the number of finished obligations, the total number of obligations, and the name of the
            next obligation.
        tasks: A worker pool from `raftproof.common.worker_pool.tasks_on`, to prove the theorems in parallel. The pool
            is used only for the built-in specification.
        on_result: Called with the outcome of each theorem as soon as that outcome is known. Use this callback to save
            the outcomes, so that they are not lost if the proof is interrupted.
        rules: A design, whose attribute `specification` is proved. Its code is not read: use `prove_code` for that.

    Returns:
        The outcome of each theorem, and the proofs that were found. To reuse the proofs in a later call, pass
        `certificate=result.certificate()`.

    Raises:
        ModelError: The specification is not well formed, or is an extension that is weaker than Raft's.
        UsageError: Both `specification` and `rules` are given, or `rules` has no specification of its own.

    Examples:
        >>> prove_raft().verdict  # doctest: +SKIP
        'proved'
    """
    if rules is not None:
        if specification is not RAFT:
            raise UsageError("conflicting arguments: expected either `specification` or `rules`")
        design = describe(rules)
        if reason := refusal(Tool.CHECK, design):  # unlike PROVE, it accepts every valid class
            raise UsageError(reason)
        specification = specification_of(design)
        if specification is RAFT:
            raise UsageError(f"{design.title} has no `specification` of its own: prove its code with prove_code")
    data = prove_specification(certificate, specification, progress, tasks, on_result)
    return SafetyProof(**vars(data))
