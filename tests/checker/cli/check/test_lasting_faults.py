"""`raftproof fault-tolerance` with a lasting fault, and its agreement with whole simulated servers."""

import json
import re
from pathlib import Path
from statistics import fmean
from xml.etree import ElementTree

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.liveness.forecast import Forecaster
from raftproof.cli.check.fault_tolerance.scenario import parse_scenario
from raftproof.cli.main import main
from tests.support.lasting_faults import TOPOLOGIES, observe
from tests.support.screens import assert_fits_the_screen, run_on_screen
from tests.support.sizes import sized

Capture = pytest.CaptureFixture[str]


class Unsticky(Raft):
    def ignores_candidate(self, input: core.Receive) -> bool:
        return False


class NeverStepsDown(Raft):
    def handle_check_quorum(self, state: core.ServerState) -> core.Step:
        return core.Step(state)


class NeedsStickiness(Raft):
    def handle_request_vote(self, state: core.ServerState, sender: int, request: core.RequestVote) -> core.Step:
        if state.log.last_index > request.last_log_index:
            raise KeyError("oops")
        return super().handle_request_vote(state, sender, request)


class RaisesAtCheckQuorum(Raft):
    def handle_check_quorum(self, state: core.ServerState) -> core.Step:
        raise KeyError("oops")


class NeverCampaigns(Raft):
    def handle_election_timeout(self, state: core.ServerState) -> core.Step:
        return core.Step(state)


def ask(options: str, capsys: Capture) -> tuple[int, str]:
    """Return the exit code, and the output as one line."""
    code = main(["fault-tolerance", "--runs", "2", "--verbose", *options.split()])
    return code, " ".join(capsys.readouterr().out.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "code", "phrases"),
    [
        (
            "--cut 0-2",
            0,
            ["AVAILABLE: writes are not interrupted, with or without", "usable servers s0 and s1", "Exact:"],
        ),
        (
            "--cut 0-1 --cut 0-2",
            0,
            ["AVAILABLE: writes resume after 1.4", "If s1 or s2 starts as leader, writes are not"],
        ),
        ("--down 1 --leader 1 --stale 0 --pre-vote", 0, ["AVAILABLE: with PreVote, writes resume", "final leader s2 "]),
        ("--servers 1 --pause 0:0.1/1", 0, ["AVAILABLE: writes continue, but may wait"]),
        ("--down 1,2", 1, ["UNAVAILABLE: writes never resume", "No server has two-way links to a quorum"]),
        (
            "--servers 5 --links 1-0,1-2,1-3 --pre-vote --leader 0",
            0,
            ["AVAILABLE", "reaches s1, writes do not resume", "The verdict is based on random runs"],
        ),
        ("--servers 4 --links 1-2,1-3 --stale 1 --pre-vote", 1, ["UNAVAILABLE", "Raft itself", "If no log is stale"]),
        ("--servers 4 --links 1-2,1-3,0>2 --pre-vote", 1, ["UNAVAILABLE", "a write at s0 reaches only some"]),
        ("--down 0 --pause 1:3/10 --no-pre-vote", 1, ["UNAVAILABLE", "again and again", "The pauses cause"]),
        (f"--cut 0>2,1>2 --rules {__name__}:Unsticky --no-pre-vote", 1, ["UNAVAILABLE", "again and", "changed rules"]),
        (f"--cut 1>0,2>0 --rules {__name__}:NeverStepsDown --pre-vote", 1, ["UNAVAILABLE", "changed rules", "Exact"]),
        (f"--down 1,2 --rules {__name__}:RaisesAtCheckQuorum", 1, ["VIOLATED", f"KeyError: 'oops' ({__file__}:"]),
        (
            "--servers 4 --cut 0-2,0-3,1-2,1-3 --pre-vote --mutant half-rounded-up",
            1,
            ["VIOLATED", "State Machine Safety: s0 and s", "committed different entries at index 3"],
        ),
        (
            "--down 0 --no-pre-vote --mutant vote-for-whoever-asks-first",
            1,
            ["VIOLATED", "has missed a write"],
        ),
        (
            "--servers 4 --links 1-2,1-3 --down 0 --pre-vote",
            3,
            ["INCONCLUSIVE: writes may not resume if s1 has missed a write", "add --leader 0"],
        ),
        ("--servers 4 --links 1-2,1-3 --down 0 --pre-vote --leader 0", 3, ["INCONCLUSIVE", "add --stale none"]),
        ("--servers 4 --links 1-2,1-3 --down 0 --pre-vote --stale none", 0, ["AVAILABLE", "If s1 has missed a write"]),
        ("--servers 4 --links 0-2,0-3 --pre-vote", 3, ["INCONCLUSIVE", "starts as leader while s0 has missed a write"]),
        ("--cut 0-2 --max-seconds 0", 3, ["INCONCLUSIVE"]),
    ],
)
def test_answers(options: str, code: int, phrases: list[str], capsys: Capture) -> None:
    found, out = ask(options, capsys)
    assert found == code
    assert out.startswith(phrases[0])
    for phrase in phrases:
        assert phrase in out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "evidence"),
    [
        ("--cut 0>2,1>2 --no-pre-vote --leader 0", ["Without leader stickiness, writes stop again and again."]),
        ("--cut 1-2 --no-pre-vote", ["Without leader stickiness, writes resume after an election if s1 starts as"]),
        ("--cut 1>0,2>0 --pre-vote", ["Without CheckQuorum, writes do not resume."]),
        ("--pause 0,1,2:1.4/3 --pre-vote --leader 0", ["Without the grace period after a pause, writes"]),
        (
            f"--cut 0>2,1>2 --no-pre-vote --leader 0 --rules {__name__}:NeedsStickiness",
            ["Without leader stickiness, a run violates safety or raises an exception."],
        ),
        # No extension acts.
        ("--down 0", []),
        ("--cut 1-2 --no-pre-vote --leader 0", []),
        (f"--cut 0>2,1>2 --no-pre-vote --leader 0 --rules {__name__}:Unsticky", []),
        # The followers ignore the requests of s2, but would refuse them anyway.
        ("--cut 0>2,1>2 --pre-vote --leader 0", []),
    ],
)
def test_an_answer_names_exactly_the_extensions_without_which_it_differs(
    options: str, evidence: list[str], capsys: Capture
) -> None:
    _, out = ask(options, capsys)
    headline = out.partition("Scenario")[0]
    assert not headline.startswith("VIOLATED")
    assert ("This rests on" in headline) == bool(evidence)
    assert len(re.findall(r"Without (?!PreVote)", out)) == len(evidence)
    for sentence in evidence:
        assert sentence in out


