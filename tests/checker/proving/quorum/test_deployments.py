"""Every kind of answer about deployments, against trying all sets of up to eight servers."""

from collections.abc import Iterable, Iterator
from fractions import Fraction
from functools import partial
from itertools import islice, pairwise, permutations, product, starmap
from random import Random
from typing import Any, NamedTuple

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.common.errors import UsageError
from raftproof.proving import (
    Deployment,
    Loss,
    check_deployment,
    check_quorum_rule,
    majority_of,
    plan_change,
    read_zones,
    smallest_deployment,
)
from raftproof.proving.quorum import search
from raftproof.quorum_rules.rule_text import RuleText
from raftproof.quorum_rules.system_text import read_system
from tests.checker.proving.quorum.brute_force import (
    NAMES,
    RACKS,
    Case,
    Set,
    Test,
    Tree,
    cases,
    overlap,
    satisfies,
    subsets,
    text_of,
    trees,
    zones_of,
)
from tests.support.sizes import sized

FEW_EXAMPLES = settings(max_examples=sized(8, 100))
"""For tests that call the solver many times per example."""

LOSSES = st.tuples(st.integers(0, 2), st.integers(0, 2)).map(lambda counts: Loss(*counts))
SMALL_LOSSES = st.sampled_from([Loss(), Loss(servers=1), Loss(zones=1), Loss(zones=1, servers=1)])
PAIRS = [("election", "election"), ("election", "commit"), ("read", "commit"), ("read", "write")]
RULES = [
    ("n // 2 + 1", "n // 2 + 1"),
    ("n // 2 + 1", "(n + 1) // 2"),
    ("2 * n // 3 + 1", "(n + 2) // 3"),
    ("(n + 1) // 2", "n"),
    ("max(n - 1, 1)", "min(n, 2)"),
]
"""For elections and for commits."""


@pytest.mark.slow
@given(trees(NAMES, depth=3))
def test_a_system_its_text_and_its_dual(tree: Tree) -> None:
    system = read_system(text_of(tree))
    assert read_system(str(system)) == system
    for chosen in subsets(NAMES):
        assert system.is_quorum(chosen) == satisfies(tree, chosen) != system.dual().is_quorum({*NAMES} - chosen)


@given(cases())
def test_overlaps(case: Case) -> None:
    deployment = case.deployment
    quorums = {kind: partial(case.works, kind) for kind in case.quorums}
    result = check_deployment(deployment)
    is_safe = all(
        overlap(quorums[a], quorums[b], deployment.servers, deployment.witnesses if a == "read" else ())
        for a, b in PAIRS
        if a in quorums and b in quorums
    )
    assert result.verdict == ("proved" if is_safe else "refuted")
    if result.counterexample:
        broken, first, second = result.counterexample
        assert {*first} & {*second} <= ({*deployment.witnesses} if broken.first == "read" else set())
        for kind, servers in ((broken.first, frozenset(first)), (broken.second, frozenset(second))):
            assert [quorums[kind](chosen) for chosen in subsets(servers)].count(True) == 1, "a minimal quorum"


@FEW_EXAMPLES
@given(cases(has_down=True), LOSSES)
def test_smallest_failures_and_resilience(case: Case, required: Loss) -> None:
    result = check_deployment(case.deployment, [required])
    everyone = case.deployment.servers
    for ability, most in result.resilience.items():
        fatal = {lost for lost in subsets(everyone) if not case.can(ability, lost)}
        assert most == min(map(len, fatal)) - 1
        for loss, failures in result.failures.items():
            sizes = [(causes, len(lost)) for causes, lost in case.failures(loss) if lost in fatal]
            found = failures[ability]
            assert (found and found.size[:2]) == min(sizes, default=None)
            if found:
                assert {*found.lost} == {*found.servers}.union(*(case.deployment.zones[zone] for zone in found.zones))
                assert (found.size[0], frozenset(found.lost)) in set(case.failures(loss))
                assert frozenset(found.lost) in fatal
    assert (result.verdict == "proved") == (result.survives(required) and not result.counterexample)


