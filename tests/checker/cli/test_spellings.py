"""A name may be spelled in the same ways in every command, and the words of the field lead to their theorems."""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftproof.checking.raft.mutants import MUTANTS, mutant_named
from raftproof.checking.raft.rules_loader import design_from_options, design_of, design_options
from raftproof.checking.raft.suite.selection import select_explorations, suite_property_names
from raftproof.cli.main import main
from raftproof.cli.prove.names import resolve_name
from raftproof.common.errors import UsageError, known_name
from raftproof.common.safe_imports import USER_MODULES
from raftproof.common.wording import find_name, slug_of
from raftproof.judging.adapter.baseline.file_format import entries_for
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.oracle.guards import GUARDS, allowed_guards
from raftproof.proving import CodeOptions
from raftproof.proving.code import theorems as code
from raftproof.proving.plan import SUBJECTS, plan_property, provable_names
from raftproof.proving.stages import RulesStage
from tests.conftest import ROOT
from tests.support.sizes import sized

Capture = pytest.CaptureFixture[str]


def spellings(name: str) -> list[str]:
    words = slug_of(name).split("-")
    return [name, "".join(map(str.title, words)), "-".join(words), "_".join(words), " ".join(words).upper()]


@pytest.mark.slow
def test_every_catalogue_takes_every_spelling() -> None:
    for name in MUTANTS:
        assert {mutant_named(spelling).name for spelling in spellings(name)} == {name}
        assert {design_from_options(spelling, None).name for spelling in spellings(name)} == {name}
    assert [exploration.name for exploration in select_explorations((), spellings("Figure 8"))] == ["Figure 8"]
    assert set(suite_property_names(spellings("Leader Append-Only"))) == {"Leader Append-Only"}
    for name in GUARDS:
        assert allowed_guards(spellings(name)) == {name}
    for name in DUTIES:
        assert [entry.guard for entry in entries_for(spellings(name))] == [name]
    assert {resolve_name(spelling) for spelling in spellings("Election Safety")} == {"Election Safety"}


def test_names_that_differ_only_in_their_spelling_must_be_exact() -> None:
    assert find_name("no_loss", ["no loss", "no_loss"]) == "no_loss"
    assert find_name("NoLoss", ["no loss", "no_loss"]) is None
    with pytest.raises(UsageError, match="unknown property 'x > 3'"):
        known_name("property", "x > 3", ["x < 3"])


def test_options_take_other_spellings(capsys: Capture) -> None:
    small = "--servers 2 --terms 1 --writes 0 --crashes 0"
    assert main(f"check {small} --mutant HalfRoundedUp --property ElectionSafety --network FIFO".split()) == 1
    assert "Election Safety is violated" in capsys.readouterr().out
    history = str(ROOT / "tests/data/histories/stale-read.log")
    assert main(["judge", "history", history, "--format=Jepsen", "--model=Register", "--consistency=Linearizable"]) == 1


@pytest.mark.parametrize("given", ["figure8", "Figure 8", "figure-8"])
def test_a_mutant_is_suggested_by_its_topic(given: str) -> None:
    with pytest.raises(UsageError, match="did you mean 'commit-old-terms'"):
        mutant_named(given)


# Proofs


@pytest.mark.parametrize("name", ["quorum-overlap", "quorum-intersection"])
def test_quorum_overlap_is_proved_by_name(name: str, capsys: Capture) -> None:
    assert main(["prove", name]) == 0
    assert "PROVED: Quorum overlap" in capsys.readouterr().out


def test_fault_tolerance_is_about_quorum_sizes_and_points_to_its_namesakes(capsys: Capture) -> None:
    assert main(["prove", "fault-tolerance"]) == 0
    out = " ".join(capsys.readouterr().out.split())
    for shown in ("✓ 2k+1 servers survive k failures", "✓ 2k servers survive k-1", "command raftproof fault-tolerance"):
        assert shown in out
    (liveness,) = re.findall(r"run raftproof prove ([\w-]+)", out)
    assert provable_names()[resolve_name(liveness)] == "liveness"


def test_the_list_names_everything_that_can_be_proved(capsys: Capture) -> None:
    assert main(["prove", "--list"]) == 0
    assert "quorum-overlap" in capsys.readouterr().out
    assert main(["prove", "--list", "--verbose"]) == 0
    assert {slug_of(name) for name in provable_names()} <= set(capsys.readouterr().out.split())


@pytest.mark.parametrize("name", ["Election Safety", "Linearizable Reads", "Every write is applied", "Quorum overlap"])
def test_every_printed_lemma_is_a_name(name: str) -> None:
    planned = plan_property(name, False, lambda *about: RulesStage(*about, design_of(None), CodeOptions()))
    assert planned.lemmas
    assert {lemma.name for lemma in planned.lemmas} <= provable_names().keys()


def test_a_step_of_an_induction_stands_for_its_proof() -> None:
    assert {resolve_name(name) for name in code.THEOREMS} <= set(SUBJECTS)
    assert resolve_name("Restart preserves the invariant") == resolve_name("the-invariant-holds-initially") == "raft"


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["term-has-no-winner"], plus=["no-common-entries", "terms-grow"]))
def test_a_lemma_is_really_proved(name: str, capsys: Capture) -> None:
    assert main(["prove", name, "--workers", "1", "--json", "-"]) == 0
    assert slug_of(json.loads(capsys.readouterr().out)["property"]["name"]) == name


def test_prove_quorum_takes_the_number_of_servers(capsys: Capture) -> None:
    assert main(["prove", "quorum", "5"]) == 0
    assert capsys.readouterr().out.startswith("PROVED: 5 servers tolerate 2 failures")
    assert main(["prove", "quorum", "5", "--servers", "3"]) == 2


# Files and modules

RULES = """\
from raftimpl.core.raft import Raft

class CommitAlone(Raft):
    def quorum(self, voters):
        return 1
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(USER_MODULES, "folders", {})
    yield tmp_path
    for module in ("spelled_rules", "spelled-rules"):
        sys.modules.pop(module, None)


@pytest.mark.parametrize(
    ("file", "source"),
    [
        ("spelled_rules.py", "spelled_rules"),
        ("spelled_rules.py", "spelled_rules.py"),
        ("spelled-rules.py", "./spelled-rules.py"),
        ("a+b/spelled_rules.py", "a+b/spelled_rules.py"),
        ("sub/spelled_rules.py", "{folder}/sub/spelled_rules.py"),
    ],
)
def test_rules_are_named_by_their_file_or_module(file: str, source: str, folder: Path) -> None:
    (folder / file).parent.mkdir(exist_ok=True)
    (folder / file).write_text(RULES)
    rules = f"{source.format(folder=folder)}:CommitAlone"
    assert design_from_options(None, rules).title == "CommitAlone"
    combined = design_from_options("forget-log", rules)
    assert design_options(combined)[:3] == ["--mutant", "forget-log", "--rules"]
    assert design_of(combined).rules(3).quorum(3) == 1


def test_a_file_is_never_confused_with_another_module(folder: Path) -> None:
    (folder / "json.py").write_text(RULES)
    with pytest.raises(UsageError, match="another module is called json"):
        design_from_options(None, "json.py:CommitAlone")
    with pytest.raises(UsageError, match="there is no file"):
        design_from_options(None, "missing.py:CommitAlone")


@pytest.mark.parametrize("model", ["barrier.py:SYSTEM", "barrier:SYSTEM"])
def test_a_model_is_named_by_its_file_or_module(model: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT / "examples/textbook")
    assert main(["check", model]) == 0
