"""The terminal, JSON and the page agree: which entry is lost, and which step is the cause."""

import json
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from raftproof import ModelError, Process, Send, Step, System, always, check, describe
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.raft import MUTANTS, Bounds, raft_system
from raftproof.checking.raft.liveness.synchrony import liveness_property
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.suite import SUITE
from raftproof.checking.report.commands.suite import exploration_line
from raftproof.checking.report.counterexample_file import narrated, recorded
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.raft_model_narrator import RaftNarrator
from raftproof.cli.main import main
from raftproof.narration.english_sentences import message_text
from raftproof.narration.html_page import Page, to_json
from raftproof.oracle.trace_format import Message
from tests.checker.narration.counterexamples import BOUNDS, WRONG_VOTE, lost_entry

LOST = (
    "Entry 1, the no-op of term 1, was committed in step 5. "
    "But s1, the leader of term 2, is missing that entry: it has the no-op of term 2 at that index."
)
CAUSE = (
    "Raft forbids step 7. "
    "HandleRequestVote requires that the candidate's log is at least as up to date as the server's."
)


def unwrapped(text: str) -> str:
    """Return text as one line, after checking its width. Commands may be longer, because they get copied."""
    assert max(len(line) for line in text.splitlines() if not line.startswith("  raftproof ")) <= 100, text
    return " ".join(text.split())


def test_every_form_names_the_lost_entry_and_the_cause() -> None:
    found = lost_entry()
    narration = narrated(found, BOUNDS, design_of(WRONG_VOTE))
    rules = narration.cause.changed_rules
    assert rules[0].startswith("Changed rule: VoteForWhoeverAsksFirst.is_log_up_to_date")
    ending = f"Step 8: {LOST} Cause: {CAUSE} {' '.join(line.strip() for line in rules)}"
    assert unwrapped(counterexample_text(found, narration)).endswith(ending)
    document = recorded(found, BOUNDS, design_of(WRONG_VOTE), "test")
    page = json.loads(to_json(Page(narration)))
    assert document["summary"] == page["explanation"] == LOST
    assert document["cause"] == page["cause"] == {"step": 7, "text": CAUSE, "changed_rules": rules}
    assert document["events"][6]["sentence"] == "s2 votes for s1 in term 2"


def test_details_are_shown_for_the_forbidden_step_and_on_request_for_all() -> None:
    found = lost_entry()
    narration = narrated(found, BOUNDS, design_of(WRONG_VOTE))
    text = counterexample_text(found, narration)
    assert text.count("receives") == 1
    assert "Raft forbids this\n  8. s1 becomes leader of term 2 after a vote from s2\n\nAt the end" in text
    steps = counterexample_text(found, narration, details=True).partition("Cause:")[0]
    assert steps.count("receives") == 6


@pytest.mark.parametrize("bounds", [{}, BOUNDS.to_dict()], ids=["without bounds", "with bounds"])
def test_describe_explains_the_raft_model(bounds: dict[str, Any]) -> None:
    result = check(raft_system(Bounds(servers=1, terms=1)), [], mode="reference")
    text = describe(replace(result, counterexample=lost_entry(), bounds=bounds))
    assert unwrapped(text).endswith(f"Step 8: {LOST} Cause: {CAUSE} VIOLATED: Leader Completeness, after 8 steps.")


def test_describe_does_not_blame_the_smaller_quorum_of_a_cluster_with_spares() -> None:
    system = raft_system(Bounds(servers=1, spares=2, changes=1))
    result = check(system, [always("No leader", lambda node: node.server.role.value != "leader")], mode="reference")
    assert "becomes leader" in describe(result)
    assert "forbids" not in describe(result)


def test_a_property_that_cannot_judge_a_state_does_not_hide_the_violation() -> None:
    def broken(_: Any) -> bool:
        raise ModelError("cannot judge")

    narration = RaftNarrator(BOUNDS, properties=[always("Other", broken)]).counterexample(lost_entry())
    assert narration.title == "Step 8 breaks Leader Completeness"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "check --mode reference --mutant half-rounded-down --terms 1",
        "simulate --mutant half-rounded-down --seed 1 --servers 3",
        "mutants half-rounded-down --verbose",
    ],
)
def test_commands_explain_within_100_columns(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    main(command.split())
    out = capsys.readouterr().out
    assert "requires that a quorum" in unwrapped(out)


def test_an_acknowledged_write_on_too_few_disks_is_named() -> None:
    explorer = RaftExplorer(BOUNDS, design_of("half-rounded-down"))
    narration = explorer.page("0i1", is_live=False).narration
    texts = {note.property: note.text for note in narration.steps[-1].notes}
    assert texts["Acknowledged Writes Are Never Lost"] == (
        "Entry 1, the no-op of term 1, was committed in step 1. It is on the disk of s0 only."
    )


def test_a_liveness_violation_shows_the_attempts() -> None:
    mutant = MUTANTS["stickiness-blocks-transfer"]
    stuck = liveness_property(mutant.bounds, design_of(mutant.variant))
    text = unwrapped(describe(check(raft_system(mutant.bounds, mutant.variant), [stuck], mode="reference")))
    tried = text.partition("never ends")[2]
    assert tried.count("s0 has an election timeout") == 1
    assert "refuses RequestVote from s1" in tried
    assert "Changed rule: StickinessBlocksTransfer.ignores_candidate" in tried
    assert "client" not in tried, "reads and writes were tried too, but do not lead to this transfer"


class Verbose(Process):
    def initial(self, pid: int) -> str:
        return ""

    def inputs(self, state: str) -> list[str]:
        return ["hears " + "much " * 40]

    def step(self, state: str, input: Any) -> Step:
        return Step("x" * 250, [Send(0, tuple(range(60)))])


def test_long_values_of_own_models_wrap_and_stay_whole() -> None:
    silent = always("Silent " * 20, lambda state: not state, explain=lambda state: "too long " * 30)
    text = unwrapped(describe(check(System([Verbose()]), [silent], mode="reference")))
    assert "x" * 250 in text.replace(" ", "")
    assert f"sends {tuple(range(60))} to p0" in text


def test_one_state_is_not_plural() -> None:
    result = check(System([Verbose()]), [always("Never", lambda state: False)], mode="reference")
    assert "explored  1 state," in describe(replace(result, states=1))


def test_timeout_now_has_its_own_words() -> None:
    message = msgspec.convert({"type": "TimeoutNow", "from": "s0", "to": "s1", "term": 1}, Message)
    assert message_text(message) == "a request to take over leadership"


def test_the_lines_of_the_suite_fit() -> None:
    result = check(raft_system(Bounds(servers=1, terms=1, writes=0)), [])
    for exploration in SUITE:
        expected = "all one-step detours" if exploration.tour else exploration.restricted().bounds.in_brief()
        assert expected in unwrapped(exploration_line(exploration, result))
