"""The names of the files in the directory of --save."""

import re
from pathlib import Path

from raftproof.adapter.findings.reproductions import Reproduction

PAGE_NAME = "report.html"

SCHEDULE_NAME = re.compile(r"finding-\d+[a-z]?-[a-z0-9-]+\.json")


def schedule_path(directory: Path, label: str, found: Reproduction) -> Path:
    return directory / schedule_name(label, found)


def schedule_name(label: str, found: Reproduction) -> str:
    return f"finding-{label}-{re.sub(r'[^a-z0-9]+', '-', found.symptom.rule.lower()).strip('-')[:60]}.json"
