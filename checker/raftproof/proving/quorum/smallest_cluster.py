"""The smallest deployment of equal voters that survives the given failures, among clusters of every size.

Only placements that spread the servers evenly need to be considered. Under a rule in n, a loss does more harm the more
servers it takes; and no placement has fewer servers in its k largest zones than the even one. So the requirement is a
formula in n, which Z3 decides.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import z3

from raftproof.common.errors import UsageError
from raftproof.common.verdict import BaseResult, Conclusion, HasVerdict, Verdict
from raftproof.common.wording import counted, listed
from raftproof.proving.quorum.domain_hierarchy import Loss, of_losses, read_loss
from raftproof.proving.quorum.overlaps import WITHOUT_ELECTIONS, QuorumKind, required_overlaps, rules_by_kind
from raftproof.proving.quorum.size_rule_forms import least_size, n, require_defined, sizes_of
from raftproof.proving.quorum.zone_survival import CRASH_FAULTS, FIXED_MEMBERS, ONE_GROUP
from raftproof.proving.smtlib import recording
from raftproof.proving.z3_queries import Query, ask
from raftproof.quorum_rules.sizes import QuorumRule

ONLY_EQUAL_VOTERS = "all servers are voters of equal weight"

MAX_ZONES = 20


@dataclass(frozen=True)
class Placement(HasVerdict):
    """The fewest servers in at most `zones` zones. The `verdict` is "refuted" if no number of servers is enough."""

    zones: int
    verdict: Verdict
    servers: int | None = None

    @property
    def sizes(self) -> tuple[int, ...]:
        """The servers in each zone."""
        per_zone, more = divmod(self.servers or 0, self.zones)
        return tuple(filter(None, (per_zone + (zone < more) for zone in range(self.zones))))

    @property
    def headline(self) -> str:
        """The verdict, and how many servers are needed."""
        needed = {
            "proved": f"the smallest deployment has {counted(self.servers or 0, 'server')}",
            "refuted": "no number of servers is enough",
        }.get(self.verdict, "Z3 could not find the fewest servers")
        return f"{self.verdict.upper()}: in at most {counted(self.zones, 'zone')}, {needed}."


@dataclass(frozen=True)
class SmallestResultData(BaseResult):
    """The smallest deployments. The public `SmallestResult` describes the attributes, and adds the report."""

    survive: tuple[Loss, ...]
    placements: tuple[Placement, ...]
    assumptions: tuple[str, ...]

    @property
    def smallest(self) -> Placement | None:
        """The placement with the fewest servers. Ties go to the placement with the fewest zones."""
        found = (placement for placement in self.placements if placement.servers)
        return min(found, key=lambda placement: placement.servers or 0, default=None)

    @property
    def conclusion(self) -> Conclusion:
        """The conclusion of the search for the smallest deployment. Its verdict is one of:

        - "proved": a deployment that meets the requirements was found, and it has the fewest servers possible.
        - "refuted": no deployment meets the requirements, however many servers it has.
        - "inconclusive": the solver could not decide.
        """
        zones = f"at most {counted(len(self.placements), 'zone')}"
        survives = f"survives the loss {of_losses(self.survive)}"
        exists = f"a deployment in {zones} {survives}"
        if undecided := [str(placement.zones) for placement in self.placements if placement.verdict == "inconclusive"]:
            condition = f"Z3 could not find the fewest servers for a limit of {listed(undecided, 'or')} zones"
            claim = f"the smallest deployment in {zones} that {survives} is known"
            return Conclusion(claim, "proved", (condition,), "" if self.smallest is None else exists)
        if self.smallest is None:
            return Conclusion(exists, "refuted")
        servers = counted(self.smallest.servers or 0, "server")
        return Conclusion(f"the smallest deployment in {zones} that {survives} has {servers}", "proved")


def search_smallest(
    survive: str | Loss | Collection[Loss | str],
    max_zones: int = 5,
    rule: QuorumRule | None = None,
    *,
    election_rule: QuorumRule | None = None,
    commit_rule: QuorumRule | None = None,
    read_rule: QuorumRule | None = None,
    write_rule: QuorumRule | None = None,
) -> SmallestResultData:
    """Implement `raftproof.smallest_deployment`, which documents the parameters."""
    losses = tuple(map(read_loss, [survive] if isinstance(survive, str | Loss) else survive))
    if not losses:
        raise UsageError("invalid requirement: expected a loss to survive")
    if not 1 <= max_zones <= MAX_ZONES:
        raise UsageError(f"invalid maximum number of zones {max_zones}: expected 1 to {MAX_ZONES} zones")
    if any(loss.regions or loss.racks for loss in losses):
        raise UsageError(
            "invalid requirement: this search does not support regions or racks; expected zones and servers"
        )
    rules = rules_by_kind(rule, election_rule, commit_rule, read_rule, write_rule)
    sizes = {kind: sizes_of(given_rule) for kind, given_rule in rules.items()}
    is_unsure = any(map(require_defined, sizes.values()))
    formulas = {kind: size.formula for kind, size in sizes.items()}
    placements = [
        Placement(zones, "inconclusive") if is_unsure else smallest_in(zones, formulas, losses)
        for zones in range(1, max_zones + 1)
    ]
    assumptions = [ONLY_EQUAL_VOTERS, FIXED_MEMBERS, CRASH_FAULTS, ONE_GROUP]
    return SmallestResultData(losses, tuple(placements), (*assumptions, *[WITHOUT_ELECTIONS] * ("write" in rules)))


@recording("The smallest deployment")
def smallest_in(zones: int, sizes: Mapping[QuorumKind, Any], losses: Sequence[Loss]) -> Placement:
    conditions = [sizes[overlap.first] + sizes[overlap.second] > n for overlap in required_overlaps(sizes, False)]
    for loss in losses:
        whole = min(loss.zones, zones)
        lost = whole * (n / zones) + z3.If(n % zones < whole, n % zones, whole) + loss.servers
        conditions += [n - lost >= size for size in sizes.values()]
        conditions.append(lost < sizes["write" if "write" in sizes else "commit"])
    is_enough = z3.And(conditions)
    some = ask(Query(f"no number of servers is enough in {zones} zones", z3.Not(is_enough), (n >= 1,), (("n", n),)))
    if some.verdict != "refuted":
        return Placement(zones, "refuted" if some.verdict == "proved" else "inconclusive")
    least = least_size(is_enough, some.values["n"])
    return Placement(zones, ask(Query("no fewer are", z3.Not(is_enough), (n >= 1, n < least))).verdict, least)
