"""The modes of `check`, and the one rule that chooses among them.

Without a mode, `check` makes up to two searches. The *first mode* is plain Python, so most checks never wait for a
compiler. It may give up, and then the *deciding mode* explores again from the start.

| The system and its properties                     | First mode  | Deciding mode |
|---------------------------------------------------|-------------|---------------|
| a model of `shared_variables`                     | variables   | variables     |
| `only_needs_maximal_networks`, an abstraction key | abstraction | subsumption   |
| `only_needs_maximal_networks`                     | reference   | subsumption   |
| all others                                        | reference   | bfs           |

For any other single process without an abstraction key, the deciding mode is bfs. The compiled modes need a single
initial state, so reference mode decides if there are several and variables mode does not apply.

If the caller gives a `Relaxation`, abstraction mode explores its system before these two searches.

The rule reads neither a clock nor the cache of machine code, so a check has the same result on every machine.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Literal, NamedTuple, get_args

from raftproof.engine.protocol import Engine, SearchOptions
from raftproof.engine.reference import ReferenceSearch
from raftproof.engine.result import Narrowing
from raftproof.engine.variables import VariablesSearch, is_plain_variables
from raftproof.model import Network, Property, System
from raftproof.model.actions import has_several_starts

Mode = Literal["abstraction", "bfs", "reference", "subsumption", "variables"]
MODES: tuple[Mode, ...] = get_args(Mode)

MAX_REFERENCE_EVENTS = 50_000
"""As the first mode, reference mode gives up after this many events. They take about as long as loading machine code.

States would be the wrong measure: on a duplicating network, a single one may have thousands of deliveries.
"""


class Relaxation(NamedTuple):
    """A system with a clock that contains the system to check, and that abstraction mode explores first."""

    system: System
    """The caller guarantees that this system violates a property whenever one of the `confirming_systems` does."""

    confirming_systems: tuple[System, ...]
    """The systems in which an alarm is confirmed, in this order. The last system is the one that the claim is about."""

    narrowing: Callable[[str], Narrowing] | None
    """Says what is lost if the search gives up for some reason. None if the system to check covers the whole claim."""


class SearchAttempt(NamedTuple):
    """One search of a check."""

    mode: Mode | Literal["tour"]
    system: System
    options: SearchOptions

    @property
    def uses_clock(self) -> bool:
        return self.mode == "abstraction" and self.system.clock is not None


def attempts_for(
    system: System,
    properties: Sequence[Property],
    mode: Mode | None,
    options: SearchOptions,
    relaxed: Relaxation | None,
) -> list[SearchAttempt]:
    """Return the searches of a check. Each runs only if the search before it has given up."""
    first = SearchAttempt(mode, system, options) if mode else None
    first = first or SearchAttempt(
        first_mode(system, properties), system, replace(options, max_events=MAX_REFERENCE_EVENTS)
    )
    attempts = [first, SearchAttempt(deciding_mode(system, properties), system, options)]
    if relaxed and first.mode == "abstraction":
        confirming = replace(options, confirming_systems=relaxed.confirming_systems)
        attempts.insert(0, SearchAttempt("abstraction", relaxed.system, confirming))
    return attempts


def first_mode(system: System, properties: Sequence[Property]) -> Mode:
    """Return the mode that needs no compiler, but may give up."""
    if is_plain_variables(system) or has_several_starts(system):
        return deciding_mode(system, properties)
    can_abstract = system.abstraction_key is not None and only_needs_maximal_networks(system, properties)
    return "abstraction" if can_abstract else "reference"


def deciding_mode(system: System, properties: Sequence[Property]) -> Mode:
    """Return the fastest mode that only a limit can keep from a verdict."""
    if is_plain_variables(system):
        return "variables"
    if has_several_starts(system):
        return "reference"
    # A single process rarely has messages. Subsumption would only cost time.
    expects_messages = len(system.processes) > 1 or system.abstraction_key is not None
    return "subsumption" if expects_messages and only_needs_maximal_networks(system, properties) else "bfs"


def only_needs_maximal_networks(system: System, properties: Sequence[Property]) -> bool:
    """Return whether a state with more messages can stand for one with fewer."""
    return system.network is Network.DUPLICATING and not any(checked.kind.needs_all_states for checked in properties)


# Three of the engines need numpy. They are imported on first use, because a server or a judge must not load it.


def _abstraction(system: System, properties: Sequence[Property], options: SearchOptions) -> Engine:
    from raftproof.engine.abstraction.search import AbstractionSearch

    return AbstractionSearch(system, properties, options)


def _bfs(system: System, properties: Sequence[Property], options: SearchOptions) -> Engine:
    from raftproof.engine.bfs.recovery import CompleteSearch

    return CompleteSearch(system, properties, options)


def _subsumption(system: System, properties: Sequence[Property], options: SearchOptions) -> Engine:
    from raftproof.engine.subsumption.search import SubsumptionSearch

    return SubsumptionSearch(system, properties, options)


ENGINES: dict[Mode, Callable[[System, Sequence[Property], SearchOptions], Engine]] = {
    "abstraction": _abstraction,
    "bfs": _bfs,
    "reference": ReferenceSearch,
    "subsumption": _subsumption,
    "variables": VariablesSearch,
}
