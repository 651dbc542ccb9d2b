"""Choose what one run is about.

A run has only a few kinds of moves, because one can undo another: a restart erases what a server wrongly keeps. This is
known as swarm testing.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftimpl.core.raft import MAX_SERVERS
from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import ANY_CHANGE, Capabilities, draw_options, has_all
from raftproof.judging.adapter.protocol import ClusterEvent, ClusterSetup

Kind = Literal[
    "rivals", "restarts", "snapshots", "reads", "members", "torn steps", "transfers", "slow calls", "timers", "disks",
    "lagging",
]  # fmt: skip

Change = Literal["single", "joint", "itself"]


class KindOfMove(NamedTuple):
    """How often a kind of move is chosen, the capability that it needs, and the requests by which it is recognised."""

    weight: float
    needs: str = ""
    requests: tuple[str, ...] = ()


KINDS: Mapping[Kind, KindOfMove] = {
    "rivals": KindOfMove(2),
    "restarts": KindOfMove(3, requests=("restart",)),
    "snapshots": KindOfMove(2.5, "compact", ("compact",)),
    "reads": KindOfMove(2, "read", ("read",)),
    "members": KindOfMove(5, ANY_CHANGE, ("change", "change_voters")),
    "torn steps": KindOfMove(1.5, "crash_after"),
    "transfers": KindOfMove(1.5, "transfer", ("transfer",)),
    "slow calls": KindOfMove(2, requests=("unreachable",)),
    "timers": KindOfMove(1, requests=("check_quorum",)),
    "disks": KindOfMove(2.5, "pending_writes", ("sync", "complete", "fail")),
    "lagging": KindOfMove(1, "apply", ("apply",)),
}

PLAIN_SERVERS = 5
PLAIN_CHANCE = 0.25
"""The share of the runs that only elect and replicate, to find state that outlives its term.

They have five servers. With three, one answer completes a quorum, so it does no harm to count a stale answer as well.
"""

PLAIN_KINDS: Mapping[Kind, float] = {"rivals": 0.3, "restarts": 0.25, "snapshots": 0.15, "reads": 0.4}

PLAIN_DISK_CHANCE = 0.4
"""The share of the plain runs in which one disk hangs, so that its writes outlive their terms."""

TICKS_CHANCE = 0.25
TICKS_CHANCE_WITH_LEASES = 0.5
"""The share of the other runs in which the library's own timers run. Only these can outlast a lease."""

SIZES: Mapping[tuple[int, int], float] = {(3, 0): 6, (5, 0): 3, (4, 0): 1}
GROWING_SIZES: Mapping[tuple[int, int], float] = {(3, 2): 12, (4, 0): 4, (3, 1): 3, (5, 0): 1}
EVEN_SIZES: Mapping[tuple[int, int], float] = {(4, 0): 13, (2, 2): 2, (2, 0): 4, (3, 2): 3}
"""The frequencies of members and spares.

Two quorums can only be apart after two changes. If these compete instead of following each other, the cluster must be
even.
"""


class Theme(NamedTuple):
    """What a run is about. Its habits hold for the whole run, because a bug often needs the same choice several times.

    Attributes:
        is_plain: Whether its kinds of moves occur only at fixed places. The habits then do not apply.
        reigns: The number of short reigns. State goes stale in one reign, and does harm two later.
        moves: The most moves in the middle of a reign.
        has_sides: Whether servers prefer their neighbours; see `ReignRun.places`.
        reaches_all: Whether each leader brings all servers up to date once, so that any of them can succeed it.
        is_hasty: Whether each leader makes a move before it has reached anyone, and leaves another unfinished.
        has_heirs: Whether a successor has its predecessor's unfinished entries, instead of coming from the other side.
        has_veterans: Whether the short reigns follow an undisturbed one, whose leader can return with what it has kept.
        change: The membership change that leaders prefer.
    """

    kinds: frozenset[Kind]
    is_plain: bool = False
    reigns: int = 2
    moves: int = 0
    has_sides: bool = False
    reaches_all: bool = False
    is_hasty: bool = False
    has_heirs: bool = False
    has_veterans: bool = False
    change: Change = "single"


def with_habits(kinds: Collection[Kind], rng: Rng) -> Theme:
    is_hasty = rng.chance(0.35)
    has_veterans = rng.chance(0.5 if is_hasty else 0.1)
    reigns = rng.one_of((2, 2, 3) if is_hasty else (1, 2, 2, 3))
    moves = rng.one_of((0, 0, 2) if is_hasty else (3, 4, 7) if reigns > 1 else (6, 10))
    # A joint change keeps the old quorum, so it is the single changes of hasty leaders that can compete.
    changes: tuple[Change, ...] = ("single", "single", "single", "single" if is_hasty else "joint", "joint", "itself")
    change = rng.one_of(changes)
    return Theme(
        frozenset(kinds),
        reigns=reigns,
        moves=moves,
        has_sides=rng.chance(0.7),
        reaches_all=rng.chance(0.7 if is_hasty else 0.3),
        is_hasty=is_hasty,
        has_heirs=rng.chance(0.3),
        has_veterans=has_veterans,
        change=change,
    )


