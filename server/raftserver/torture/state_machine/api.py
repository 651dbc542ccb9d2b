"""`torture_machine`: several runs of a state machine under faults, and their result."""

import os
import sys
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Any

from raftimpl.core.raft import MAX_SERVERS, Raft
from raftimpl.description import Description
from raftproof import Conclusion, UsageError
from raftproof.server_support.checker import design_of, require_runnable
from raftproof.server_support.reports import BaseResult, counted, listed_briefly, with_caveats
from raftproof.server_support.user_tests import checks_arguments, shown
from raftserver.node import ConfigurationError, StateMachineError
from raftserver.torture.simulated import virtual_time
from raftserver.torture.simulated.log_file import logging_to
from raftserver.torture.state_machine.cluster import MachineCluster
from raftserver.torture.state_machine.on_disk import DiskChecker, checker_for
from raftserver.torture.state_machine.replica_checker import ReplicaChecker, describe
from raftserver.torture.state_machine.shrinking import CommandShrinker, Simplify
from raftserver.torture.state_machine.state_hash import check_state_hash
from raftserver.torture.state_machine.subprocess_replay import OtherProcess, pickled
from raftserver.torture.violations import TortureViolation, conclusion_of

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

type Commands = SearchStrategy[Any] | Callable[[Random], Any] | Sequence[Any]

SHOWN_COMMANDS = 20


@dataclass(frozen=True)
class MachineResult(BaseResult):
    """The result of `torture_machine`. Print it to get a readable report.

    Attributes:
        violation: The first violation found, if any. Its `check` attribute says what kind of violation it is, such as
            "incomplete snapshot".
        seed: The seed of the run that found the violation, or of the last run if no violation was found.
        commands: The commands that lead to the violation, as text. Where possible, the list is shrunk to the commands
            that are needed to reproduce the violation.
        counts: The numbers of runs, commands, faults, crashes and restored snapshots.
        caveats: If no violation was found, short descriptions of what the test did not cover.
    """

    violation: TortureViolation | None
    seed: int
    commands: Sequence[str]
    counts: Counter[str]
    caveats: tuple[str, ...] = ()

    @property
    def conclusion(self) -> Conclusion:
        """The claim and its evidence. A condition is open if a check could not be run, or no command was applied."""
        conclusion = conclusion_of("all copies of the machine agree", [self.violation] if self.violation else [])
        if self.violation or self.counts["commands"]:
            return conclusion
        return conclusion.with_open("no command was applied")

    @property
    def headline(self) -> str:
        """The first line of the report: the verdict, and the violated check or the size of the test."""
        if self.violation:
            return f"{self.verdict.upper()}: {self.violation.check}, with seed={self.seed}"
        statistics = ", ".join(f"{count:,} {name}" for name, count in self.counts.items())
        summary = f"{self.verdict.upper()}: {self.conclusion.claim} in {statistics}"
        return with_caveats(summary, [*self.conclusion.open_conditions, *self.caveats])

    def __str__(self) -> str:
        if self.violation is None:
            return self.headline
        numbered = list(enumerate(self.commands, 1))[-SHOWN_COMMANDS:]
        omission = "the last of " if len(self.commands) > SHOWN_COMMANDS else ""
        return "\n".join(
            [
                self.headline,
                f"  {self.violation.text}",
                *([f"  {omission}{counted(len(self.commands), 'command')}:"] if numbered else []),
                *(f"    {number}: {text}" for number, text in numbered),
            ]
        )


