"""A Python file in the current folder runs only if the user names it, or if a named file imports it."""

import subprocess
import sys
import sysconfig
from collections.abc import Callable, Iterator
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest

from raftproof.checking.raft.rules_loader import import_rules
from raftproof.model.model_loader import load_model
from tests.conftest import ROOT
from tests.support.programs import PROGRAMS, program_of
from tests.support.sizes import sized

WriteModule = Callable[[str, str], None]

SCRIPTS = Path(sysconfig.get_path("scripts"))

TRAP = "open(__file__ + '.executed', 'w').close()\n"

DEPENDENCIES = (
    "raftproof",
    "raftimpl",
    "raftserver",
    "msgspec",
    "yaml",
    "typer",
    "rich",
    "numpy",
    "numba",
    "z3",
    "ray",
)

OPTIONAL_MODULES = ("sitecustomize", "usercustomize", "scipy", "cffi", "colorama", "org", "_winapi", "msvcrt")
"""Python and our dependencies try to import these, so even the end of `sys.path` would run them."""

RULES = """
from raftimpl.core.raft import Raft

class Rules(Raft):
    def quorum(self, voters):
        import neighbour
        return neighbour.majority(voters)
"""

NEIGHBOUR = "def majority(voters):\n    return voters // 2 + 1\n"


@pytest.fixture
def trapped_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Give a current folder that contains the user's rules, and many modules that must not be executed."""
    for name in {*sys.stdlib_module_names, *DEPENDENCIES, *OPTIONAL_MODULES}:
        (tmp_path / f"{name}.py").write_text(TRAP)
    (tmp_path / "my_rules.py").write_text(RULES)
    (tmp_path / "neighbour.py").write_text(NEIGHBOUR)
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    assert [path.name for path in tmp_path.glob("*.executed")] == []


RAY = pytest.mark.skipif(not find_spec("ray"), reason="the extra distributed is not installed")
SMALL = "--servers 2 --terms 1 --writes 0 --crashes 0"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    sized(
        [f"simulate --rules my_rules:Rules --workers 2 --walks 4 {SMALL}"],
        plus=[
            pytest.param(f"simulate --rules my_rules:Rules --ray local:1 --walks 4 {SMALL}", marks=RAY),
            "judge adapter --rules my_rules:Rules --only scripts --workers 2",
            "torture --rules my_rules:Rules --seconds 2",
        ],
    ),
)
@pytest.mark.usefixtures("trapped_folder")
def test_commands_that_start_processes(command: str) -> None:
    done = subprocess.run(
        [SCRIPTS / program_of(command).name, *command.split()], capture_output=True, text=True, check=False
    )
    assert done.returncode in (0, 3, 4), done.stdout + done.stderr


@pytest.mark.parametrize("program", [program.name for program in PROGRAMS])
def test_python_m_imports_no_dependency_from_the_folder(program: str, tmp_path: Path) -> None:
    (tmp_path / "typer.py").write_text("raise SystemExit(1)")
    subprocess.run([sys.executable, "-m", program, "--version"], cwd=tmp_path, capture_output=True, check=True)


def test_only_the_rules_can_import_their_neighbours(write_module: WriteModule) -> None:
    write_module("my_rules", RULES)
    write_module("neighbour", NEIGHBOUR)
    rules = import_rules("my_rules:Rules")
    with pytest.raises(ModuleNotFoundError):
        import_module("neighbour")
    assert rules(3, 1, 1).quorum(3) == 2


def test_only_a_model_can_import_its_neighbours(write_module: WriteModule) -> None:
    write_module("model", "import neighbour\n" + (ROOT / "examples" / "peterson.py").read_text())
    write_module("neighbour", NEIGHBOUR)
    write_module("stranger", TRAP)
    load_model("model.py")
    assert find_spec("stranger") is None


def test_a_model_can_import_its_neighbours_by_name(write_module: WriteModule) -> None:
    imports = "import pkgutil\npkgutil.resolve_name('neighbour')\n"
    write_module("model", imports + (ROOT / "examples" / "peterson.py").read_text())
    write_module("neighbour", "")
    load_model("model.py")


def test_rules_in_a_package_can_import_modules_beside_the_package(write_module: WriteModule, tmp_path: Path) -> None:
    (tmp_path / "package_of_rules").mkdir()
    write_module("package_of_rules/rules", RULES)
    write_module("neighbour", NEIGHBOUR)
    assert import_rules("package_of_rules.rules:Rules")(3, 1, 1).quorum(3) == 2
