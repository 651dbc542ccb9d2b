"""A new leader may enter or leave joint consensus before it commits an entry, but may not change a single server."""

from dataclasses import replace
from itertools import combinations, product

import pytest

from raftproof import judge_adapter
from raftproof.judging.monitors.voters import is_joint_step
from raftproof.oracle.trace_format import TraceConfiguration
from raftproof.proving.safety.extensions import require_valid
from raftproof.proving.safety.obligations import obligations
from raftproof.proving.safety.portfolio import SHORT_RLIMIT, Portfolio, load_certificate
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
    state,
    step,
    success,
    vote,
)
from tests.checker.proving.safety.controls.changing import without_guard
from tests.checker.proving.safety.controls.joint_changes import CHANGE, JOINT_CHANGES, OWN_COMMIT, SINGLE_CHANGES_WAIT
from tests.support.sizes import sized

JOINT = {"voters": ["a", "b"], "outgoing": ["a", "b", "c"]}
NEW = {"voters": ["a", "b"]}
ENTER = entry(1, configuration=JOINT)

ELECTED = [
    *STARTED,
    step("a", "timeout", state(1, "a", "candidate", 0, 0), ask("ab", 1)),
    gets(ask("ab", 1), state(1, "a", "follower", 0, 0), vote("ba", 1)),
    gets(vote("ba", 1), state(1, "a", "leader", 0, 0)),
]
ENTERED = [*ELECTED, step("a", "propose", state(1, "a", "leader", 0, 1), log=log(0, ENTER))]


def elected_again(commit: int) -> list[Record]:
    """Return steps after which a leads term 2 in joint consensus, with the given commit index."""
    request = append("ab", 1, (0, 0), [ENTER], 0)
    return [
        *ENTERED,
        step("a", "heartbeat", state(1, "a", "leader", 0, 1), request),
        gets(request, state(1, "a", "follower", 0, 1), success("ba", 1, 1), log=log(0, ENTER)),
        gets(success("ba", 1, 1), state(1, "a", "follower", commit, 1)),
        step("a", "timeout", state(2, "a", "candidate", commit, 1), ask("ab", 2, 1, 1)),
        gets(ask("ab", 2, 1, 1), state(2, "a", "follower", 0, 1), vote("ba", 2)),
        gets(vote("ba", 2), state(2, "a", "leader", commit, 1)),
    ]


def change(term: int, commit: int, last: int, members: Record) -> Record:
    appended = log(last - 1, entry(term, configuration=members))
    return step("a", "propose", state(term, "a", "leader", commit, last), log=appended)


@pytest.mark.parametrize(
    ("steps", "guards"),
    [
        (ENTERED, []),
        ([*elected_again(1), change(2, 1, 2, NEW)], []),
        ([*ELECTED, change(1, 0, 1, NEW)], [OWN_COMMIT.name]),
        ([*elected_again(0), change(2, 0, 2, NEW)], ["change-before-the-last-is-committed"]),
        ([*elected_again(1), change(2, 1, 2, {"voters": JOINT["outgoing"]})], ["change-two-servers", OWN_COMMIT.name]),
    ],
    ids=["enter", "leave", "a single server", "leave too early", "go back"],
)
def test_a_change_before_an_own_commit(tmp_path, steps, guards):
    judgement = judged(tmp_path, going_on([header(configuration_from="appended"), *steps]))
    assert ([deviation.guard for deviation in judgement.deviations], judgement.violation) == (guards, None)


def test_the_judge_allows_only_the_steps_that_are_proved():
    sets = [frozenset(chosen) for size in range(4) for chosen in combinations("abc", size)]
    configurations = [TraceConfiguration(voters, outgoing) for voters, outgoing in product(sets[1:], sets)]
    steps = [(old, new) for old, new in product(configurations, repeat=2) if is_joint_step(old, new)]
    assert len(steps) == 2 * 7 * 7
    for old, new in steps:
        is_stricter = all(old.is_quorum(servers) for servers in sets if new.is_quorum(servers))
        assert is_stricter or list(filter(old.may_lead_to, configurations)) == [new]


@pytest.mark.slow
def test_z3_proves_the_variant_safe():
    require_valid(JOINT_CHANGES)
    portfolio, known = Portfolio(JOINT_CHANGES), load_certificate()
    every = list(obligations(JOINT_CHANGES))
    for obligation in sized([one for one in every if one.kind == "derived" or one.part_of == CHANGE.name], every):
        is_replayed = obligation.key in known and portfolio.replay(obligation, known[obligation.key])
        assert is_replayed or portfolio.search(obligation, SHORT_RLIMIT), obligation.key


@pytest.mark.slow
def test_the_proof_fails_if_single_changes_need_no_commit():
    variant = replace(JOINT_CHANGES, lemmas={}).with_action(without_guard(CHANGE, OWN_COMMIT.name))
    [broken] = (
        one for one in obligations(variant) if one.part_of == CHANGE.name and one.proposition is SINGLE_CHANGES_WAIT
    )
    assert Portfolio(variant).search(broken, sized(100_000, SHORT_RLIMIT)) is None


@pytest.mark.slow
def test_a_library_in_c_makes_only_joint_changes_and_never_waits(tmp_path):
    only_joint = {
        "raft_add_voter(host->server, member)": "raft_change_voters(host->server, 1u << member, 0)",
        "raft_remove(host->server, member)": "raft_change_voters(host->server, 0, 1u << member)",
        ".can_have_learners = true,": "",
    }
    sources = {
        "raft.h": edited("raft.h"),
        "raft.c": edited("raft.c", {" && r->commit >= r->no_op_index;": ";"}),
        "adapter.c": edited("adapter.c", only_joint),
    }
    options = {"only": ["random"], "servers": 3, "effort": sized(0.003, 0.05), "workers": 1}
    judgement = judge_adapter(compile_adapter(sources, tmp_path), **options)
    assert judgement.verdict == "accept", str(judgement)
