"""MkDocs hooks that build the home page, embed counterexamples, and add the specification, help and Python API."""

import io
import json
import os
import re
import shlex
import shutil
from contextlib import redirect_stdout
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from mkdocs.structure.files import File

from raftproof.cli.catalogue import RAFTPROOF
from raftproof.cli.docs import SPECIFICATION_PAGE
from raftproof.cli.exit_codes import VIOLATED
from raftproof.cli.help import program_help
from raftproof.cli.main import main, parser_of
from raftproof.cli.program import Program
from raftproof.common.report.wrapping import DEFAULT_COLUMNS
from raftproof.proving.export import specification_text
from raftserver.cli.catalogue import RAFTSERVER

PICTURE = re.compile(r'<picture>\s*<source [^>]* srcset="(.*?)">\s*<img src="(.*?)"(.*?)>\s*</picture>')
BEHAVIOUR = re.compile(r"```sh\nraftproof (explorer [^`]*--html) (\S+)\n```\n\n```text\n[^`]*```")
SOURCE_FILE = re.compile(r"\]\(\.\./\.\./((?:examples|impl|spec(?!/raftspec/raft\.py))/[^)]+)\)")
SPECIFICATION_SOURCE = "](../../spec/raftspec/raft.py)"
FRAME = '<iframe class="behaviour" src="{0}" title="{1}"></iframe>\n<p><a href="{0}">Open it in its own window</a></p>'
USE = re.compile(r"(?P<text>### (?:Check|Prove|Judge)\n.*?)(?P<example>```sh\n.*?```text\n.*?```\n)", re.DOTALL)
TWO_COLUMNS = r"""<div class="use" markdown>
<div markdown>

\g<text></div>
<div markdown>

\g<example>
</div>
</div>
"""
HOME_SOURCE_FILE = re.compile(r"\]\(([\w/]+\.py)\)")
SAVING_COMMAND = re.compile(r"```sh\nraftproof (check [^`]*--save) found\n```")
HOME_COUNTEREXAMPLE = "counterexample.html"
WORKER_SHIM = "search/worker_from_disk.js"
WORKER_FROM_TEXT = """if (location.protocol === "file:") {
  const url = URL.createObjectURL(new Blob([%s], { type: "text/javascript" }));
  window.Worker = class extends Worker { constructor() { super(url); } };
}
"""


def on_config(config: Any) -> None:
    config.extra["polyfills"] = [WORKER_SHIM]


def on_files(files: Any, config: Any) -> None:
    """Add the specification's page, and the linked source files as text files that a browser shows."""
    files.append(File.generated(config, f"{SPECIFICATION_PAGE}.md", content=specification_text()))
    pages = "".join(page.read_text(encoding="utf-8") for page in Path(config.docs_dir).rglob("*.md"))
    for path in sorted({*SOURCE_FILE.findall(pages), *HOME_SOURCE_FILE.findall(read_readme(config))}):
        files.append(File.generated(config, f"{path}.txt", abs_src_path=str(Path(config.docs_dir).parent / path)))


def on_post_build(config: Any) -> None:
    """Run the commands that write the embedded pages, and prepare the search."""
    write_offline_search(Path(config.site_dir))
    tutorial = Path(config.docs_dir, "tutorials/check.md").read_text(encoding="utf-8")
    write_home_counterexample(tutorial, Path(config.site_dir))
    for command, name in BEHAVIOUR.findall(tutorial):
        if main([*split_command(command), str(Path(config.site_dir, "tutorials", name))]):
            raise RuntimeError(f"cannot write {name}")


def split_command(command: str) -> list[str]:
    return shlex.split(command.replace("\\\n", ""))


def read_readme(config: Any) -> str:
    return Path(config.docs_dir).with_name("README.md").read_text(encoding="utf-8")


def write_home_counterexample(tutorial: str, site: Path) -> None:
    """Run the tutorial's failing check, so that the home page embeds what this version really finds."""
    [command] = SAVING_COMMAND.findall(tutorial)
    with TemporaryDirectory() as directory, redirect_stdout(io.StringIO()):
        if main([*split_command(command), directory]) != VIOLATED:
            raise RuntimeError(f"raftproof {command} has found no counterexample")
        [page] = Path(directory).glob("*.html")
        shutil.copy(page, site / HOME_COUNTEREXAMPLE)


