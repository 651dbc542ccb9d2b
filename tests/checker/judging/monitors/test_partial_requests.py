"""A follower may act on any part of a request, but must not acknowledge or commit more than it has stored."""

import pytest

from raftproof import judge_adapter
from tests.checker.judging.adapter.textbook.planting import compile_adapter, edited
from tests.checker.judging.monitors.test_steps import judged
from tests.checker.judging.trace.sample_traces import (
    STARTED,
    Record,
    append,
    ask,
    entry,
    gets,
    going_on,
    header,
    log,
    refusal,
    state,
    step,
    success,
    vote,
)
from tests.support.sizes import sized

OLD = [entry(1, data) for data in "xyz"]
NEW = [OLD[0], *(entry(2, data) for data in "abc")]
WHOLE = append("cb", 2, (0, 0), NEW, 4)
TO_A = append("ca", 2, (1, 1), NEW[1:], 0)
MISMATCH = append("ca", 2, (2, 2), NEW[2:], 0)
BEGINNING, END = append("cb", 2, (0, 0), NEW[:2], 0), append("cb", 2, (2, 2), NEW[2:], 0)

FIRST_ENTRY = append("ac", 1, (0, 0), OLD[:1], 0)
ELECTED = [
    *STARTED,
    step("a", "timeout", state(1, "a", "candidate", 0, 0), ask("ac", 1)),
    gets(ask("ac", 1), state(1, "a", "follower", 0, 0), vote("ca", 1)),
    gets(vote("ca", 1), state(1, "a", "leader", 0, 3), FIRST_ENTRY, log=log(0, *OLD)),
    gets(FIRST_ENTRY, state(1, "a", "follower", 0, 1), log=log(0, OLD[0])),
    step("c", "timeout", state(2, "c", "candidate", 0, 1), ask("cb", 2, 1, 1)),
    gets(ask("cb", 2, 1, 1), state(2, "c", "follower", 0, 0), vote("bc", 2)),
    gets(vote("bc", 2), state(2, "c", "leader", 0, 4), TO_A, MISMATCH, BEGINNING, END, log=log(1, *NEW[1:])),
]
"""c leads term 2. The log of b is empty, and that of a has two conflicting entries."""

COMMITTED = [
    *ELECTED,
    gets(TO_A, state(2, None, "follower", 0, 4), success("ac", 2, 4), log=log(1, *NEW[1:])),
    gets(success("ac", 2, 4), state(2, "c", "leader", 4, 4), WHOLE),
]


def of_b(request: Record, stored: int, commit: int, *sends: Record) -> Record:
    return gets(request, state(2, "c", "follower", commit, stored), *sends, log=log(0, *NEW[:stored]))


def of_a(request: Record, entries: list[Record], *sends: Record) -> Record:
    return gets(request, state(2, None, "follower", 0, len(entries)), *sends, log=log(0, *entries))


def of_b_up_to(index: int) -> Record:
    return success("bc", 2, index)


CORRECT = {
    "a prefix": [*COMMITTED, of_b(WHOLE, 2, 2, of_b_up_to(2))],
    "an empty prefix": [*ELECTED, of_a(TO_A, OLD, success("ac", 2, 1))],
    "the next prefix": [*COMMITTED, of_b(WHOLE, 1, 1, of_b_up_to(1)), of_b(WHOLE, 3, 3, of_b_up_to(3))],
    "less than it has stored": [*COMMITTED, of_b(WHOLE, 3, 3, of_b_up_to(2))],
    "a late acknowledgement": [
        *COMMITTED,
        of_b(WHOLE, 2, 2),
        step("b", "other", state(2, "c", "follower", 2, 2), of_b_up_to(2)),
    ],
    "a prefix that replaces a conflict": [*ELECTED, of_a(TO_A, NEW[:2], success("ac", 2, 2))],
    "only the deletion of a conflict": [*ELECTED, of_a(TO_A, OLD[:1], success("ac", 2, 1))],
    "a part of that deletion": [*ELECTED, of_a(MISMATCH, OLD[:2], refusal("ac", 2))],
    "a request that it has held back": [*ELECTED, of_b(END, 0, 0), of_b(BEGINNING, 4, 0, of_b_up_to(2), of_b_up_to(4))],
}