def elects(servers: int, witnesses: Set, lost: int, ahead: Set) -> bool:
    """Run the real core: the leader `lost` sends its first entry only to `ahead` and fails. Can another server win?"""
    raft = Raft(servers)
    states = [raft.start(server) for server in range(servers)]

    def give(server: int, input: core.Input) -> None:
        states[server], outputs = raft.step(states[server], input)
        for send in (output for output in outputs if isinstance(output, core.Send)):
            is_entry = isinstance(send.message, core.AppendEntries)
            is_dropped = (server == lost and is_entry and f"s{send.to}" not in ahead) or (is_down and send.to == lost)
            if not is_dropped:
                give(send.to, core.Receive(server, send.message))

    is_down = False
    give(lost, core.ElectionTimeout())
    is_down = True
    candidates = [server for server in range(servers) if server != lost and f"s{server}" not in witnesses]
    for server in candidates:
        give(server, core.ElectionTimeout())
    return any(states[server].role is core.Role.LEADER for server in candidates)


@pytest.mark.parametrize(("servers", "witnesses"), [(3, 0), (3, 1), (4, 1), (5, 1), (5, 2), (6, 1), (6, 2), (7, 2)])
def test_an_election_is_promised_only_if_the_core_wins_it_whatever_the_witnesses_have(
    servers: int, witnesses: int
) -> None:
    names = [f"s{server}" for server in range(servers)]
    chosen = frozenset(names[servers - witnesses :])
    result = check_deployment(Deployment(weights=dict.fromkeys(names, 1), witnesses=chosen))
    always_elects = all(elects(servers, chosen, 0, ahead) for ahead in subsets(names[1:]))
    assert (result.failures[Loss(servers=1)]["elect"] is None) == always_elects


PROBABILITIES = st.fractions(0, 1, max_denominator=10)


@FEW_EXAMPLES
@given(cases(has_down=True), st.lists(PROBABILITIES, min_size=8, max_size=8), PROBABILITIES)
def test_availability(case: Case, of_servers: list[Fraction], of_zone: Fraction) -> None:
    by_server = dict(zip(case.deployment.servers, of_servers, strict=False))
    found = check_deployment(case.deployment, server_failure=by_server, zone_failure=of_zone).availability
    quorums = found.keys() - {"serve", "durability"}
    assert found["serve"] == case.probability(quorums, by_server, of_zone)
    assert found["durability"] == case.probability(["durability"], by_server, of_zone)


@pytest.mark.slow
@given(zones_of(NAMES, RACKS), trees(NAMES), st.builds(Loss, *[st.integers(0, 1)] * 4), PROBABILITIES)
def test_nested_domains(racks: dict[str, tuple[str, ...]], tree: Tree, loss: Loss, risk: Fraction) -> None:
    regions, zones = ({"/".join(rack.split("/")[:depth]) for rack in racks} for depth in (1, 2))

    def is_stopped(failed: Iterable[str]) -> bool:
        # Only whole parts of a path count: the server "e" is not a prefix of the region "eu".
        lost_racks = [rack for name in failed for rack in racks if f"{rack}/".startswith(f"{name}/")]
        lost = {server for rack in lost_racks for server in racks[rack]}
        return not satisfies(tree, frozenset(NAMES) - lost - {*failed})

    risks = dict.fromkeys([*regions, *zones, *racks], risk)
    result = check_deployment(Deployment(racks, text_of(tree)), [loss], zone_failure=risks)
    levels = ((zones, loss.zones), (NAMES, loss.servers), (regions, loss.regions), (racks, loss.racks))
    choices = product(*([each for each in subsets(names) if len(each) <= most] for names, most in levels))
    causes = [sum(map(len, each)) for each in choices if is_stopped(frozenset[str]().union(*each))]
    found = result.failures[loss]["commit"]
    assert (found and found.size[0]) == min(causes, default=None)
    assert not found or is_stopped((*found.zones, *found.servers))
    stopping = (
        risk ** len(each) * (1 - risk) ** (len(risks) - len(each)) for each in subsets(risks) if is_stopped(each)
    )
    assert result.availability["commit"] == 1 - sum(stopping)


