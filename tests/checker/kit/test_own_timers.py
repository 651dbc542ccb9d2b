"""A server may implement only the tick. These tests take the other timers away from a copy of each kit's stub."""

import re
import shutil
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import pytest

from raftproof.judging.adapter.protocol import AdapterError
from tests.checker.kit.test_conformance import SLOW_TO_BUILD, Stub, appended, build_stub
from tests.conftest import ROOT
from tests.support.sizes import sized
from tests.support.toolchains import building

SOURCES = {"c": "stub.c", "go": "stub.go", "java": "Stub.java", "javascript": "stub.js", "rust": "src/main.rs"}

pytestmark = pytest.mark.parametrize(
    "language", sized([name for name in SOURCES if name not in SLOW_TO_BUILD], SOURCES)
)

BEGIN = {"do": "begin", "servers": ["1", "2"], "seed": 1, "ticks": True}

TIMERS = ("timeout", "heartbeat")


def remove_method(source: str, method: str, language: str) -> str:
    if language == "c":
        return source.replace(f".{method} = {method}", f".{method} = false ? {method} : NULL")
    if language == "rust":
        return re.sub(rf"(?s)\n    fn {method}\(.*?\n    }}|self\.{method}\(host\);", "", source)
    return re.sub(rf"(?i)\b{method}\(\)", f"hidden_{method}()", source)


def stub_without(methods: Sequence[str], language: str, directory: Path) -> Stub:
    original = ROOT / f"tests/data/kits/stub_{language}"
    copy = shutil.copytree(original, directory / "_".join([original.name, "without", *methods]))
    for file in filter(Path.is_file, copy.iterdir()):
        # Cargo names a program after its package, so the copy needs another name.
        text = re.sub(r'(?m)^name = "stub.*"', f'name = "{copy.name}"', file.read_text())
        file.write_text(text.replace("../../../..", str(ROOT)))
    source = (copy / SOURCES[language]).read_text()
    for method in methods:
        source = remove_method(source, method, language)
    if language == "rust" and methods == TIMERS:
        declaration = "let clock = library.clock.unwrap(); kit::serve(library.with_own_timers(clock)"
        source = source.replace("kit::serve(library", declaration)
    (copy / SOURCES[language]).write_text(source.replace('"apply", "tick"', '"apply"').replace("apply tick", "apply"))
    with building():
        return Stub(build_stub(language, copy))


@pytest.mark.slow
def test_a_server_with_only_the_tick_owns_its_timers(language: str, tmp_path: Path) -> None:
    with closing(stub_without(TIMERS, language, tmp_path)) as stub:
        assert {"tick", "own_timers"} <= set(stub.ask(BEGIN)["can"])
        for timer in TIMERS:
            assert "unsupported" in stub.ask({"do": timer, "server": "1"})
        assert stub.step("tick").log == appended(0, "tick")


@pytest.mark.slow
@pytest.mark.parametrize("missing", [("timeout",), (*TIMERS, "tick")], ids="-".join)
def test_missing_timers_are_a_clear_error(language: str, missing: Sequence[str], tmp_path: Path) -> None:
    with closing(stub_without(missing, language, tmp_path)) as stub:
        try:
            # Rust cannot see which methods are missing until it calls them.
            message = stub.ask(BEGIN).get("error") or stub.ask({"do": "timeout", "server": "1"})["error"]
        except AdapterError as error:  # a program in C exits at once
            message = str(error)
    assert "expected both timeout and heartbeat, or only tick with" in message.lower()
