"""`raftproof.testing` as users meet it: in a run of pytest, in their own folder and with Hypothesis's defaults."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from raftproof.kit.projects import write_project
from raftproof.testing import assert_follows_raft, deliveries, schedules, script
from raftproof.testing.integration import CAVEATS
from tests.checker.testing.planted import CLUSTER_BUGS, template_server
from tests.support.sizes import sized

WITH_DEADLINE = settings(deadline=1, phases=Phase, max_examples=1)


@WITH_DEADLINE
@given(schedules())
def test_a_cluster_test_has_no_deadline_and_does_not_shrink_its_seed(schedule: object) -> None:
    assert settings().deadline is None
    assert set(Phase) - set(settings().phases) == {Phase.shrink, Phase.explain}


@WITH_DEADLINE
@given(schedule=schedules(), option=st.booleans())
def test_the_other_arguments_of_a_cluster_test_are_still_shrunk(schedule: object, option: bool) -> None:
    assert settings().deadline is None
    assert Phase.shrink in settings().phases


@WITH_DEADLINE
@given(st.data())
def test_a_test_that_draws_its_schedule_later_has_no_deadline(data: st.DataObject) -> None:
    assert_follows_raft(template_server("python"), data.draw(schedules(servers=1)))
    assert settings().deadline is None


class TestInAClass:
    @WITH_DEADLINE
    @given(deliveries())
    def test_a_handler_test_has_no_deadline(self, delivery: object) -> None:
        assert settings().deadline is None
        assert set(Phase) - set(settings().phases) == {Phase.explain}


@settings(deadline=3_600_000, max_examples=1)
@given(st.none())
def test_other_tests_keep_their_settings(nothing: None) -> None:
    assert settings().deadline is not None


def printed_example(test: Callable[..., None], **fixtures: object) -> example:
    with pytest.raises(AssertionError) as raised:
        test(**fixtures)
    [line] = re.findall("^@(example.*)$", str(raised.value), re.MULTILINE)
    return eval(line, {"example": example, "script": script})


@pytest.mark.slow
def test_a_printed_example_names_all_strategies_unless_the_schedule_is_the_last_argument() -> None:
    def new_test() -> Callable[..., None]:
        @given(schedule=schedules(servers=3), allow=st.just(["back-off"]))
        def test(schedule, allow, server) -> None:
            assert_follows_raft(server, schedule, allow=allow)

        return test

    server = template_server("python", CLUSTER_BUGS["does not save its vote"])
    pasted = printed_example(settings(phases=[Phase.generate], report_multiple_bugs=False)(new_test()), server=server)
    with pytest.raises(AssertionError, match="One Vote per Term"):
        settings(phases=[Phase.explicit])(pasted(new_test()))(server=server)


def test_the_skipped_events_of_a_script_are_listed() -> None:
    assert_follows_raft(template_server("python"), script("timeout 1; AppendEntries 3->2"))
    assert CAVEATS.popitem() == ("these events of a script were not possible: 2", None)


def run_pytest(folder: Path, *arguments: str, input: str = "") -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", *arguments]
    environment = {name: value for name, value in os.environ.items() if name not in ("CI", "GITHUB_ACTIONS")}
    return subprocess.run(command, cwd=folder, env=environment, input=input, capture_output=True, text=True)


def plant(folder: Path, bug: str) -> None:
    (folder / "raft.py").write_text((folder / "raft.py").read_text().replace(*CLUSTER_BUGS[bug]))


@pytest.mark.slow
@pytest.mark.parametrize("style", sized(["steps"], plus=["event-loop"]))
def test_the_tests_of_a_new_project_pass(style: str, tmp_path: Path) -> None:
    write_project("python", tmp_path, style)
    profile = f"settings.register_profile('long', max_examples={sized(3, 1000)})\nsettings.load_profile('long')"
    (tmp_path / "conftest.py").write_text(f"from hypothesis import settings\n{profile}\n")
    done = run_pytest(tmp_path, "--hypothesis-show-statistics", "-W", "error")
    assert done.returncode == 0, done.stdout
    assert "1000 passing" in done.stdout


@pytest.mark.slow
def test_a_failure_is_remembered_and_its_printed_examples_fail_when_pasted(tmp_path: Path) -> None:
    write_project("python", tmp_path)
    plant(tmp_path, "commits entries of old terms")
    first = run_pytest(tmp_path).stdout
    assert "2 failed" in first
    assert run_pytest(tmp_path, "--hypothesis-show-statistics").stdout.count("during reuse phase") == 2

    test = (tmp_path / "test_adapter.py").read_text()
    for line in re.findall(r"^E +(@example\(.*)$", first, re.MULTILINE):
        marker = "@given(schedules" if "script(" in line else "@settings("
        test = test.replace(marker, f"{line}\n{marker}")
    (tmp_path / "test_adapter.py").write_text(test)
    profile = "settings.register_profile('pasted', phases=['explicit'])\nsettings.load_profile('pasted')"
    (tmp_path / "conftest.py").write_text(f"from hypothesis import settings\n{profile}\n")
    assert "2 failed" in run_pytest(tmp_path).stdout


@pytest.mark.slow
def test_the_debugger_stops_in_the_library_and_coverage_sees_it(tmp_path: Path) -> None:
    write_project("python", tmp_path)
    assert re.search(r"raft.py .* 100%", run_pytest(tmp_path, "-k", "cluster", "--cov", "raft").stdout)
    plant(tmp_path, "reads beyond its log")
    done = run_pytest(tmp_path, "-k", "cluster", "--pdb", input="p 'beyond:', index > len(self.log)\nq\n")
    assert "('beyond:', True)" in done.stdout