def of_size(rule: str, voters: Set) -> Test:
    size = RuleText(rule)(len(voters))
    return lambda chosen: len(chosen & voters) >= size


def quorums_of(rules: tuple[str, str], *voter_sets: Set) -> dict[str, Test]:
    tests = {kind: [of_size(rule, each) for each in voter_sets] for kind, rule in zip(PAIRS[1], rules, strict=True)}
    return {kind: lambda chosen, each=each: all(test(chosen) for test in each) for kind, each in tests.items()}  # type: ignore[misc]


def survives(quorums: dict[str, Test], zones: dict[str, tuple[str, ...]], loss: Loss) -> bool:
    case = Case(Deployment(zones), quorums)
    everyone = frozenset(case.deployment.servers)
    return all(
        all(test(everyone - lost) for test in quorums.values()) and not quorums["commit"](lost)
        for _, lost in case.failures(loss)
    )


def may_follow(before: dict[str, Test], after: dict[str, Test], names: str) -> bool:
    """A quorum and its complement are enough to try."""
    pairs = [*PAIRS[:2], ("commit", "election")]
    return not any(before[a](some) and after[b](frozenset(names) - some) for a, b in pairs for some in subsets(names))


@given(st.data(), st.sampled_from(RULES), SMALL_LOSSES)
def test_plans(data: st.DataObject, rules: tuple[str, str], loss: Loss) -> None:
    names = NAMES[: data.draw(st.integers(3, 8))]
    zones = data.draw(zones_of(names))
    changed = data.draw(st.lists(st.sampled_from(names), min_size=1, max_size=4, unique=True))
    added = data.draw(st.integers(0, len(changed)))
    first, last = frozenset(names) - {*changed[:added]}, frozenset(names) - {*changed[added:]}
    assume(first and last)
    checked: dict[Any, bool] = {}

    def is_allowed(*voter_sets: Set) -> bool:
        if voter_sets not in checked:
            quorums = quorums_of(rules, *voter_sets)
            checked[voter_sets] = (
                all(voter_sets) and survives(quorums, zones, loss) and may_follow(quorums, quorums, names)
            )
        return checked[voter_sets]

    def works(path: list[tuple[Set, ...]]) -> bool:
        steps = pairwise(path)
        return all(is_allowed(*each) for each in path) and all(
            may_follow(quorums_of(rules, *a), quorums_of(rules, *b), names) for a, b in steps
        )

    def path_of(order: Any) -> list[tuple[Set, ...]]:
        return [(first ^ {*order[:length]},) for length in range(len(order) + 1)]

    start, end = (
        Deployment(
            {zone: kept for zone, servers in zones.items() if (kept := tuple(s for s in servers if s in voters))},
            election_rule=rules[0],
            commit_rule=rules[1],
        )
        for voters in (first, last)
    )
    has_order = any(works(path_of(order)) for order in permutations(changed))
    single = plan_change(start, end, [loss], joint=False, temporary=())
    assert single.verdict == ("proved" if has_order else "refuted")
    if single.plan:
        order = [stage.step.split()[1] for stage in single.plan.stages]
        assert sorted(order) == sorted(changed)
        assert works(path_of(order))
    has_plan = has_order or works([(first,), (first, last), (last,)])
    assert plan_change(start, end, [loss], temporary=()).verdict == ("proved" if has_plan else "refuted")


