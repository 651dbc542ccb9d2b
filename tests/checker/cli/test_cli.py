"""The command line as a user meets it."""

import io
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from contextlib import redirect_stdout
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import itf_py
import networkx as nx
import pytest

from raftproof.checking.raft import Bounds
from raftproof.cli.main import main
from raftproof.common.report.markdown_text import reflow_markdown
from raftproof.common.version import __version__
from tests.support.programs import run_in_its_program
from tests.support.sizes import sized
from tests.support.systems import needs_linux

SMALL = ["check", "--servers", "2", "--terms", "1", "--writes", "1", "--crashes", "0"]
BFS = ["check", "--servers", "5", "--terms", "3", "--mode", "bfs"]
BROKEN = ["check", "--mutant", "half-rounded-down", "--terms", "1", "--writes", "0"]


def run(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> tuple[int, str, str]:
    code = run_in_its_program(arguments)
    captured = capsys.readouterr()
    return code, captured.out, captured.err


def test_version(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["--version"], capsys) == (0, f"raftproof {__version__}\n", "")


@pytest.mark.parametrize(
    "command", [[], ["check"], ["simulate"], ["mutants"], ["fault-tolerance"], ["prove"], ["replay"], ["spec"]]
)
def test_help_describes_each_command(command: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    code, out, err = run([*command, "--help"], capsys)
    assert (code, err) == (0, "")
    assert "Usage: raftproof" in out
    assert len(out.splitlines()) > 8


@pytest.mark.parametrize(
    ("arguments", "there"),
    [
        ([], "∀ p: member[p, q] ⇒ votes_granted[n, p]"),
        (["--format", "markdown"], "### BecomeLeader"),
        (["--format", "tla"], "MODULE Raft ---"),
        (["--format", "tla-config"], "SPECIFICATION Spec"),
    ],
)
def test_spec(arguments: list[str], there: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, err = run(["spec", *arguments], capsys)
    assert (code, err) == (0, "")
    assert there in out
    path = tmp_path / "new" / "Raft.txt"
    assert run(["spec", *arguments, "--output", str(path)], capsys) == (0, "", "")
    written = path.read_text(encoding="utf-8")
    assert (written if arguments else reflow_markdown(written)) == out


def test_a_module_has_the_name_of_its_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "Mine.tla"
    assert run(["spec", "--format", "tla", "--output", str(path)], capsys)[0] == 0
    assert "MODULE Mine ---" in path.read_text(encoding="utf-8")
    code, _, err = run(["spec", "--format", "tla", "--output", str(tmp_path / "not-mine.tla")], capsys)
    assert (code, err) == (
        2,
        "raftproof: invalid TLA+ module name 'not-mine': expected a letter, then letters, digits and _\n",
    )


def test_spec_reports_an_unwritable_output(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, _, err = run(["spec", "--output", str(tmp_path)], capsys)
    assert code == 2
    assert err.startswith("raftproof: cannot write")
    assert run(["spec", "--format", "pdf"], capsys)[0] == 2


def test_holds(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(SMALL, capsys)
    assert code == 0
    assert out.endswith("\n\nHOLDS: all properties are true in every behaviour within the bounds.\n")
    assert "2 servers, 1 term, 1 write, 0 crashes, 0 reads, 0 heartbeats" in out
    assert "✓ Election Safety, Log Matching, Leader Completeness" in out


def test_violated(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run([*BROKEN, "--property", "Election Safety"], capsys)
    assert code == 1
    assert "\n\nVIOLATED" in out
    assert "Election Safety is violated after 2 steps:\n  1. s" in out
    assert "with this rule, it ends with log=[1:no-op], role=leader" in out
    assert "with the original rule, it ends with log=[], role=candidate" in out


def test_inconclusive(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(["check", "--servers", "3", "--max-states", "50"], capsys)
    assert code == 3
    assert "\n\nINCONCLUSIVE" in out
    assert "limit     max_states=50" in out


def test_vacuous(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(["check", "--terms", "1", "--writes", "0", "--cut", "0-1,0-2,1-2"], capsys)
    assert code == 4
    assert "\n\nVACUOUS" in out
    assert "✗ A leader is elected: missing" in out


def test_one_property_alone_does_not_hold_vacuously(capsys: pytest.CaptureFixture[str]) -> None:
    cut = ["--terms", "1", "--writes", "0", "--cut", "0-1,0-2,1-2", "--property", "Leader Completeness"]
    assert run(["check", *cut], capsys)[0] == 4


def test_json_on_stdout_is_alone_there(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run([*SMALL, "--json", "-"], capsys)
    document = json.loads(out)
    assert code == 0
    assert document["schema"] == "raftproof/1"
    assert (document["kind"], document["verdict"], document["complete"]) == ("check", "holds", True)
    assert document["bounds"]["servers"] == 2
    assert document["counterexample"] is None
    assert {p["status"] for p in document["properties"]} == {"holds"}
    for statistic in ("states", "transitions", "depth", "seconds", "local_states", "peak_memory"):
        assert document[statistic] > 0


def test_json_in_a_file_leaves_the_text(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "deep" / "result.json"
    code, out, _ = run([*BROKEN, "--json", str(file)], capsys)
    assert code == 1
    assert "\n\nVIOLATED" in out
    document = json.loads(file.read_text())
    assert document["verdict"] == "violated"
    assert document["mutant"] == "half-rounded-down"
    assert len(document["counterexample"]["events"]) == document["counterexample"]["length"]


def test_a_saved_counterexample_replays_and_is_readable_by_others(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, out, _ = run([*BROKEN, "--property", "Election Safety", "--save", str(tmp_path)], capsys)
    file = tmp_path / "half-rounded-down-election-safety.json"
    assert f"raftproof replay {file}" in out
    code, out, _ = run(["replay", str(file)], capsys)
    assert code == 1
    assert out.endswith("\nVIOLATED: Election Safety, after 2 steps.\n")
    trace = itf_py.trace_from_json(json.loads(file.with_suffix(".itf.json").read_text()))
    assert trace.vars == ["processes", "network", "ghost", "event"]
    assert len(trace.states) == 3
    assert trace.states[0].values["processes"][0].server.current_term == 0
    assert trace.states[2].values["ghost"].elected[1][0] == 1
    diagram = file.with_suffix(".mmd").read_text().splitlines()
    assert diagram[0] == "sequenceDiagram"
    assert [line.strip() for line in diagram[1:4]] == ["participant s0", "participant s1", "participant s2"]
    assert diagram[-1].endswith("Election Safety is violated")


def test_replay_of_a_mended_bug_says_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run([*BROKEN, "--property", "Election Safety", "--save", str(tmp_path)], capsys)
    file = tmp_path / "half-rounded-down-election-safety.json"
    document = json.loads(file.read_text())
    file.write_text(json.dumps({**document, "mutant": None}))
    code, out, _ = run(["replay", str(file)], capsys)
    assert code == 0
    assert "NO LONGER VIOLATED: Election Safety, in this behaviour of 2 events" in out


def test_replay_of_an_impossible_behaviour_says_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run([*BROKEN, "--property", "Election Safety", "--save", str(tmp_path)], capsys)
    file = tmp_path / "half-rounded-down-election-safety.json"
    document = json.loads(file.read_text())
    document["events"].insert(0, {"pid": 0, "input": {"type": "HeartbeatTimeout"}, "text": "a heartbeat"})
    file.write_text(json.dumps(document))
    code, out, _ = run(["replay", str(file)], capsys)
    assert code == 3
    assert "INCONCLUSIVE: event 1 of 3 (a heartbeat) is no longer possible" in out


@cache
def saved_counterexample() -> str:
    with TemporaryDirectory() as directory:
        main([*BROKEN, "--property", "Election Safety", "--save", directory])
        return Path(directory, "half-rounded-down-election-safety.json").read_text()


def saved(tmp_path: Path, changes: dict[str, Any]) -> str:
    file = tmp_path / "half-rounded-down-election-safety.json"
    file.write_text(json.dumps({**json.loads(saved_counterexample()), **changes}))
    return str(file)


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"schema": "raftproof/99"}, "expected 'raftproof/1'"),
        ({"kind": "check"}, "this is a --json report"),
        ({"mutant": "nonsense"}, "unknown mutant 'nonsense'"),
        ({"property": "World Peace"}, "unknown property 'World Peace'"),
        ({"bounds": {"servers": 3}}, "invalid bounds of a Raft model"),
        ({"bounds": {**Bounds().to_dict(), "servers": 3.0}}, "Expected `int`, got `float` - at `$.servers`"),
        ({"bounds": {**Bounds().to_dict(), "servers": True}}, "Expected `int`, got `bool` - at `$.servers`"),
        ({"bounds": {**Bounds().to_dict(), "crash_points": "no", "crashes": 1}}, "got `str` - at `$.crash_points`"),
        ({"bounds": {**Bounds().to_dict(), "candidates": {"1": 1.5}}}, "got `float` - at `$.candidates[...]`"),
        ({"property": "World Peace", "error": "x"}, "unknown property 'World Peace'"),
        ({"events": [{"pid": 9, "input": {"type": "ElectionTimeout"}}]}, "an event names server 9"),
        ({"events": [{"pid": 0, "input": {"type": "Explosion"}}]}, "not a counterexample"),
        ({"events": 7}, "not a counterexample"),
    ],
)
def test_a_counterexample_file_that_is_none(
    changes: dict[str, Any], text: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = saved(tmp_path, changes)
    capsys.readouterr()
    code, out, err = run(["replay", file], capsys)
    assert (code, out) == (2, "")
    assert text in err
    assert err.count("\n") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["check", "--servers", "0"], "invalid servers 0: expected an integer from 1 to 9"),
        (["check", "--servers", "many"], "--servers"),
        (["check", "--mutant", "nonsense"], "unknown mutant 'nonsense': raftproof mutants --list prints all names"),
        (["check", "--property", "Nonsense"], "unknown property 'Nonsense'"),
        (
            ["check", "--mode", "quick"],
            "unknown mode 'quick': expected one of abstraction, bfs, reference",
        ),
        (["check", "--mode", "abstraction", "--network", "fifo"], "abstraction mode needs a duplicating network"),
        (["check", "--network", "tcp"], "unknown network 'tcp': expected one of duplicating, unordered, fifo"),
        (["check", "--max-memory", "lots"], "expected a size such as 500M or 2G"),
        (["check", "--max-memory", "9" * 400 + "G"], "expected a size such as 500M or 2G"),
        (["check", "--max-seconds", "nan"], "max_seconds must be a finite number, not nan"),
        (["check", "--candidates", "1:" + "9" * 5000], "expected a list such as 1:s0,2:s2"),
        (["check", "--candidates", "1:0,1:1"], "a term occurs twice"),
        (["check", "--candidates", "9:0"], "invalid term 9 in candidates"),
        (["check", "--cut", "0-0"], "invalid --cut s0-s0: expected two different servers"),
        (["check", "--save", "/dev/null/x"], "--save: cannot write to /dev/null/x"),
        ([*BFS, "--graph", "x.svg"], "invalid --graph x.svg: expected a name that ends in .graphml, .dot, .gv"),
        ([*BFS, "--graph", "dot"], "invalid --graph dot: expected a name that ends in"),
        (
            [*BFS[:-1], "abstraction", "--graph", "x.dot"],
            "--graph needs --mode bfs, which visits every state and transition",
        ),
        (["check", "--graph", "x.dot"], "--graph applies to a single exploration, not to the suite"),
        ([*BFS[:-1], "reference", "--graph", "x.dot"], "this is reference mode"),
        pytest.param([*BFS, "--graph", "/proc/none/x.dot"], "cannot write /proc/none/x.dot", marks=needs_linux),
        ([*BFS, "--graph", "/dev/null/x.dot"], "cannot write /dev/null/x.dot"),
        ([*BFS, "--graph", "x.dot", "--graph-max-states", "0"], "invalid --graph-max-states 0: expected at least 1"),
        (["simulate", "--save", "/dev/null/x"], "--save: cannot write to /dev/null/x"),
        (["simulate", "--servers", "10"], "invalid servers 10: expected an integer from 1 to 9"),
        (["simulate", "--terms", "10000"], "invalid terms 10000: expected an integer from 1 to 9999"),
        (["simulate", "--steps", "0"], "steps must be a whole number, at least 1, not 0"),
        (["simulate", "--steps", "-5"], "steps must be a whole number, at least 1, not -5"),
        (["simulate", "--walks", "0"], "walks must be a whole number, at least 1, not 0"),
        (["simulate", "--seed", "-1"], "seed must be a whole number, at least 0, not -1"),
        (["simulate", "--seed", "x"], "--seed"),
        (["simulate", "--crashes", "0", "--crash-points"], "invalid crashes 0: expected at least 1 with crash points"),
        (["simulate", "--mutant", "nonsense"], "unknown mutant 'nonsense'"),
        (["simulate", "--property", "Nonsense"], "unknown property 'Nonsense'"),
        (["simulate", "--max-seconds", "nan"], "max_seconds must be a finite number, not nan"),
        (["simulate", "--json", "/dev/null/x.json"], "cannot write"),
        (["mutants", "--save", "/dev/null/x"], "--save: cannot write to /dev/null/x"),
        (["fault-tolerance", "--max-servers", "0"], "invalid --max-servers 0: expected 1 to 5"),
        (["fault-tolerance", "--max-servers", "6"], "invalid --max-servers 6: expected 1 to 5"),
        (["fault-tolerance", "--max-servers", "many"], "--max-servers"),
        (["fault-tolerance", "--mutant", "nonsense"], "unknown mutant 'nonsense'"),
        (["fault-tolerance", "--max-seconds", "nan"], "max_seconds must be a finite number, not nan"),
        (["fault-tolerance", "--json", "/dev/null/x.json"], "cannot write"),
        (["fault-tolerance", "--servers", "6"], "invalid --servers 6: expected 1 to 5"),
        (["fault-tolerance", "--servers", "2", "--max-servers", "3"], "cannot be combined"),
        (["fault-tolerance", "--workers", "0"], "--workers"),
        (["fault-tolerance", "5"], "5"),
        (["check", "--max-states", "0"], "max_states must be at least 1"),
        (["check", "--candidates", "1"], "expected a list such as 1:s0,2:s2"),
        (["check", "--cut", "0:1"], "expected a list such as s0-s1,s0-s2"),
        (["check", "--cut", "0-7"], "invalid server 7"),
        (["check", "--json", "/dev/null/x.json"], "cannot write"),
        (["check", "--bogus"], "--bogus"),
        (["nonsense"], "nonsense"),
        (["mutants", "nonsense"], "unknown mutant 'nonsense'"),
        (["replay"], "FILE"),
        (["replay", "/dev/null"], "/dev/null: not a counterexample"),
        (["replay", "/nowhere/file.json"], "cannot read /nowhere/file.json"),
        (["replay", "/"], "cannot read /"),
    ],
)
def test_a_bad_request_gets_one_clear_line_and_exit_code_2(
    arguments: list[str], text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, out, err = run(arguments, capsys)
    assert (code, out) == (2, "")
    assert err.startswith("raftproof: ")
    assert text in err
    assert err.count("\n") == 1


@pytest.mark.slow
@pytest.mark.parametrize("ending", sized(["graphml", "dot"], plus=["GV"]))
def test_a_state_graph_in_a_file(ending: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "deep" / f"states.{ending}"
    code, out, _ = run([*SMALL, "--mode", "bfs", "--graph", str(file)], capsys)
    assert code == 0
    assert "explored  19 states (up to symmetry)" in out
    assert f"\nThe state graph is in {file}: 19 states, 22 transitions (up to symmetry).\n\nHOLDS" in out
    written = file.read_text()
    if ending == "graphml":
        graph = nx.parse_graphml(written, node_type=int, force_multigraph=True)
        assert (len(graph), graph.number_of_edges()) == (19, 22)
        assert graph.nodes[0]["process_1"] == "follower"
    else:
        assert written.startswith("digraph states {")
        assert (written.count(" [label=") - 1, written.count(" -> ")) == (19 + 22, 22)
        assert '0 -> 1 [label="s0 has an election timeout"];' in written


@pytest.mark.slow
def test_a_state_graph_without_symmetry_and_json_alone_on_stdout(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "states.dot"
    arguments = ["--mode", "bfs", "--no-symmetry", "--graph", str(file), "--json", "-"]
    document = json.loads(run([*SMALL, *arguments], capsys)[1])
    assert file.read_text().count(" -> ") == document["transitions"] == 42


def test_the_state_graph_continues_where_a_violation_ends_the_exploration(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "states.graphml"
    broken = [*BROKEN, "--servers", "2", "--network", "fifo", "--property", "Election Safety"]
    code, out, _ = run([*broken, "--graph", str(file)], capsys)
    assert code == 1
    explored = int(re.search(r"explored  (\d+) states", out)[1])  # type: ignore[index]
    states = dict(nx.parse_graphml(file.read_text()).nodes(data=True))
    assert f"The state graph is in {file}: {len(states)} states" in out
    assert len(states) > explored
    violating = [known["violates"] for known in states.values() if known["violating"]]
    assert set(violating) == {"Election Safety", "Election Safety; No Exception"}  # servers meet what cannot be
    assert len(violating) < len(states)


@pytest.mark.slow
def test_a_state_graph_that_is_too_large_is_refused_before_a_long_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr("raftproof.checking.engine.runner._run", lambda _: pytest.fail("the exploration has begun"))
        code, out, err = run([*BFS, "--graph", str(tmp_path / "states.dot")], capsys)
    assert (code, out) == (2, "")
    assert re.fullmatch(
        r"raftproof: the graph exceeds the limit of 2,000 states \([\d,]+ found so far\): "
        r"allow more with --graph-max-states, or choose smaller bounds\n",
        err,
    )
    small = [*SMALL, "--mode", "bfs", "--graph", str(tmp_path / "states.dot")]
    assert run([*small, "--graph-max-states", "18"], capsys)[0] == 2
    assert run([*small, "--graph-max-states", "19"], capsys)[0] == 0


@pytest.mark.slow
def test_mutants_lists_and_runs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(["mutants", "--list"], capsys)
    assert code == 0
    assert "commit-old-terms" in out
    file = tmp_path / "rows.json"
    arguments = ["mutants", "half-rounded-down", "vote-only-once", "--save", str(tmp_path), "--json", str(file)]
    code, out, _ = run(arguments, capsys)
    assert code == 0
    assert out.endswith("HOLDS: the checker caught 1 planted bug and accepted 1 harmless change, as expected.\n")
    (row,) = (line for line in out.splitlines() if line.startswith("✓ half-rounded-down"))
    assert (row.count("Election Safety"), row) == (1, row.rstrip())
    assert (tmp_path / "half-rounded-down-election-safety.json").exists()
    rows = json.loads(file.read_text())["rows"]
    assert [(row["mutant"], row["as_expected"], row["result"]["verdict"]) for row in rows] == [
        ("half-rounded-down", True, "violated"),
        ("vote-only-once", True, "holds"),
    ]
    assert [(row["action"], row["violated_action"], row["invisible"], row["explanation"]) for row in rows] == [
        (
            "BecomeLeader",
            "BecomeLeader",
            None,
            "BecomeLeader is violated: it becomes the leader of term 1 with the votes of only s0, which is no "
            "quorum of {s0, s1, s2}",
        ),
        (None, None, None, None),
    ]


def test_mutants_fails_when_a_row_is_wrong(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    from dataclasses import replace

    from raftproof.checking.raft.mutants import MUTANTS

    mutant = replace(MUTANTS["vote-only-once"], violates="Election Safety", bounds=Bounds(servers=2, terms=1))
    monkeypatch.setitem(MUTANTS, "vote-only-once", mutant)
    code, out, _ = run(["mutants", "vote-only-once"], capsys)
    assert code == 1
    assert "VIOLATED: vote-only-once did not behave as expected" in out


@pytest.mark.slow
@pytest.mark.parametrize("changes", [{"action": "HandleVote"}, {"action": None, "invisible": "nobody sees it"}])
def test_mutants_fails_when_another_action_is_refused(
    changes: dict[str, Any], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from dataclasses import replace

    from raftproof.checking.raft.mutants import MUTANTS

    changed = replace(MUTANTS["half-rounded-down"], **changes)
    monkeypatch.setitem(MUTANTS, "half-rounded-down", changed)
    code, out, _ = run(["mutants", "half-rounded-down"], capsys)
    assert code == 1
    assert "BecomeLeader" in out
    assert "VIOLATED: half-rounded-down did not behave as expected" in out


@pytest.mark.slow
def test_mutants_names_the_bugs_that_the_specification_cannot_see(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(["mutants", "count-old-refusals"], capsys)
    assert code == 0
    assert "No step is forbidden, because the specification does not model next_index" in out


def test_an_internal_error_is_70_and_shows_where(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def broken(*_: Any) -> None:
        raise RuntimeError("a bug")

    monkeypatch.setattr("raftproof.cli.check.command.raft_system", broken)
    code, _, err = run(SMALL, capsys)
    assert code == 70
    assert "RuntimeError: a bug" in err
    assert "send your command and the lines above" in err


WITH_FREQUENT_PROGRESS = """
import sys
from raftproof.cli import progress
from raftproof.cli.main import main
from raftproof.common.report.markdown_text import reflow_markdown
progress.PLAIN_INTERVAL_SECONDS = 0.5
sys.exit(main())
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "statistic"),
    sized(
        [
            (
                ["check", "--servers", "5", "--terms", "3", "--writes", "3", "--workers", "1"],
                r"([\d,]+) abstract states \(sets",
            )
        ],
        plus=[(["simulate", "--servers", "7", "--walks", "100000"], r" ([\d,]+) steps in all")],
    ),
    ids=sized(["check"], plus=["simulate"]),
)
def test_ctrl_c_gives_the_partial_statistics_and_exit_code_3(
    arguments: list[str], statistic: str, tmp_path: Path
) -> None:
    # Tests in the background may have SIGINT ignored, which children inherit.
    progress = tmp_path / "stderr"
    with (
        progress.open("w") as stderr,
        subprocess.Popen(
            [sys.executable, "-c", WITH_FREQUENT_PROGRESS, *arguments],
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.default_int_handler),
        ) as process,
    ):
        try:
            while not re.search(r"\d\d (abstract states|steps) so far", progress.read_text()):
                assert process.poll() is None
                time.sleep(0.1)
            process.send_signal(signal.SIGINT)
            out, _ = process.communicate()
        finally:
            process.kill()
    err = progress.read_text()
    assert process.returncode == 3, err
    assert "INCONCLUSIVE: " in out
    assert "limit     interrupted" in out
    assert int(re.search(statistic, out)[1].replace(",", "")) > 1  # type: ignore[index]
    assert "Traceback" not in err


@pytest.mark.slow
def test_a_simulation_without_a_seed_tells_which_it_took(capsys: pytest.CaptureFixture[str]) -> None:
    short = ["simulate", "--steps", "200", "--walks", "3", "--json", "-"]
    once = json.loads(run(short, capsys)[1])
    code, out, _ = run([*short, "--seed", str(once["seed"])], capsys)
    again = json.loads(out)
    assert code == 0
    assert (again["kind"], again["seed"], again["walks"]) == ("simulation", once["seed"], 3)
    measured = {"seconds", "steps_per_second", "peak_memory"}
    assert {k: v for k, v in again.items() if k not in measured} == {k: v for k, v in once.items() if k not in measured}


@pytest.mark.slow
def test_progress_of_a_simulation(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("raftproof.cli.progress.PLAIN_INTERVAL_SECONDS", 0.0)
    monkeypatch.setattr(sys.modules["raftproof.common.resource_limits"], "PROGRESS_SECONDS", 0.0)
    code, _, err = run(["simulate", "--seed", "1", "--steps", "200", "--walks", "2"], capsys)
    assert code == 0
    line = r"^simulate: [\d,]+ steps so far \([\d,]+/s\), 1 walk to come, \d+ s$"
    assert re.search(line, err, re.MULTILINE)


def test_a_simulation_without_time_is_inconclusive(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(["simulate", "--max-seconds", "0"], capsys)
    assert code == 3
    assert "\nINCONCLUSIVE: the simulation was cut short; no violation found in 1 walk," in out


@pytest.mark.slow
def test_a_simulated_violation_says_how_to_see_it_again(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["simulate", "--mutant", "half-rounded-down", "--property", "Election Safety", "--seed", "1"]
    code, out, _ = run([*arguments, "--save", str(tmp_path)], capsys)
    assert code == 1
    assert out.splitlines()[-1].startswith("VIOLATED: Election Safety, after ")
    assert "found     in walk 1, after " in out
    assert f"raftproof replay {tmp_path}/half-rounded-down-election-safety.json" in out
    assert "Add --save DIR" in run(arguments, capsys)[1]


@pytest.mark.slow
def test_ctrl_c_in_mutants_blames_no_mutant(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupt(*_: Any, **__: Any) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("raftproof.cli.progress.StatusLine.announce", interrupt)
    code, out, _ = run(["mutants", "vote-only-once", "half-rounded-down"], capsys)
    assert code == 3
    assert "INCONCLUSIVE: interrupted before checking half-rounded-down; the checker accepted 1" in out
    assert "✗" not in out


@pytest.mark.slow
def test_failures_as_json_is_alone_on_stdout(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, err = run(["fault-tolerance", "--max-servers", "2", "--pre-vote", "--json", "-"], capsys)
    document = json.loads(out)
    assert code == 0
    assert (document["schema"], document["kind"], document["verdict"]) == ("raftproof/1", "failures", "holds")
    assert [[cell["answer"] for cell in row["cells"]] for row in document["rows"]] == [
        ["yes", "no"],
        ["yes", "no", "no"],
    ]
    assert document["rows"][1]["cells"][0]["possible_example"]["events"][0]["text"] == "s0 has an election timeout"
    assert document["rows"][1]["cells"][1]["impossible_example"] == {
        "survivors": ["s1 | as at the start"],
        "events": None,
    }
    assert "fault-tolerance: exploring the states of 2 servers" in err


WITHOUT_MAJORITY = "1 of 2 servers down, the cluster can commit a write without a majority"


@pytest.mark.parametrize(
    ("mutant", "cell", "shown"),
    sized(
        [("half-rounded-up", WITHOUT_MAJORITY, "s1 is asked by a client to write new")],
        plus=[
            ("half-rounded-down", WITHOUT_MAJORITY, "s1 is asked by a client to write new"),
            (
                "count-old-votes",
                "0 of 2 servers down, the cluster may be unable to commit a write",
                "No behaviour of these servers commits a new write.",
            ),
        ],
    ),
)
def test_failures_of_a_mutant_say_where_the_table_differs(
    mutant: str, cell: str, shown: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, out, _ = run(["fault-tolerance", "--max-servers", "2", "--mutant", mutant], capsys)
    assert code == 1
    headline = f"VIOLATED (mutant {mutant}): Election Safety, in a cluster of 2 servers; with {cell}. "
    assert " ".join(out.split()).startswith(headline)
    assert f"\nWith {cell}. For" in out
    assert shown in out


def test_failures_without_time_are_inconclusive(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = run(["fault-tolerance", "--max-servers", "2", "--max-seconds", "0"], capsys)
    assert code == 3
    assert out.startswith("INCONCLUSIVE: the table is not complete (max_seconds=0).\n")
    assert "      2           ?       ?       ?        unknown\n" in out


def output_in(encoding: str, *arguments: str) -> str:
    with io.TextIOWrapper(io.BytesIO(), encoding, write_through=True) as stdout, redirect_stdout(stdout):
        main(arguments)
        return stdout.buffer.getvalue().decode("ascii")


@pytest.mark.parametrize("encoding", ["cp1252", "latin-1", "cp437"])
def test_the_marks_stay_distinct_in_an_encoding_that_lacks_them(encoding: str) -> None:
    shown = output_in(encoding, *SMALL, "--mode", "reference")
    assert "\nHOLDS:" in shown
    assert " + Election Safety" in shown
    assert "?" not in shown
    assert "✓✗?".encode(encoding, "raftproof") == b"+x?"


def test_json_on_stdout_keeps_its_values_in_any_encoding(tmp_path: Path) -> None:
    history = tmp_path / "é ✓ 🙂.log"
    history.write_text("0 :invoke :write 1\n0 :ok :write 1\n")
    assert history.name in str(json.loads(output_in("cp1252", "judge", "history", str(history), "--json=-")))


@pytest.mark.slow
@needs_linux
def test_a_full_disk_is_one_line() -> None:
    shell = f"{shlex.quote(sys.executable)} -m raftproof mutants --list > /dev/full"
    done = subprocess.run(["bash", "-c", shell], capture_output=True, text=True, env=os.environ, check=False)
    assert done.returncode == 2
    assert done.stderr.startswith("raftproof: cannot write the output: No space left on device\n")


def test_a_file_that_cannot_be_opened_is_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("raftproof.cli.check.command.raft_system", lambda *_, **__: Path("/nowhere/x").read_text())
    assert run(SMALL, capsys) == (2, "", "raftproof: /nowhere/x: No such file or directory\n")


@pytest.mark.slow
def test_a_closed_pipe_is_no_traceback() -> None:
    shell = f"{shlex.quote(sys.executable)} -m raftproof mutants --list | head -1"
    done = subprocess.run(["bash", "-c", shell], capture_output=True, text=True, env=os.environ, check=False)
    assert "Traceback" not in done.stderr


NUMBERS = {
    "servers": 1, "terms": 2, "writes": 3, "crashes": 4, "reads": 5, "heartbeats": 6, "compactions": 7, "transfers": 8,
    "quorum_timeouts": 9,
}  # fmt: skip


@pytest.mark.parametrize(
    "command", [["check", "--terms", "2", "--max-states", "1"], ["simulate", "--steps", "2", "--walks", "1"]]
)
def test_every_number_is_the_bound_of_its_name(command: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    options = [text for name, number in NUMBERS.items() for text in (f"--{name.replace('_', '-')}", str(number))]
    _, out, _ = run([*command, *options, "--json", "-"], capsys)
    bounds = json.loads(out)["bounds"]
    assert {name: bounds[name] for name in NUMBERS} == NUMBERS


@pytest.mark.slow
def test_the_report_names_the_optional_bounds(capsys: pytest.CaptureFixture[str]) -> None:
    more = ["--compactions", "1", "--transfers", "2", "--quorum-timeouts", "1"]
    _, out, _ = run([*SMALL, *more, "--servers", "1"], capsys)
    assert "1 compaction, 2 leadership transfers, 1 quorum timeout, at most" in " ".join(out.split())
    assert "covers any number of compactions, leadership transfers and quorum timeouts" in " ".join(out.split())
    _, out, _ = run([*SMALL, *more, "--servers", "1", "--reads", "1"], capsys)
    assert "0 heartbeats, 1 compaction, 2 leadership transfers, 1 quorum timeout, at most" in " ".join(out.split())
