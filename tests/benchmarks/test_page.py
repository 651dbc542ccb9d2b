"""The page of measurements is generated from the benchmarks."""

import sys

from benchmarks import page

TEXT = """Before.

<!-- measured: {} -->
{}<!-- end -->

<!-- measured: spin -->
| kept |
<!-- end -->
"""


def test_only_the_chosen_table_is_measured_again(tmp_path, monkeypatch):
    file = tmp_path / "page.md"
    file.write_text(TEXT.format("terms --bounds 3,2,0", "| old |\n"))
    commands = []

    def check_output(arguments, **_):
        commands.append(arguments[2:])
        return "progress\n| a \\1 |\n|---|\nremark\n"

    monkeypatch.setattr(page, "PAGE", file)
    monkeypatch.setattr(page, "machine", lambda: "one core")
    monkeypatch.setattr(page.subprocess, "check_output", check_output)
    monkeypatch.setattr(sys, "argv", ["page", "terms"])
    page.main()
    caption = f"`python -m benchmarks.terms --bounds 3,2,0`, version {page.__version__}, on one core."
    assert commands == [["benchmarks.terms", "--bounds", "3,2,0"]]
    assert file.read_text() == TEXT.format("terms --bounds 3,2,0", f"\n| a \\1 |\n|---|\n\n{caption}\n\n")


def test_a_caption_names_only_a_machine_that_the_introduction_does_not(monkeypatch):
    monkeypatch.setattr(page.subprocess, "check_output", lambda *_, **__: "| a |\n")
    text = (
        f"We measured version {page.__version__},\non one core.\n## Tables\nversion {page.__version__}, on two cores."
    )
    for machine, is_named in [("one core", False), ("two cores", True)]:
        monkeypatch.setattr(page, "machine", lambda machine=machine: machine)
        assert (machine in page.measured("spin", text)) == is_named


def test_every_table_of_the_real_page_has_been_measured():
    blocks = list(page.BLOCK.finditer(page.PAGE.read_text(encoding="utf-8")))
    assert blocks
    assert [block["command"] for block in blocks if f"`python -m benchmarks.{block['command']}`" not in block[0]] == []
