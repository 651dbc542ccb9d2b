"""The program `raftproof`: its commands and its errors."""

import atexit
import gc
import io
import os
import signal
import sys
import traceback
from collections.abc import Callable, Sequence
from importlib import import_module
from typing import Annotated, Any

import typer

from raftproof.cli.exits import INCONCLUSIVE, INTERNAL_ERROR, INTERRUPTED_BY_TYPER, USAGE_ERROR
from raftproof.errors import RaftproofError, UsageError
from raftproof.version import __version__

ClickException = next(base for base in typer.BadParameter.__mro__ if base.__name__ == "ClickException")
"""The base of typer's errors for invalid arguments. Its module depends on the version of typer."""

COMMANDS = (
    "check", "explorer", "simulate", "mutants", "fault-tolerance", "torture", "prove", "replay", "spec", "vectors",
    "serve", "cluster", "snapshot", "judge",
)  # fmt: skip
SUBCOMMANDS = {"judge": ("history", "trace", "lockstep"), "snapshot": ("status", "restore")}

MAX_ERROR_LENGTH = 1000
"""Characters of an error message, which may quote a whole file or argument."""

HELP = (
    "Run a model-checked Raft, and check your own.\n\n"
    "Exit codes: 0 holds (of simulate: not violated, which proves nothing), proved or accepted, 1 violated, refuted or "
    "rejected, 2 usage or configuration error, 3 inconclusive (a limit was reached), "
    "4 vacuous (a situation that should occur never did), 5 differs (a judged implementation, without breaking a "
    "promise of Raft), 70 internal error."
)


def program(arguments: Sequence[str]) -> typer.Typer:
    """Return the program with the commands that `arguments` need: some commands load slowly.

    Raises UsageError for arguments with NUL characters.
    """
    if any("\0" in argument for argument in arguments):
        raise UsageError("invalid argument: expected text without NUL")
    app = typer.Typer(name="raftproof", add_completion=False, pretty_exceptions_enable=False, **group(HELP))
    app.callback()(options)
    for name in [name for name in COMMANDS if name in arguments[:1]] or COMMANDS:
        only_history = list(arguments[:2]) == ["judge", "history"]  # it needs nothing of Raft
        module = import_module(f"raftproof.cli.{'history' if only_history else name.replace('-', '_')}")
        if name in SUBCOMMANDS:
            subcommands = typer.Typer(name=name, **group("" if only_history else module.HELP))
            for subcommand in ("history",) if only_history else SUBCOMMANDS[name]:
                add(subcommands, getattr(module, subcommand))
            app.add_typer(subcommands)
        else:
            add(app, getattr(module, name.replace("-", "_")))
    return app


def group(text: str) -> dict[str, Any]:
    return {"no_args_is_help": True, "rich_markup_mode": None, "help": text}


def add(app: typer.Typer, command: Callable[..., int]) -> None:
    """Add a command. Its summary is the whole first line of its docstring; typer would cut it off."""
    app.command(short_help=(command.__doc__ or "").partition("\n")[0])(command)


def options(version: Annotated[bool, typer.Option("--version", help="Print the version.")] = False) -> None:
    """Options before the command; `main` handles them."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the program; return its exit code."""
    prepare_process("".join(sys.argv[1:2]) if arguments is None else None)
    try:
        asked = list(sys.argv[1:] if arguments is None else arguments)
        if asked[:1] == ["--version"]:
            typer.echo(f"raftproof {__version__}")
            return 0
        if asked[:1] == ["serve"]:
            asked = import_module("raftproof.cli.serve").translate_arguments(asked)
        code = program(asked)(args=asked, prog_name="raftproof", standalone_mode=False)
    except (RaftproofError, ChildProcessError) as error:  # the second: a task has lost its workers
        print_error(str(error))
        return USAGE_ERROR if isinstance(error, RaftproofError) else INCONCLUSIVE
    except KeyboardInterrupt:
        code = INTERRUPTED_BY_TYPER
    except BrokenPipeError:
        sys.stderr.close()
        return INCONCLUSIVE
    except OSError as error:
        name = "cannot write the output" if error.filename is None else error.filename
        return print_error(f"{name}: {error.strerror}")
    except Exception as error:
        if isinstance(error, ClickException):
            describe: Callable[[], str] = getattr(error, "format_message", error.__str__)
            return print_error(describe())
        traceback.print_exc()
        print("raftproof: internal error: please report it with the lines above", file=sys.stderr)
        return INTERNAL_ERROR
    if code == INTERRUPTED_BY_TYPER:
        print("raftproof: interrupted", file=sys.stderr)
        return INCONCLUSIVE
    return int(code or 0)


def prepare_process(command: str | None) -> None:
    """Replace characters that the terminal does not have. Let signals stop a server that is still loading."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="replace")
    for number in (signal.SIGTERM, signal.SIGINT) if command == "serve" else ():
        signal.signal(number, lambda *_: os._exit(0))
    if command == "check":
        # The process ends with its search. Collecting gigabytes of small objects first would take a minute.
        gc.disable()
        atexit.register(gc.freeze)


def print_error(message: str) -> int:
    line = " ".join(message.split())
    if len(line) > MAX_ERROR_LENGTH:
        half = MAX_ERROR_LENGTH // 2
        line = f"{line[:half]} ... {line[-half:]}"  # the end names the expected value
    print(f"raftproof: {line}", file=sys.stderr)
    return USAGE_ERROR
