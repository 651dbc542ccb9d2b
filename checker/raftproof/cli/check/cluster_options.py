"""The options for the bounds of a cluster, which `check`, `simulate` and `explorer` share."""

import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, fields, make_dataclass, replace
from typing import TYPE_CHECKING, Any

from raftproof.checking.raft.bounds import DECLARATIONS, UNCOUNTED, Bounds, description_of
from raftproof.cli.option_records import OptionsRecord
from raftproof.cli.options import (
    CLUSTER,
    CRASHES,
    EVENTS,
    FEATURES,
    NETWORK,
    SETTINGS,
    parse_candidates,
    parse_cut,
)
from raftproof.common.errors import UsageError, known_name
from raftproof.model import Network

GROUPS = {
    "cluster": CLUSTER,
    "events": EVENTS,
    "features": FEATURES,
    "crashes": CRASHES,
    "settings": SETTINGS,
    "network": NETWORK,
}

METAVARS: dict[Any, str] = {int: "N", Network: "NAME", float | None: "PERCENT"}


def options_of_bounds() -> Iterator[tuple[str, Any, Any]]:
    """Yield the name, the type and the option of each bound, in the form that `make_dataclass` takes."""
    for bound in fields(Bounds):
        if group := DECLARATIONS[bound.name].group:
            text = re.sub(r"`(\w+)`", lambda name: "--" + name[1].replace("_", "-"), description_of(bound.name))
            if bound.type is bool:
                yield bound.name, bool, GROUPS[group].flag(text)
            elif bound.name in UNCOUNTED:
                yield bound.name, int, GROUPS[group].option("N", text)
            else:
                metavar = METAVARS.get(bound.type, "RULE")
                yield bound.name, str if bound.type is Network else bound.type, GROUPS[group].option(metavar, text)


def options_that_take_any() -> Iterator[tuple[str, Any, Any]]:
    """Yield the options that `check` declares again, because it also accepts `any` for them."""
    for name in UNCOUNTED:
        yield name, str, EVENTS.option("N|any", description_of(name))


if TYPE_CHECKING:
    BoundFields = OptionsRecord
else:
    BoundFields = make_dataclass("BoundFields", options_of_bounds(), bases=(OptionsRecord,), frozen=True)


@dataclass(frozen=True)
class BoundOptions(BoundFields):
    """The options that set the fields of `Bounds` with the same names. Their defaults come from `bound_defaults`."""

    @property
    def named_bounds(self) -> set[str]:
        """The fields of `Bounds` that the user has set on the command line, even if only to their default values."""
        return {field.name for field in fields(Bounds)}.intersection(self.given)

    def parse_bounds(self, **fallbacks: Any) -> Bounds:
        """Return the bounds. An option that is None takes its value from `fallbacks`. Raises UsageError."""
        values = fallbacks | {name: value for name, value in self.to_dict().items() if name in BOUND_NAMES}
        values["network"] = parse_network(values["network"])
        for name in UNCOUNTED:
            with suppress(ValueError):  # `Bounds` accepts "any", and refuses other text
                values[name] = int(values[name])
        return Bounds(**values)

    def refuse_for_model(self, allowed: Collection[str]) -> None:
        """Raise UsageError if the user has given an option that does not apply to a user-defined model."""
        refused = self.declarations().keys() - allowed
        self.refuse(refused & {"cases", "checkpoint", "ray"}, "a model file, whose search cannot be split")
        self.refuse(refused & {"rules", "mutant"}, "a model file: the option changes Raft, which the model replaces")
        self.refuse(refused & {"exploration", "list_only"}, "a model file: the built-in suite explores only Raft")
        self.refuse(refused & {"trace"}, "a model file: the trace format describes only the steps of Raft")
        self.refuse(refused & {*BOUND_NAMES, "candidates", "cut"}, "a model file, which has its own bounds")
        self.refuse(refused, "a model file: the option applies only to Raft")


BOUND_NAMES = tuple(BoundOptions.declarations())

if TYPE_CHECKING:
    BoundOptionsWithAny = BoundOptions
else:
    BoundOptionsWithAny = make_dataclass(
        "BoundOptionsWithAny", options_that_take_any(), bases=(BoundOptions,), frozen=True
    )


def bound_defaults(**changes: int | None) -> dict[str, Any]:
    """Return the defaults of a command's bounds: those of `Bounds`, with some changes."""
    bounds = Bounds()
    return {name: getattr(bounds, name) for name in BOUND_NAMES} | {"network": bounds.network.value} | changes


def restrict_bounds(bounds: Bounds, candidates: str | None, cut: str | None) -> Bounds:
    """Add --candidates and --cut to the bounds."""
    names = [f"s{server}" for server in range(bounds.all_servers)]
    return replace(bounds, candidates=parse_candidates(candidates, names), cut=parse_cut(cut, names))


def parse_network(name: str) -> Network:
    """Return the network of a name. Raises UsageError."""
    if name.lower() == "ordered":  # Stateright's name; the closest spelling, "unordered", means the opposite
        raise UsageError(f"unknown network {name!r}: did you mean 'fifo'?")
    return Network(known_name("network", name, [network.value for network in Network]))
