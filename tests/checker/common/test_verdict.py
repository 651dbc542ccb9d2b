"""For all results: an open condition never gives exit code 0, a positive JSON verdict or a passed test."""

import ast
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple, get_args

import pytest

from raftproof import (
    AdapterJudgement,
    CourseJudgement,
    Judgement,
    Result,
    Simulation,
    ThreadsJudgement,
    judge_history,
    simulate,
)
from raftproof.checking.engine.result import GiveUpReason, ReducedBounds, blank_result
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.fault_tolerance import FailureTable, explore_failures
from raftproof.checking.raft.liveness.forecast import FaultScenario
from raftproof.checking.raft.liveness.lasting_faults import LastingFault
from raftproof.checking.raft.mutant_checks import MutantsResult
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.walk_runner import RaftSimulation
from raftproof.checking.report import result_document
from raftproof.checking.report.fault_tolerance.failure_table import document_of as table_document
from raftproof.checking.report.fault_tolerance.lasting_fault import FaultAnswer, answer_document
from raftproof.cli.exit_codes import exit_code
from raftproof.common.report.junit import junit_outcome
from raftproof.common.resource_limits import INTERRUPTED
from raftproof.common.verdict import NEGATIVE, POSITIVE, BaseResult, Conclusion, Verdict
from raftproof.judging.api.suites import SuiteJudgement
from raftproof.judging.history import ClientEvent, HistoryJudgement
from raftproof.judging.history.report.history_files import HistoriesReport, judged_file, unfinished_file
from raftproof.judging.report.judgements import document_of
from raftproof.proving import (
    CodeProof,
    Deployment,
    DeploymentResult,
    PlanResult,
    QuorumProof,
    RuleResult,
    SafetyProof,
    SmallestResult,
    TheoremResult,
    check_deployment,
    check_quorum_rule,
    plan_change,
    read_zones,
)
from raftproof.proving.code.theorems import CodeOutcome
from raftproof.proving.quorum.domain_hierarchy import Loss
from raftproof.proving.quorum.smallest_cluster import Placement
from raftproof.proving.report.quorum.deployments import deployment_report
from raftproof.proving.report.quorum.plans import plan_report
from raftproof.proving.report.quorum.rules import rule_report
from raftproof.proving.report.quorum.smallest import smallest_report
from raftproof.proving.report.stages import Reporter
from raftproof.proving.results import ClusterCondition
from raftproof.proving.stages import ProofRun, ProofStage
from raftserver.report.data import DirectoryReport, InspectionResult, inspection_document
from raftserver.report.torture import TortureSeries, run_document, torture_document
from raftserver.torture.runs import TorturePlan, TortureRun
from raftserver.torture.state_machine import MachineResult
from raftspec.proof import RAFT
from tests.structure.test_source_conventions import sources
from tests.support.programs import COMMANDS, program_of

PROVED = TheoremResult("A theorem", "", "", "proved", 0)
UNDECIDED = replace(PROVED, verdict="inconclusive")
CLUSTER_CONDITION = (ClusterCondition("the zone of s2 is unknown"),)
THREE_ZONES = Deployment(read_zones("1,1,1"))


class Example(NamedTuple):
    """How to build a positive result of one type, to leave a condition open in it, and to report it as JSON."""

    positive: Callable[[], Any]
    changes: dict[str, Any]
    document: Callable[[Any], dict[str, Any]] = lambda result: result.conclusion.to_dict()


def judgement_example(kind: type[Judgement]) -> Example:
    return Example(lambda: kind("subject", 1, "steps", "a model"), {"open_conditions": ("interrupted",)}, document_of)


def accepted_history() -> HistoryJudgement:
    return judge_history([ClientEvent("invoke", 0, "read"), ClientEvent("ok", 0, "read")])


def finished_stage() -> ProofStage:
    stage = ProofStage("quorum", [PROVED.name])
    stage.outcomes.append(PROVED)
    return stage


def passed_run() -> TortureRun:
    return TortureRun(1, (), Path(), [], successes=Counter(put=1))


def directory(last_index: int, last_term: int) -> DirectoryReport:
    """Return the report on an undamaged directory whose entries are all committed."""
    fields: dict[str, Any] = dict.fromkeys(DirectoryReport.__struct_fields__, 0)
    log = {"last_index": last_index, "last_term": last_term, "commit_index": last_index}
    return DirectoryReport(**fields | log | {"path": "data", "damage": []})


