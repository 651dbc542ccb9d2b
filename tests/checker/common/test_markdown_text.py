"""Markdown in a narrow terminal."""

import pytest

from raftproof.common.report.markdown_text import reflow_markdown

DOCUMENT = """\
# A title that is longer than the terminal is wide

A paragraph that is longer than the terminal
is wide.
- An item that is longer than the terminal
  is wide.
- Another.

```sh
raftproof check --servers 3 --terms 2 --writes 1

raftproof prove
```

| Option | Meaning |
|---|---|
| `a \\| b` | A cell that does not fit into the row |

| a | b |
|---|---|
| 1 | 2 |
"""

REFLOWED = """\
# A title that is longer than the terminal is wide

A paragraph that is longer than the
terminal is wide.
- An item that is longer than the
  terminal is wide.
- Another.

```sh
raftproof check --servers 3 --terms 2 --writes 1

raftproof prove
```

- Option: `a \\| b`
  Meaning: A cell that does not fit into
    the row

| a | b |
|---|---|
| 1 | 2 |
"""


def test_prose_and_wide_tables_follow_the_width_but_code_does_not(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    assert reflow_markdown(DOCUMENT) == REFLOWED
