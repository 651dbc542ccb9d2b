"""The distribution raftserver installs without the tools and their dependencies."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from raftproof.common.version import __version__
from tests.server.system.library.programs import PYTHON

LISTING = """
import importlib.metadata, importlib.util, json, sysconfig
import raftserver.node, raftserver.node.metrics, raftserver.node.salvage
versions = {each.name.replace("_", "-"): each.version for each in importlib.metadata.distributions()}
found = bool(importlib.util.find_spec("raftproof"))
print(json.dumps([versions, found, sysconfig.get_path("purelib")]))
"""


@pytest.mark.skipif(sys.executable == PYTHON, reason="needs the environment of `make release`")
def test_it_has_four_dependencies_and_less_than_10_mb() -> None:
    versions, found, directory = json.loads(subprocess.check_output([PYTHON, "-I", "-c", LISTING]))
    dependencies = {"aiohappyeyeballs", "msgspec", "prometheus-client", "structlog"}
    assert versions.keys() == {"raftserver", "raftimpl", "raftspec", *dependencies}
    assert versions["raftserver"] == versions["raftimpl"] == versions["raftspec"] == __version__
    assert not found
    assert sum(file.stat().st_size for file in Path(directory).rglob("*")) < 10_000_000
