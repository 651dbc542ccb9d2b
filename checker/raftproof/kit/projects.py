"""Write an adapter project: a template, a copy of its kit, a README and a CI job."""

from collections.abc import Iterator
from pathlib import Path
from string import Template
from typing import NamedTuple

from raftproof.common.errors import UsageError
from raftproof.common.files import write_file
from raftproof.common.version import __version__
from raftproof.common.wording import listed

KITS = Path(__file__).parent

TEMPLATES = KITS / "templates"

SOURCE_SUFFIXES = {".c", ".h", ".go", ".mod", ".sum", ".rs", ".toml", ".lock", ".java", ".xml", ".js", ".json", ".py",
                   ".txt", ".md", ".sh"}  # fmt: skip

SKIPPED_NAMES = {"target", "node_modules", "kit", "adapter.toml"}
"""The files that are not copied from a template: build products, the link to its kit, and adapter.toml."""

COVERAGE_RECIPE = {"coverage.sh", "Lcov.java"}
"""The files of a language's first template that its other styles share."""


class ProjectLanguage(NamedTuple):
    """How to build and judge the template for one language."""

    kit: str | None
    """The kit's directory in `KITS`. The Python kit is not copied, because it is the package `raftproof.kit`."""
    adapter_file: str
    needs: str
    build: str
    judge_arguments: str
    build_products: str
    """The .gitignore patterns for the files that a build creates."""
    coverage: str
    """The README's recipe for measuring the code coverage of the user's library."""
    ci_setup: str = ""
    """A step of a GitHub workflow that installs the toolchain, unless the runner's default is suitable."""
    quick_tests: str = ""
    """The section of the README about tests that run without the judge, if the template has any."""

    @property
    def judge(self) -> str:
        return f"raftproof judge adapter {self.judge_arguments}"


PYTEST_SECTION = """\
## Test it with pytest

`test_adapter.py` tests the library in your own process. Its 100 examples take some seconds, or about two minutes for a
library with threads. A failure prints a short run and an `@example` to paste, and
`pytest --pdb` stops where the library raises an exception.

```sh
pip install pytest hypothesis
pytest
```

"""

COVERAGE_SCRIPT = """\
`coverage.sh` measures it with {}, and passes its arguments to `raftproof judge adapter`.
The script says what it needs, and marks the places to change with `LIBRARY`.

```sh
sh coverage.sh --effort 0.1 --verbose
```"""

LANGUAGES = {
    "go": ProjectLanguage(
        kit="go",
        adapter_file="adapter.go",
        needs="Go 1.27 or later",
        build="go build -cover",
        coverage="To measure your library, here and in the CI job, build with\n"
        "`go build -cover -coverpkg=.,LIBRARY/...`, where `LIBRARY` is its import path.",
        judge_arguments="./adapter",
        build_products="/adapter",
        ci_setup="{uses: actions/setup-go@v5, with: {go-version: stable}}",
    ),
    "rust": ProjectLanguage(
        kit="rust",
        adapter_file="src/main.rs",
        needs="Rust 1.100 or later, with Cargo",
        build="cargo build",
        coverage=COVERAGE_SCRIPT.format("llvm-cov"),
        judge_arguments="target/debug/adapter",
        build_products="/target/",
    ),
    "c": ProjectLanguage(
        kit="c",
        adapter_file="adapter.c",
        needs="a C23 compiler, such as GCC 16, on a POSIX system",
        build="cc -std=c23 -O2 -o adapter -I kit *.c kit/*.c",
        coverage=COVERAGE_SCRIPT.format("gcov and gcovr"),
        judge_arguments="./adapter",
        build_products="/adapter\n/coverage-data/",
    ),
    "java": ProjectLanguage(
        kit="java",
        adapter_file="Adapter.java",
        needs="Java 25 and Maven 3.10, or later ones",
        build="mvn -q",
        coverage=COVERAGE_SCRIPT.format("JaCoCo"),
        judge_arguments='"java -cp target/classes:target/dependency/* Adapter"',
        build_products="/target/",
        ci_setup="{uses: actions/setup-java@v4, with: {distribution: temurin, java-version: 25}}",
    ),
    "javascript": ProjectLanguage(
        kit="javascript",
        adapter_file="adapter.js",
        needs="Node.js 26 or later",
        build="npm install",
        coverage=COVERAGE_SCRIPT.format("c8"),
        judge_arguments='"node adapter.js"',
        build_products="/node_modules/\n/coverage-data/",
        ci_setup="{uses: actions/setup-node@v4, with: {node-version: 26}}",
    ),
    "python": ProjectLanguage(
        kit=None,
        adapter_file="adapter.py",
        needs="an active Python environment in which raftproof is installed, because the adapter imports it",
        build="pip install -r requirements.txt",
        judge_arguments='"python adapter.py" --coverage raft',
        coverage="To measure your library, here and in the CI job, replace `raft` in `--coverage raft` with its\n"
        "import name.",
        build_products="__pycache__/\n.hypothesis/",
        quick_tests=PYTEST_SECTION,
    ),
}
"""The languages, each under the name of its directory in `TEMPLATES`."""

