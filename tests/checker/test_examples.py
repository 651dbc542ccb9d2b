"""The programs in examples/ have the published counts, and their wrong variants have shortest counterexamples."""

import runpy
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
from examples import paxos

import raftproof
from tests.conftest import ROOT
from tests.support.marks import thorough

EXAMPLES = {
    "two_phase_commit": (288, None),
    "paxos": (16_668, 17),
    "abd": (544, 11),
    "primary_backup": (3_108, 11),
    "lease_lock": (280, 13),
    "chain_replication": (3_384, 8),
    "election": (607, 30),
    "peterson": (20, 6),
}
"""States, and steps of the counterexample with --wrong. The first three numbers of states are Stateright's too."""

MODES = pytest.mark.parametrize("mode", ["bfs", thorough("reference")])


@pytest.fixture
def run(mode: Any, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    def output_of(name: str, *arguments: str) -> str:
        monkeypatch.setattr(sys, "argv", [name, *arguments])
        monkeypatch.setattr(raftproof, "check", partial(raftproof.check, mode=mode))
        runpy.run_path(str(ROOT / "examples" / f"{name}.py"), run_name="__main__")
        return capsys.readouterr().out

    return output_of


@MODES
@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_holds(name: str, run: Callable[..., str]) -> None:
    output = run(name)
    assert output.startswith("HOLDS")
    assert f" {EXAMPLES[name][0]:,} states" in output


@MODES
@pytest.mark.parametrize("name", [name for name, (_, steps) in EXAMPLES.items() if steps])
def test_its_wrong_variant_is_refuted(name: str, run: Callable[..., str]) -> None:
    assert f"is violated after {EXAMPLES[name][1]} steps" in run(name, "--wrong")


@pytest.mark.thorough
def test_paxos_with_three_clients_has_the_states_of_stateright() -> None:
    result = raftproof.check(paxos.paxos(3), paxos.PROPERTIES)
    assert (result.verdict, result.states) == ("holds", 1_194_428)


def test_every_example_is_short_and_in_the_guide() -> None:
    guide = (ROOT / "docs/guides/protocols.md").read_text(encoding="utf-8")
    for path in (ROOT / "examples").glob("*.py"):
        source = path.read_text(encoding="utf-8")
        if "raftimpl.node" in source:
            continue  # an example of the library
        assert len(source.splitlines()) <= 100
        assert f"| `{path.name}` | {EXAMPLES[path.stem][0]:,} |" in guide
