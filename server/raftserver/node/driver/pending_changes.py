"""Turn membership changes into core requests, and track this server's changes until their outcome is known."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from raftimpl.core import types as core
from raftserver.common.codec import ENCODER
from raftserver.node.membership import Proposal
from raftserver.node.records import MemberChange, VotersChange, decode_member_change, decode_voters_change


class PendingChanges:
    """Tracks the outcomes of this server's membership changes.

    An outcome is True if the change was applied, False if it never will be, and cancelled if that is unknown. Each
    change is a compare-and-swap on the latest change (see `raftserver.node.membership`), so the next change that this
    server applies settles all pending changes.
    """

    def __init__(self) -> None:
        self._outcomes: dict[core.ClientRequest, asyncio.Future[bool]] = {}

    @contextmanager
    def awaiting(self, request: core.ClientRequest) -> Iterator[asyncio.Future[bool]]:
        self._outcomes[request] = asyncio.get_running_loop().create_future()
        try:
            yield self._outcomes[request]
        finally:
            del self._outcomes[request]

    def on_applied(self, command: bytes | None) -> None:
        for request, outcome in self._outcomes.items():
            if not outcome.done():
                outcome.set_result(request.command == command)

    def abandon(self) -> None:
        for outcome in self._outcomes.values():
            outcome.cancel()


def request_for(proposal: Proposal | core.JointChange, last_change: int, token: int) -> core.ClientRequest:
    """Return the core request for a change. The random `token` distinguishes identical concurrent changes."""
    if isinstance(proposal, core.JointChange):
        return core.ClientRequest(ENCODER.encode(VotersChange(last_change, token)), proposal)
    change = core.Change(proposal.member.number, proposal.to)
    return core.ClientRequest(ENCODER.encode(MemberChange(proposal.member, last_change, token)), change)


def change_in(input: core.Input) -> MemberChange | VotersChange | None:
    """Return the membership change that an input requests, if any. Raises MalformedInputError."""
    request = input.message if isinstance(input, core.Receive) else input
    if not (isinstance(request, core.ClientRequest | core.ForwardedRequest) and request.change):
        return None
    decode = decode_member_change if isinstance(request.change, core.Change) else decode_voters_change
    return decode(request.command or b"")
