"""`schedules` and `assert_follows_raft`: correct servers pass, and wrong ones fail with a script that fails again."""

import random
import re
import traceback
from collections.abc import Iterable
from dataclasses import make_dataclass
from enum import Enum
from itertools import count
from typing import ClassVar

import pytest

from raftimpl.core.raft import Raft
from raftproof import UsageError, judge_adapter
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.in_process.judged_run import NO_TIME_OUT
from raftproof.kit import LibraryTiming
from raftproof.testing import RandomSchedule, assert_follows_raft, schedules, script
from raftproof.testing.integration import CAVEATS
from tests.checker.judging.adapter.designs.bugs import CountsOldAcknowledgements, KeepsMatchIndexes
from tests.checker.judging.adapter.designs.catalogue import Design
from tests.checker.judging.adapter.designs.templates import Raft as TinyRaft
from tests.checker.testing.planted import CLUSTER_BUGS, EVENT_LOOP_BUGS, template_server
from tests.checker.testing.test_handlers import pasted
from tests.support.detectors import ADAPTER_JUDGE, mutants_detected_by, one_per_property
from tests.support.seeds import SEED_OFFSET
from tests.support.sizes import sized

SIZES = (3, 3, 5, 1, 3, 4, 2)

TEMPLATE = template_server("python")

CORRECT = {"python": TEMPLATE, "python_event_loop": template_server("python_event_loop"), "reference": Raft}

FAULTY = {
    **{bug: template_server("python", edit) for bug, edit in CLUSTER_BUGS.items()},
    **{f"event loop {bug}": template_server("python_event_loop", edit) for bug, edit in EVENT_LOOP_BUGS.items()},
}


def report_of(server, schedule, **options) -> str | None:
    try:
        assert_follows_raft(server, schedule, **options)
    except (AssertionError, IndexError) as error:
        return "".join(traceback.format_exception_only(error))
    return None


def first_report(server, examples: int = 100) -> str | None:
    seeds = range(1000 * SEED_OFFSET, 1000 * SEED_OFFSET + examples)
    return next(
        filter(None, (report_of(server, RandomSchedule(seed, SIZES[seed % len(SIZES)])) for seed in seeds)), None
    )


@pytest.mark.slow
def test_a_green_test_says_that_measured_timers_leave_late_elections_unchecked() -> None:
    class PromisesNothing(CORRECT["python_event_loop"]):
        def promises(self) -> list[str]:
            return []

    class StatesItsTimers(PromisesNothing):
        timing = LibraryTiming(0.05, 0.15, 0.3)

    CAVEATS.clear()
    assert_follows_raft(StatesItsTimers, script("timeout 1"))
    assert NO_TIME_OUT not in CAVEATS
    assert_follows_raft(PromisesNothing, script("timeout 1"))
    assert NO_TIME_OUT in CAVEATS


@pytest.mark.slow
@pytest.mark.parametrize("name", CORRECT)
def test_a_correct_raft_passes(name: str) -> None:
    """test_pytest.py gives each template 1,000 examples."""
    assert first_report(CORRECT[name], sized(5, 1000) if name == "reference" else 5) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug", sized(["does not save its vote", "does nothing", "event loop reads beyond its log"], FAULTY)
)
def test_a_bug_is_found_and_its_script_fails_again(bug: str) -> None:
    report = first_report(FAULTY[bug])
    assert report is not None
    example = pasted(report)
    assert report.startswith(report_of(FAULTY[bug], example) or "it passes")
    assert report_of(CORRECT["python_event_loop" if "event loop" in bug else "python"], example) is None


@pytest.mark.slow
@pytest.mark.parametrize("bug", sized([KeepsMatchIndexes], plus=[CountsOldAcknowledgements]))
def test_a_leader_that_counts_what_it_knew_in_an_earlier_term_is_found(bug: type) -> None:
    server = Design(TinyRaft).build(bug)
    reports = (report_of(server, RandomSchedule(1000 * SEED_OFFSET + seed, servers=5)) for seed in range(100))
    report = next(filter(None, reports))
    assert "commit-without-a-quorum" in report
    assert report_of(server, pasted(report))
    assert report_of(TEMPLATE, pasted(report)) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    sized(
        ["vote-for-whoever-asks-first", "step-down-clears-vote", "overwrite-uncommitted"],
        one_per_property(mutants_detected_by(ADAPTER_JUDGE)),
    ),
)
@pytest.mark.filterwarnings("ignore::raftproof.testing.DeviationWarning")
def test_the_script_of_a_mutant_fails_again(name: str) -> None:
    """Scripts of the reference contain every kind of event and option."""
    if report := first_report(MUTANTS[name].variant, examples=20):
        assert report.startswith(report_of(MUTANTS[name].variant, pasted(report)) or "it passes")