class Change(NamedTuple):
    """Single changes from `first` to `last`, with servers that are down, and `spares` that may come and go."""

    zones: dict[str, tuple[str, ...]]
    first: Set
    last: Set
    down: Set
    spares: Set
    rules: tuple[str, str]
    loss: Loss

    def is_allowed(self, voters: Set) -> bool:
        quorums = quorums_of(self.rules, voters)
        failures = (lost | self.down for _, lost in Case(Deployment(self.zones), quorums).failures(self.loss))
        return may_follow(quorums, quorums, "".join(voters)) and all(
            all(test(voters - lost) for test in quorums.values()) and not quorums["commit"](lost) for lost in failures
        )

    def may_step(self, before: Set, after: Set) -> bool:
        (server,) = before ^ after
        quorums = quorums_of(self.rules, after)
        return (
            (server in self.spares or (server in after) == (server in self.last))
            and bool(after)
            and self.is_allowed(after)
            and may_follow(quorums_of(self.rules, before), quorums, "".join(before | after))
            and (not after & self.down or all(test((after & before) - self.down) for test in quorums.values()))
        )

    def is_possible(self) -> bool:
        reached = [self.first] if self.is_allowed(self.first) else []
        for voters in reached:
            following = (voters ^ {server} for server in (self.first ^ self.last) | self.spares)
            reached += [each for each in following if each not in reached and self.may_step(voters, each)]
        return self.last in reached

    def deployment(self, voters: Set) -> Deployment:
        zones = {zone: kept for zone, servers in self.zones.items() if (kept := [s for s in servers if s in voters])}
        return Deployment(zones, None, *self.rules, down=sorted(self.down & voters))

    def zone_of(self, server: str) -> str:
        return next(zone for zone, servers in self.zones.items() if server in servers)


def assert_plan_as_by_brute_force(change: Change) -> None:
    start, end = map(change.deployment, (change.first, change.last))
    temporary = [change.zone_of(each) for each in sorted(change.spares)]
    result = plan_change(start, end, [change.loss], joint=False, temporary=temporary)
    assert result.search_conclusion.verdict == ("proved" if change.is_possible() else "refuted")
    assert (result.verdict == "inconclusive") == bool(result.etcd_refusal(result.plan))
    if result.plan:
        unused = sorted(change.spares)
        names = {}
        for server in {*result.plan.stages[0].deployment.servers} - change.first - change.last:
            zone = result.plan.stages[0].deployment.zone_of(server)
            names[server] = unused.pop([*map(change.zone_of, unused)].index(zone))
        path = [frozenset(names.get(each, each) for each in stage.deployment.voters) for stage in result.plan.stages]
        assert all(starmap(change.may_step, pairwise([change.first, *path])))
        assert path[-1] == change.last
        assert bool(names) != change._replace(spares=frozenset()).is_possible()


@FEW_EXAMPLES
@given(st.data(), st.sampled_from(RULES[:1] * 4 + RULES), SMALL_LOSSES)
def test_plans_with_failed_and_temporary_servers(data: st.DataObject, rules: tuple[str, str], loss: Loss) -> None:
    first = NAMES[: data.draw(st.integers(2, 7))]
    some = st.frozensets(st.sampled_from(first), max_size=2)
    last = {*first} - data.draw(some) | {*"vw"[: data.draw(st.integers(0, 2))]}
    assume(last and last != {*first})
    spares = frozenset("xy"[: data.draw(st.integers(0, 2))])
    zones = data.draw(zones_of("".join(sorted({*first, *last, *spares}))))
    assert_plan_as_by_brute_force(
        Change(zones, frozenset(first), frozenset(last), data.draw(some), spares, rules, loss)
    )


@pytest.mark.slow
@pytest.mark.parametrize("servers", sized([3, 4], plus=[5, 6, 7]))
def test_every_replacement_in_three_zones(servers: int) -> None:
    first = frozenset(NAMES[:servers])
    for sizes in filter(lambda each: sum(each) == servers, product(range(1, servers), repeat=3)):
        names = iter(NAMES)
        zones = {
            f"z{n}": (*islice(names, size), *extra)
            for n, (size, extra) in enumerate(zip(sizes, ["vx", "y", "w"], strict=True))
        }
        last = first - {"a"} | {"v"}
        for down, loss in product(["", "a", NAMES[servers - 1], "ab"], [Loss(), Loss(servers=1), Loss(zones=1)]):
            assert_plan_as_by_brute_force(Change(zones, first, last, frozenset(down), frozenset("xyw"), RULES[0], loss))


