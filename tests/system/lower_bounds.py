"""Print the oldest versions that users may install, as constraints for pip: `make release` tries them."""

import tomllib
from pathlib import Path

from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[2]

LOCKED_EXTRAS = ("test", "dev", "docs", "distributed", "mutation")
"""The extras that would take too long to install twice. Their lower bounds are the versions that CI uses."""


def requirements() -> tuple[list[Requirement], list[Requirement]]:
    """Return the requirements on other projects: those that `make release` tries, and those that must be locked."""
    tried, locked = [], []
    for folder in ("spec", "impl", ".", "server"):
        settings = tomllib.loads((ROOT / folder / "pyproject.toml").read_text(encoding="utf-8"))
        locked += settings["build-system"]["requires"]
        tried += settings["project"].get("dependencies", ())
        for extra, texts in settings["project"].get("optional-dependencies", {}).items():
            (locked if extra in LOCKED_EXTRAS else tried).extend(texts)
    return without_siblings(tried), without_siblings(locked)


def without_siblings(texts: list[str]) -> list[Requirement]:
    return [Requirement(text) for text in texts if not text.startswith("raft")]


def lower_bound(requirement: Requirement) -> str:
    (bound,) = (clause.version for clause in requirement.specifier if clause.operator in (">=", "=="))
    return bound


if __name__ == "__main__":
    tried, _ = requirements()
    print(*sorted({f"{requirement.name}=={lower_bound(requirement)}" for requirement in tried}), sep="\n")
