"""Check models, prove quorum rules, and judge other implementations of Raft.

>>> import raftproof
>>> class Counter(raftproof.Process):
...     def initial(self, pid):
...         return 0
...
...     def inputs(self, state):
...         return ["tick"] if state < 3 else []
...
...     def step(self, state, input):
...         return raftproof.Step(state + 1 if input == "tick" else state)
>>> small = raftproof.always("small", lambda state: state < 3)
>>> raftproof.check(raftproof.System([Counter()]), [small]).verdict
'violated'

The names exported here are the public API. Each name is imported on first use, because pytest loads this package in
every run for its plugin, and a server must not load numpy or Z3.

Each use has its own folder. Read the docstring of the one that you need first, or follow a command from `cli`.

    checking/     explores every behaviour of small clusters, of Raft or of your own model
    proving/      proves safety, liveness and quorum rules with Z3
    judging/      finds the bugs of other implementations, from adapters, traces and histories
    serving/      runs our own servers, and tests them under faults
    cli/          the command line of all four

Users build on these:

    model/        processes, networks and properties; `clients` adds linearizability as a property
    kit/          the kits and templates for writing an adapter, in every language
    testing/      tests of a Raft in Python, with Hypothesis; `pytest_plugin` offers the judges as a fixture

The uses share these:

    oracle/       explains a server's step by actions of the specification
    narration/    describes a behaviour as text, as a diagram or as a web page
    common/       verdicts, errors, limits, files, worker processes and the layout of reports

The specification is in the package `raftspec`, and our implementation is in `raftimpl`.
"""

from numbers import Integral
from typing import TYPE_CHECKING

import raftspec
from raftproof.common.errors import FormatError, ModelError, RaftproofError, UsageError
from raftproof.common.safe_imports import lazy_exports
from raftproof.common.verdict import Conclusion, Verdict, VerificationError
from raftproof.common.version import __version__

if TYPE_CHECKING:
    from raftproof.checking.engine import (
        Counterexample,
        Faults,
        Limit,
        LimitKind,
        Result,
        SearchProgress,
        Simulation,
        TooManyStatesError,
        check,
        simulate,
    )
    from raftproof.checking.explorer import explorer, html_report
    from raftproof.checking.raft import Bounds, Raft, check_raft, raft_system
    from raftproof.checking.report import StateGraph, assert_holds, describe, state_graph
    from raftproof.judging.adapter import (
        AdapterJudgement,
        AdapterResult,
        ScriptedCluster,
        check_adapter,
        judge_adapter,
        replay_schedule,
        scripted,
        write_baseline,
    )
    from raftproof.judging.history import judge_history
    from raftproof.judging.judgement import Judgement
    from raftproof.judging.threads.api import judge_threads, replay_threads
    from raftproof.judging.threads.lab import CourseJudgement, judge_lab, replay_lab, run_course_tests
    from raftproof.judging.threads.verdict import ThreadsJudgement
    from raftproof.judging.trace.api import judge_trace
    from raftproof.model import (
        DEFER,
        FORBID,
        START,
        ActionConstraint,
        Clock,
        Deliver,
        LabelledConstraint,
        Network,
        Process,
        Property,
        Send,
        Step,
        System,
        Voting,
        always,
        always_eventually,
        always_step,
        eventually,
        eventually_always,
        leads_to,
        no_deadlock,
        shared_variables,
        sometimes,
    )
    from raftproof.proving import (
        Deployment,
        check_deployment,
        check_quorum_rule,
        plan_change,
        prove_code,
        prove_liveness,
        prove_quorums,
        prove_raft,
        read_zones,
        smallest_deployment,
    )

__all__ = [
    "DEFER",
    "FORBID",
    "START",
    "ActionConstraint",
    "AdapterJudgement",
    "AdapterResult",
    "Bounds",
    "Clock",
    "Conclusion",
    "Counterexample",
    "CourseJudgement",
    "Deliver",
    "Deployment",
    "Faults",
    "FormatError",
    "Judgement",
    "LabelledConstraint",
    "Limit",
    "LimitKind",
    "ModelError",
    "Network",
    "Process",
    "Property",
    "Raft",
    "RaftproofError",
    "Result",
    "ScriptedCluster",
    "SearchProgress",
    "Send",
    "Simulation",
    "StateGraph",
    "Step",
    "System",
    "ThreadsJudgement",
    "TooManyStatesError",
    "UsageError",
    "Verdict",
    "VerificationError",
    "Voting",
    "__version__",
    "always",
    "always_eventually",
    "always_step",
    "assert_holds",
    "check",
    "check_adapter",
    "check_deployment",
    "check_quorum_rule",
    "check_raft",
    "describe",
    "eventually",
    "eventually_always",
    "explorer",
    "fault_tolerance",
    "html_report",
    "judge_adapter",
    "judge_history",
    "judge_lab",
    "judge_threads",
    "judge_trace",
    "leads_to",
    "majority",
    "no_deadlock",
    "plan_change",
    "prove_code",
    "prove_liveness",
    "prove_quorums",
    "prove_raft",
    "raft_system",
    "read_zones",
    "replay_lab",
    "replay_schedule",
    "replay_threads",
    "run_course_tests",
    "scripted",
    "shared_variables",
    "simulate",
    "smallest_deployment",
    "sometimes",
    "state_graph",
    "write_baseline",
]

_PACKAGES = (
    "model",
    "checking.engine",
    "checking.raft",
    "checking.report",
    "judging.judgement",
    "judging.history",
    "judging.trace.api",
    "judging.adapter",
    "judging.threads.api",
    "judging.threads.lab",
    "proving",
    "checking.explorer",
)
"""Where to look for a public name; the packages that are slow to import come last."""

__getattr__ = lazy_exports(__name__, __all__, _PACKAGES)


def _require_integer(servers: object) -> None:
    """Check the argument of a quorum function. With a decorator, `prove_code` could not read the rules that call it."""
    if not isinstance(servers, Integral):
        raise UsageError(f"invalid servers {servers!r}: expected the number of servers, as an integer")


def majority(servers: int) -> int:
    """Return the size of a majority of `servers`: the smallest integer greater than half of them.

    Args:
        servers: The number of voters.

    Raises:
        UsageError: `servers` is not an integer.

    Examples:
        >>> [majority(servers) for servers in (3, 4, 5)]
        [2, 3, 3]
    """
    if not isinstance(servers, int):
        _require_integer(servers)
    return raftspec.majority(servers)


def fault_tolerance(servers: int) -> int:
    """Return how many of `servers` may fail while a majority remains: k of 2k+1 servers, and k-1 of 2k.

    Args:
        servers: The number of voters.

    Raises:
        UsageError: `servers` is not an integer.

    Examples:
        >>> [fault_tolerance(servers) for servers in (3, 4, 5)]
        [1, 1, 2]
    """
    if not isinstance(servers, int):
        _require_integer(servers)
    return raftspec.fault_tolerance(servers)


def __dir__() -> list[str]:
    return sorted(__all__)