def varied(theme: Theme, can: Collection[str], rng: Rng) -> Theme:
    """Return a theme that is like another, with perhaps one kind of move more or less, and with some other habits."""
    dropped = {rng.one_of(sorted(theme.kinds))} if len(theme.kinds) > 1 and rng.chance(0.4) else set()
    kinds = (theme.kinds - dropped) | drawn_kinds(can, rng.chance(0.15), rng)
    other = with_habits(kinds, rng)
    if rng.chance(0.5 if theme.is_plain else 0.25):
        return other
    if theme.is_plain:
        return theme
    habit = rng.one_of(Theme._fields)
    return theme._replace(kinds=kinds)._replace(**{habit: getattr(other, habit)})


def draw_theme(
    base: ClusterSetup, capabilities: Capabilities, servers: int | None, may_tick: bool, rng: Rng
) -> tuple[Theme, ClusterSetup]:
    """Choose a theme and a cluster for it. `servers` fixes the number of members."""
    can = capabilities.can
    options = draw_options(base.options, can, capabilities.options, rng)
    base = base._replace(seed=rng.below(2**31), options=options)
    if (servers or PLAIN_SERVERS) >= PLAIN_SERVERS and rng.chance(PLAIN_CHANCE):
        kinds = frozenset(kind for kind, chance in PLAIN_KINDS.items() if rng.chance(chance))
        members = PLAIN_SERVERS
        if "pending_writes" in can and rng.chance(PLAIN_DISK_CHANCE):
            kinds, members = kinds | {"disks"}, rng.one_of((3, 3, PLAIN_SERVERS))
            base = base._replace(options=replace(options, pending_writes=True))
        return Theme(kinds, is_plain=True, reigns=rng.one_of((2, 2, 3))), base.resized(servers or members)
    may_have_leases = "read" in can and "lease_free_reads" not in can
    ticks = may_tick and "tick" in can and rng.chance(TICKS_CHANCE_WITH_LEASES if may_have_leases else TICKS_CHANCE)
    kinds = drawn_kinds(can, rng.one_of((1, 2, 2, 3)), rng)
    if ticks and may_have_leases and "transfer" in can and rng.chance(0.3):
        kinds |= {"transfers"}  # a transfer overrides the promises on which a lease rests
    lagging_apply = "lagging" in kinds
    options = replace(options, ticks=ticks, pending_writes="disks" in kinds, lagging_apply=lagging_apply)
    theme = with_habits(kinds, rng)
    return theme, resized(base._replace(options=options), theme, servers, rng)


def theme_like(events: Sequence[ClusterEvent], can: Collection[str], rng: Rng) -> Theme:
    """Choose a theme that can repeat the last of some events: it has some of their kinds, and perhaps another."""
    requests = {event.do for event in events}
    used: list[Kind] = [kind for kind, move in KINDS.items() if requests.intersection(move.requests)]
    used += ["torn steps"] if any(event.crash_after is not None for event in events) else []
    chosen = {kind for kind in used if rng.below(len(used)) < 3 or events[-1].do in KINDS[kind].requests}
    return with_habits(chosen | drawn_kinds(can, rng.one_of((0, 1)), rng), rng)


def drawn_kinds(can: Collection[str], count: int, rng: Rng) -> frozenset[Kind]:
    possible = [kind for kind, move in KINDS.items() if not move.needs or has_all(can, [move.needs])]
    weights = [KINDS[kind].weight for kind in possible]
    return frozenset(possible[rng.weighted(weights)] for _ in range(count))


def resized(setup: ClusterSetup, theme: Theme, servers: int | None, rng: Rng) -> ClusterSetup:
    kinds = theme.kinds
    competes = theme.change == "itself" or (theme.change == "single" and theme.is_hasty and not theme.has_heirs)
    sizes = SIZES if "members" not in kinds else EVEN_SIZES if competes else GROWING_SIZES
    members, spares = list(sizes)[rng.weighted(list(sizes.values()))]
    if "members" not in kinds and (setup.options.ticks or "rivals" in kinds) and rng.chance(0.7):
        members = 3 if setup.options.ticks else PLAIN_SERVERS  # each server needs ticks, and a rival needs supporters
    members = servers or members
    return setup.resized(members, min(spares, MAX_SERVERS - members))