def home_page(readme: str) -> str:
    """Turn the project's README into the home page, with a counterexample that visitors can step through."""
    text, _, _ = readme.rpartition("[All documents]")  # the site has its own navigation
    text = USE.sub(TWO_COLUMNS, HOME_SOURCE_FILE.sub(r"](\1.txt)", text).replace("](docs/", "]("))
    return PICTURE.sub(FRAME.format(f"{HOME_COUNTEREXAMPLE}#0", "A counterexample that you can step through"), text)


def write_offline_search(site: Path) -> None:
    """Let the search work in pages that are opened from disk.

    There, browsers refuse to fetch the index and to load a worker from a file; but they run scripts. The theme's own
    plugin for this loads a script from the internet.
    """
    index = (site / "search/search_index.json").read_text(encoding="utf-8")
    (site / "search/search_index.js").write_text(f"var __index = {index}", encoding="utf-8")
    [worker] = site.glob("assets/javascripts/workers/search.*.min.js")
    (site / WORKER_SHIM).write_text(WORKER_FROM_TEXT % json.dumps(worker.read_text(encoding="utf-8")), encoding="utf-8")


def on_page_markdown(markdown: str, page: Any, config: Any, **_: Any) -> str:
    """Convert what Markdown on GitHub shows in another way, or not at all."""
    if page.file.src_uri == "README.md":  # on GitHub, this file is the index of the documents
        page.meta["hide"] = ["navigation", "toc"]
        return home_page(read_readme(config))
    # The site has a switch for dark mode, which <picture> does not know.
    markdown = PICTURE.sub(r'<img src="\2#only-light"\3><img src="\1#only-dark"\3>', markdown)
    markdown = SOURCE_FILE.sub(r"](../\1.txt)", markdown)
    markdown = markdown.replace(SPECIFICATION_SOURCE, f"](../{SPECIFICATION_PAGE}.md)")
    match page.file.src_uri:
        case "reference/commands.md":
            return markdown + commands(RAFTPROOF)
        case "server/operations.md":
            return markdown + commands(RAFTSERVER)
        case "tutorials/check.md":
            page.meta["hide"] = ["navigation"]  # the embedded pages need the width
            return BEHAVIOUR.sub(embed_behaviour, markdown)
        case "reference/performance.md":
            page.meta["hide"] = ["navigation"]  # the tables need the width
        case "design/trust.md":
            return re.sub(r"`([^`\n]+)`(, )?", lambda found: short(found[1]) + ("<br>" if found[2] else ""), markdown)
        case "reference/python.md" | "server/library.md":
            return re.sub(r"^- `(raft\w+\.[\w.]+)`$", lambda found: api(found[1]), markdown, flags=re.MULTILINE)
    return markdown


def embed_behaviour(behaviour: re.Match[str]) -> str:
    """Show the page that a command writes, followed by the command without its output."""
    command, _, _ = behaviour[0].partition("```text")
    return f"{FRAME.format(behaviour[2], behaviour[2])}\n\n{command}"


def api(name: str) -> str:
    """Return the directive that shows the documentation of a name; of plain records also their fields."""
    fields = name.removeprefix("raftproof.") in ("Deliver", "Send", "Step")
    inherits = name.endswith(
        ("Result", ".Simulation", "Judgement")
    )  # a public result inherits its attributes from its data
    options = f"show_if_no_docstring: {fields}, inherited_members: {inherits}".lower()
    return f"\n::: {name}\n    options: {{{options}}}\n"


def short(reference: str) -> str:
    """Return a test as a sentence, and other names without their package."""
    path, _, function = reference.partition("::")
    if function:
        return f'<span title="{path}">{function.removeprefix("test_").replace("_", " ")}</span>'
    if reference.startswith("tests/"):
        return f'<span title="{path}">{path.rpartition("/")[2]}</span>'
    if re.fullmatch(r"raft\w+(\.\w+){2,}", reference):
        return f'<code title="{reference}">{".".join(reference.split(".")[-2:])}</code>'
    return f"`{reference}`"


def commands(program: Program) -> str:
    """Return the help of each command, as the program prints it."""
    with patch.dict(os.environ, COLUMNS=str(DEFAULT_COLUMNS)):  # the site must not depend on the builder's terminal
        helps = {program.name: program_help(program)}
        for name, command in program.commands.items():
            helps[f"{program.name} {name}"] = parser_of(program, command).help_text()
    return "".join(f"\n## {title}\n\n```text\n{text}\n```\n" for title, text in helps.items())
