"""The default network loses messages for liveness and deadlock, unless they are sent again and again."""

from dataclasses import replace
from itertools import chain, combinations, product
from random import Random
from typing import Any

import networkx as nx
import pytest

from raftproof import (
    DEFER,
    FORBID,
    Counterexample,
    Deliver,
    Network,
    Send,
    Step,
    System,
    always_eventually,
    check,
    describe,
    eventually,
    eventually_always,
    html_report,
    leads_to,
    no_deadlock,
)
from raftproof.checking.engine import Event, GlobalState
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.common.errors import UsageError
from raftproof.model import Envelope
from tests.support.models.small import LookupProcess
from tests.support.sizes import sized

PING = (Send(0, "ping"),)
PONG = (Send(1, "pong"),)
ANSWERS = LookupProcess("server", {"server": {"!ping": Step("server", PONG)}})
ANSWERS_ONCE = LookupProcess("new", {"new": {"!ping": Step("server", PONG)}})
DONE = {"!pong": Step("done")}
ASKS_ONCE = LookupProcess(Step("waiting", PING), {"waiting": DONE})
ASKS_TWICE = LookupProcess(Step("waiting", PING), {"waiting": DONE | {"retry": Step("tired", PING)}, "tired": DONE})
KEEPS_ASKING = LookupProcess(Step("waiting", PING), {"waiting": DONE | {"retry": Step("waiting", PING)}})
ASKS_AFTER_EACH_PAUSE = LookupProcess(
    "waiting", {"waiting": DONE | {"retry": Step("paused", PING)}, "paused": DONE | {"timeout": Step("waiting")}}
)

PROGRESS = [
    leads_to("Answered", lambda state: state == "waiting", lambda state: state == "done"),
    eventually("Answered", lambda state: state == "done"),
    eventually_always("Answered", lambda state: state == "done"),
    always_eventually("Answered", lambda state: state == "done"),
    no_deadlock(unless=lambda state: state in ("server", "done")),
]
MODES = [None, pytest.param("bfs", marks=pytest.mark.slow)]


def fates(found: Counterexample | None) -> list[str]:
    assert found is not None
    return [f"{'lose ' * event.lost}{getattr(event.input, 'message', event.input)}" for event in found.events]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("checked", PROGRESS)
@pytest.mark.parametrize(
    ("processes", "shown"),
    [
        ([ANSWERS, ASKS_ONCE], ["lose ping"]),
        ([ANSWERS, ASKS_TWICE], ["lose ping", "retry", "lose ping"]),
        ([ANSWERS_ONCE, KEEPS_ASKING], ["ping", "lose pong"]),
    ],
)
def test_a_message_that_is_sent_finitely_often_may_be_lost(
    processes: Any, shown: list[str], checked: Any, mode: Any
) -> None:
    found = check(System(processes), [checked], mode=mode).counterexample
    assert fates(found)[: found and found.loop_start] == shown
    assert check(System(processes, lossy=False), [checked], mode=mode).verdict == "holds"


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("checked", PROGRESS)
@pytest.mark.parametrize("client", [KEEPS_ASKING, ASKS_AFTER_EACH_PAUSE])
def test_a_protocol_that_keeps_resending_passes(client: Any, checked: Any, mode: Any) -> None:
    assert check(System([ANSWERS, client]), [checked], mode=mode).verdict == "holds"


def busy_client(retry: dict[str, Step]) -> LookupProcess:
    """Return a client that can always work. `retry` has the step of the input "retry" for each state that offers it."""
    work = {"waiting": Step("busy"), "busy": Step("waiting")}
    rules = {state: DONE | {"work": step} for state, step in work.items()}
    return LookupProcess("waiting", rules | {state: rules[state] | {"retry": step} for state, step in retry.items()})