def test_an_order_that_neither_adds_nor_removes_first() -> None:
    start = Deployment(read_zones("2,2,1"))
    result = plan_change(start, Deployment(read_zones("4,4,1", start.zones)), joint=False, temporary=())
    assert [(plan.name, plan.flaw is None) for plan in result.plans] == [("one at a time", False)]
    assert (result.verdict, result.has_no_order) == ("refuted", True)
    result = plan_change(start, Deployment(read_zones("3,3,3", start.zones)), ["zone"], joint=False)
    assert result.plan is not None
    assert (result.plan.name, result.plan.stages[0].step) == ("another order", "add s7 in z2")


def test_a_change_of_named_quorums_needs_steps_in_between() -> None:
    result = plan_change(Deployment(rule=majority_of(*"abc")), Deployment(rule="majority(d, b, c)"))
    in_one_step, add_first, _ = result.plans
    assert in_one_step.flaw is not None
    assert "are disjoint" in in_one_step.flaw.text
    assert (result.verdict, add_first.flaw) == ("proved", None)
    result = plan_change(Deployment(rule="all(a, any(b, c))"), Deployment(rule="all(d, any(e, f))"))
    assert [(plan.name, not plan.flaw) for plan in result.plans] == [("in one step", False), ("joint consensus", True)]


def placements(servers: int, zones: int) -> Iterator[dict[str, tuple[str, ...]]]:
    for sizes in product(range(servers + 1), repeat=zones):
        if sum(sizes) == servers and list(sizes) == sorted(sizes):
            yield read_zones(",".join(map(str, sizes)))


@pytest.mark.slow
@FEW_EXAMPLES
@given(st.sampled_from(RULES), LOSSES)
def test_the_smallest_deployment(rules: tuple[str, str], loss: Loss) -> None:
    def works(zones: dict[str, tuple[str, ...]]) -> bool:
        voters = frozenset(server for servers in zones.values() for server in servers)
        quorums = quorums_of(rules, voters)
        return survives(quorums, zones, loss) and may_follow(quorums, quorums, voters)  # type: ignore[arg-type]

    for found in smallest_deployment([loss], 4, election_rule=rules[0], commit_rule=rules[1]).placements:
        least = next((servers for servers in range(1, 9) if any(map(works, placements(servers, found.zones)))), None)
        assert found.verdict != "inconclusive"
        assert found.servers == least if least else found.servers is None or found.servers > 8
        assert not least or works(read_zones(",".join(map(str, found.sizes))))


SIZES = st.sampled_from(["n // 2 + 1", "2 * n // 3 + 1", "(2 * n + 2) // 3", "(3 * n + 3) // 4", "n - 1", "n", "3"])


def sets_of(rule: str, servers: int) -> list[Set]:
    """Return the minimal quorums."""
    return [chosen for chosen in subsets(NAMES[:servers]) if len(chosen) == max(0, RuleText(rule)(servers))]


def assert_first_failure(result: Any, unsafe: list[int]) -> None:
    found = result.counterexample and result.counterexample.servers
    assert found == unsafe[0] if unsafe else found is None or found > 8


@pytest.mark.slow
@FEW_EXAMPLES
@given(SIZES, SIZES)
def test_fast_quorums(rule: str, fast: str) -> None:
    unsafe = [
        n
        for n in range(1, 9)
        if not all(a & b for a, b in product(sets_of(rule, n), repeat=2))
        or not all(a & b & c for a in sets_of(rule, n)[:1] for b, c in product(sets_of(fast, n), repeat=2))
    ]
    assert_first_failure(check_quorum_rule(rule, fast_rule=fast), unsafe)


