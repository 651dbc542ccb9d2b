"""The options of the commands, and functions that read their values."""

import re
from collections.abc import Iterable
from pathlib import Path
from random import SystemRandom
from typing import Annotated, Any, TypeVar

import typer

from raftproof.errors import UsageError

Name = TypeVar("Name", bound=str)


def option(text: str, metavar: str | None = None, *names: str) -> Any:
    """Return an option with this help text. By default, its name is that of the parameter."""
    return typer.Option(*names, help=text, metavar=metavar)


ServersOption = Annotated[int, option("Number of servers.")]
CandidatesOption = Annotated[
    str | None, option("Only this server may start an election for this term.", "TERM:SERVER,...")
]
MutantOption = Annotated[str | None, option('Check this broken variant; "raftproof mutants" lists them.', "NAME")]
RulesOption = Annotated[str | None, option("Use this subclass of Raft, such as my_rules:MyRaft.", "MODULE:CLASS")]
OnlyOption = Annotated[list[str] | None, option("Check only this property (repeatable).", "NAME", "--property")]
SeedOption = Annotated[int | None, option("Seed of the random choices; by default, a new one.")]
MaxSecondsOption = Annotated[float | None, option("Stop after this time.")]
MaxMemoryOption = Annotated[str | None, option("Stop at this memory use, such as 500M.", "SIZE")]
RayOption = Annotated[
    str | None, option("Use a Ray cluster: HOST:PORT, auto, or local[:WORKERS] for a new one here.", "ADDRESS")
]
JsonOption = Annotated[str | None, option("Write the result as JSON to a file, or to stdout.", "FILE|-")]
SaveOption = Annotated[
    Path | None, option("Folder for counterexamples: HTML, JSON for replay and explore, ITF, Mermaid.", "DIR")
]

UNITS = {"": 1, "K": 2**10, "M": 2**20, "G": 2**30}


def seed_of(given: int | None) -> int:
    return SystemRandom().randrange(2**32) if given is None else given


def one_of(option: str, value: str, names: Iterable[Name]) -> Name:
    """Return the name that equals a value. Raises UsageError if there is none."""
    known = list(names)
    for name in known:
        if name == value:
            return name
    raise UsageError(f"{option} must be one of {', '.join(known)}, not {value!r}")


def memory(text: str | None) -> int | None:
    """Return a size such as 500M in bytes."""
    if text is None:
        return None
    read = re.fullmatch(r"(\d{1,12}(?:\.\d{1,9})?)([KMG]?)i?B?", text.strip(), re.IGNORECASE)
    if not read:
        raise UsageError(f"invalid --max-memory {text!r}: expected a size such as 500M or 2G")
    return int(float(read[1]) * UNITS[read[2].upper()])


def numbers(option: str, text: str, pattern: str, example: str) -> list[tuple[int, ...]]:
    """Return the numbers in each part of a comma-separated text. Raises UsageError for an invalid part."""
    parts = [re.fullmatch(rf"\s*{pattern}\s*", part, re.ASCII) for part in text.split(",")]
    if not all(parts):
        raise UsageError(f"invalid {option} {text!r}: expected a list such as {example}")
    return [tuple(map(int, part.groups())) for part in parts if part]


def candidates(text: str | None) -> dict[int, int]:
    """Return the servers that may start elections, by term."""
    pairs = numbers("--candidates", text, r"(\d{1,3})\s*:\s*(\d{1,3})", "2:1,3:0") if text else []
    chosen = dict[int, int](pairs)  # type: ignore[arg-type]
    if len(chosen) < len(pairs):
        raise UsageError(f"invalid --candidates {text!r}: a term occurs twice")
    return chosen


def cut(text: str | None) -> tuple[tuple[int, int], ...]:
    pairs = numbers("--cut", text, r"(\d{1,3})\s*-\s*(\d{1,3})", "0-1,0-2") if text else []
    return tuple((one, other) for one, other in pairs)


def weights(text: str) -> tuple[int, ...]:
    return tuple(weight for (weight,) in numbers("--weights", text, r"(\d{1,9})", "3,1,1,1"))
