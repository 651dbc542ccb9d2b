"""Hooks of the site: help of the commands, the Python API, short names of tests."""

import json
import re
import shlex
from pathlib import Path
from typing import Any

from mkdocs.structure.files import File

from raftproof.cli.catalogue import COMMANDS
from raftproof.cli.help import program_help
from raftproof.cli.main import main, parser_of

PICTURE = re.compile(r'<picture>\s*<source [^>]* srcset="(.*?)">\s*<img src="(.*?)"(.*?)>\s*</picture>')
STORY = re.compile(r"```sh\nraftproof (explorer [^`]*--html) (\S+)\n```\n\n```text\n[^`]*```")
SOURCE_FILE = re.compile(r"\]\(\.\./\.\./((?:adapters|examples|tests)/[^)]+)\)")
FRAME = '<iframe class="story" src="{0}" title="{0}"></iframe>\n<p><a href="{0}">Open it in the whole window</a></p>'
WORKER_SHIM = "search/worker_from_disk.js"
WORKER_FROM_TEXT = """if (location.protocol === "file:") {
  const url = URL.createObjectURL(new Blob([%s], { type: "text/javascript" }));
  window.Worker = class extends Worker { constructor() { super(url); } };
}
"""


def on_config(config: Any) -> None:
    config.extra["polyfills"] = [WORKER_SHIM]


def on_files(files: Any, config: Any) -> None:
    """Add the linked source files, as text files that a browser shows."""
    pages = "".join(page.read_text(encoding="utf-8") for page in Path(config.docs_dir).rglob("*.md"))
    for path in sorted(set(SOURCE_FILE.findall(pages))):
        files.append(File.generated(config, f"{path}.txt", abs_src_path=str(Path(config.docs_dir).parent / path)))


def on_post_build(config: Any) -> None:
    """Execute the commands of stories.md, which write the embedded pages, and prepare the search."""
    write_offline_search(Path(config.site_dir))
    for command, name in STORY.findall(Path(config.docs_dir, "design/stories.md").read_text(encoding="utf-8")):
        if main([*shlex.split(command.replace("\\\n", "")), str(Path(config.site_dir, "design", name))]):
            raise RuntimeError(f"cannot write {name}")


def write_offline_search(site: Path) -> None:
    """Let the search work in pages that are opened from disk.

    There, browsers refuse to fetch the index and to load a worker from a file; but they run scripts. The theme's own
    plugin for this loads a script from the internet.
    """
    index = (site / "search/search_index.json").read_text(encoding="utf-8")
    (site / "search/search_index.js").write_text(f"var __index = {index}", encoding="utf-8")
    [worker] = site.glob("assets/javascripts/workers/search.*.min.js")
    (site / WORKER_SHIM).write_text(WORKER_FROM_TEXT % json.dumps(worker.read_text(encoding="utf-8")), encoding="utf-8")


def on_page_markdown(markdown: str, page: Any, **_: Any) -> str:
    """Convert what Markdown on GitHub shows in another way, or not at all."""
    # The site has a switch for dark mode, which <picture> does not know.
    markdown = PICTURE.sub(r'<img src="\2#only-light"\3><img src="\1#only-dark"\3>', markdown)
    markdown = SOURCE_FILE.sub(r"](../\1.txt)", markdown)
    match page.file.src_uri:
        case "reference/commands.md":
            return markdown + commands()
        case "design/stories.md":
            page.meta["hide"] = ["navigation", "toc"]
            return STORY.sub(lambda found: f"{FRAME.format(found[2])}\n\n{found[0].partition('```text')[0]}", markdown)
        case "design/claims.md":
            return re.sub(r"`([^`\n]+)`(, )?", lambda found: short(found[1]) + ("<br>" if found[2] else ""), markdown)
        case "reference/python.md":
            return re.sub(r"^- `(raft\w+\.[\w.]+)`$", lambda found: api(found[1]), markdown, flags=re.MULTILINE)
    return markdown


def api(name: str) -> str:
    """Return the directive that shows the documentation of a name; of plain records also their fields."""
    fields = name.removeprefix("raftproof.") in ("Deliver", "Send", "Step")
    return f"\n::: {name}\n    options: {{show_if_no_docstring: {str(fields).lower()}}}\n"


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


def commands() -> str:
    """Return the help of each command, as the program prints it."""
    helps = {"raftproof": program_help()}
    for name, command in COMMANDS.items():
        helps[f"raftproof {name}"] = parser_of(command).help_text()
    return "".join(f"\n## {title}\n\n```text\n{text}\n```\n" for title, text in helps.items())