@pytest.mark.parametrize("lossy", [True, False])
def test_other_inputs_do_not_starve_the_first_copy_of_a_resend(lossy: bool) -> None:
    def verdict(retry: dict[str, Step], checked: Any = PROGRESS[1], **options: Any) -> str:
        return check(System([ANSWERS, busy_client(retry)], lossy=lossy, **options), checked).verdict

    only_sends = {state: Step(state, PING) for state in ("waiting", "busy")}
    assert verdict(only_sends) == "holds"
    assert verdict({"waiting": only_sends["waiting"]}) == "violated"
    assert verdict(only_sends, replace(PROGRESS[1], unfair=lambda input: input == "retry")) == "violated"
    changes_state = {state: Step("busy", PING) for state in ("waiting", "busy")}
    assert verdict(changes_state) == "violated"
    assert verdict(changes_state, fair_inputs=True) == "holds"


@pytest.mark.parametrize("network", Network)
def test_one_lost_message_stalls_on_every_network(network: Network) -> None:
    for lossy, verdict in ((True, "violated"), (False, "holds")):
        result = check(System([ANSWERS, ASKS_ONCE], network, lossy), PROGRESS[0])
        assert (result.verdict, result.loses_messages) == (verdict, lossy)


def test_a_loop_delivers_what_it_sends() -> None:
    found = check(System([ANSWERS_ONCE, KEEPS_ASKING]), PROGRESS[0]).counterexample
    assert (fates(found), found and found.loop_start) == (["ping", "lose pong", "retry", "ping"], 2)


class TwoRetries:
    initial = 0

    def observe(self, retries: int, pid: int, before: Any, input: Any, step: Step) -> Any:
        retries += input == "retry"
        return retries if retries <= 2 else FORBID


def test_resends_that_are_limited_or_optional_do_not_help() -> None:
    assert check(System([ANSWERS, KEEPS_ASKING], constraint=TwoRetries()), PROGRESS[0]).verdict == "violated"
    lazy = eventually("Answered", lambda state: state == "done", unfair=lambda input: input == "retry")
    assert fates(check(System([ANSWERS, KEEPS_ASKING]), lazy).counterexample) == ["lose ping"]


def test_the_report_shows_the_loss_and_names_the_assumption() -> None:
    text = " ".join(describe(check(System([ANSWERS, ASKS_ONCE]), PROGRESS[-1])).split())
    assert "1. p0 never gets 'ping' from p1: it is lost" in text
    assert "no process can take a step. Resend what may be lost, or set lossy=False" in text
    assert "fair loss of messages" in check(System([ANSWERS, KEEPS_ASKING]), PROGRESS[0]).fairness
    assert "loss" not in check(System([ANSWERS, ASKS_ONCE], lossy=False), PROGRESS[0]).fairness


def test_the_explorer_replays_a_loss() -> None:
    system = System([ANSWERS, ASKS_TWICE])
    found = check(system, PROGRESS[0]).counterexample
    assert found is not None
    explorer = Explorer(system, PROGRESS[:1])
    assert explorer.address_of(found) == "x0.1i0.x1"
    assert not explorer.page("x0.1i0.x1").options
    assert set(explorer.page("").options) == {"m0", "x0", "1i0"}
    assert set(explorer.page("1i0.x0").options) == {"m1", "x1"}
    assert "it is lost" in html_report(system, PROGRESS[:1], found)
    with pytest.raises(UsageError, match="step 1 of the behaviour is not possible"):
        Explorer(System(system.processes, lossy=False), PROGRESS[:1]).page("x0")


class RandomProcess:
    """One of two. Its input and its messages may all send a message."""

    def __init__(self, random: Random, pid: int) -> None:
        self.other = 1 - pid
        self.rules = {
            (state, cause): (random.choice([state, random.randrange(3)]), random.choice(["m", "n", "mn", ""]))
            for state, cause in product(range(3), "imn")
            if random.random() < 0.8
        }

    def initial(self, pid: int) -> Step:
        return Step(0, (Send(self.other, "m"),))

    def inputs(self, state: int) -> list[str]:
        return ["i"]

    def step(self, state: int, input: Any) -> Any:
        after, sent = self.rules.get((state, getattr(input, "message", input)), (None, ""))
        return DEFER if after is None else Step(after, tuple(Send(self.other, message) for message in sent))


