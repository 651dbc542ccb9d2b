"""`raftproof new adapter`: write a project from which to judge another Raft library."""

import shlex
from pathlib import Path

import typer

from raftproof.cli import options as o
from raftproof.cli.exit_codes import SUCCESS
from raftproof.common.errors import known_name
from raftproof.common.files import write_file
from raftproof.common.report.wrapping import wrapped
from raftproof.judging.adapter.baseline.file_format import HEADING
from raftproof.kit.projects import LANGUAGES, STYLES, write_project


def adapter(
    directory: Path = o.argument("DIR", "A new or empty directory for the project."),
    language: str = o.OUTPUT.option(
        "NAME", f"The library's language: {', '.join(LANGUAGES)}. The project for c++ is that for c.", default=...
    ),
    style: str = o.OUTPUT.option(
        "NAME",
        "How the library runs. Use steps if your code tells it when a timer expires. Use event-loop if it sets its own "
        "timers, with asyncio, setTimeout or a ScheduledExecutorService. Use threads for Python's threading.",
        default="steps",
    ),
) -> int:
    """Create an adapter project, which lets `raftproof judge adapter` test your Raft library.

    The project comes with a tiny sample Raft, so you can build it and run the judge successfully before you change
    anything. The project also includes a kit that implements the adapter protocol, a sample CI job, and a README that
    explains how to plug in your library. A project in Python also includes quick tests for pytest.

    Examples:
      raftproof new adapter --language go my_adapter
      raftproof new adapter --language python --style event-loop my_adapter
    """
    name = "c" if language.lower() in ("c++", "cpp") else known_name("language", language, LANGUAGES)
    write_project(name, directory, known_name("style", style, STYLES))
    write_file(directory / "baseline.toml", HEADING)
    project = LANGUAGES[name]
    introduction = "\n".join(wrapped(f"To try it, you need {project.needs}:"))
    quick_tests = "  pytest\n" if project.quick_tests else ""
    typer.echo(
        f"Wrote an adapter project to {directory}.\n{introduction}\n\n"
        f"  cd {shlex.quote(str(directory))}\n  {project.build}\n  {project.judge} --only self-check\n{quick_tests}\n"
        "README.md explains how to plug in your library."
    )
    if style == "steps" and name in STYLES["event-loop"]:
        typer.echo("If your library sets its own timers, start again with --style event-loop.")
    if style == "steps" and name in STYLES["threads"]:
        typer.echo("If it starts threads, use --style threads.")
    return SUCCESS
