"""A *scene* is one line of a test that is written by hand: a server is elected within a group, a leader replicates
within a group, or a server gets a request. All messages that leave the group are lost.

Figure 8 of the Raft paper has about 30 events in an exact order, which random events rarely hit. But it has only six
scenes. Bugs often need a scene that stops halfway, so each scene can be *cut* after each visible change.
"""

from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.protocol import LockstepEvent, Membership, OptionalKind
from raftproof.oracle.steps import TraceConfiguration

Verb = Literal["elect", "replicate", "reboot", "propose", "change", OptionalKind]

ELECTION_ATTEMPTS = 3
"""One timeout may not be enough: the server may first have to learn the current term."""

QUIET_ROUNDS = 3
"""Replication ends after this many heartbeats without a visible change. Some libraries resend only now and then."""

MAX_ROUNDS = 10

MAX_DELIVERIES = 60
"""Limit for one request: messages could cause new ones forever."""


class Scene(NamedTuple):
    """A scene. Servers are their positions in `LockstepRun.servers`."""

    verb: Verb
    group: tuple[int, ...]
    """The first server acts. The others get its messages in this order."""
    member: int | None = None
    """The subject of a change, or the target of a transfer."""
    to: Membership | None = None
    add: tuple[str, ...] = ()
    remove: tuple[str, ...] = ()


def play(run: LockstepRun, scene: Scene) -> Iterator[None]:
    """Play a scene, up to a rejection. Yield at each cut; to end the scene there, stop the iteration."""
    for sent in list(run.messages.waiting):
        run.messages.set_aside(sent)
    group = [run.servers[pid] for pid in scene.group]
    match scene.verb:
        case "elect":
            yield from elect(run, group)
        case "replicate":
            yield from replicate(run, group)
        case "reboot":
            reboot(run, group[0])
            yield
        case _:
            request = LockstepEvent(
                run.next_number, scene.verb, group[0], to=scene.to, add=scene.add, remove=scene.remove
            )
            run.execute(request if scene.member is None else replace(request, member=run.servers[scene.member]))
            yield
            yield from flow(run, group)


def reboot(run: LockstepRun, server: str) -> None:
    run.execute_at("crash", server)
    run.execute_at("restart", server)


def elect(run: LockstepRun, group: Sequence[str]) -> Iterator[None]:
    """The only cut is the moment of the victory."""
    candidate = group[0]
    if candidate in run.leaders:
        run.execute_at("timeout", candidate)
    if candidate in run.leaders:  # in most libraries, a leader starts no election
        reboot(run, candidate)
    if candidate in run.leaders:
        return
    for _ in range(ELECTION_ATTEMPTS):
        run.execute_at("timeout", candidate)
        if candidate in run.leaders or any(candidate in run.leaders for _ in flow(run, group)):
            yield
            return


def replicate(run: LockstepRun, group: Sequence[str]) -> Iterator[None]:
    """There is a cut whenever a log changes, or the leader's role or commit index; and one at the end."""
    leader = group[0]

    def visible() -> object:
        state = run.states[leader]
        return state.role, state.commit, [tuple(run.logs[server]) for server in group]

    seen = visible()
    quiet_rounds = 0
    for _ in range(MAX_ROUNDS):
        quiet_rounds += 1
        run.execute_at("heartbeat", leader)
        for _ in flow(run, group):
            if visible() != seen:
                seen = visible()
                quiet_rounds = 0
                yield
        is_finished = all(run.states[server].commit == run.states[leader].last for server in group)
        if is_finished or quiet_rounds == QUIET_ROUNDS or leader not in run.leaders:
            break
    yield


def flow(run: LockstepRun, group: Sequence[str]) -> Iterator[None]:
    """Deliver the waiting messages within a group, the oldest first; yield after each."""
    for _ in range(MAX_DELIVERIES):
        inside = [sent for sent in run.messages.waiting if sent.message.sender in group and sent.message.to in group]
        if not inside or run.rejection is not None:
            return
        first = min(inside, key=lambda sent: (sent.origin.source, group.index(sent.message.to)))
        run.execute(first.delivery(run.next_number))
        yield


def changes(
    configurations: Sequence[TraceConfiguration], servers: Sequence[str], with_learners: bool
) -> Iterator[tuple[str, Membership]]:
    """Yield the changes that a careful operator may request, after these configurations.

    A server only moves from learner to voter to removed, and the last voter stays.
    """
    now = configurations[-1]
    for server in servers:
        if now.is_voter(server) or server in now.learners:
            if now.voters != {server}:
                yield server, "removed"
            if server in now.learners:
                yield server, "voter"
        elif not any(earlier.is_voter(server) or server in earlier.learners for earlier in configurations):
            yield server, "voter"
            if with_learners:
                yield server, "learner"
