"""A command line is derived from a record, and its options reach the Python API."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from raftproof.cli import options as o
from raftproof.cli.catalogue import RAFTPROOF
from raftproof.cli.judge import adapter, threads
from raftproof.cli.main import build_parser
from raftproof.cli.option_records import OptionsRecord


@dataclass(frozen=True)
class Search(OptionsRecord):
    seed: int = o.LIMITS.option("N", "The seed.", default=1)
    only: list[str] | None = o.PROPERTY
    workers: int | None = o.WORKERS


@dataclass(frozen=True)
class SerialSearch(Search):
    DEFAULTS = dict.fromkeys(["seed"], 7)

    workers: int = 1


def parse(record: Any, arguments: str) -> Any:
    def command(options: record) -> Any:
        return options

    return build_parser(RAFTPROOF, "search", command).main(arguments.split(), standalone_mode=False)


def test_an_option_is_given_even_with_its_default_value() -> None:
    assert parse(Search, "--property a --seed 1").given == ["seed", "only"]


def test_a_subclass_changes_a_default_and_drops_an_option_only_for_itself() -> None:
    assert parse(SerialSearch, "").to_dict() == {"seed": 7}
    assert parse(Search, "--workers 2").to_dict() == {"seed": 1, "workers": 2}


def test_none_is_passed_only_to_a_parameter_without_a_default() -> None:
    def search(*, seed: int = 0, only: tuple[str, ...] = (), workers: int | None) -> None: ...

    assert parse(Search, "--seed 0").keywords_for(search) == {"seed": 0, "workers": None}


SEARCH = "effort seed fail_fast max_seconds workers"


@pytest.mark.parametrize(
    ("record", "function", "expected"),
    [
        (adapter.AdapterOptions, adapter.replay_schedule, "rules baseline allow timeout shrink"),
        (
            adapter.AdapterOptions,
            adapter.judge_adapter,
            f"{SEARCH} rules servers only network baseline allow coverage lcov timeout ray",
        ),
        (threads.ThreadsOptions, threads.judge_program, f"{SEARCH} runs servers without"),
        (threads.LabOptions, threads.run_course_tests, f"{SEARCH} runs"),
    ],
)
def test_the_options_reach_the_judges(record: Any, function: Callable[..., object], expected: str) -> None:
    """They are matched by name, so renaming a parameter would silently disconnect its option."""
    options = record(context=None, **dict.fromkeys(record.declarations(), "a value"))
    assert set(options.keywords_for(function)) == set(expected.split())