@pytest.mark.slow
def test_the_short_report_the_document_and_the_picture_name_stickiness(tmp_path: Path, capsys: Capture) -> None:
    files = f"--json {tmp_path}/fault.json --picture {tmp_path}/fault.svg"
    code, out = run_on_screen(f"fault-tolerance --cut 0>2,1>2 --leader 0 --runs 2 {files}", capsys)
    sentence = "This rests on leader stickiness (thesis 4.2.3)."
    assert code == 0
    assert sentence in " ".join(out.partition("\n\n")[0].split())
    picture = " ".join(" ".join(ElementTree.parse(tmp_path / "fault.svg").getroot().itertext()).split())
    assert picture.count(sentence) == 1
    with_pre_vote, without = json.loads((tmp_path / "fault.json").read_bytes())["forecasts"]
    start = {"leader": 0, "stale": [], "down": []}
    assert with_pre_vote["rests_on"] == []
    assert without["rests_on"] == [{"extension": "leader stickiness", **start, "outcome_without": "recurring outages"}]


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--links 0-3", "invalid server 3 in --links"),
        ("--cut 1", "the shell treats > as a redirection"),
        ("--cut 0-1 --servers 10", "expected 1 to 9"),
        ("--down 0,1,2", "at least one server"),
        ("--down 1 --stale 0", "s0 leads"),
        ("--pause 1", "SERVERS:LENGTH/PERIOD"),
        ("--pause 1:2/1", "LENGTH < PERIOD"),
        ("--pause 1:1/2 --down 1", "s1 is down"),
        ("--down 1 --runs 0", "at least 1"),
        ("--stale 1", "--stale needs a fault"),
        ("--cut 0-1 --changes 1", "--changes cannot be combined"),
        (f"--cut 0-1 --rules {__name__}:NeverCampaigns", "wins no election"),
    ],
)
def test_an_invalid_question_gets_a_one_line_error(options: str, error: str, capsys: Capture) -> None:
    assert main(["fault-tolerance", *options.split()]) == 2
    [line] = capsys.readouterr().err.splitlines()
    assert error in line