@pytest.mark.slow
@FEW_EXAMPLES
@given(SIZES, st.sampled_from(["(n - 1) // 3", "0", "1", "n // 5"]))
def test_byzantine_quorums(rule: str, faulty: str) -> None:
    unsafe = [
        n for n in range(1, 9) if any(len(a & b) <= RuleText(faulty)(n) for a, b in product(sets_of(rule, n), repeat=2))
    ]
    assert_first_failure(check_quorum_rule(rule, byzantine=faulty), unsafe)


@pytest.mark.slow
@FEW_EXAMPLES
@given(SIZES, SIZES)
def test_read_and_write_quorums(read: str, write: str) -> None:
    unsafe = [n for n in range(1, 9) if not all(a & b for a, b in product(sets_of(read, n), sets_of(write, n)))]
    assert_first_failure(check_quorum_rule(read_rule=read, write_rule=write), unsafe)


@given(st.lists(st.integers(0, 6) | st.integers(0, 999), min_size=1, max_size=8).filter(any), st.integers(-2, 2_000))
def test_weights(weights: list[int], needed: int) -> None:
    by_name = dict(zip(NAMES, weights, strict=False))

    def is_heavy(chosen: Set) -> bool:
        return sum(by_name[name] for name in chosen) >= needed

    safe = "proved" if needed <= sum(weights) else "vacuous"
    result = check_deployment(Deployment(weights=by_name, rule=f"n - n + {needed}"))
    assert result.verdict == (safe if overlap(is_heavy, is_heavy, by_name) else "refuted")


FIFTY_WEIGHTS = {f"s{number}": Random(number).randrange(10**6) for number in range(50)}


@pytest.fixture
def few_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "MAX_STEPS", search.MAX_STEPS // 50)


@pytest.mark.usefixtures("few_steps")
def test_fifty_distinct_weights_take_few_steps() -> None:
    heaviest = sorted(FIFTY_WEIGHTS.values(), reverse=True)
    tolerated = max(count for count in range(50) if 2 * sum(heaviest[:count]) < sum(heaviest))
    result = check_deployment(Deployment(weights=FIFTY_WEIGHTS), [str(tolerated)])
    assert (result.verdict, result.tolerated_failures) == ("proved", tolerated)
    assert check_deployment(Deployment(weights=FIFTY_WEIGHTS, rule="n // 3")).counterexample


@pytest.mark.slow
@pytest.mark.usefixtures("few_steps")
def test_the_availability_of_fifty_distinct_weights_takes_few_steps() -> None:
    weights = {f"s{number}": number for number in range(1, 51)}  # their sum is odd, so exactly one side has a majority
    assert check_deployment(Deployment(weights=weights), server_failure="1/2").availability["serve"] == Fraction(1, 2)


@pytest.mark.slow
def test_a_server_among_fifty_distinct_weights_is_replaced_in_few_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "MAX_STEPS", search.MAX_STEPS // 10)
    before = Deployment(weights=FIFTY_WEIGHTS)
    assert plan_change(before, before.with_replaced(["s3"])).verdict == "proved"


def test_a_search_that_gives_up_is_no_proof(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "MAX_STEPS", 1_000)
    five = Deployment(read_zones("2,2,1"))
    assert check_deployment(five, ["zone"]).verdict == "inconclusive"
    assert plan_change(five, five.with_replaced(["s0"]), ["zone"]).verdict == "inconclusive"


@pytest.mark.parametrize(
    "arguments",
    [
        {},
        {"zones": {"east": "ab"}},
        {"zones": {"east": ()}},
        {"weights": {"a": 1.5}},
        {"weights": {"a": -1}},
        {"zones": {"eu/a": ("x",), "us": ("y",)}},
        {"zones": {"a/b/c/d": ("x",)}},
        {"zones": {"eu/a": ("eu",)}},
        {"weights": {"a": 1}, "down": ["b"]},
        {"zones": {"east": ("a",)}, "rule": majority_of("a", "b")},
    ],
)
def test_invalid_arguments(arguments: dict[str, Any]) -> None:
    with pytest.raises(UsageError):
        Deployment(**arguments)