STYLES = {"steps": tuple(LANGUAGES), "event-loop": ("python", "javascript", "java"), "threads": ("python",)}
"""The ways to connect a library, each with its languages. docs/guides/adapter.md helps to choose one."""

COPIED_KIT = f"""\
`kit/` is a copy of the kit from raftproof {__version__}, so do not edit it. After you upgrade raftproof, write a new
project into a temporary directory, and replace `kit/` with the new copy."""

IMPORTED_KIT = f"The kit is the package `raftproof.kit`. This project was written for raftproof {__version__}."


def write_project(language: str, directory: Path, style: str = "steps") -> None:
    """Write a project. Raises UsageError if the language lacks the style, or the directory is neither new nor empty."""
    if language not in STYLES[style]:
        advice = "for goroutines, see `raftproof judge threads`" if language == "go" else "use --style steps"
        raise UsageError(f"--style {style} needs --language {listed(STYLES[style], 'or')}; {advice}")
    if directory.exists() and (not directory.is_dir() or any(path.name != ".git" for path in directory.iterdir())):
        raise UsageError(f"cannot write a project to {directory}: expected a new or empty directory")
    for name, text in render_project(language, style).items():
        write_file(directory / name, text)


def render_project(name: str, style: str = "steps") -> dict[Path, str]:
    language = LANGUAGES[name]
    files = read_sources(TEMPLATES / (name if style == "steps" else f"{name}_{style.replace('-', '_')}"))
    files |= {path: text for path, text in read_sources(TEMPLATES / name).items() if path.name in COVERAGE_RECIPE}
    if language.kit:
        files |= {"kit" / path: text for path, text in read_sources(KITS / language.kit).items()}
    values = language._asdict() | {
        "version": __version__,
        "judge": language.judge,
        "kit": COPIED_KIT if language.kit else IMPORTED_KIT,
        "ci_setup": f"\n      - {language.ci_setup}" if language.ci_setup else "",
    }
    for path in (Path("README.md"), Path(".github/workflows/raftproof.yml")):
        template = (TEMPLATES / f"{path.name}.in").read_text(encoding="utf-8")
        files[path] = Template(template).substitute(values)
    return files | {Path(".gitignore"): f"{language.build_products}\n/found/\n/raftproof.xml\n"}


def read_sources(directory: Path) -> dict[Path, str]:
    return {path.relative_to(directory): path.read_text(encoding="utf-8") for path in find_sources(directory)}


def find_sources(directory: Path) -> Iterator[Path]:
    for path in sorted(directory.iterdir()):
        if path.name in SKIPPED_NAMES or path.name.startswith("."):
            continue
        if path.is_dir():
            yield from find_sources(path)
        elif path.suffix in SOURCE_SUFFIXES:
            yield path
