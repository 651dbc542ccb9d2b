"""One Ctrl-C ends the work, wherever its KeyboardInterrupt is lost."""

import gc
import signal
import sys
import weakref
from contextlib import suppress

import pytest

from raftproof import always, check, shared_variables, simulate
from raftproof.checking.engine.shrinking import SequenceShrinker
from raftproof.checking.raft import mutant_checks
from raftproof.cli.main import main
from raftproof.common.interrupts import remembering_ctrl_c, was_interrupted
from raftproof.common.tasks import Tasks
from raftproof.kit.python.unread_exceptions import UnreadExceptions


@pytest.fixture(autouse=True)
def usual_handler():
    """A shell starts a background job with SIGINT ignored."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


def press(*_):
    signal.raise_signal(signal.SIGINT)


class Finalized:
    __del__ = press


def press_in_weak_reference_callback():
    target = set()
    reference = weakref.ref(target, press)
    del target
    return reference


def press_in_collection():
    gc.callbacks.append(callback := lambda phase, _: phase == "stop" and press())
    try:
        gc.collect(0)
    finally:
        gc.callbacks.remove(callback)


def press_and_catch():
    with suppress(BaseException):
        press()


LOSSES = [Finalized, press_in_weak_reference_callback, press_in_collection, press_and_catch]


@pytest.mark.parametrize("lose", LOSSES)
@pytest.mark.parametrize(
    "search", [check, lambda *model: simulate(*model, seed=1, steps=20_000, walks=1)], ids=["check", "simulate"]
)
def test_a_search_ends(lose, search):
    waiting = [lose]

    def count(number):
        if number == 30 and waiting:
            waiting.pop()()
        return min(number + 1, 20_000)

    result = search(shared_variables(0, {"count": count}), [always("Not Negative", lambda number: number >= 0)])
    assert (result.verdict, str(result.limit)) == ("inconclusive", "interrupted")
    assert not was_interrupted()


def test_no_task_starts_after_one_has_caught_ctrl_c():
    with remembering_ctrl_c():
        results = Tasks().map(lambda task: task(), [press_and_catch, pytest.fail])
        assert next(results) is None
        with pytest.raises(KeyboardInterrupt):
            next(results)


@pytest.mark.slow
def test_mutants_ends_after_ctrl_c_has_cut_the_shrinking_short(monkeypatch, capsys):
    explore = mutant_checks.explore_mutant
    explored = []

    def note(mutant, *arguments, **options):
        explored.append(mutant.name)
        return explore(mutant, *arguments, **options)

    monkeypatch.setattr(mutant_checks, "explore_mutant", note)
    monkeypatch.setattr(SequenceShrinker, "violating_with_same_messages", press)
    assert main(["mutants", "count-old-refusals", "vote-for-whoever-asks-first", "--workers", "1"]) == 3
    assert set(explored) == {"count-old-refusals"}
    assert "interrupted before checking" in capsys.readouterr().out


def test_an_error_that_ctrl_c_causes_is_not_blamed_on_the_model(tmp_path, capsys):
    model = tmp_path / "model.py"
    model.write_text("import signal\ntry:\n    signal.raise_signal(signal.SIGINT)\nexcept:\n    raise ImportError\n")
    assert main(["check", str(model)]) == 3
    assert capsys.readouterr().err == "raftproof: interrupted\n"


def test_the_kit_runs_no_python_in_a_collection():
    calls = []
    with UnreadExceptions.observing_collector():
        (callback,) = gc.callbacks[-1:]
        before = sys.getprofile()
        sys.setprofile(lambda _frame, event, _: calls.append(event))
        callback("stop", {"generation": 0})
        sys.setprofile(before)
    assert "call" not in calls


def test_other_discarded_errors_are_still_reported(monkeypatch):
    class Faulty:
        def __del__(self):
            raise ValueError

    reported = []
    monkeypatch.setattr(sys, "unraisablehook", lambda unraisable: reported.append(unraisable.exc_type))
    with remembering_ctrl_c():
        Faulty()
    assert reported == [ValueError]


@pytest.mark.parametrize("handler", [signal.SIG_IGN, print])
def test_the_handler_of_a_program_stays(handler):
    signal.signal(signal.SIGINT, handler)
    with remembering_ctrl_c():
        assert signal.getsignal(signal.SIGINT) is handler
