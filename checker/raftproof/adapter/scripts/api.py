"""judge_script: run one of the shipped scripts on an adapter, and give the verdict."""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import NamedTuple

from raftproof.adapter.cluster import begin_run
from raftproof.adapter.process import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.adapter.protocol import NO_OPTIONS, Adapter, StoppedError, single_entries
from raftproof.adapter.scripts import figure_8, membership
from raftproof.adapter.scripts.cluster import SEED, ScriptedCluster
from raftproof.errors import unknown_name
from raftproof.judgement import Details, Judgement, Violation, titled
from raftproof.oracle.errors import InconclusiveError, NoResponseError
from raftproof.oracle.trace.validator import TraceValidator


class Script(NamedTuple):
    """A schedule by hand, and the servers that it needs."""

    servers: Sequence[str]
    run: Callable[[ScriptedCluster], None]
    changes_members: bool = False


SCRIPTS: Mapping[str, Script] = {
    "figure-8": Script(figure_8.SERVERS, figure_8.figure_8),
    "competing-changes": Script(membership.SERVERS, membership.competing_changes, changes_members=True),
}


@dataclass(frozen=True)
class ScriptStage:
    """A note of a script, and the state of each server at that moment."""

    note: str
    servers: tuple[str, ...]


@dataclass(frozen=True)
class ScriptDetails(Details):
    """The stages that a script has reached."""

    stages: tuple[ScriptStage, ...]

    def lines(self) -> Iterator[str]:
        for stage in self.stages:
            yield from titled(stage.note, stage.servers)


def judge_script(
    command: str | Sequence[str],
    script: str,
    *,
    timeout: float = RESPONSE_TIMEOUT_S,
    allow: Collection[str] = (),
    strict: bool = False,
) -> Judgement:
    """Drive an adapter through a shipped script, and judge each step.

    Args:
        command: The command that starts the adapter.
        script: The name of the script: "figure-8", or "competing-changes" for the bug of 2015.
        timeout: Seconds for one response.
        allow: Conditions that may be false; see `judge_trace`.
        strict: Whether to reject the first difference that is not allowed.

    Returns:
        The judgement. It is inconclusive, with the reason, if the library cannot follow the script to its end and
        violates no property before that. `details` has the state of the servers after each stage.

    Raises:
        UsageError: The script or a name in `allow` is unknown, or the command cannot be started.
        AdapterError: The adapter breaks the protocol.

    Examples:
        >>> import sys
        >>> reference = [sys.executable, "-m", "raftproof.adapter.reference"]
        >>> judge_script([*reference, "--mutant", "commit-old-terms"], "figure-8").violation.rule
        'Leader Completeness'
    """
    if script not in SCRIPTS:
        raise unknown_name("script", script, SCRIPTS)
    with closing(AdapterProcess(command, timeout)) as adapter:
        return judge_script_on(adapter, script, allow, strict)


def judge_script_on(adapter: Adapter, name: str, allow: Collection[str] = (), strict: bool = False) -> Judgement:
    """Like `judge_script`, for a running adapter."""
    started = time.monotonic()
    script = SCRIPTS[name]
    try:
        options = single_entries(begin_run(adapter, script.servers, (), SEED, NO_OPTIONS).can)
        cluster = ScriptedCluster(adapter, script.servers, allow=allow, strict=strict, options=options)
    except InconclusiveError as error:
        return Judgement(
            f"{adapter.name}, script {name}", 0, "steps", TraceValidator.against, inconclusive_reason=str(error)
        )
    try:
        why, failure = follow(script, cluster)
    except NoResponseError as error:
        why, failure = str(error), None
    rejection = cluster.rejection or failure
    validator = cluster.validator
    return Judgement(
        subject=f"{cluster.implementation}, script {name}",
        checked=validator.checked,
        unit="steps",
        against=TraceValidator.against,
        assumptions=validator.assumptions,
        violation=rejection,
        inconclusive_reason="" if rejection else why,  # after a violation, a library may well fail to follow
        details=ScriptDetails(tuple(ScriptStage(*note) for note in cluster.notes.items())),
        seconds=time.monotonic() - started,
        deviations=tuple(validator.deviations.values()),
    )


def follow(script: Script, cluster: ScriptedCluster) -> tuple[str, Violation | None]:
    """Run a script. Return the reason if the library cannot follow it, and the rejection if the library fails.

    Raises NoResponseError.
    """
    try:
        script.run(cluster)
    except NoResponseError:
        raise
    except InconclusiveError as error:
        cluster.note("where the script ended")
        return f"cannot follow the script: {error}", None
    except StoppedError as error:
        return "", Violation(f"step {len(cluster.steps) + 1:,}", "the library fails", "No Panic", str(error))
    return "", None