def test_an_answer_fits_the_screen(capsys: Capture) -> None:
    code, out = run_on_screen("fault-tolerance --cut 0-2,1>2 --pause 1:0.1/1 --runs 2", capsys)
    assert code == 0
    assert_fits_the_screen(out)
    for text in ("2 links cut (1 in one direction only)", "s1 paused for 0.1", "does not count as an", "Not covered"):
        assert text in " ".join(out.split())


def test_ctrl_c_keeps_the_finished_answer(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("raftproof.cli.progress.StatusLine.announce", interrupt)
    code, out = ask("--cut 0-2", capsys)
    assert code == 3
    assert out.startswith("INCONCLUSIVE: the answer is not complete (interrupted); with PreVote, writes are not")


def test_the_document_and_the_picture_show_a_one_way_cut(tmp_path: Path, capsys: Capture) -> None:
    _, out = ask(f"--cut 1>0 --json - --picture {tmp_path}/fault.svg", capsys)
    document = json.loads(out)
    assert (document["verdict"], document["cut"], document["connected_quorum"]) == ("holds", [[1, 0]], [0, 2])
    assert [forecast["endings"] for forecast in document["forecasts"]] == [[{"leader": 0, "serving": [0, 2]}]] * 2
    picture = ElementTree.parse(tmp_path / "fault.svg")
    arrow, _legend = picture.findall("{*}polygon")
    x, y = map(float, arrow.attrib["points"].split()[0].split(","))
    circles = [circle.attrib for circle in picture.findall("{*}circle")]
    assert min(circles, key=lambda at: abs(int(at["cx"]) - x) + abs(int(at["cy"]) - y)) == circles[1]


def test_rounding_to_ticks_does_not_postpone_an_election_by_a_whole_pause() -> None:
    """The timeouts expire in the second pause, and real servers elect a leader before the third pause begins."""
    forecast = Forecaster(Raft, 3, pre_vote=True).predict(parse_scenario(down="0", pause="1,2:0.7/1"), runs=1)
    assert forecast.exact_mean == pytest.approx(1.9, abs=0.15)


@pytest.mark.slow
@pytest.mark.parametrize("pre_vote", sized([True], [True, False]))
@pytest.mark.parametrize("name", TOPOLOGIES)
def test_whole_servers_end_as_predicted(name: str, pre_vote: bool) -> None:
    scenario = TOPOLOGIES[name]
    forecast = Forecaster(Raft, scenario.servers, pre_vote).sample(scenario, runs=8, watched=0)
    observed = observe(scenario, pre_vote, seed=0, horizon=10 if pre_vote else 100, steady=2)
    if observed is None:
        assert (name, forecast.outcome) == ("constrained election", "does not resume")
    else:
        assert forecast.outcome == ("resumes" if observed.had_election else "uninterrupted")
        assert observed.serving == forecast.serving[observed.leader]


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", sized(["quorum loss"], plus=["bridge", "the leader only sends", "the leader only receives"])
)
def test_whole_servers_recover_as_soon_as_predicted(name: str) -> None:
    """Without PreVote, the times vary too much for a few seeds: benchmarks/recovery.py compares those."""
    scenario = TOPOLOGIES[name]
    forecast = Forecaster(Raft, scenario.servers, pre_vote=True).predict(scenario)
    times = [observed.timeouts for seed in range(20) if (observed := observe(scenario, True, seed, steady=1))]
    assert len(times) == 20
    assert forecast.mean == pytest.approx(fmean(times), rel=0.25)
