"""A Raft that sends its entries only with the next heartbeat, like the tutorial's, can be checked without bounds."""

import sys
from importlib import import_module
from pathlib import Path

import pytest

from raftproof import check_adapter
from tests.conftest import ROOT
from tests.structure.test_examples import add_to_file, examples
from tests.support.sizes import sized

LOOP = "    for index, entry in enumerate(request.entries"

BUGS = {
    "forgets its vote": ("my_server.py", '"vote": state.vote, ', ""),
    "always truncates": ("my_raft.py", LOOP, f"    state = state.replace(log=state.log[: request.prev_index])\n{LOOP}"),
}


@pytest.mark.slow
@pytest.mark.parametrize("bug", [None, *BUGS])
def test_only_the_correct_server_holds(bug: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for block in examples(ROOT / "docs/tutorials/pytest.md"):
        add_to_file(block, tmp_path)
    if bug:
        file, old, new = BUGS[bug]
        (tmp_path / file).write_text((tmp_path / file).read_text().replace(old, new))
    monkeypatch.syspath_prepend(tmp_path)
    server = import_module("my_server").MyServer
    del sys.modules["my_server"], sys.modules["my_raft"]
    result = check_adapter(server, explorations=[] if bug else sized(["one write"], []))
    assert result.verdict == ("violated" if bug else "holds"), str(result)
