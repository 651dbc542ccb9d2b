"""The explorer and the reports in headless Chromium. SCREENSHOTS=DIR saves pictures of them."""

import json
import os
import re
import shutil
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from raftproof.checking.explorer.behaviour_cache import MAX_SHOWN_ENTRIES
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.counterexample_file import narrated
from raftproof.cli.main import main
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.history.report.picture import page as history_page
from raftproof.judging.history.report.picture import picture
from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.html_page import save_report
from raftproof.narration.html_page import Page as ReportPage
from raftproof.narration.html_page import html
from tests.checker.checking.explorer.servers import served
from tests.checker.checking.explorer.test_play import take
from tests.checker.judging.adapter.adapters import replayed
from tests.checker.judging.adapter.test_liveness import IgnoresRejections, after, leave_one_behind
from tests.checker.judging.adapter.test_root_causes import two_leaders
from tests.checker.judging.history.report.contradictions import stale_read
from tests.checker.narration.counterexamples import BOUNDS, WRONG_VOTE, lost_entry
from tests.conftest import ROOT

HANG_MS = 240_000
"""Only ends a test that hangs."""

expect.set_options(timeout=HANG_MS)

ELECTION = ["s0 starts an election for term 1", "s1 votes for s0 in term 1", "s0 becomes leader"]
FIGURE_8 = [
    "s0 starts an election", "s2 votes for s0", "s0 becomes leader",
    "s1 starts an election", "s1 starts an election", "s2 votes for s1 in term 2", "s1 becomes leader",
    "s0 does not vote for s1 in term 2", "s0 starts an election", "s2 votes for s0 in term 3", "s0 becomes leader",
    "s2 refuses entry 2", "s0 gets a refusal", "s2 stores entry 1", "commits entry 1",
    "s1 does not vote for s0 in term 3", "s1 starts an election", "s2 votes for s1 in term 4", "s1 becomes leader",
]  # fmt: skip

