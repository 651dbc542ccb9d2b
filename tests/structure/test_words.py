"""One meaning for each name, and the field's word for each thing: see docs/reference/glossary.md."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterable

import pytest

from tests.conftest import ROOT
from tests.structure.test_source_conventions import PACKAGES, parsed, paths

SOURCES = [path for package in PACKAGES for _, path in paths(package)]

MESSAGE = {"raftimpl/core/types.py", "raftproof/oracle/trace_format.py"}
STEP = {"raftimpl/core/types.py", "raftproof/model/process.py"}
ONE_MEANING = {
    "AppendEntries": MESSAGE,
    "AppendEntriesResponse": MESSAGE,
    "InstallSnapshot": MESSAGE,
    "PreVoteResponse": MESSAGE,
    "RequestVote": MESSAGE,
    "RequestVoteResponse": MESSAGE,
    "TimeoutNow": MESSAGE,
    "Entry": {"raftimpl/core/types.py", "raftspec/universe.py"},
    "Send": STEP,
    "Step": STEP,
}
"""The same thing in two layers that must not share a class."""

RETIRED = {
    "calm network": "synchronous network",
    "change of the members": "membership change",
    "data folder": "data directory",
    "doubt": "open condition",
    "in the end": "eventually",
    "keep all writes": "durability",
    "law": "step lemma",
    "left out": "skipped",
    "own field": "custom field",
    "own option": "custom option",
    "own quorum": "custom quorum",
    "scene": "macro step",
    "stalled disk": "hanging disk",
    "standstill": "stall",
    "stories": "narrations",
    "story": "narration",
    "timeline": "narration",
    "under way": "in flight",
}

STORED_KEYS = ('"story"', "`story`", "under_way")
"""Keys in saved files: of a schedule's steps, and the core's `snapshots_under_way` in counterexamples."""

GLOSSARY = re.findall(r"^- \*\*(.+?):\*\*", (ROOT / "docs/reference/glossary.md").read_text("utf-8").lower(), re.M)
MAX_COINED_TERMS = 60
WORDS_FOR_USERS = {"abstract state", "adapter", "deviation", "duty", "kit", "stall"}

EVERYDAY_WORDS = {
    "case", "caveat", "claimed", "core", "counts", "exploration", "finding", "move", "node", "rule", "situation",
    "turn", "variant", "work",
}  # fmt: skip
"""Terms of the glossary that a newcomer understands in their everyday sense."""

ITALIC = re.compile(r"(?<![\w*`])\*([A-Za-z][A-Za-z'\s-]*[a-z])\*(?![\w*])")


def terms_in(text: str, terms: Iterable[str]) -> list[str]:
    """Return those of the terms that a text uses, also in the plural or as a part of an identifier."""
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text).replace("_", " ")
    words = " ".join(spaced.lower().split()).replace("in doubt", "")  # which is plain English
    return [term for term in terms if term in words and re.search(rf"\b{term}s?\b", words)]


def test_no_two_classes_share_a_name() -> None:
    files = defaultdict(set)
    for path in SOURCES:
        for node in parsed(path).body:
            if isinstance(node, ast.ClassDef):
                files[node.name].add("/".join(path.relative_to(ROOT).parts[1:]))
    assert {name: found for name, found in files.items() if len(found) > 1} == ONE_MEANING


@pytest.mark.costly
def test_retired_words_do_not_come_back() -> None:
    documents = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted((ROOT / "docs").rglob("*.md"))]
    found = []
    for path in (*SOURCES, *documents):
        text = path.read_text(encoding="utf-8")
        for key in STORED_KEYS:
            text = text.replace(key, "")
        name = path.relative_to(ROOT)
        found += [f"{name}: write {RETIRED[word]!r}, not {word!r}" for word in terms_in(f"{name} {text}", RETIRED)]
    assert found == []


def test_words_are_found_inside_identifiers_but_not_inside_other_words() -> None:
    assert terms_in("StepLaws, MAX_LEFT_OUT, history, unknown_fields", RETIRED) == ["law", "left out"]


def test_the_glossary_is_short_and_defines_each_term_once() -> None:
    assert len(set(GLOSSARY)) == len(GLOSSARY) <= MAX_COINED_TERMS
    assert set(GLOSSARY) >= WORDS_FOR_USERS | EVERYDAY_WORDS


def test_every_term_that_a_docstring_defines_is_in_the_glossary() -> None:
    known = {*GLOSSARY, *(f"{term}s" for term in GLOSSARY)}
    missing = [
        f"{path.relative_to(ROOT)}: {term}"
        for path in SOURCES
        for term in ITALIC.findall(path.read_text(encoding="utf-8"))
        if " ".join(term.lower().split()) not in known
    ]
    assert missing == []


def test_the_readme_and_the_tutorials_use_only_the_words_for_users() -> None:
    internal = sorted(set(GLOSSARY) - WORDS_FOR_USERS - EVERYDAY_WORDS)
    options_and_link_targets = re.compile(r"--[a-z-]+|\]\(.*?\)")
    found = [
        f"{path.relative_to(ROOT)}: {term}"
        for path in (ROOT / "README.md", *sorted((ROOT / "docs/tutorials").glob("*.md")))
        for term in terms_in(options_and_link_targets.sub("", path.read_text(encoding="utf-8")), internal)
    ]
    assert found == []