ENVELOPES = [Envelope(to, 1 - to, message) for to in range(2) for message in "mn"]


def moves_of(semantics: Semantics, state: GlobalState) -> list[tuple[Any, set[Envelope], GlobalState]]:
    """Return the fairness condition, the sent messages and the target of each step, once for each of its conditions."""
    moves = []
    for event, step, after, _ in semantics.successors(state):
        assert step is not None
        assert after is not None
        if event.envelope or after != state or step.sends:
            action = event.envelope or (event if after == state else event.pid)
            only_sends = not event.envelope and step.sends and after.processes == state.processes
            sent = set(semantics.envelopes(event.pid, step.sends))
            moves += [(condition, sent, after) for condition in {action, event if only_sends else action}]
    return moves


def can_avoid_the_goal(system: System) -> bool:
    """Try each set of messages as those that are sent finitely often, and require weak fairness of all the rest."""
    semantics = Semantics(system)
    states = [semantics.initial()]
    for state in states:
        targets = dict.fromkeys(after for _, _, after in moves_of(semantics, state))
        states += [after for after in targets if 2 not in after.processes and after not in states]
    moves = {state: moves_of(semantics, state) for state in states}
    for rare in map(set, chain.from_iterable(combinations(ENVELOPES, size) for size in range(5))):
        graph: nx.MultiDiGraph[GlobalState] = nx.MultiDiGraph()
        graph.add_nodes_from(states)
        for state in states:
            for action, sent, after in moves[state]:
                if after in moves and not sent & rare:
                    graph.add_edge(state, after, action=action)
        for component in nx.strongly_connected_components(graph):
            enabled = set.intersection(*({action for action, _, _ in moves[state]} for state in component))
            if enabled - rare <= {action for _, _, action in graph.subgraph(component).edges(data="action")}:
                return True
    return False


def assert_is_fair(found: Counterexample, system: System) -> None:
    start = found.loop_start
    assert start is not None
    assert found.states[start] == found.states[-1]
    semantics = Semantics(system)
    loop: list[Event] = list(found.events[start:])
    taken = {event.envelope for event in loop} | {event.pid for event in loop if not event.envelope} | set(loop)
    enabled = set.intersection(*({action for action, _, _ in moves_of(semantics, at)} for at in found.states[start:]))
    pending = set(semantics.initial_messages)
    for event, step in zip([*found.events, *loop], [*found.steps, *found.steps[start:]], strict=True):
        pending.discard(event.envelope)
        pending.update(semantics.envelopes(event.pid, step.sends) if step else ())
    assert not any(event.lost for event in loop)
    assert all(isinstance(action, Envelope) and action not in pending for action in enabled - taken)


@pytest.mark.slow
def test_random_systems_have_the_verdict_of_the_definition() -> None:
    checked = eventually("Two", lambda state: state == 2)
    outcomes = set()
    for seed in range(sized(60, 2000)):
        random = Random(seed)
        processes = [RandomProcess(random, pid) for pid in range(2)]
        found = check(System(processes, repeats_calls=False), checked).counterexample
        assert (found is not None) == can_avoid_the_goal(System(processes)), seed
        reliable = check(System(processes, lossy=False, repeats_calls=False), checked).counterexample
        outcomes.add((found is None, reliable is None))
        if found:
            assert_is_fair(found, System(processes))
    assert outcomes == {(True, True), (False, True), (False, False)}


def test_a_deadlock_after_a_duplicate_is_told_from_one_after_a_loss() -> None:
    sleeper = LookupProcess("up", {"up": {"!ping": Step("asleep")}, "asleep": {"!ping": Step("done")}})
    system = System([sleeper, ASKS_ONCE])
    found = check(system, no_deadlock(unless=lambda state: state != "asleep")).counterexample
    assert found is not None
    assert found.events == (Event(0, Deliver(1, "ping")),)
    assert found.explanation == "no process can take a step, unless a message is duplicated"
