"""The requests that a server must refuse, forward or find redundant, and the mistakes in its answers to them.

`process` offers each of them to a server as an `ExtraRequest`.
"""

from collections.abc import Iterator
from itertools import product
from typing import Any

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.membership import KINDS_OF_CHANGE, changed, members_in, why_impossible
from raftproof.checking.raft.state_machine import command, whole

Request = core.ClientRequest | core.ReadRequest | core.TransferLeadership
"""A read is never an extra request, but a saved counterexample may contain one."""


def has_other_leader(server: core.ServerState) -> bool:
    return server.leader_id is not None and server.role is not core.Role.LEADER


def extra_requests(raft: Raft, server: core.ServerState, bounds: Bounds) -> Iterator[Request]:
    """Yield the requests to try as an `ExtraRequest`, for each kind of request that the bounds allow."""
    leads = server.role is core.Role.LEADER
    if bounds.writes and not leads:
        yield core.ClientRequest(command(bounds.writes + 1))
    if bounds.transfers:
        successors = raft.configuration(server).voters - {server.id} if leads else ()
        targets = range(bounds.all_servers + 1)  # the last id belongs to no server
        yield from (core.TransferLeadership(target) for target in targets if target not in successors)
    if bounds.changes:
        # A real driver sends a command with every change, such as the server's address.
        yield from (core.ClientRequest(b"address", change) for change in extra_changes(server, bounds))


def extra_changes(server: core.ServerState, bounds: Bounds) -> list[core.Change | core.JointChange]:
    """Return the membership changes to try as an `ExtraRequest`.

    A leader gets the changes that are redundant or impossible. Any other server gets one change of each kind.
    """
    if server.role is not core.Role.LEADER:
        return [core.Change(server.id, kind) for kind in KINDS_OF_CHANGE]
    members = members_in(whole(server.log), bounds)
    changes: list[core.Change | core.JointChange] = [
        core.Change(member, kind) for member, kind in product(range(bounds.all_servers + 1), KINDS_OF_CHANGE)
    ]
    if bounds.joint:
        changes.append(core.JointChange(added=frozenset(), removed=members.voters))
        changes.append(core.JointChange(added=members.removed, removed=frozenset()))
    return [change for change in changes if why_impossible(members, change) or changed(members, change) == members]


def answer_faults(before: core.ServerState, request: Request, answer: core.Step, bounds: Bounds) -> Iterator[str]:
    """Yield the mistakes in the answer to an extra request, without using the rules under test."""
    after = answer.state
    is_change = isinstance(request, core.ClientRequest) and before.role is core.Role.LEADER
    if is_change and after.log != before.log:
        yield from accepted_change_faults(before, request, after, bounds)
        return
    for field in ("current_term", "voted_for", "log", "role", "commit_index", "match_index"):
        if getattr(after, field) != getattr(before, field):
            yield f"it changes its {field} for a request that it must refuse"
    for message in (output.message for output in answer.outputs if isinstance(output, core.Send)):
        if isinstance(message, core.TimeoutNow):
            yield "it starts a leadership transfer that it must refuse"
        if isinstance(message, core.ClientMessage) and core.RefuseNoLeader() in answer.outputs:
            yield "it refuses a request that it also forwards"
        if isinstance(message, core.ForwardedRequest) and request != core.ClientRequest(
            message.command, message.change
        ):
            yield "it forwards a different request"


def accepted_change_faults(
    before: core.ServerState, request: Any, after: core.ServerState, bounds: Bounds
) -> Iterator[str]:
    """Yield the mistakes of a leader that has appended an entry for a redundant or impossible change.

    A leader may append a redundant change, but only as an entry that repeats the current members.
    """
    members = members_in(whole(before.log), bounds)
    if reason := why_impossible(members, request.change):
        yield f"it accepts a change that {reason}"
    elif whole(after.log) != (*whole(before.log), core.Entry(before.current_term, request.command, members)):
        yield "the change was already made, but it does not append the command with the current members"
    progress = enumerate(zip(before.match_index, after.match_index, strict=False))
    if any(old != new for server, (old, new) in progress if server != before.id):
        yield "it changes a follower's match_index without an acknowledgement"
