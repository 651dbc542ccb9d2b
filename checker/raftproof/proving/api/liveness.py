"""The proof that the code is live."""

from collections.abc import Callable

from raftimpl.core.raft import Raft
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.tasks import Tasks
from raftproof.proving.api.code import CodeProof, prove_quietly
from raftproof.proving.code.theorems import CodeOptions
from raftproof.proving.designs import design_from_argument, require_provable
from raftproof.proving.liveness.theorems import claim_of, obstacle, theorem_names
from raftproof.proving.stages import RulesStage


@checks_arguments
def prove_liveness(
    rules: type[Raft] | Callable[[], type[Raft]] = Raft,
    options: CodeOptions | None = None,
    progress: Callable[[int, int, str], None] | None = None,
    tasks: Tasks | None = None,
) -> CodeProof:
    """Prove that a Raft cluster elects a leader and answers all requests, provided that a quorum is live.

    The proof covers every reachable state and every cluster size. It makes two assumptions:

    - The code follows Raft's own specification, not only the permissive one. The `claim` of `prove_code` says which.
    - The network and the timers behave as described in `raftproof.proving.liveness.assumptions`.

    The theorems about the features in the class's `omits` are left out. This function is not thread-safe.

    Args:
        rules: The implementation to verify: the `Raft` class or a subclass. If you use `tasks` and your class cannot
            be pickled, pass a function that returns the class.
        options: The solver's seed, and any additional checks to run.
        progress: Called after each theorem with the number of finished theorems, the total number of theorems, and the
            name of the theorem that has just finished.
        tasks: A worker pool from `raftproof.common.worker_pool.tasks_on`, to prove the theorems in parallel.

    Returns:
        One result for each theorem that was attempted. The function stops at the first counterexample, which is a step
        of the code that breaks one of the proof's lemmas. Such a step is not always a bug, because the lemmas are
        stricter than liveness itself. For a design with its own `specification`, messages or durable fields, or without
        CheckQuorum, the result is always inconclusive.

    Raises:
        UsageError: The class is a design with its own timers, or with other members than the log's.
            Or it serves a feature that it omits, in a short trial run.

    Examples:
        >>> from raftproof.checking.raft.mutants import mutant_named
        >>> proof = prove_liveness(mutant_named("learner-never-campaigns").variant)
        >>> proof.verdict, proof.refutation.place.function
        ('refuted', 'LearnerNeverCampaigns.must_campaign')
    """
    design = design_from_argument(rules)
    require_provable(design)
    # The first theorem explains why a design is not covered, and the others would only repeat that.
    names = theorem_names(design)
    stage = RulesStage("liveness", names[:1] if obstacle(design) else names, design, options or CodeOptions())
    prove_quietly(stage, progress, tasks)
    return CodeProof(stage.proof.results, len(names), claim_of(design))
