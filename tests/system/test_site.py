"""The site that `make docs` builds, opened from disk."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import sync_playwright

from tests.conftest import ROOT


@pytest.mark.thorough
@pytest.mark.skipif(shutil.which("chromium") is None, reason="chromium is not installed")
def test_the_search_works_without_a_server_and_without_the_internet(tmp_path: Path) -> None:
    pytest.importorskip("mkdocs", reason="the extra docs is not installed")
    subprocess.run([sys.executable, "-m", "mkdocs", "build", "--quiet", "--site-dir", tmp_path], cwd=ROOT, check=True)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(offline=True)
        page.set_default_timeout(300_000)  # only so that a failure ends
        page.goto((tmp_path / "index.html").as_uri())
        page.locator(".md-search__input").press_sequentially("nemesis")
        page.locator(".md-search-result__link[href*='glossary']").first.wait_for()
        browser.close()