@pytest.mark.slow
def test_a_failure_in_a_run_with_ticks_is_told_without_them_if_time_does_not_matter() -> None:
    rules = MUTANTS["never-persist-vote"].variant
    seeds = (RandomSchedule(seed, 3) for seed in count())
    runs = ((schedule, schedule.run(ReferenceAdapter(rules)).cluster) for schedule in seeds)
    with_ticks = next(schedule for schedule, run in runs if run.setup.options.ticks and run.record.violation)
    assert "tick" not in repr(pasted(report_of(rules, with_ticks) or ""))


def test_a_failure_names_its_cause_and_no_option_of_the_command_line() -> None:
    report = report_of(FAULTY["does not save its vote"], script("timeout 1; RequestVote 1->2; crash 2; restart 2"))
    assert report is not None
    assert "One Vote per Term is violated" in report
    assert re.search(r"cause +Restart.vote", report)
    assert "4. server 2 restarts" in report
    assert "--" not in report


def test_a_deviation_can_be_allowed_but_a_violation_cannot() -> None:
    server = FAULTY["counts old responses"]
    late_vote = "timeout 1; RequestVote 1->2; timeout 1; RequestVoteResponse 2->1"
    assert "deviation outside the proof: lead-without-a-quorum" in (report_of(server, script(late_vote)) or "")
    assert report_of(server, script(late_vote), allow=["lead-without-a-quorum"]) is None
    second_leader = script(f"{late_vote}; timeout 2; RequestVote 2->3; RequestVoteResponse 3->2")
    assert "Election Safety" in (report_of(server, second_leader, allow=["lead-without-a-quorum"]) or "")


def test_an_exception_is_raised_again_with_the_server_intact() -> None:
    with pytest.raises(IndexError) as raised:
        any(assert_follows_raft(FAULTY["reads beyond its log"], RandomSchedule(seed, 3)) for seed in range(100))
    frames = {frame.name: frame for frame in reversed(raised.traceback)}
    assert raised.traceback[-1].name == "term_at"
    assert len(frames["receive"].locals["self"].raft.log) < raised.traceback[-1].locals["index"]
    assert "@example(script(" in raised.value.__notes__[0]


def test_a_server_that_cannot_start_raises_its_own_exception() -> None:
    class Unfinished(TEMPLATE):
        def start(self) -> None:
            raise NotImplementedError

    with pytest.raises(NotImplementedError):
        assert_follows_raft(Unfinished, RandomSchedule(0))


def test_a_run_in_which_nothing_could_happen_does_not_pass() -> None:
    class Passive(TEMPLATE):
        unsupported: ClassVar = {"timeout": "it has no elections"}

    assert "does not support 'timeout'" in (first_report(Passive, examples=3) or "")
    assert "none of its events was possible" in (report_of(TEMPLATE, script("RequestVote 1->2")) or "")


def test_a_failure_that_does_not_repeat_is_still_reported() -> None:
    timeouts = count()

    class FailsOnce(TEMPLATE):
        def timeout(self) -> None:
            assert next(timeouts), "only the first time"
            super().timeout()

    assert "Is the server deterministic?" in (first_report(FailsOnce, examples=3) or "")


def test_a_server_that_is_wrong_from_its_start_gets_a_narration_and_a_script() -> None:
    class BornLeader(TEMPLATE):
        def state(self):
            return super().state() | {"role": "leader"}

    report = first_report(BornLeader, examples=1)
    assert report is not None
    assert report_of(BornLeader, pasted(report))


def test_a_server_that_discards_the_values_does_not_pass() -> None:
    class Forgetful(TEMPLATE):
        def propose(self, value: str) -> None:
            super().propose("junk" if self.raft.role == "leader" else value)

    assert "all became entries with the data 'junk'" in (first_report(Forgetful, examples=20) or "")


@pytest.mark.slow
def test_the_script_of_a_server_with_random_choices_fails_again() -> None:
    class Moody(FAULTY["does not save its vote"]):
        def receive(self, sender: str, message) -> None:
            if random.random() < 0.5:
                super().receive(sender, message)

    duties = list(DUTIES)
    report = next(filter(None, (report_of(Moody, RandomSchedule(seed, 3), allow=duties) for seed in range(100))))
    for seed in range(5):
        random.seed(seed)
        assert report.startswith(report_of(Moody, pasted(report), allow=duties) or "it passes")