@checks_arguments
def torture_machine(
    machine: Callable[[], Any] | Callable[[Path], Any],
    commands: Commands,
    *,
    invariant: Callable[[Any], object] = lambda _: True,
    ignored_fields: Collection[str] = (),
    state: Callable[[Any], object] | None = None,
    runs: int = 5,
    seed: int = 1,
    servers: int = 3,
    other_process: bool = True,
    shrink: bool = True,
    rules: type[Raft] = Raft,
) -> MachineResult:
    """Test that the replicas of your state machine stay identical despite crashes, lost messages and snapshots.

    The test runs real Raft nodes in virtual time, and compares replicas that have applied the same commands. These
    replicas must have returned equal results and must have equal attributes, down to the order of dict keys. If your
    state machine defines `state_hash`, their hashes must be equal too.

    To find incomplete snapshots, the test restores replicas from snapshots and compares them with the others. By
    default, it also replays the commands in a separate process, to find code that depends on the date, the environment
    or the iteration order of a set. That process's clock is ten years ahead, although C libraries other than SQLite
    still see the real time.

    If your state machine is a `DiskMachine`, which stores its state in its own files, the test also crashes it between
    writes. After a restart, the machine reports the index of its last applied command, and its files must reflect
    exactly the commands up to that index. A crash follows each system or library call, but crashes within a call and
    the loss of unsynced data are not simulated. Yield small snapshot pieces, so that the test can check that a command
    between them does not leak into the snapshot.

    Args:
        machine: The class of your `raftserver.node.StateMachine` or `DiskMachine`.
        commands: The source of the commands to test with. Pass a list of commands to choose from, a function that
            takes a `random.Random` and returns a command, or a Hypothesis strategy that generates a command.
        invariant: A function that is called with the state machine after each command. To report a violation, the
            function should fail an assertion or return False.
        ignored_fields: The attributes that may differ between replicas, such as a cache, as "Class.attribute".
        state: A function that takes a replica and returns the state to compare. By default, the test compares the
            replicas' attributes. For a `DiskMachine`, it compares only the SQLite databases whose connections are
            attributes. If your `DiskMachine` stores its state elsewhere, you must pass this function.
        runs: The number of runs. Each run applies about 200 commands.
        seed: Seed for the first run; later runs use `seed + 1`, `seed + 2`, and so on. The same seed produces the same
            commands and faults; with a strategy, only for the same code and version of Hypothesis.
        servers: The number of nodes.
        other_process: Whether to replay the commands in another process, which must be able to import `machine`.
        shrink: Whether to minimize a counterexample. Shrinking removes the commands that are not needed to reproduce
            the violation, and simplifies the values that a Hypothesis strategy generated.
        rules: The subclass of `Raft` that the nodes run, as in `Node.start`.

    Returns:
        The result, including the first violation if one was found.

    Raises:
        UsageError: An argument or a command is invalid, or the state of the machine cannot be read.
    """
    if not (callable(commands) or isinstance(commands, Sequence) or hasattr(commands, "example")):
        raise UsageError(f"invalid commands {shown(commands)}: expected a list, a function or a Hypothesis strategy")
    if runs < 1 or not 1 <= servers <= MAX_SERVERS or (isinstance(commands, Sequence) and not commands):
        raise UsageError(f"expected at least one run and one command, and 1 to {MAX_SERVERS} servers")
    design = design_of(rules)
    require_runnable(design)
    new_checker = partial(checker_for, machine, ignored_fields, invariant, state)
    counts: Counter[str] = Counter()
    with ExitStack() as stack:
        final_checks: list[Callable[[ReplicaChecker], None]] = [check_state_hash]
        if other_process:
            final_checks.append(stack.enter_context(OtherProcess(pickled(machine, state), ignored_fields)).replay)
        for run_seed in range(seed, seed + runs):
            try:
                checker = new_checker()
            except (ConfigurationError, StateMachineError) as error:
                raise UsageError(str(error)) from None
            new_command, simplify = prepare_commands(commands, run_seed)
            checker.violation = virtual_time.run(simulate(checker, new_command, servers, run_seed, design, counts))
            remaining_checks = [] if checker.violation else final_checks
            with checker.reporting_exceptions():
                for check in remaining_checks:
                    check(checker)
            if failure := checker.failure():
                if shrink and not failure.violation.is_inconclusive:
                    failure = CommandShrinker(checker, new_checker, remaining_checks).shrink(failure, simplify)
                texts = [describe(checker.decode(command)) for command in failure.commands]
                return MachineResult(failure.violation, run_seed, texts, counts)
    return MachineResult(None, run_seed, (), counts, tuple(find_caveats(ignored_fields, other_process)))


def find_caveats(ignored_fields: Collection[str], other_process: bool) -> Iterator[str]:
    if ignored_fields:
        yield f"the comparison ignored {listed_briefly(sorted(ignored_fields))}"
    if not other_process:
        yield "no copy ran in another process"


def prepare_commands(commands: Any, seed: int) -> tuple[Callable[[Random], Any], Simplify | None]:
    """Return a function that draws the commands of one run, and for a strategy a function that simplifies them."""
    hypothesis = sys.modules.get("hypothesis.strategies")  # it is optional, but whoever has a strategy has imported it
    if hypothesis and isinstance(commands, hypothesis.SearchStrategy):
        from raftserver.torture.state_machine.strategies import draw_commands, simplify_commands

        drawn = draw_commands(commands, seed)
        return lambda random: random.choice(drawn), partial(simplify_commands, commands, seed)
    return commands if callable(commands) else lambda random: random.choice(commands), None


async def simulate(
    checker: ReplicaChecker,
    new_command: Callable[[Random], Any],
    servers: int,
    seed: int,
    design: Description,
    counts: Counter[str],
) -> TortureViolation | None:
    with logging_to(Path(os.devnull)):
        cluster = MachineCluster(checker, new_command, servers, str(seed), design)
        violation = await cluster.run()
    counts.update(runs=1, commands=len(checker.outcomes) - 1, faults=cluster.counts["faults"])
    counts.update({"crashes": cluster.counts["crashes"], "restored snapshots": checker.restores})
    if isinstance(checker, DiskChecker):
        counts["crashes between its writes"] += checker.crash_points
    return violation
