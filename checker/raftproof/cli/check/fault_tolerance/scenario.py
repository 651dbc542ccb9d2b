"""Parse the options that describe a lasting fault."""

import re
from collections.abc import Sequence
from itertools import permutations

from raftimpl.core.raft import MAX_SERVERS
from raftproof.checking.raft.liveness.forecast import FaultScenario
from raftproof.checking.raft.liveness.lasting_faults import LastingFault, RegularPause
from raftproof.cli import options as o
from raftproof.common.errors import UsageError

DEFAULT_SERVERS = 3

MAX_PAUSE_PERIOD_TIMEOUTS = 20
"""The longest period that --pause accepts, in election timeouts, because a run must span several periods."""


def parse_scenario(
    servers: int | None = None,
    cut: str | None = None,
    links: str | None = None,
    down: str | None = None,
    pause: str | None = None,
    leader: str | None = None,
    stale: str | None = None,
) -> FaultScenario:
    """Build a fault scenario from the values of --servers, --cut and the other options. Raises UsageError."""
    o.require_range("--servers", servers, 1, MAX_SERVERS)
    names = [f"s{server}" for server in range(servers or DEFAULT_SERVERS)]
    lost = o.parse_directed_cut(cut, names)
    if links is not None:
        lost |= set(permutations(range(len(names)), 2)) - o.parse_directed_cut(links, names, "--links")
    fault = LastingFault(parse_servers("--down", down, names), lost)
    if len(fault.down) == len(names):
        raise UsageError(f"invalid --down {down!r}: expected at least one server to stay up")
    if pause is not None:
        pausing, rhythm = parse_pause(pause, names)
        if both := pausing & fault.down:
            raise UsageError(f"invalid --pause {pause!r}: s{min(both)} is down, so it cannot pause")
        fault = fault._replace(pausing=pausing, pause=rhythm)
    first_leader = 0 if leader is None else o.parse_server("--leader", leader, names)
    behind = parse_servers("--stale", None if stale == "none" else stale, names)
    if first_leader in behind:
        raise UsageError(f"invalid --stale {stale!r}: s{first_leader} leads, so it has every write; change --leader")
    return FaultScenario(len(names), fault, first_leader, behind)


def parse_servers(option: str, text: str | None, names: Sequence[str]) -> frozenset[int]:
    items = [] if text is None else o.parse_list(option, text, r"(\w{1,9})", "1,2")
    return frozenset(o.parse_server(option, name, names) for (name,) in items)


def parse_pause(text: str, names: Sequence[str]) -> tuple[frozenset[int], RegularPause]:
    match = re.fullmatch(r"([^:]+):(\d{1,9}(?:\.\d)?)/(\d{1,9}(?:\.\d)?)", text.strip(), re.ASCII)
    if not match:
        expected = "SERVERS:LENGTH/PERIOD in election timeouts with at most one decimal, such as 1,2:0.7/2"
        raise UsageError(f"invalid --pause {text!r}: expected {expected}")
    pause = RegularPause(float(match[2]), float(match[3]))
    if not 0 < pause.length < pause.period <= MAX_PAUSE_PERIOD_TIMEOUTS:
        raise UsageError(f"invalid --pause {text!r}: expected 0 < LENGTH < PERIOD <= {MAX_PAUSE_PERIOD_TIMEOUTS}")
    return parse_servers("--pause", match[1], names), pause