EXAMPLES: dict[type, Example] = {
    Result: Example(
        lambda: Result(**vars(blank_result("bfs", complete=True))),
        {"narrowings": (ReducedBounds(GiveUpReason("an alarm"), "any number of crashes", "at most 1 crash"),)},
        lambda result: result_document(result, RaftLabels()),
    ),
    Simulation: Example(
        lambda: simulate(raft_system(Bounds(servers=1)), [], seed=0, steps=1, walks=1),
        {"limit": INTERRUPTED},
        lambda result: result_document(result, RaftLabels()),
    ),
    RaftSimulation: Example(
        lambda: RaftSimulation(**vars(EXAMPLES[Simulation].positive())),
        {"limit": INTERRUPTED},
        lambda result: result_document(result, RaftLabels()),
    ),
    MutantsResult: Example(lambda: MutantsResult([]), {"unchecked": ["forget-log"]}),
    FailureTable: Example(
        lambda: explore_failures([1], pre_votes=[False]),
        {"limit": "interrupted"},
        lambda table: table_document(table, 1, design_of(None)),
    ),
    FaultAnswer: Example(
        lambda: FaultAnswer(FaultScenario(3, LastingFault()), design_of(None)),
        {"limit": "interrupted"},
        answer_document,
    ),
    InspectionResult: Example(
        lambda: InspectionResult([directory(5, 1)]),
        {"reports": [directory(5, 1), directory(3, 2)]},
        lambda result: inspection_document(result.reports),
    ),
    CodeProof: Example(lambda: CodeProof((CodeOutcome(PROVED),), 1), {"total": 2}),
    QuorumProof: Example(lambda: QuorumProof((PROVED,)), {"outcomes": (UNDECIDED,)}),
    SafetyProof: Example(lambda: SafetyProof(RAFT, (PROVED,), {}), {"outcomes": (UNDECIDED,)}),
    ProofStage: Example(finished_stage, {"theorems": [PROVED.name, "Another theorem"]}),
    ProofRun: Example(
        lambda: ProofRun("quorum", [finished_stage()]),
        {"stages": [ProofStage("quorum", [PROVED.name])], "is_interrupted": True},
        lambda run: Reporter(run, verbose=False).document(),
    ),
    RuleResult: Example(
        check_quorum_rule, {"outcomes": (UNDECIDED,)}, lambda result: rule_report(result, verbose=False).document
    ),
    DeploymentResult: Example(
        lambda: check_deployment(THREE_ZONES),
        {"cluster_conditions": CLUSTER_CONDITION},
        lambda result: deployment_report(result, verbose=False).document,
    ),
    PlanResult: Example(
        lambda: plan_change(THREE_ZONES, THREE_ZONES.with_replaced(["s0"])),
        {"cluster_conditions": CLUSTER_CONDITION},
        lambda result: plan_report(result, None, verbose=False).document,
    ),
    SmallestResult: Example(
        lambda: SmallestResult((Loss(servers=1),), (Placement(1, "proved", 3),), ()),
        {"placements": (Placement(1, "proved", 3), Placement(2, "inconclusive"))},
        lambda result: smallest_report(result, verbose=False).document,
    ),
    Judgement: judgement_example(Judgement),
    SuiteJudgement: judgement_example(SuiteJudgement),
    AdapterJudgement: judgement_example(AdapterJudgement),
    ThreadsJudgement: judgement_example(ThreadsJudgement),
    CourseJudgement: judgement_example(CourseJudgement),
    HistoryJudgement: Example(accepted_history, {"open_conditions": ("a line was skipped",)}, document_of),
    HistoriesReport: Example(
        lambda: HistoriesReport([judged_file(accepted_history())]),
        {"files": [unfinished_file("history.log", "interrupted")]},
        HistoriesReport.to_dict,
    ),
    TortureRun: Example(passed_run, {"successes": Counter()}, run_document),
    TortureSeries: Example(
        lambda: TortureSeries(TorturePlan(1), [passed_run()], 0), {"is_interrupted": True}, torture_document
    ),
    MachineResult: Example(lambda: MachineResult(None, 1, (), Counter(commands=1)), {"counts": Counter()}),
}

