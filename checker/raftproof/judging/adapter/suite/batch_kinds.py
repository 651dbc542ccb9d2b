"""The kinds of work that a batch of the test suite can do, such as running a script or shrinking a failure."""

import math
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.protocol import ClusterOptions, ClusterSetup, single_entries
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.schedules import deposed_leaders, figure_8, membership, pending_writes, short_reigns
from raftproof.judging.adapter.schedules.exact_order import EXACT_ORDER_SCRIPTS, ExactOrderScript
from raftproof.judging.adapter.schedules.scripted import ScriptedCluster
from raftproof.judging.adapter.suite.capability_checks import CapabilityCheck
from raftproof.judging.adapter.suite.stall_confirmation import SuspectedStall
from raftproof.judging.adapter.sweep.pairs import Pair, SweptRun
from raftproof.judging.adapter.tapes.generator import TapeGenerator


class Script(NamedTuple):
    """A hand-written test run, and the cluster that it needs."""

    servers: int
    run: Callable[[ScriptedCluster], None]
    needs: tuple[str, ...] = ()
    """The capabilities that the adapter must have. Otherwise the script is skipped."""
    spares: int = 0
    with_longer_log: tuple[Callable[[ScriptedCluster], None], ...] = ()
    """The variants to try in turn, for as long as the script raises ShortLogError."""


SCRIPTS: Mapping[str, Script] = {
    "figure-8": Script(
        len(figure_8.SERVERS),
        figure_8.figure_8,
        with_longer_log=tuple(partial(figure_8.figure_8, old_entries=count) for count in figure_8.MANY_OLD_ENTRIES),
    ),
    "competing-changes": Script(len(membership.SERVERS), membership.competing_changes, ("change",)),
    "lost-promotion": Script(3, membership.lost_promotion, ("change", "learners"), spares=1),
    "forgotten-term": Script(3, pending_writes.forgotten_term, ("pending_writes",)),
    "sole-voter": Script(1, pending_writes.sole_voter, ("pending_writes", "change", "learners"), spares=1),
    "returning-entry": Script(5, pending_writes.returning_entry, ("pending_writes",)),
}


class ScriptPart(NamedTuple):
    """The part of the suite that runs one of the `SCRIPTS`."""

    name: str
    setup: ClusterSetup

    def __str__(self) -> str:
        return f"script {self.name}"


class ShortScriptsPart(NamedTuple):
    """The part of the suite that runs a list of short scripted scenarios, each followed by a liveness test."""

    short_scripts: tuple[ExactOrderScript, ...]
    setup: ClusterSetup
    capabilities: Capabilities

    def __str__(self) -> str:
        return "short scripts"


class DeposedLeadersPart(NamedTuple):
    """The part of the suite that cuts a leader off during each of some operations, and elects a successor."""

    operations: tuple[deposed_leaders.Operation, ...]
    setup: ClusterSetup
    capabilities: Capabilities

    def __str__(self) -> str:
        return "deposed leaders"


class ShortReignsPart(NamedTuple):
    """The part of the suite that generates random successions of leaders."""

    setup: ClusterSetup
    capabilities: Capabilities

    def __str__(self) -> str:
        return "short reigns"


class OrdinaryRunsPart(NamedTuple):
    """The part of the suite that executes the sweep's runs without faults, and lists their pairs."""

    runs: tuple[SweptRun, ...]

    def __str__(self) -> str:
        return "ordinary runs"


class SweepPart(NamedTuple):
    """The part of the suite that tries some pairs of a step and a fault."""

    pairs: tuple[Pair, ...]

    def __str__(self) -> str:
        return "the sweep"


class CapabilityPart(NamedTuple):
    """The part of the suite that checks whether the features that the adapter declares, such as PreVote, work."""

    checks: tuple[CapabilityCheck, ...]
    setup: ClusterSetup
    capabilities: Capabilities

    def __str__(self) -> str:
        return "a check of a declared capability, which had no effect"


class TapePart(NamedTuple):
    """The part of the suite that generates random runs.

    `setup` says whether the library's own timers run. `members` is the initial cluster size, or None for random sizes.
    """

    setup: ClusterSetup
    members: int | None
    capabilities: Capabilities

    def __str__(self) -> str:
        return "random runs with ticks" if self.setup.options.ticks else "random runs"

    def generator(self, rng: Rng) -> TapeGenerator:
        return TapeGenerator(self.capabilities, self.setup, self.members, rng)


class ReplayPart(NamedTuple):
    """The part of the suite that replays known bugs, from the baseline or earlier runs, to see if they still occur."""

    def __str__(self) -> str:
        return "the replay of a known or saved finding"


class ConfirmingPart(NamedTuple):
    """The part of the suite that finds out whether a cluster was really stuck, or only slow.

    `stalls` are runs that have failed a short liveness test in the same way. They are replayed with a much longer time
    limit, until one of them fails again.
    """

    stalls: tuple[SuspectedStall, ...]

    def __str__(self) -> str:
        return "confirming a stall"


class ShrinkingPart(NamedTuple):
    """The part of the suite that shrinks a failing run."""

    found: Reproduction

    def __str__(self) -> str:
        return "shrinking"


RandomPart = TapePart | ShortReignsPart

SuitePart = (
    ScriptPart
    | ShortScriptsPart
    | DeposedLeadersPart
    | ShortReignsPart
    | OrdinaryRunsPart
    | SweepPart
    | CapabilityPart
    | TapePart
    | ReplayPart
    | ConfirmingPart
    | ShrinkingPart
)


def script_parts(capabilities: Capabilities, setup: ClusterSetup, servers: int | None) -> Iterator[SuitePart]:
    for name, script in SCRIPTS.items():
        if servers in (None, script.servers) and capabilities.can.issuperset(script.needs):
            options = replace(single_entries(capabilities.can), pending_writes="pending_writes" in script.needs)
            yield ScriptPart(name, setup.resized(script.servers, script.spares)._replace(options=options))
    possible = (script for script in EXACT_ORDER_SCRIPTS if capabilities.can.issuperset(script.needs))
    if short_scripts := tuple(script for script in possible if servers in (None, script.members)):
        yield ShortScriptsPart(short_scripts, setup, capabilities)


def deposed_leaders_parts(
    capabilities: Capabilities, setup: ClusterSetup, servers: int | None, share: float
) -> Iterator[SuitePart]:
    """Yield a part with the operations that the adapter supports. If `share` is below 1, the seed chooses some."""
    if servers in (None, len(deposed_leaders.MEMBERS)):
        operations = [one for one in deposed_leaders.OPERATIONS if capabilities.can.issuperset(one.needs)]
        Random(setup.seed).shuffle(operations)
        yield DeposedLeadersPart(tuple(operations[: math.ceil(share * len(operations))]), setup, capabilities)


def short_reigns_part(
    capabilities: Capabilities, setup: ClusterSetup, servers: int | None, methods: Collection[str]
) -> ShortReignsPart | None:
    members = servers or short_reigns.SERVERS
    is_wanted = "random" in methods and members >= short_reigns.SERVERS
    return ShortReignsPart(setup.resized(members), capabilities) if is_wanted else None


def tape_parts(
    capabilities: Capabilities, setup: ClusterSetup, servers: int | None, methods: Collection[str]
) -> Iterator[TapePart]:
    if "random" in methods:
        yield TapePart(setup, servers, capabilities)
    if "ticks" in methods and "tick" in capabilities.can:
        yield TapePart(setup._replace(options=ClusterOptions(ticks=True)), servers, capabilities)
