"""The options that several commands share, and functions that parse and validate the values of options."""

import re
from collections.abc import Sequence
from random import SystemRandom
from typing import Any, NamedTuple

import typer

from raftproof.common.errors import UsageError


class OptionGroup(NamedTuple):
    """A heading in the help. Groups appear in the order in which a command declares their first options."""

    title: str

    def option(self, metavar: str, text: str, *names: str, default: object = None) -> Any:
        """Declare an option that takes a value. It is named after its field unless `names` are given.

        Pass `default=...` to make the option required.
        """
        return typer.Option(default, *names, help=text, metavar=metavar, rich_help_panel=self.title)

    def flag(self, text: str, *names: str, default: bool | None = False) -> Any:
        """Declare an option without a value. Without `names`, the field NAME becomes both --NAME and --no-NAME."""
        return typer.Option(default, *names, help=text, rich_help_panel=self.title)


def argument(metavar: str, text: str, default: object = ...) -> Any:
    return typer.Argument(default, metavar=metavar, help=text)


SUBJECT = OptionGroup("Rules and properties")
CLUSTER = OptionGroup("Bounds on the cluster")
EVENTS = OptionGroup("Bounds on the number of events")
FEATURES = OptionGroup("Bounds on the features")
CRASHES = OptionGroup("Bounds on the crashes")
SETTINGS = OptionGroup("Settings of the servers")
NETWORK = OptionGroup("Bounds on the network")
LIMITS = OptionGroup("Limits")
PARALLEL = OptionGroup("Parallel work")
OUTPUT = OptionGroup("Output")

MUTANT = SUBJECT.option("NAME", "Inject a known bug from `raftproof mutants --list`.")
SET = SUBJECT.option("NAME=VALUE", "Change a constant in the model file, such as N=4. May be repeated.", "--set")
MODEL = argument(
    "[MODEL]",
    "A Python file, such as lock.py, that defines your own model to use instead of Raft. If the file defines several "
    "systems, write lock.py:NAME to choose one.",
    default=None,
)
RULES = SUBJECT.option("FILE:CLASS", "Use your subclass of Raft, such as my_rules.py:MyRaft or my_rules:MyRaft.")
PROPERTY = SUBJECT.option("NAME", "Check only this property. May be repeated.", "--property")
MAX_SECONDS = LIMITS.option("SECONDS", "Stop after this many seconds.")
WORKERS = PARALLEL.option("N", "Use N cores of this machine. [default: as many as the CPU and memory limits allow]")
RAY = PARALLEL.option(
    "ADDRESS",
    "Distribute the work over a Ray cluster. ADDRESS is HOST:PORT, `auto` to find a running Ray cluster, or "
    "`local[:WORKERS]` to start one on this machine.",
)
JSON = OUTPUT.option("FILE", 'Write the result to FILE as JSON. If FILE is "-", print the JSON instead of the report.')
VERBOSE = OUTPUT.flag("Print the full report instead of a summary.", "-v", "--verbose")
SAVE = OUTPUT.option("DIR", "Save counterexamples in DIR, so that you can view or replay them later.")

BYTES_BY_UNIT = {"": 1, "K": 2**10, "M": 2**20, "G": 2**30}


def seed_or_random(seed: int | None) -> int:
    return SystemRandom().randrange(2**32) if seed is None else seed


def require_range(option: str, number: int | None, least: int, most: int | None = None) -> None:
    if number is None:
        return
    if most is None and number < least:
        raise UsageError(f"invalid {option} {number}: expected at least {least}")
    if most is not None and not least <= number <= most:
        raise UsageError(f"invalid {option} {number}: expected {least} to {most}")


def parse_memory(text: str | None) -> int | None:
    """Return a size such as 500M in bytes."""
    if text is None:
        return None
    size = re.fullmatch(r"(?P<number>\d{1,12}(?:\.\d{1,9})?)(?P<unit>[KMG]?)i?B?", text.strip(), re.IGNORECASE)
    if not size:
        raise UsageError(f"invalid --max-memory {text!r}: expected a size such as 500M or 2G")
    return int(float(size["number"]) * BYTES_BY_UNIT[size["unit"].upper()])


def parse_candidates(text: str | None, names: Sequence[str]) -> dict[int, int]:
    """Parse --candidates into a map from each term to the index of the only server that may campaign in it."""
    example = f"1:{names[0]},2:{names[-1]}"
    pairs = parse_list("--candidates", text, r"(\d{1,99})\s*:\s*(\w{1,9})", example) if text else []
    candidates: dict[int, int] = {}
    for term, server in pairs:
        if int(term) in candidates:
            raise UsageError(f"invalid --candidates {text!r}: a term occurs twice")
        candidates[int(term)] = parse_server("--candidates", server, names)
    return candidates


def parse_cut(text: str | None, names: Sequence[str]) -> tuple[tuple[int, int], ...]:
    """Parse a list of cut links, such as "0-2", into pairs of indexes into the server `names`."""
    example = ",".join(f"{names[0]}-{other}" for other in names[1:3]) or "SERVER-SERVER"
    pairs = parse_list("--cut", text, r"(\w{1,9})\s*-\s*(\w{1,9})", example) if text else []
    return tuple(parse_link(one, "-", other, names) for one, other in pairs)


def parse_directed_cut(text: str | None, names: Sequence[str], option: str = "--cut") -> frozenset[tuple[int, int]]:
    """Return the links that lose all messages, as indexes of (sender, receiver). `names` lists the cluster's servers.

    "0-2" cuts both directions. "1>0" and "1->0" cut only the messages from server 1 to server 0.
    """
    if text is None:
        return frozenset()
    example = "'0-2,1>0', in quotes because the shell treats > as a redirection"
    links = set()
    for one, sign, other in parse_list(option, text, r"(\w{1,9})\s*(->|>|-)\s*(\w{1,9})", example):
        sender, receiver = parse_link(one, sign, other, names, option)
        links.add((sender, receiver))
        if sign == "-":
            links.add((receiver, sender))
    return frozenset(links)


def parse_link(one: str, sign: str, other: str, names: Sequence[str], option: str = "--cut") -> tuple[int, int]:
    sender, receiver = parse_server(option, one, names), parse_server(option, other, names)
    if sender == receiver:
        raise UsageError(f"invalid {option} {names[sender]}{sign}{names[receiver]}: expected two different servers")
    return sender, receiver


def parse_server(option: str, name: str, names: Sequence[str]) -> int:
    """Return the index of a server, given the name that reports print. "s2" may be abbreviated to "2"."""
    for spelling in (name, f"s{name}"):
        if spelling in names:
            return names.index(spelling)
    raise UsageError(f"invalid server {name} in {option}: expected {names[0]} to {names[-1]}")


def parse_weights(text: str) -> tuple[int, ...]:
    weights = parse_list("--weights", text, r"(0|[1-9]\d{0,99})", "3,1,1,1")  # without leading zeros, as in 1,000
    return tuple(int(weight) for (weight,) in weights)


def parse_list(option: str, text: str, pattern: str, example: str) -> list[tuple[str, ...]]:
    """Return the pattern's groups for each item of a comma-separated list. Raises UsageError for an invalid item."""
    items = []
    for item in text.split(","):
        match = re.fullmatch(rf"\s*{pattern}\s*", item, re.ASCII)
        if not match:
            raise UsageError(f"invalid {option} {text!r}: expected a list such as {example}")
        items.append(match.groups())
    return items
