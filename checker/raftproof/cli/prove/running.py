"""Runs the stages of a proof in the order that finds a failure soonest, and shows each result as it arrives."""

from collections.abc import Callable

from raftproof.cli.progress import status_on_stderr
from raftproof.cli.prove.interrupts import interruptible_z3
from raftproof.cli.prove.short_check import failing_run
from raftproof.cli.prove.theorem_order import find_suspects
from raftproof.common.tasks import Tasks
from raftproof.proving import TheoremResult
from raftproof.proving.report.stages import Reporter
from raftproof.proving.stages import ProofRun, ProofStage, RulesStage


def run_stages(reporter: Reporter, tasks: Tasks, show: Callable[[list[str]], None]) -> None:
    """Run the stages of a proof. Ctrl-C marks the run as interrupted. Raises LeavesRaft."""
    run = reporter.run
    running: ProofStage | None = None

    def on_result(outcome: TheoremResult) -> None:
        show(reporter.theorem_lines(outcome))

    try:
        with interruptible_z3():
            about_rules = [stage for stage in run.stages if isinstance(stage, RulesStage)]
            suspects = find_suspects(run.design, tasks) if about_rules and not run.design.is_standard else []
            # Otherwise a bug would wait for whole stages. A design's own specification may be what is wrong, though.
            is_urgent = run.design.is_permissive or (run.subject == "all" and not run.extension)
            stages = run.stages
            for stage in about_rules:
                stage.suspects = suspects
                if is_urgent and suspects and stages is run.stages:
                    running = stage
                    stage.prove_some(suspects, tasks, on_result, status_on_stderr)
                    stages = [stage] if stage.ends_the_run else stages
            for running in stages:
                running.prove(tasks, on_result, status_on_stderr)
                show(reporter.stage_lines(running))
                if running.ends_the_run:
                    break
            running = None
            if may_have_a_bug(run):
                run.failing_run, run.was_checked = failing_run(run.design, tasks), True
    except KeyboardInterrupt:
        run.is_interrupted = True
        if running is not None:
            show(reporter.stage_lines(running))


def may_have_a_bug(run: ProofRun) -> bool:
    """Return whether the proof of a user's code has failed without showing that the code is wrong."""
    proof = run.code_proofs.get("code")
    is_open = proof is not None and any(outcome.verdict in ("deviates", "inconclusive") for outcome in proof.outcomes)
    return is_open and run.design.is_user_defined and not (run.design.mutant or run.quorums)
