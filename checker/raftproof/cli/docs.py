"""`raftproof docs`: print the documentation of the installed version."""

from typing import Annotated

import typer

from raftproof.bundle.sources import ROOT
from raftproof.cli.exits import SUCCESS
from raftproof.errors import unknown_name

PAGE = typer.Argument(metavar="[PAGE]", help="A page such as guides/adapter. Without it, all pages are listed.")


def docs(page: Annotated[str | None, PAGE] = None) -> int:
    """Print a page of the documentation, as Markdown.

    Examples:
      raftproof docs
      raftproof docs guides/adapter | less
    """
    pages = {
        path.relative_to(ROOT / "docs").with_suffix("").as_posix(): path.read_text(encoding="utf-8")
        for path in sorted(ROOT.glob("docs/**/*.md"))
    }
    if page is None:
        width = max(map(len, pages))
        for name, text in pages.items():
            title = text.partition("# ")[2].partition("\n")[0]
            typer.echo(f"{name:{width}}  {title}")
        return SUCCESS
    # Comments and links name a page by its file.
    name = page.partition("#")[0].removeprefix("docs/").removeprefix("../").removesuffix(".md")
    if name not in pages:
        raise unknown_name("page", page, pages, "raftproof docs lists all pages")
    typer.echo(pages[name], nl=False)
    return SUCCESS
