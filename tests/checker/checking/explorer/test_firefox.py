"""The explorer and a report in headless Firefox. SCREENSHOTS=DIR saves pictures of them.

Playwright needs its own build of Firefox, so this test controls the installed one through WebDriver BiDi.
"""

import json
import os
import re
import shutil
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from websockets.sync.client import ClientConnection, connect

from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.counterexample_file import narrated
from raftproof.narration.html_page import Page, html
from tests.checker.checking.explorer.servers import served
from tests.checker.narration.counterexamples import BOUNDS, WRONG_VOTE, lost_entry

HANG_SECONDS = 240
"""Only ends a test that hangs."""

ENTER = "\ue007"
LEFT_ARROW = "\ue012"


class Tab:
    """A tab of Firefox. `errors` has the uncaught exceptions of its pages."""

    def __init__(self, connection: ClientConnection) -> None:
        self._connection = connection
        self._ids = count()
        self.errors: list[str] = []
        self._call("session.new", capabilities={})
        self._call("session.subscribe", events=["log.entryAdded"])
        self._context = self._call("browsingContext.create", type="tab")["context"]
        self.command("setViewport", viewport={"width": 1280, "height": 900})

    def _call(self, method: str, **parameters: Any) -> dict[str, Any]:
        self._connection.send(json.dumps({"id": next(self._ids), "method": method, "params": parameters}))
        while (answer := json.loads(self._connection.recv(HANG_SECONDS)))["type"] == "event":
            if answer["params"]["type"] == "javascript":
                self.errors.append(answer["params"]["text"])
        assert answer["type"] == "success", answer
        return answer["result"]

    def command(self, name: str, **parameters: Any) -> dict[str, Any]:
        return self._call(f"browsingContext.{name}", context=self._context, **parameters)

    def evaluate(self, expression: str) -> dict[str, Any]:
        answer = self._call(
            "script.evaluate", expression=expression, target={"context": self._context}, awaitPromise=True
        )
        assert answer["type"] == "success", answer
        return answer["result"]

    def find(self, selector: str, text: str = "") -> dict[str, Any]:
        """Wait for an element that contains a text."""
        nodes = f"[...document.querySelectorAll({selector!r})]"
        found = f"{nodes}.find((node) => node.textContent.includes({text!r}))"
        return self.evaluate(f"new Promise((done) => setInterval(() => {found} && done({found}), 20))")

    def click(self, selector: str, text: str = "") -> None:
        origin = {"type": "element", "element": {"sharedId": self.find(selector, text)["sharedId"]}}
        buttons = [{"type": kind, "button": 0} for kind in ("pointerDown", "pointerUp")]
        self._act("pointer", [{"type": "pointerMove", "x": 0, "y": 0, "origin": origin}, *buttons])

    def press(self, keys: str) -> None:
        self._act("key", [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")])

    def _act(self, device: str, actions: list[dict[str, Any]]) -> None:
        source = {"type": device, "id": device, "actions": actions}
        self._call("input.performActions", context=self._context, actions=[source])

    def assert_drawn(self, name: str) -> None:
        """The page fits the window, and the symbol of each step lies in that step's row."""
        if directory := os.environ.get("SCREENSHOTS"):
            Path(directory, f"firefox-{name}.png").write_bytes(b64decode(self.command("captureScreenshot")["data"]))
        assert self.evaluate("document.documentElement.scrollWidth <= innerWidth")["value"]
        assert self.evaluate("""{
          const rows = [...document.querySelectorAll("#steps li")].map((row) => row.getBoundingClientRect());
          const symbols = [...document.querySelectorAll("#drawing > svg > svg > :first-child")];
          rows.length > 0 && rows.every((row, index) => {
            const symbol = symbols[index].getBoundingClientRect();
            return symbol.width > 0 && row.top <= symbol.top && symbol.bottom <= row.bottom;
          });
        }""")["value"]


@pytest.fixture
def tab(tmp_path: Path) -> Iterator[Tab]:
    path = shutil.which("firefox-esr") or shutil.which("firefox")
    if path is None:
        pytest.skip("Firefox is not installed")
    (tmp_path / "profile").mkdir()
    command = [path, "--headless", "--no-remote", "--profile", tmp_path / "profile", "--remote-debugging-port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            address = next((found[0] for line in process.stdout if (found := re.search(r"ws://\S+", line))), None)
            assert address, f"{path} did not start"
            with connect(f"{address}/session", proxy=None, max_size=None, open_timeout=HANG_SECONDS) as connection:
                yield Tab(connection)
        finally:
            process.terminate()


@pytest.mark.slow
def test_the_explorer_and_a_report_work_in_firefox(tab: Tab, tmp_path: Path) -> None:
    with served("--terms 1") as url:
        tab.command("navigate", url=url, wait="complete")
        for number, text in enumerate(["s0 starts an election", "s1 votes for s0", "s0 becomes leader"], 1):
            tab.click("#options button", text)
            tab.find(f"#step-{number}", text)
        tab.click("#condition")
        tab.press("s0 commits entry 1" + ENTER)
        tab.find(".found", "a shortest path has 2 steps")
        tab.assert_drawn("explorer")
        link = tab.evaluate("document.getElementById('step-4').href")["value"]
        tab.command("traverseHistory", delta=-1)
        tab.find("#announcement", "After step 3")
        tab.command("navigate", url="about:blank", wait="complete")
        tab.command("navigate", url=link, wait="complete")
        tab.find("#announcement", "After step 4")

    report = tmp_path / "report.html"
    report.write_text(html(Page(narrated(lost_entry(), BOUNDS, design_of(WRONG_VOTE)))), "utf-8")
    tab.command("navigate", url=report.as_uri(), wait="complete")
    tab.find("h1", "Step 8 breaks Leader Completeness")
    tab.assert_drawn("report")
    tab.click("#step-5")
    tab.find("#position-text", "After step 5 of 8")
    tab.press(LEFT_ARROW)
    tab.find("#position-text", "After step 4 of 8")
    assert not tab.errors
