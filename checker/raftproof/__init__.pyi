from .checking.engine import (
    Counterexample as Counterexample,
    Faults as Faults,
    Result as Result,
    Simulation as Simulation,
    TooManyStatesError as TooManyStatesError,
    check as check,
    simulate as simulate,
)
from .checking.explorer import explorer as explorer, html_report as html_report
from .checking.raft import Bounds as Bounds, Raft as Raft, check_raft as check_raft, raft_system as raft_system
from .checking.report import (
    StateGraph as StateGraph,
    assert_holds as assert_holds,
    describe as describe,
    state_graph as state_graph,
)
from .common.errors import (
    FormatError as FormatError,
    ModelError as ModelError,
    RaftproofError as RaftproofError,
    UsageError as UsageError,
)
from .common.majorities import fault_tolerance as fault_tolerance, majority as majority
from .common.resource_limits import Limit as Limit, LimitKind as LimitKind, SearchProgress as SearchProgress
from .common.verdict import Conclusion as Conclusion, Verdict as Verdict, VerificationError as VerificationError
from .common.version import __version__ as __version__
from .judging.adapter import (
    AdapterJudgement as AdapterJudgement,
    ScriptedCluster as ScriptedCluster,
    judge_adapter as judge_adapter,
    replay_schedule as replay_schedule,
    scripted as scripted,
    write_baseline as write_baseline,
)
from .judging.history import judge_history as judge_history
from .judging.judgement import Judgement as Judgement
from .judging.threads.api import judge_threads as judge_threads, replay_threads as replay_threads
from .judging.threads.lab import (
    CourseJudgement as CourseJudgement,
    judge_lab as judge_lab,
    replay_lab as replay_lab,
    run_course_tests as run_course_tests,
)
from .judging.threads.verdict import ThreadsJudgement as ThreadsJudgement
from .judging.trace.api import judge_trace as judge_trace
from .model import (
    DEFER as DEFER,
    FORBID as FORBID,
    START as START,
    ActionConstraint as ActionConstraint,
    Clock as Clock,
    Deliver as Deliver,
    LabelledConstraint as LabelledConstraint,
    Network as Network,
    Process as Process,
    Property as Property,
    Send as Send,
    Step as Step,
    System as System,
    Voting as Voting,
    always as always,
    always_eventually as always_eventually,
    always_step as always_step,
    eventually as eventually,
    eventually_always as eventually_always,
    leads_to as leads_to,
    no_deadlock as no_deadlock,
    shared_variables as shared_variables,
    sometimes as sometimes,
)
from .proving import (
    Deployment as Deployment,
    check_deployment as check_deployment,
    check_quorum_rule as check_quorum_rule,
    plan_change as plan_change,
    prove_code as prove_code,
    prove_liveness as prove_liveness,
    prove_quorums as prove_quorums,
    prove_raft as prove_raft,
    read_zones as read_zones,
    smallest_deployment as smallest_deployment,
)
