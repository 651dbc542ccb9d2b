"""The sequence diagram, in the SVG file and on the page."""

import json
from collections.abc import Iterator
from itertools import accumulate, pairwise, permutations, product
from xml.etree import ElementTree

import pytest

from examples import lease_lock, two_phase_commit
from raftproof import Network, System, always, check
from raftproof.checking.engine.case_split import WHOLE
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.rules_loader import code_of, design_of
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.report.counterexample_file import narrated
from raftproof.checking.report.model_narrator import Narrator
from raftproof.narration.html_page import Page, to_json
from raftproof.narration.records import Narration, ShownEntry, ShownState
from raftproof.narration.sequence_diagram import RISE, Diagram, Shape
from raftproof.narration.svg import svg
from tests.checker.narration.counterexamples import BOUNDS, WRONG_VOTE, lost_entry
from tests.conftest import ROOT

TEXT = "{http://www.w3.org/2000/svg}text"


def arrows(narration: Narration) -> list[Shape]:
    return [shape for shape in Diagram(narration).shapes() if "arrow" in shape.markup]


def test_the_pictures_of_the_readme_are_current() -> None:
    """`pytest --rewrite tests/structure/test_examples.py -k check` renews them."""
    bounds = Bounds(writes=0)  # as in the tutorial
    problem = RaftCheck(
        bounds, design_of(WRONG_VOTE), ("Leader Completeness",), None, True, code_of(design_of(WRONG_VOTE))
    )
    narration = narrated(problem.check(WHOLE).counterexample, bounds, design_of(WRONG_VOTE))
    for theme in ("light", "dark"):
        assert (ROOT / f"docs/images/counterexample-{theme}.svg").read_text(encoding="utf-8") == svg(narration, theme)


def test_the_file_and_the_page_have_the_same_shapes() -> None:
    narration = narrated(lost_entry(), BOUNDS, design_of(WRONG_VOTE))
    on_page = json.loads(to_json(Page(narration)))["drawing"]
    for shape in Diagram(narration).shapes():
        assert shape.markup in on_page
        assert shape.markup in svg(narration)


def test_concurrent_messages_go_from_their_sending_to_their_arrival() -> None:
    split_vote = RaftExplorer(Bounds(servers=4, crashes=1)).page("0i1.3i1.m0.m5.m1.m4", is_live=False).narration
    assert [(arrow.first_row, arrow.last_row) for arrow in arrows(split_vote)] == [(1, 3), (2, 4), (1, 5), (2, 6)]


def segments(arrow: Shape, row_ys: list[int], width: int) -> Iterator[tuple[complex, complex]]:
    """Yield the ends of each line of an arrow, in pixels."""
    top, height = row_ys[arrow.first_row], row_ys[arrow.last_row] - row_ys[arrow.first_row]

    def pixels(length: str, whole: int) -> float:
        return float(length[:-1]) * whole / 100 if length.endswith("%") else float(length)

    for line in ElementTree.fromstring(f"<g>{arrow.markup}</g>").iter("line"):
        start, end = (
            complex(pixels(line.get(f"x{n}"), width), top - RISE + pixels(line.get(f"y{n}"), height)) for n in "12"
        )
        yield start, end


@pytest.mark.parametrize("order", list(permutations(["m3", "m4", "m5"])), ids="".join)
def test_the_arrows_of_a_broadcast_do_not_look_like_a_relay(order: tuple[str, ...]) -> None:
    address = ".".join(["1i1.2i1.3i1.m0.m1.m2.0i1", *order])
    narration = Explorer(two_phase_commit.SYSTEM, []).page(address, is_live=False).narration
    for heights in product((28, 48), repeat=3):  # of the rows of the broadcast, with one line of text or with two
        row_ys = list(accumulate([0, *[28] * 7, *heights]))
        symbols = [complex(60 * step.lane + 30, y) for step, y in zip(narration.steps, row_ys[1:], strict=True)]
        for start, end in (segment for arrow in arrows(narration) for segment in segments(arrow, row_ys, 240)):
            points = [start + (end - start) * share / 40 for share in range(41)]
            assert min(abs(point - symbol) for point in points for symbol in symbols) > 7


def test_the_cross_of_a_lost_message_is_not_on_a_lane() -> None:
    explorer = Explorer(System(two_phase_commit.SYSTEM.processes, Network.UNORDERED), [])
    lost = arrows(explorer.page("0i0.x0.x1.x2", is_live=False).narration)
    ends = [end.real for arrow in lost for _, end in segments(arrow, [0, 28, 56, 84, 112], 240)]
    assert len(ends) == 3
    assert all(abs(end % 60 - 30) > 20 for end in ends)


def test_a_file_tells_omitted_entries_from_a_snapshot() -> None:
    entry = (ShownEntry(1, "w"),)
    for has_snapshot, caption in ((True, "▪ is an entry in a snapshot."), (False, "… is an omitted entry.")):
        states = [
            ShownState("leader", 1, log=entry, offset=1, has_snapshot=has_snapshot),
            ShownState("follower", 1, log=entry),
        ]
        text = shown_text(Narration("", ["s0", "s1"], states))
        assert caption in text
        assert ("▪" in text) == has_snapshot


def test_a_lost_message_does_not_arrive() -> None:
    explorer = Explorer(System(lease_lock.lease_lock().processes, Network.UNORDERED), [])
    lost, delivered = arrows(explorer.page("x0.m1", is_live=False).narration)
    assert "marker-end" not in lost.markup
    assert "marker-end" in delivered.markup


def test_any_text_is_only_text_and_lines_do_not_overlap() -> None:
    narration = narrated(lost_entry(), BOUNDS, design_of(WRONG_VOTE))
    narration.steps[0].text = "</text><script>\0 " + "long " * 50
    texts = list(ElementTree.fromstring(svg(narration)).iter(TEXT))
    assert any("</text><script>" in text.text for text in texts)
    (column,) = {text.get("x") for text in texts if "long" in text.text}
    baselines = [int(text.get("y")) for text in texts if text.get("x") == column]
    assert all(lower - upper >= 18 for upper, lower in pairwise(baselines))


def shown_text(narration: Narration) -> str:
    return " ".join(text.text for text in ElementTree.fromstring(svg(narration)).iter(TEXT))


def test_a_file_names_the_property_if_no_step_is_at_fault() -> None:
    system = lease_lock.lease_lock()
    found = check(system, [always("Never True", lambda state: False, "process")]).counterexample
    assert "Never True is violated" in shown_text(Narrator().counterexample(found))


def test_a_file_names_the_property_if_the_title_of_the_note_does_not() -> None:
    narration = narrated(lost_entry(), BOUNDS, design_of(WRONG_VOTE))
    narration.steps[-1].notes[0].title = "Raft forbids this"
    assert "Raft forbids this (Leader Completeness)" in shown_text(narration)
