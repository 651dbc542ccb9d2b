"""Random deployments, and the answers about them by trying all sets. It shares no code with the product."""

from collections.abc import Callable, Collection, Iterator, Sequence
from fractions import Fraction
from itertools import combinations, product
from math import prod
from typing import Any, NamedTuple

from hypothesis import strategies as st

from raftproof.proving import Deployment, Loss

NAMES = "abcdefgh"
ZONES = ("z0", "z1", "z2", "z3")
RACKS = ("eu/x/r1", "eu/x/r2", "eu/y/r1", "us/x/r1", "us/y/r1")

Tree = Any
"""A name, or a threshold and a list of pairs of a weight and a tree."""

Set = frozenset[str]
Test = Callable[[Set], bool]


def subsets(names: Collection[str]) -> list[Set]:
    return [frozenset(chosen) for size in range(len(names) + 1) for chosen in combinations(sorted(names), size)]


def satisfies(tree: Tree, chosen: Set) -> bool:
    if isinstance(tree, str):
        return tree in chosen
    threshold, parts = tree
    return bool(sum(weight for weight, part in parts if satisfies(part, chosen)) >= threshold)


def text_of(tree: Tree) -> str:
    if isinstance(tree, str):
        return tree
    threshold, parts = tree
    return f"at_least({threshold}, {', '.join(f'{weight}*{text_of(part)}' for weight, part in parts)})"


@st.composite
def trees(draw: st.DrawFn, names: str, depth: int = 2, most_weight: int = 2) -> Tree:
    nested = trees(names, depth - 1, most_weight) if depth > 1 else st.nothing()
    weighted = st.tuples(st.integers(1, most_weight), st.sampled_from(names) | nested)
    parts = draw(st.lists(weighted, min_size=1, max_size=6 if depth > 1 else 4))
    total = sum(weight for weight, _ in parts)
    return draw(st.just(total // 2 + 1) | st.integers(1, total)), parts


@st.composite
def zones_of(draw: st.DrawFn, names: str, paths: Sequence[str] = ZONES) -> dict[str, tuple[str, ...]]:
    places = draw(st.lists(st.sampled_from(paths), min_size=len(names), max_size=len(names)))
    return {zone: tuple(name for name, at in zip(names, places, strict=True) if at == zone) for zone in places}


class Case(NamedTuple):
    """A deployment, and its quorums as functions."""

    deployment: Deployment
    quorums: dict[str, Test]

    def works(self, kind: str, chosen: Set) -> bool:
        return self.quorums[kind](chosen) and bool(chosen - {*self.deployment.witnesses, *self.deployment.learners})

    def can(self, ability: str, lost: Set) -> bool:
        lost |= {*self.deployment.down}
        everyone = frozenset(self.deployment.servers)
        with_data = everyone - {*self.deployment.witnesses}
        if ability == "durability":
            kind = "write" if "write" in self.quorums else "commit"
            return all(chosen & with_data - lost for chosen in subsets(everyone) if self.works(kind, chosen))
        needs_election = ability == "elect" or (ability == "commit" and self.deployment.has_one_rule)
        if needs_election and self.may_be_blocked(lost):
            return False
        return self.works("election" if ability == "elect" else ability, everyone - lost)

    def may_be_blocked(self, lost: Set) -> bool:
        """Return whether a lost leader may have left some witnesses ahead, without whose votes nobody is elected."""
        witnesses = self.deployment.witnesses
        running = frozenset(self.deployment.servers) - lost
        has_lost_leader = bool(lost - {*witnesses, *self.deployment.learners})
        return has_lost_leader and any(
            not self.works("election", running - ahead) for ahead in subsets(witnesses) if ahead
        )

    def failures(self, loss: Loss) -> Iterator[tuple[int, Set]]:
        """Yield the number of causes and the lost servers."""
        zones = self.deployment.zones
        for whole in subsets(zones):
            for others in subsets(self.deployment.servers) if len(whole) <= loss.zones else ():
                if len(others) <= loss.servers:
                    yield len(whole) + len(others), others.union(*(zones[zone] for zone in whole))

    def probability(self, abilities: Collection[str], of_server: dict[str, Fraction], of_zone: Fraction) -> Fraction:
        zones = self.deployment.zones
        is_able = {lost: all(self.can(each, lost) for each in abilities) for lost in subsets(of_server)}
        return sum(
            (
                prod(of_zone if zone in whole else 1 - of_zone for zone in zones)
                * prod(p if server in others else 1 - p for server, p in of_server.items())
                for whole, others in product(subsets(zones), subsets(of_server))
                if is_able[others.union(*(zones[zone] for zone in whole))]
            ),
            Fraction(0),
        )


def overlap(first: Test, second: Test, names: Collection[str], useless: Collection[str] = ()) -> bool:
    ones, others = ([chosen for chosen in subsets(names) if test(chosen)] for test in (first, second))
    return all(one & other - {*useless} for one in ones for other in others)


@st.composite
def cases(draw: st.DrawFn, most: int = len(NAMES), has_down: bool = False) -> Case:
    names = NAMES[: draw(st.integers(1, most))]
    roles = ["voter", *(draw(st.sampled_from(["voter"] * 4 + ["witness", "learner"])) for _ in names[1:])]
    voters = "".join(name for name, role in zip(names, roles, strict=True) if role != "learner")
    kinds = draw(st.sampled_from([("election", "commit"), ("election", "commit", "read"), ("read", "write")]))
    rules: dict[str, Any] = {}
    quorums: dict[str, Test] = {}
    for kind in kinds:
        less = draw(st.integers(0, len(voters) - 1))
        rules[f"{kind}_rule"], tree = draw(
            st.just(("n // 2 + 1", (len(voters) // 2 + 1, [(1, voter) for voter in voters])))
            | st.just((f"n - {less}", (len(voters) - less, [(1, voter) for voter in voters])))
            | trees(voters).map(lambda tree: (text_of(tree), tree))
        )
        quorums[kind] = lambda chosen, tree=tree: satisfies(tree, chosen)  # type: ignore[misc]
    witnesses, learners = (
        [name for name, each in zip(names, roles, strict=True) if each == role] for role in ("witness", "learner")
    )
    down = draw(st.lists(st.sampled_from(names), unique=True, max_size=2)) if has_down else ()
    return Case(Deployment(draw(zones_of(names)), **rules, witnesses=witnesses, learners=learners, down=down), quorums)