REFUSED = {
    "after a prefix": [*COMMITTED, of_b(WHOLE, 2, 2, refusal("bc", 2))],
    "after deleting a conflict": [*ELECTED, of_a(TO_A, OLD[:1], refusal("ac", 2))],
}

WRONG = {
    "acknowledges all": ("wrong-log-after-entries", [*ELECTED, of_a(TO_A, NEW[:2], success("ac", 2, 4))]),
    "acknowledges one more": ("wrong-log-after-entries", [*ELECTED, of_a(TO_A, NEW[:2], success("ac", 2, 3))]),
    "acknowledges a conflict": ("wrong-log-after-entries", [*ELECTED, of_a(TO_A, OLD, success("ac", 2, 2))]),
    "acknowledges more later": (
        "acknowledge-unmatched-entries",
        [*COMMITTED, of_b(WHOLE, 2, 2), step("b", "other", state(2, "c", "follower", 2, 2), of_b_up_to(3))],
    ),
    "commits more": ("wrong-log-after-entries", [*COMMITTED, of_b(WHOLE, 2, 4, of_b_up_to(2))]),
    "keeps the rest of a conflict": (
        "wrong-log-after-entries",
        [*ELECTED, of_a(TO_A, [*NEW[:2], OLD[2]], success("ac", 2, 2))],
    ),
    "deletes a matching entry": ("refuse-what-matches", [*ELECTED, of_a(TO_A, [], refusal("ac", 2))]),
    "cuts its log to the prefix": (
        "wrong-log-after-entries",
        [*ELECTED, of_b(BEGINNING, 2, 0, of_b_up_to(2)), of_b(BEGINNING, 1, 0, of_b_up_to(1))],
    ),
    "stores a request that has not arrived": ("wrong-log-after-entries", [*ELECTED, of_b(BEGINNING, 4, 0)]),
}


def guards_of(tmp_path, steps: list[Record]) -> list[str]:
    return [deviation.guard for deviation in judged(tmp_path, going_on([header(), *steps])).deviations]


@pytest.mark.parametrize("name", CORRECT)
def test_a_follower_may_store_and_acknowledge(tmp_path, name):
    judgement = judged(tmp_path, going_on([header(), *CORRECT[name]]))
    assert judgement.verdict == "accept", str(judgement)


@pytest.mark.parametrize("name", REFUSED)
def test_a_refusal_of_the_rest_is_harmless(tmp_path, name):
    assert guards_of(tmp_path, REFUSED[name]) == ["refuse-and-keep-entries"]


@pytest.mark.parametrize("name", WRONG)
def test_a_follower_deviates_if_it(tmp_path, name):
    guard, steps = WRONG[name]
    assert guard in guards_of(tmp_path, steps)


@pytest.mark.slow
@pytest.mark.parametrize(("acknowledged", "verdict"), [("prefix.entry_count", "accept"), ("m->entry_count", "reject")])
def test_a_follower_in_c_stores_one_new_entry_of_each_request(tmp_path, acknowledged, verdict):
    whole = "        merge_entries(r, m);\n        response.index += m->entry_count;\n"
    prefix = f"""RaftMessage prefix = *m;
        prefix.entry_count = min(m->entry_count, r->last - m->index + 1);
        merge_entries(r, &prefix);
        response.index += {acknowledged};"""
    sources = {
        "raft.h": edited("raft.h"),
        "raft.c": edited("raft.c", {whole: prefix}),
        "adapter.c": edited("adapter.c", {'kit_promise("acknowledge-all-entries");': ""}),
    }
    options = {"only": ["random"], "servers": 3, "effort": sized(0.002, 0.05), "workers": 1, "fail_fast": True}
    judgement = judge_adapter(compile_adapter(sources, tmp_path), **options)
    assert judgement.verdict == verdict, str(judgement)