def test_an_inconclusive_judge_says_what_differs_between_runs() -> None:
    starts = count()

    class Unrepeatable(TEMPLATE):
        def start(self) -> None:
            super().start()
            self.raft.peers.sort(reverse=next(starts) % 7 < 3)

    report = " ".join(str(judge_adapter(Unrepeatable, only=["self-check"])).split())
    assert "Do the same requests give the same steps? the library is nondeterministic" in report
    assert "The likely cause is an order of messages" in report


def test_a_server_may_report_enums_and_dataclasses() -> None:
    role = Enum("Role", {name: name for name in ("follower", "candidate", "leader")})
    entry = make_dataclass("Entry", ["term", "data"])

    class Natural(TEMPLATE):
        def state(self):
            return super().state() | {"role": role(self.raft.role)}

        def log(self):
            return [entry(**each) for each in super().log()]

    assert report_of(Natural, script("recover")) is None


async def coroutine(*arguments: object) -> None:
    pass


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ({"log": []}, "Faulty.log is [], but raftproof calls log(): rename"),
        ({"applied": 0}, "raftproof calls applied()"),
        ({"receive": coroutine}, "subclass of EventLoopServer"),
        ({"__init__": lambda self, host: None}, "super().__init__(host)"),
        ({"describe": lambda self, message: "RequestVote"}, 'expected a dict with a "type"'),
        (
            {"send": lambda self, to, message: self.host.send(int(to), message)},
            "cannot send to 2: expected",
        ),
    ],
)
def test_a_common_mistake_in_a_server_class_is_explained(members: dict[str, object], expected: str) -> None:
    with pytest.raises((UsageError, ValueError), match=re.escape(expected)):
        assert_follows_raft(type("Faulty", (TEMPLATE,), members), script("timeout 1"))


def delivered_terms(text: str) -> Iterable[int]:
    terms = []

    class Recording(TEMPLATE):
        def receive(self, sender: str, message) -> None:
            terms.append(message.term)

    assert_follows_raft(Recording, script(text), allow=["grant-a-free-vote"])
    return terms


def test_a_script_delivers_the_newest_waiting_message_unless_it_names_the_sending_event() -> None:
    assert delivered_terms("timeout 1; timeout 1; RequestVote 1->2; RequestVote 1 -> 2") == [2, 1]
    assert delivered_terms("timeout 1\ntimeout 1\nRequestVote 1->2 sent=1\nRequestVote 1->2 sent=1") == [1, 1]


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        (lambda: schedules(servers=0), "expected 1 to 9"),
        (lambda: schedules("3"), "an integer"),
        (lambda: script(["timeout 1"]), "a string"),
        (lambda: script(" ; "), "empty"),
        (lambda: script("timeout 1; timout 2"), "event 2 of the script, 'timout 2': unknown event 'timout': did you"),
        (lambda: script("timeout 4"), "unknown server 4: expected 1 to 3"),
        (lambda: script("timeout 1->2"), '"timeout 1"'),
        (lambda: script("RequestVote 2"), '"RequestVote 1->2"'),
        (lambda: script("RequestVote 1->2 sent=1"), "an earlier event"),
        (lambda: script("timeout 1 crash_after=soon"), "expected fields such as"),
        (lambda: script("timeout 1 colour=1"), "unknown field `colour`"),
        (lambda: script("transfer 1"), "the field member"),
        (lambda: script("recover; timeout 1"), 'no event after "recover"'),
        (lambda: script("recover without 7"), "unknown server 7"),
        (lambda: script("timeout 1", prevote=True), "the settings are pre_vote"),
        (lambda: assert_follows_raft(TEMPLATE, schedules()), "@given"),
        (lambda: assert_follows_raft(RandomSchedule(0), TEMPLATE), "invalid server"),
        (lambda: assert_follows_raft("python adapter.py", RandomSchedule(0)), "raftproof.kit.Server"),
        (lambda: assert_follows_raft(dict, RandomSchedule(0)), "raftproof.kit.Server"),
        (lambda: assert_follows_raft([], RandomSchedule(0)), "raftproof.kit.Server"),
        (lambda: assert_follows_raft(lambda host: None, RandomSchedule(0)), "raftproof.kit.Server"),
        (lambda: assert_follows_raft(TEMPLATE, RandomSchedule(0), allow=["nothing"]), "unknown guard"),
    ],
)
def test_a_wrong_argument_is_explained(call, expected: str) -> None:
    with pytest.raises(UsageError, match=re.escape(expected)):
        call()
