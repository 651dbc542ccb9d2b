"""`raftproof docs`: print the documentation of the installed version."""

from pathlib import Path
from typing import Annotated

import typer

from raftproof.cli.exits import SUCCESS
from raftproof.common.errors import known_name
from raftproof.common.report.markdown_text import reflow_markdown
from raftproof.common.report.wrapping import wrapped

BUNDLED_PAGES = Path(__file__).resolve().with_name("pages")
"""Where hatch_build.py puts the documentation in a wheel."""

PAGES = BUNDLED_PAGES if BUNDLED_PAGES.is_dir() else BUNDLED_PAGES.parents[3] / "docs"

PAGE = typer.Argument(metavar="[PAGE]", help="The page to print, such as guides/adapter. [default: list all pages]")


def docs(page: Annotated[str | None, PAGE] = None) -> int:
    """List the documentation pages, or print one as Markdown, wrapped to the terminal's width.

    Examples:
      raftproof docs
      raftproof docs guides/adapter | less
    """
    pages = {
        path.relative_to(PAGES).with_suffix("").as_posix(): path.read_text(encoding="utf-8")
        for path in sorted(PAGES.rglob("*.md"))
    }
    if page is None:
        width = max(map(len, pages))
        for name, text in pages.items():
            title = text.partition("# ")[2].partition("\n")[0]
            typer.echo("\n".join(wrapped(title, f"{name:{width}}  ")))
        return SUCCESS
    # Comments and links name a page by its file.
    name = page.partition("#")[0].removeprefix("docs/").removeprefix("../").removesuffix(".md")
    name = known_name("page", name, pages, "raftproof docs lists all pages")
    typer.echo(reflow_markdown(pages[name]), nl=False)
    return SUCCESS
