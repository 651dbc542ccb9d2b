"""Find the bundled files. hatch_build.py runs this module too, so it imports only the standard library."""

from collections.abc import Iterator
from pathlib import Path

BUNDLED_DIRECTORIES = ("adapters/kits", "adapters/templates", "docs")
"""These directories of the repository are the only source. A build copies them to `INSTALLED_ROOT`."""

INSTALLED_ROOT = Path(__file__).resolve().with_name("data")

ROOT = INSTALLED_ROOT if INSTALLED_ROOT.is_dir() else INSTALLED_ROOT.parents[3]

SOURCE_SUFFIXES = {".c", ".h", ".go", ".mod", ".sum", ".rs", ".toml", ".lock", ".java", ".xml", ".js", ".json", ".py",
                   ".txt", ".md"}  # fmt: skip

SKIPPED_NAMES = {"target", "node_modules", "kit", "adapter.toml", "site.py"}
"""Build products, the link from a template to its kit, and files that only a clone can use."""


def find_sources(directory: Path) -> Iterator[Path]:
    """Yield the source files in a directory and its subdirectories."""
    for path in sorted(directory.iterdir()):
        if path.name in SKIPPED_NAMES or path.name.startswith("."):
            continue
        if path.is_dir():
            yield from find_sources(path)
        elif path.suffix in SOURCE_SUFFIXES:
            yield path