INHERIT_THEIR_CONCLUSION = {
    "RaftResult",
    "SavedResult",
    "QuorumStage",
    "CustomQuorumStage",
    "SpecificationStage",
    "RulesStage",
    "DesignLivenessStage",
}

PARTS_OF_RESULTS = {
    "PropertyResult",
    "SimulatedProperty",
    "TheoremResult",
    "CodeOutcome",
    "QueryResult",
    "Refutation",
    "Placement",
    "JunitCase",
}
"""These have a verdict about one property, theorem or test case. No exit code is computed from it directly."""

PASS_ON_A_CONCLUSION = {"FileReport", "Report", "Reporter", "PropertyReporter"}
"""These format a result."""


@pytest.mark.parametrize("kind", EXAMPLES, ids=lambda kind: kind.__name__)
def test_an_open_condition_is_never_a_success(kind: type) -> None:
    example = EXAMPLES[kind]
    positive = example.positive()
    assert type(positive) is kind
    assert (exit_code(positive.conclusion), junit_outcome(positive.conclusion)) == (0, "")
    document = example.document(positive)
    assert document["verdict"] in POSITIVE
    assert (document["established"], document["open_conditions"]) == (document["claim"], [])

    conditional = replace(positive, **example.changes)
    assert conditional.verdict == "inconclusive"
    assert (exit_code(conditional.conclusion), junit_outcome(conditional.conclusion)) == (3, "error")
    document = example.document(conditional)
    assert document["verdict"] == "inconclusive"
    assert document["open_conditions"]
    assert document["established"] != document["claim"]


def declared_names(node: ast.ClassDef) -> set[str]:
    """Return the methods and the fields that a class declares."""
    fields = {ast.unparse(member.target) for member in node.body if isinstance(member, ast.AnnAssign)}
    return fields | {member.name for member in node.body if isinstance(member, ast.FunctionDef)}


@pytest.mark.slow
def test_every_result_type_has_an_example() -> None:
    """The source is searched, so that a new type is found even if no test imports its module."""
    classes = [
        (module, node)
        for module, _, tree in sources("raftproof", "raftserver")
        for node in ast.walk(tree)
        if isinstance(node, ast.ClassDef)
    ]
    with_verdict = {node.name for _, node in classes if declared_names(node) & {"verdict", "conclusion"}}
    covered = {base.__name__ for kind in EXAMPLES for base in kind.__mro__ if issubclass(base, BaseResult)}
    others = {"HasVerdict", "Conclusion", *PARTS_OF_RESULTS, *PASS_ON_A_CONCLUSION}
    assert with_verdict - covered - others == set(), "derive the class from BaseResult, and add it to EXAMPLES"

    results = covered | INHERIT_THEIR_CONCLUSION
    for module, node in classes:
        if any(ast.unparse(base).partition("[")[0] in results for base in node.bases):
            assert node.name in results, f"add {node.name} to EXAMPLES"
            assert issubclass(getattr(import_module(module), node.name), BaseResult)


WITHOUT_VERDICT = {
    "cluster",
    "data salvage",
    "docs",
    "explorer",
    "new adapter",
    "serve",
    "snapshot restore",
    "snapshot status",
    "spec",
}
"""These commands do something and fail with an error otherwise. They do not decide a claim."""


def test_every_other_command_gets_its_exit_code_from_a_conclusion() -> None:
    for name, command in COMMANDS.items():
        module = import_module(program_of(name).load(command.function).__module__)
        uses_conclusion = hasattr(module, "exit_code")
        assert uses_conclusion or name in WITHOUT_VERDICT, name


@pytest.mark.parametrize("outcome", get_args(Verdict))
def test_only_a_counterexample_outweighs_an_open_condition(outcome: Verdict) -> None:
    conclusion = Conclusion("a claim", outcome)
    assert (exit_code(conclusion) == 0) == (outcome in POSITIVE)
    assert exit_code(conclusion.with_open("a condition")) == (1 if outcome in NEGATIVE else 3)


@pytest.mark.slow
def test_a_result_cannot_have_a_verdict_of_its_own() -> None:
    with pytest.raises(TypeError, match="defines a verdict"):
        type("Optimist", (Judgement,), {"verdict": "accept"})
    with pytest.raises(TypeError, match="defines a verdict"):
        type("Stored", (BaseResult,), {"__annotations__": {"verdict": str}})
