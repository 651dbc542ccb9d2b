"""The parts of the suite. Each part combines a way to choose events with a cluster to run them on."""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import cycle, islice
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.protocol import ClusterOptions, ClusterSetup, single_entries
from raftproof.judging.adapter.replay import Schedule
from raftproof.judging.adapter.reproductions.fault_patterns import FaultPattern
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.schedules import figure_8, membership, pending_writes, stale_responses
from raftproof.judging.adapter.schedules.duty_scripts import DutyScript, duty_scripts_for
from raftproof.judging.adapter.schedules.scripted import ScriptedCluster
from raftproof.judging.adapter.schedules.snapshots_and_quorums import EXACT_ORDER_SCRIPTS, ExactOrderScript
from raftproof.judging.adapter.suite.capability_checks import CapabilityCheck
from raftproof.judging.adapter.tapes.generator import TapeGenerator
from raftproof.model import Network


class Script(NamedTuple):
    """A schedule by hand, and the number of servers that it needs."""

    servers: int
    run: Callable[[ScriptedCluster], None]
    needs: tuple[str, ...] = ()
    """The capabilities without which it is skipped."""
    spares: int = 0
    repeats_messages: bool = False


SCRIPTS: Mapping[str, Script] = {
    "figure-8": Script(len(figure_8.SERVERS), figure_8.figure_8),
    "competing-changes": Script(len(membership.SERVERS), membership.competing_changes, ("change",)),
    "lost-promotion": Script(3, membership.lost_promotion, ("change", "learners"), spares=1),
    "forgotten-term": Script(3, pending_writes.forgotten_term, ("pending_writes",)),
    "sole-voter": Script(1, pending_writes.sole_voter, ("pending_writes", "change", "learners"), spares=1),
    "returning-entry": Script(5, pending_writes.returning_entry, ("pending_writes",)),
    "repeated-responses": Script(
        len(stale_responses.SERVERS), stale_responses.repeated_responses, repeats_messages=True
    ),
    "late-votes": Script(len(stale_responses.SERVERS), stale_responses.late_votes),
}

EFFORT_FOR_ALL_DUTY_SCRIPTS = 0.4
SCRIPTS_PER_BATCH = 50


class ScriptPart(NamedTuple):
    """One of `SCRIPTS`."""

    name: str
    setup: ClusterSetup

    def __str__(self) -> str:
        return f"script {self.name}"


class ShortScriptsPart(NamedTuple):
    """Some of the short_scripts. Each draws its modes and library options from `capabilities`."""

    short_scripts: tuple[DutyScript | ExactOrderScript, ...]
    setup: ClusterSetup
    capabilities: Capabilities

    def __str__(self) -> str:
        return "short scripts"


class CapabilityPart(NamedTuple):
    """The trials of declared features that may have no effect."""

    checks: tuple[CapabilityCheck, ...]
    setup: ClusterSetup
    capabilities: Capabilities

    def __str__(self) -> str:
        return "a check of a declared capability, which had no effect"


class TapePart(NamedTuple):
    """Random tapes, with or without ticks as `setup` says. With `members`, all clusters begin with that many."""

    setup: ClusterSetup
    members: int | None
    capabilities: Capabilities

    def __str__(self) -> str:
        return "random runs with ticks" if self.setup.options.ticks else "random runs"

    def generator(self, rng: Rng) -> TapeGenerator:
        return TapeGenerator(self.capabilities, self.setup, self.members, rng)


class ReplayPart(NamedTuple):
    """The replays of the baseline's known findings, and of the findings that earlier runs have saved."""

    def __str__(self) -> str:
        return "the replay of a known or saved finding"


class SuspectedStall(NamedTuple):
    """A run whose short liveness test has failed. The library may only be slow."""

    pattern: FaultPattern
    schedule: Schedule
    found_by: str


class ConfirmingPart(NamedTuple):
    """Long liveness tests for suspected stalls with the same symptom and cause, until one of them is a new finding."""

    stalls: tuple[SuspectedStall, ...]

    def __str__(self) -> str:
        return "confirming a stall"


class ShrinkingPart(NamedTuple):
    """The shrinking of a run that another part has found."""

    found: Reproduction

    def __str__(self) -> str:
        return "shrinking"


SuitePart = ScriptPart | ShortScriptsPart | CapabilityPart | TapePart | ReplayPart | ConfirmingPart | ShrinkingPart


def script_parts(capabilities: Capabilities, setup: ClusterSetup, servers: int | None) -> Iterator[ScriptPart]:
    for name, script in SCRIPTS.items():
        suits_network = not script.repeats_messages or (setup.network or capabilities.network) is Network.DUPLICATING
        if servers in (None, script.servers) and capabilities.can.issuperset(script.needs) and suits_network:
            options = replace(single_entries(capabilities.can), pending_writes="pending_writes" in script.needs)
            yield ScriptPart(name, setup.resized(script.servers, script.spares)._replace(options=options))


def short_script_parts(
    capabilities: Capabilities, setup: ClusterSetup, servers: int | None, effort: float
) -> Iterator[ShortScriptsPart]:
    """Yield the short_scripts in batches: a random sample for a small effort, and each several times for a large one.

    The exact_scripts are few, and each is the only quick way to its bugs, so all of them run first, with any effort.
    """
    possible = (script for script in EXACT_ORDER_SCRIPTS if capabilities.can.issuperset(script.needs))
    if exact_scripts := tuple(script for script in possible if servers in (None, script.members)):
        yield ShortScriptsPart(exact_scripts, setup, capabilities)
    short_scripts = [script for script in duty_scripts_for(capabilities.can) if servers in (None, script.members)]
    Random(setup.seed).shuffle(short_scripts)
    share = max(effort, min(1, effort / EFFORT_FOR_ALL_DUTY_SCRIPTS))
    chosen = islice(cycle(short_scripts), round(share * len(short_scripts)))
    while batch := tuple(islice(chosen, SCRIPTS_PER_BATCH)):
        yield ShortScriptsPart(batch, setup, capabilities)


def tape_parts(
    capabilities: Capabilities, setup: ClusterSetup, servers: int | None, methods: Collection[str]
) -> Iterator[TapePart]:
    if "random" in methods:
        yield TapePart(setup, servers, capabilities)
    if "ticks" in methods and "tick" in capabilities.can:
        yield TapePart(setup._replace(options=ClusterOptions(ticks=True)), servers, capabilities)
