"""Measure the tables of docs/reference/performance.md again: python -m benchmarks.page [BENCHMARK ...].

Each table stands between `<!-- measured: BENCHMARK ARGUMENTS -->` and `<!-- end -->`. It is replaced by the Markdown
tables that this command prints, and by a line that names the command. That line also names the version and the
machine, if they differ from those at the top of the page. The page is saved after each table. Run nothing else
meanwhile.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from benchmarks.explore import ROOT, machine

from raftproof.common.version import __version__

PAGE = ROOT / "docs/reference/performance.md"

BLOCK = re.compile(r"(?<=<!-- measured: )(?P<command>.+?) -->\n(?s:.*?)(?=<!-- end -->)")

TABLE = re.compile(r"(?:^\|.*\n)+", re.MULTILINE)


def measured(command: str, page: str) -> str:
    """Run a benchmark, and return its tables with their caption for the text of `page`."""
    arguments = [sys.executable, "-m", *shlex.split(os.path.expandvars(f"benchmarks.{command}"))]
    tables = TABLE.findall(subprocess.check_output(arguments, cwd=ROOT, text=True))
    if not tables:
        sys.exit(f"benchmarks.{command} has printed no table")
    setting = f"version {__version__}, on {machine()}."
    introduction, _, _ = page.partition("\n## ")
    is_stated = setting in " ".join(introduction.split())  # the sentence may be wrapped
    difference = "" if is_stated else f", {setting}"
    return "\n".join(["", *tables, f"`python -m benchmarks.{command}`{difference}\n", ""])


def update(page: Path, command: str, text: str) -> None:
    def replace(block: re.Match[str]) -> str:
        return f"{command} -->\n{text}" if block["command"] == command else block[0]

    page.write_text(BLOCK.sub(replace, page.read_text(encoding="utf-8")), encoding="utf-8")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("benchmarks", nargs="*", metavar="BENCHMARK", help="by default, all that the page names")
    chosen = parser.parse_args().benchmarks
    commands = BLOCK.findall(PAGE.read_text(encoding="utf-8"))
    if unknown := set(chosen) - {command.split()[0] for command in commands}:
        parser.error(f"the page has no table of {min(unknown)}")
    for command in commands:
        if not chosen or command.split()[0] in chosen:
            text = measured(command, PAGE.read_text(encoding="utf-8"))
            print(text, end="", flush=True)
            update(PAGE, command, text)


if __name__ == "__main__":
    main()
