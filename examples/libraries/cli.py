"""The command `python -m examples.libraries`: build the adapter of a library, and run `raftproof judge` on it."""

import argparse
import os
import shlex
import sys
from collections.abc import Sequence

from examples.libraries import faulty
from examples.libraries.catalogue import build, describe, directory_of, library_names
from raftproof.cli.exit_codes import USAGE_ERROR
from raftproof.cli.main import main as raftproof
from raftproof.common.errors import RaftproofError, UsageError

USAGE = """\
python -m examples.libraries [NAME] [--build] [--fault FAULT]
       [JUDGE OPTIONS] [-- ADAPTER OPTIONS]"""

DESCRIPTION = """\
Build the adapter for a Raft library, and test the library.
Without NAME, list the libraries.

JUDGE OPTIONS are passed to `raftproof judge adapter` (see its --help), or to
`raftproof judge threads` for a library that uses goroutines.
ADAPTER OPTIONS replace the `options` in NAME/adapter.toml; NAME/README.md or
docs/findings lists them.
"""

EPILOG = """\
examples:
  python -m examples.libraries etcd_raft
  python -m examples.libraries etcd_raft --servers 5 -- -check-quorum
  python -m examples.libraries etcd_raft --fault forget-vote --fail-fast
  python -m examples.libraries liferaft --only scripts
  python -m examples.libraries templates/go --only self-check

exit codes: 0 accept, 1 reject, 2 invalid arguments or a failed build,
  3 inconclusive, 4 vacuous, 5 deviates
"""


def argument_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="libraries",
        usage=USAGE,
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,  # an abbreviation could be an option of the judge
    )
    parser.add_argument("name", nargs="?", metavar="NAME", help="the library's directory in examples/libraries/")
    parser.add_argument("--build", action="store_true", help="build the adapter, and print the command that starts it")
    parser.add_argument(
        "--fault",
        choices=faulty.FAULTS,
        metavar="FAULT",
        help=f"inject a fault into the adapter's responses, to check that it is detected: {', '.join(faulty.FAULTS)}",
    )
    return parser


def main(arguments: Sequence[str]) -> int:
    """Run the command; return its exit code."""
    adapter_options = None
    if "--" in arguments:
        separator = arguments.index("--")
        adapter_options = arguments[separator + 1 :]
        arguments = arguments[:separator]
    parser = argument_parser()
    chosen, judge_options = parser.parse_known_args(arguments)
    if chosen.name is None and arguments:
        parser.error("expected the NAME of a library before the options")
    try:
        if chosen.name is None:
            print_libraries()
            return 0
        if describe(chosen.name).mode == "threads":
            if chosen.build or chosen.fault or adapter_options is not None:
                raise UsageError(
                    f"{chosen.name} has no adapter to build or configure: `raftproof judge threads` runs it directly"
                )
            return run_raftproof(["judge", "threads", os.path.relpath(directory_of(chosen.name)), *judge_options])
        command = adapter_command(chosen.name, adapter_options, chosen.fault)
        if chosen.build:
            print(shlex.join(command))
            return 0
        return run_raftproof(["judge", "adapter", shlex.join(command), *judge_options])
    except RaftproofError as error:
        print(f"libraries: {error}", file=sys.stderr)
        return USAGE_ERROR


def print_libraries() -> None:
    row = "{:<16}{:<16}{:<17}{:<11}{}".format
    rows = [row("NAME", "LIBRARY", "VERSION", "TOOLCHAIN", "JUDGED BY")]
    for name in library_names():
        description = describe(name)
        rows.append(row(name, description.name, description.version, description.toolchain, description.mode))
    rows.append("\nTo build and judge one: python -m examples.libraries NAME")
    rows.append("For all options: python -m examples.libraries --help")
    print("\n".join(rows))


def adapter_command(name: str, options: Sequence[str] | None, fault: str | None) -> list[str]:
    """Build an adapter, and return the command that starts it. Without `options`, use those in its adapter.toml."""
    description = describe(name)
    print(f"building {name} ({description.toolchain})", file=sys.stderr)
    command = [*build(name), *(description.options if options is None else options)]
    return faulty.with_fault(fault, command) if fault else command


def run_raftproof(arguments: Sequence[str]) -> int:
    """Run raftproof. Print its command first, so that the user can repeat and vary it."""
    print(shlex.join(["raftproof", *arguments]), file=sys.stderr)
    return raftproof(arguments)
