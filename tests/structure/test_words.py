"""One meaning for each name, and the field's word for each thing: see docs/reference/glossary.md."""

import ast
import re
from collections import defaultdict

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
    "in the end": "eventually",
    "keep all writes": "durability",
    "scene": "macro step",
    "under way": "in flight",
}


def test_no_two_classes_share_a_name() -> None:
    files = defaultdict(set)
    for path in SOURCES:
        for node in parsed(path).body:
            if isinstance(node, ast.ClassDef):
                files[node.name].add("/".join(path.relative_to(ROOT).parts[1:]))
    assert {name: found for name, found in files.items() if len(found) > 1} == ONE_MEANING


def test_retired_words_do_not_come_back() -> None:
    documents = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted((ROOT / "docs").rglob("*.md"))]
    retired = re.compile(rf"\b({'|'.join(RETIRED)})s?\b")
    found = [
        f"{path.relative_to(ROOT)}: write {RETIRED[word]!r}, not {word!r}"
        for path in (*SOURCES, *documents)
        for word in retired.findall(" ".join(path.read_text(encoding="utf-8").lower().split()))
    ]
    assert found == []