CLASSES = "(nodes) => nodes.flatMap((node) => [...node.classList])"
IS_UNCOVERED = """(node) => {
  const box = node.getBoundingClientRect();
  return node.contains(document.elementFromPoint(box.x + 5, box.y + box.height / 2));
}"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    path = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if path is None:
        pytest.skip("chromium is not installed")
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=path)


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    errors: list[Exception] = []
    with browser.new_page(viewport={"width": 1280, "height": 900}) as opened:
        opened.set_default_timeout(HANG_MS)
        opened.on("pageerror", lambda error: errors.append(error))
        yield opened
    assert not errors


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with served("--terms 1") as address:
        yield address


def click(page: Page, *texts: str) -> None:
    for text in texts:
        count = page.locator("#steps li").count()
        assert text in page.inner_text("#options")
        page.locator("#options button", has_text=text).first.click()
        expect(page.locator("#steps li")).to_have_count(count + 1)
    page.mouse.move(0, 0)


def search(page: Page, condition: str) -> str:
    page.get_by_label("Take me there").fill(condition)
    page.keyboard.press("Enter")
    expect(page.locator("#answer")).not_to_contain_text("Searching")
    return page.inner_text("#answer")


def assert_fits(page: Page, name: str) -> None:
    """Nothing is wider than a desktop's screen or a phone's."""
    for width, scheme in ((390, "dark"), (1280, "light")):
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 900})
        page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
        if directory := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{directory}/{name}-{width}.png")
        for part in ("html", "#panel"):
            assert page.locator(part).evaluate("(node) => node.scrollWidth <= node.clientWidth"), (part, width)


@pytest.mark.slow
def test_a_design_shows_its_terms_its_waived_steps_and_all_commands(page: Page) -> None:
    with served("--rules examples/designs/witness.py:Witness") as address:
        page.goto(f"{address}#0i1.m1.m2.m4.m5.0i0.m7")
        expect(page.locator("#steps .differs")).to_have_count(2)
        assert "the entries of the witness lack their commands" in page.inner_text("#step-7")
        assert page.inner_text("#actions").startswith("Apart from that")
        expect(page.locator("#servers .differing")).to_have_count(2)
        assert "apart from 2 steps" in page.inner_text("#properties summary")
        page.click("#design summary")
        click(page, *(f"write w{number}" for number in range(2, 10)))
        terms = page.inner_text("#design")
        assert "any majority of the voters (2 of 3)" in terms
        assert "Recovery: if only a lost leader" in terms
        commands = page.locator(".moved .entry span")
        assert commands.all_inner_texts() == ["no-op", *(f"w{number}" for number in range(1, 10))]
        assert_fits(page, "design")
        for width in (390, 1100, 1280):
            page.set_viewport_size({"width": width, "height": 900})
            assert commands.evaluate_all("(all) => all.every((n) => n.clientHeight && n.scrollWidth <= n.clientWidth)")


def test_elect_commit_go_back_branch_and_reload(page: Page, url: str) -> None:
    page.goto(url)
    click(page, *ELECTION)
    assert "BecomeLeader (section 5.2)" in page.inner_text("#actions")
    assert page.locator("#servers mark").all_inner_texts() == ["leader"]
    click(page, "write w1", "s2 stores entry 1", "commits entry 1", "s2 stores entry 2", "commits entry 2")
    committed = page.locator(".moved .committed")
    address = page.url
    expect(committed).to_have_count(2)
    assert_fits(page, "explorer")
    page.get_by_role("button", name="Previous").click()
    expect(committed).to_have_count(1)
    click(page, "s0 crashes")
    page.locator("#branches a").click()
    expect(page).to_have_url(address)
    page.reload()
    expect(committed).to_have_count(2)


@pytest.mark.slow
def test_the_keyboard_alone_is_enough_and_each_step_is_announced(page: Page, url: str) -> None:
    page.goto(url)
    page.keyboard.press("ArrowDown")
    expect(page.locator("#position-text")).to_have_text("Preview")
    for key, text in (
        ("Enter", "After step 1. s0 starts"),
        ("ArrowLeft", "At the start"),
        ("ArrowRight", "After step 1"),
    ):
        page.keyboard.press(key)
        expect(page.locator("#announcement")).to_contain_text(text)


def expect_step(page: Page, number: int) -> None:
    expect(page.locator("#position-text")).to_have_text(f"After step {number}")


@pytest.mark.slow
def test_the_link_of_a_row_opens_that_step_in_a_new_tab(page: Page, tmp_path: Path) -> None:
    assert main(["mutants", "half-rounded-down", "--save", str(tmp_path)]) == 0
    with served(f"{tmp_path}/half-rounded-down-election-safety.json") as live:
        page.goto(live)
        page.keyboard.press("Home")
        expect(page.locator("#steps li")).to_have_count(0)
        click(page, "s2 crashes", "s1 crashes", "s0 crashes")
        link = page.locator("#step-2").evaluate("(link) => link.href")
        page.goto("about:blank")
        page.goto(link)
        expect(page.locator("#steps li")).to_contain_text(["s2 crashes", "s1 crashes"])
        expect_step(page, 2)


@pytest.mark.slow
def test_neither_a_stopped_server_nor_a_bad_step_loses_steps(page: Page, url: str) -> None:
    page.goto(f"{url}#0i1.m0.m99")
    expect(page.locator("#notices")).to_contain_text("step 3 of the behaviour is not possible")
    expect_step(page, 2)
    for control, number in ((page.locator("#options button").first, 3), (page.locator("#step-1"), 1)):
        before = page.url
        page.route("**/ask", lambda route: route.abort(), times=1)
        control.click()
        expect(page.locator("#notices")).to_contain_text("not responding")
        assert page.url == before
        assert_fits(page, "not-responding")
        control.click()
        expect(page.locator("#steps li")).to_have_count(number)
        expect(page.locator("#notices .bad")).to_have_count(0)


@pytest.mark.slow
def test_back_pauses_play_and_returns_to_where_it_began(page: Page, url: str) -> None:
    page.goto(url)
    click(page, *ELECTION)
    for pauses in (True, False):
        page.click("#play")
        expect(page.locator("#step-5")).to_be_attached()
        if pauses:
            page.click("#play")
        expect(page.locator("body")).not_to_have_class("loading")
        page.go_back()
        expect(page.locator("#play")).to_have_text("Play")
        expect_step(page, 3)


@pytest.mark.slow
def test_clicks_wait_for_a_slow_answer(page: Page, url: str) -> None:
    page.goto(url)
    held = []
    page.route("**/ask", lambda route: held.append(route), times=1)
    page.get_by_label("Keep s1 down").click()
    page.locator("#options button", has_text="s2 crashes").click()
    page.click("#play")
    held[0].continue_()
    expect(page.locator("#step-3")).to_be_attached()
    assert page.url.partition("#")[2].startswith("d1.2i0")

    page.goto("about:blank")
    page.goto(url)
    page.route("**/ask", lambda route: held.append(route), times=1)
    page.get_by_label("Keep s1 down").click()
    page.locator("#options button", has_text="s1 starts").click()
    held[1].continue_()
    expect(page.locator("#notices")).to_contain_text("“s1 starts an election for term 1” is no longer possible")


@pytest.mark.slow
@pytest.mark.parametrize("width", [1280, 390])
def test_the_current_step_is_in_view_after_a_reload_and_a_search(page: Page, url: str, width: int) -> None:
    def assert_in_view(name: str) -> None:
        for row in ("[aria-current]", "#options button"):
            assert page.locator(row).first.evaluate(IS_UNCOVERED), row
        if directory := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{directory}/{name}-{width}.png")

    page.set_viewport_size({"width": width, "height": 700})
    page.goto(f"{url}#{'.'.join(['2i0'] * 33)}")
    expect_step(page, 33)
    assert_in_view("reloaded")
    search(page, "s0 is leader")
    expect_step(page, 36)
    assert page.locator(".found .number").all_inner_texts() == ["34", "35", "36"]
    assert "a shortest path has 3 steps" in page.inner_text("#step-34")
    assert_in_view("found")


@pytest.mark.slow
def test_keys_work_after_a_click_in_the_panel(page: Page, url: str) -> None:
    page.goto(f"{url}#0i1.m0")
    expect_step(page, 2)
    page.click("#position-text")
    expect(page.locator("#panel")).to_be_focused()
    page.keyboard.press("ArrowLeft")
    expect_step(page, 1)
    page.keyboard.press("Shift+P")
    expect(page.locator("#step-3")).to_be_attached()


@pytest.mark.slow
def test_the_legend_has_every_kind_of_cell(page: Page) -> None:
    writes = RaftExplorer(BOUNDS)
    shown = writes.page("0i1.m0.m2")
    for text in [*["s0 is asked by a client"] * MAX_SHOWN_ENTRIES, "s2 crashes"]:
        shown = take(writes, shown, text)
    with served() as live:
        page.goto(f"{live}#{'.'.join(shown.ids)}")
        expect(page.locator("#servers .omitted").first).to_be_visible()
        expect(page.locator(".snapshot")).to_have_count(0)
        in_logs, in_legend = (page.locator(f"{part} .entry").evaluate_all(CLASSES) for part in ("#servers", ".legend"))
        assert set(in_logs) <= set(in_legend)
        page.keyboard.press("End")
        assert_fits(page, "omitted")


@pytest.mark.slow
def test_a_history_is_drawn_in_order_and_within_the_window(page: Page, tmp_path: Path) -> None:
    judgement = stale_read("מפתח", "ישן", "חדש")
    (tmp_path / "history.html").write_text(history_page(judgement), "utf-8")
    (tmp_path / "history.svg").write_text(picture(judgement), "utf-8")
    for name, width in product(("history.html", "history.svg"), (390, 960, 1200)):
        page.set_viewport_size({"width": width, "height": 700})
        page.goto((tmp_path / name).as_uri())
        assert page.evaluate("document.querySelector('.impossible').getBoundingClientRect().right") <= width
    key, arrow, value = page.evaluate(
        """() => {
          const label = document.querySelector(".impossible").lastChild;
          return [..."מ>ש"].map((letter) => label.getStartPositionOfChar(label.textContent.indexOf(letter)).x);
        }"""
    )
    assert key < arrow < value


@pytest.mark.slow
def test_a_server_that_is_down_and_a_cut_link_bind_clicks_play_and_the_search(page: Page, url: str) -> None:
    page.goto(url)
    expect(page.get_by_label("Legend")).to_contain_text("a message arrives")
    click(page, ELECTION[0])
    page.get_by_label("Keep s1 down").click()
    page.get_by_label("Cut the link between s0 and s2").click()
    expect(page.locator("#notices")).to_contain_text("No quorum is left, because s1 is down and the link s0-s2 is cut")
    expect(page.locator("#servers .down .role")).to_have_text("down")
    assert not re.search("s1 |s2 votes", page.inner_text("#options"))
    assert "no path leads there" in search(page, "s0 is leader")
    assert_fits(page, "faults")
    page.get_by_role("button", name="Play").click()
    expect(page.locator("#play")).to_have_text("Play")  # it pauses, because --terms 1 allows no further election
    expect(page.locator("#notices")).to_contain_text("--terms 1")
    assert "becomes leader" not in page.inner_text("#steps")
    page.keyboard.press("Home")
    expect(page.get_by_label("Keep s1 down")).to_have_attribute("aria-pressed", "false")
    page.get_by_role("button", name="Random step").click()
    expect(page.locator("#steps li")).to_have_count(1)
    page.keyboard.press("Home")
    expect(page.locator("#steps li")).to_have_count(0)
    assert "a shortest path" in search(page, "s0 is leader")


@pytest.mark.slow
def test_play_replaces_a_leader_that_is_down_and_commits_a_write(page: Page) -> None:
    with served() as unbounded:
        page.goto(f"{unbounded}#0i1.m0.m2.m4.m5")
        expect(page.locator("#steps li")).to_have_count(5)
        page.get_by_label("Keep s0 down").click()
        expect(page.locator("#servers .down .role")).to_have_text("down")
        page.get_by_role("button", name="Play").click()
        expect(page.locator("#servers .committed", has_text="w1").first).to_be_attached()
        expect(page.locator("#play")).to_have_text("Pause")
        page.click("#step-3")
        expect(page.locator("#position-text")).to_have_text("After step 3")
        expect(page.locator("#servers .role").first).to_contain_text("leader")


def test_an_embedded_report_can_be_stepped_through_without_disturbing_its_parent(page: Page, tmp_path: Path) -> None:
    (tmp_path / "report.html").write_text(
        html(ReportPage(narrated(lost_entry(), BOUNDS, design_of(WRONG_VOTE)))), "utf-8"
    )
    frame = '<iframe src="report.html?theme=dark#7" width="360" height="620"></iframe>'
    (tmp_path / "parent.html").write_text(f'<div style="height: 2000px"></div>{frame}')
    page.goto((tmp_path / "parent.html").as_uri())
    report = page.frame_locator("iframe")
    expect(report.locator("#position-text")).to_have_text("After step 7 of 8")
    expect(report.locator("html")).to_have_css("color-scheme", "dark")
    entries = page.evaluate("history.length")
    for control, position in (("#forward", "step 8"), ("#step-2", "step 2"), ("#play", "step [3-8]")):
        report.locator(control).dispatch_event("click")  # a real click would scroll the parent
        expect(report.locator("#announcement")).to_contain_text(re.compile(position))
    assert page.evaluate("[scrollY, document.activeElement.tagName, history.length]") == [0, "BODY", entries]


@pytest.mark.slow
def test_a_loop_is_drawn_and_reopens_in_the_explorer(
    page: Page, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    model = [f"{ROOT}/examples/textbook/token_ring.py", "--set=N=4", "--set=M=2"]
    assert main(["check", *model, "--save", str(tmp_path)]) == 1
    options = capsys.readouterr().out.partition("To explore it: raftproof explorer ")[2].splitlines()[0]
    with served(options) as live:
        for name, address in (("loop", (tmp_path / "token-ring-stabilizes.html").as_uri()), ("live-loop", live)):
            page.goto(address)
            expect(page.locator("#steps li")).to_have_count(8)
            expect(page.locator("#steps li").first).to_contain_text("This loop")
            assert_fits(page, name)


@pytest.mark.slow
def test_two_leaders_are_found_in_a_mutant_and_not_in_raft(page: Page, url: str) -> None:
    page.goto(url)
    example = page.get_by_label("Take me there").get_attribute("placeholder")
    assert re.search("no path leads there.*A correct Raft never", search(page, "two leaders"))
    assert "unknown condition" in search(page, "__import__('os')")
    assert "a shortest path" in search(page, example.removeprefix("e.g. "))
    with served("--mutant half-rounded-down") as mutant:
        page.goto(mutant)
        assert "a shortest path has 2 steps" in search(page, "two leaders")
        expect(page.locator("h1")).to_have_text("Step 2 breaks Election Safety")
        page.go_back()
        expect(page.locator("#answer")).to_be_empty()


@pytest.mark.slow
def test_a_long_search_can_be_stopped(page: Page) -> None:
    with served("--servers 5 --terms 5") as large:
        page.goto(large)
        page.get_by_label("Take me there").fill("two leaders")
        page.keyboard.press("Enter")
        expect(page.locator("#answer")).to_contain_text("states")
        page.click("#stop")
        expect(page.locator("#answer")).to_contain_text("stopped")
        click(page, *ELECTION[:1])


@pytest.mark.slow
def test_figure_8_by_clicks_and_as_a_report(page: Page, tmp_path: Path) -> None:
    options = "--mutant commit-old-terms --terms 4 --writes 0 --crashes 0 --batch 1"
    report = tmp_path / "report.html"
    with served(options) as mutant:
        page.goto(mutant)
        click(page, *FIGURE_8)
    assert main(["explorer", *options.split(), "--at", page.url, "--html", str(report)]) == 0
    assert report.stat().st_size < 100_000
    requests = []
    page.on("request", lambda request: requests.append(request.url))
    page.goto(report.as_uri())
    assert page.inner_text("h1") == "Step 19 breaks Leader Completeness"
    assert "Raft forbids step 15" in page.inner_text("header")
    assert_fits(page, "report")
    assert len(re.findall(rb"/Type /Page\b", page.pdf())) <= 2
    page.keyboard.press("ArrowUp")
    expect(page.locator("#position-text")).to_have_text("After step 18 of 19")
    assert requests == [report.as_uri()]


@pytest.mark.slow
def test_a_saved_counterexample_opens_and_can_be_left(page: Page, tmp_path: Path) -> None:
    assert main(["mutants", "half-rounded-down", "--save", str(tmp_path)]) == 0
    saved = tmp_path / "half-rounded-down-election-safety"
    with served(f"{saved}.json") as live:
        for address in (f"{saved.as_uri()}.html", live):
            page.goto(address)
            assert "were both elected in term 1" in page.inner_text("header")
        page.keyboard.press("Home")
        expect(page.locator("h1")).to_have_text("Explore a cluster")


@pytest.mark.slow
def test_five_servers_with_thirty_messages_fit(page: Page) -> None:
    with served("--servers 5 --terms 3 --writes 2") as large:
        page.goto(large)
        click(page, *ELECTION[:2], "s2 votes", "s0 gets a vote", "s0 becomes leader", "write w1", "write w2")
        click(page, "s3 starts", "s4 starts", "s4 starts", "s1 starts", "s2 starts", "s3 starts")
        assert page.inner_text("#messages summary") == "30 messages in flight"
        assert_fits(page, "five-servers")


@pytest.mark.slow
def test_a_system_of_ones_own(page: Page) -> None:
    code = "from examples.lease_lock import PROPERTIES, lease_lock; from raftproof import explorer\n"
    code += "explorer(lease_lock(wrong=True), PROPERTIES, browser=False)"
    with served(code=code) as own:
        page.goto(own)
        click(page, "receives 'acquire' from p3")
        assert "a shortest path has 12 steps" in search(page, "No update is lost is violated")
        expect(page.locator("h1")).to_have_text("Step 13 breaks No update is lost")
        assert_fits(page, "own")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "command", "title"),
    [
        ("trace", "explorer {data}/traces/cases/29-restart-forgets-vote.jsonl --html {out}.html", "breaks"),
        ("etcd", "explorer {data}/traces/cases/00-base.ndjson --html {out}.html", "The trace is accepted"),
        ("schedule", "explorer {data}/schedules/two-leaders.json --html {out}.html", "breaks"),
    ],
)
def test_recordings_have_the_same_look(page: Page, name: str, command: str, title: str, tmp_path: Path) -> None:
    assert main([word.format(data=ROOT / "tests/data", out=tmp_path / "out") for word in command.split()]) in (0, 1)
    page.goto((tmp_path / "out.html").as_uri())
    assert title in page.inner_text("h1")
    assert page.locator(".broken[aria-current]").count() == ("accepted" not in title)
    assert_fits(page, name)


def test_a_saved_file_cannot_run_code(page: Page, tmp_path: Path) -> None:
    evil = "</script><script>window.ran=1</script><img src=x onerror='window.ran=1'><!--{script}"
    text = (ROOT / "tests/data/traces/cases/20-base.jsonl").read_text()
    name = json.loads(text.splitlines()[0])["servers"][0]
    (tmp_path / "trace").write_text(text.replace(json.dumps(name), json.dumps(evil)))
    assert main(["explorer", str(tmp_path / "trace"), "--html", str(tmp_path / "out.html")]) == 0
    page.goto((tmp_path / "out.html").as_uri())
    assert evil in page.inner_text("#steps")
    assert (page.evaluate("window.ran"), page.locator("img").count()) == (None, 0)


def test_only_the_own_page_can_drive_the_server(url: str) -> None:
    def status(path: str, body: bytes | None, **headers: str) -> int:
        try:
            response = build_opener(ProxyHandler({})).open(Request(url + path, body, headers))
        except HTTPError as error:
            response = error
        with response:
            return response.status

    own = url.rstrip("/")
    question = b'{"address": ""}'
    assert status("ask", question, Origin=own) == 200
    assert status("ask", question) == 403
    assert {
        status("ask", question, Origin=other) for other in ("null", "http://evil.example", "http://127.0.0.1:1")
    } == {403}
    assert status("ask", question, Origin="http://evil.example", Host="evil.example") == 400
    assert status("", None, Host="evil.example") == 400
    assert [status("ask", body, Origin=own) for body in (b"[", b"\xff")] == [400, 400]
    assert status("ask", b"", Origin=own, **{"Content-Length": "2000001"}) == 413


@pytest.mark.slow
@pytest.mark.parametrize("width", [1280, 390])
def test_a_report_lets_the_reader_choose_a_finding_and_its_steps(page: Page, tmp_path: Path, width: int) -> None:
    save_report(adapter_report(two_leaders()), tmp_path)
    page.set_viewport_size({"width": width, "height": 900})
    page.goto((tmp_path / "report.html").as_uri())
    page.get_by_role("link", name="step 6").click()
    expect(page.locator("#steps [aria-current]")).to_contain_text("server 1 becomes leader of term 2")
    expect(page.locator("#servers .role", has_text="leader")).to_have_count(2)
    page.locator(".contents a").last.click()
    expect(page.locator("[data-finding]:visible h2")).to_contain_text("Deviation outside the proof: UpdateTerm.vote")
    expect(page.locator("#position-text")).to_have_text("After step 3 of 3")
    page.keyboard.press("ArrowLeft")
    expect(page.locator("#position-text")).to_have_text("After step 2 of 3")
    assert page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.slow
def test_the_page_of_a_stall_shows_lost_messages_and_calls_no_running_server_down(page: Page, tmp_path: Path) -> None:
    adapter = ReferenceAdapter(IgnoresRejections)
    report = adapter_report(replayed(adapter, after(leave_one_behind, adapter, down="2").schedule))
    save_report(report, tmp_path)
    start = report.findings[0].main.narration.liveness_test_start
    page.goto(f"{(tmp_path / 'report.html').as_uri()}#1/{start}")
    expect(page.locator("#messages")).to_contain_text("1 → 3")
    expect(page.locator("#servers .down, #lost-messages")).to_have_count(0)
    newest = page.locator("#messages li span").first.inner_text()
    page.keyboard.press("ArrowRight")
    expect(page.locator("#servers .down")).to_have_count(0)
    expect(page.locator("body")).to_contain_text("server 2 stays cut off")
    expect(page.locator("#servers .role", has_text="cut off")).to_have_count(1)
    expect(page.locator("#lost-messages")).to_contain_text(newest)
    expect(page.locator("#messages li", has_text=newest)).to_have_count(0)
