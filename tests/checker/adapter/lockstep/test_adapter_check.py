"""Each question of `--check-adapter` finds an adapter with its mistake."""

import json
from collections.abc import Mapping
from typing import Any

import pytest

from raftimpl.core.types import DurableState
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.self_check import QUESTIONS, check_adapter
from raftproof.cli.main import main
from raftproof.oracle.errors import InconclusiveError
from tests.checker.adapter.lockstep.adapters import Ask, Changed, lying
from tests.checker.adapter.lockstep.test_cli import PEER, lockstep


class Mistaken(ReferenceAdapter):
    """The correct implementation behind an adapter with one mistake."""

    def __init__(self, mistake: str) -> None:
        super().__init__()
        self.mistake = mistake
        self.runs = 0
        self.states: dict[str, Any] = {}
        self.delivered: set[int] = set()

    def ask(self, request: Mapping[str, Any]) -> dict[str, Any]:
        if request["do"] == "begin":
            self.runs = self.runs + 1
            self.delivered = set()
        response = self.respond(dict(request))
        for step in response.get("steps", ()):
            before = self.states.get(step["server"])
            match self.mistake:
                case "keeps the disks" if request["do"] == "begin" and before:
                    step["state"]["term"] = before["term"]
                case "sends in any order" if self.runs % 2:
                    step.get("sends", []).reverse()
                case "reports only appends" if "log" in step and step["log"]["keep"] < before["last"]:
                    del step["log"]
                case "reports next as match" if step["state"].get("match"):
                    step["state"]["match"] = {server: index + 1 for server, index in step["state"]["match"].items()}
            self.states[step["server"]] = step["state"]
        return response

    def respond(self, request: dict[str, Any]) -> dict[str, Any]:  # noqa: C901 (one case for each mistake)
        state = self.states.get(request.get("server", ""), {})
        match self.mistake, request["do"]:
            case "delivers nothing", "deliver":
                return {"steps": []}
            case "ignores the value", "propose":
                request["value"] = "x"
            case "has no idle heartbeats", "heartbeat" if all(s["commit"] == s["last"] for s in self.states.values()):
                return {"steps": []}
            case "keeps the lease", "timeout" if state["last"]:
                return {"steps": []}
            case "refuses with error" | "refuses with unsupported", "propose" if state["role"] != "leader":
                return {self.mistake.split()[-1]: "not leader"}
            case "deletes messages", "deliver":
                if request["message"] in self.delivered:
                    return {"steps": []}
                self.delivered.add(request["message"])
            case "keeps the server", "crash":
                vars(self.members[request["server"]].server).update(crash=lambda: None, start=lambda: None)
            case "loses the disk", "crash":
                self.members[request["server"]].server.disk = DurableState()
            case "keeps unsynced data", _ if request.get("crash_after") == 0:
                request["crash_after"] = 1
            case "sends after the crash", _ if request.get("crash_after"):
                request["crash_after"] = 99
        return super().ask(request)


FOUND_BY = {
    "keeps the disks": "begin_again",
    "delivers nothing": "committed",
    "reports next as match": "specified",
    "sends in any order": "deterministic",
    "ignores the value": "data",
    "has no idle heartbeats": "heartbeat",
    "keeps the lease": "new_leader",
    "reports only appends": "truncation",
    "refuses with error": "wrong_role",
    "refuses with unsupported": "wrong_role",
    "deletes messages": "duplicate",
    "keeps the server": "volatile",
    "loses the disk": "durable",
    "keeps unsynced data": "unsynced",
    "sends after the crash": "unsynced",
}
BY_SCRIPT = {question.script.__name__: question for question in QUESTIONS}


def test_each_question_has_a_mistake() -> None:
    assert set(FOUND_BY.values()) == set(BY_SCRIPT)


@pytest.mark.parametrize("mistake", FOUND_BY)
def test_the_first_advice_is_about_the_mistake(mistake: str) -> None:
    judgement = check_adapter(Mistaken(mistake))
    question = BY_SCRIPT[FOUND_BY[mistake]]
    assert judgement.violation is not None, str(judgement)
    assert judgement.violation.event == question.text, str(judgement)
    assert f"\n    advice: {question.advice}" in str(judgement)


@pytest.mark.parametrize("fault", ["forget-vote", "forget-term", "lose-entry-on-restart"])
def test_each_part_of_the_disk_is_checked(fault: str) -> None:
    answers = {each.name: each.answer for each in check_adapter(lying(fault)).details.questions}
    assert answers["durable"] == "no"


def test_questions_that_need_a_working_cluster_are_not_asked() -> None:
    results = check_adapter(Mistaken("delivers nothing")).details.questions
    assert [result.answer for result in results] == ["yes", "no"] + ["not_asked"] * (len(QUESTIONS) - 2)


@pytest.mark.parametrize("is_silent", [False, True])
def test_a_question_that_was_not_asked_is_no_pass(is_silent: bool) -> None:
    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        if request["do"] == "restart" and is_silent:
            raise InconclusiveError("no response")
        return {"unsupported": "no disk"} if request["do"] == "restart" else ask(request)

    judgement = check_adapter(Changed(change))
    assert (judgement.verdict, judgement.checked) == ("inconclusive", len(QUESTIONS) - 3)


def test_options() -> None:
    judgement = check_adapter(Mistaken("deletes messages"), "unordered")
    assert (judgement.verdict, judgement.checked) == ("accept", len(QUESTIONS) - 1)
    assert "does not apply: the network is unordered" in str(judgement)
    assert check_adapter(Mistaken("reports next as match"), allow=["count-acknowledgements-nobody-sent"]).is_accepted


@pytest.mark.thorough
def test_the_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert lockstep("--check-adapter", "--json", "-") == 0
    results = json.loads(capsys.readouterr().out)["details"]["questions"]
    assert [(each["question"], each["answer"]) for each in results] == [(each.text, "yes") for each in QUESTIONS]
    assert lockstep("--check-adapter", "--replay", "found.json") == 2
    assert "cannot be combined" in capsys.readouterr().err
    for adapter, code in ((f"{PEER} --mutant forget-log", 1), ("echo hello", 2)):
        assert main(["judge", "lockstep", "--check-adapter", "--adapter", adapter]) == code
