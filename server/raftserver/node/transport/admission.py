"""Pure functions that decide whether to accept a connection from another server.

Raft requires servers to communicate even when they disagree about the membership (thesis 4.1): a server that has missed
a change must be able to vote for, and follow, a server that it has never heard of. A peer is therefore refused only for
permanent reasons: it belongs to another cluster, it runs other rules, its removal is committed, or it has lost its data
directory (see `raftserver.node.storage.incarnations`).

The functions refuse a peer by raising PeerError with the reason. Their `own` parameter is this server's identity,
including the cluster's unique id if it is known.
"""

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from raftimpl.core.checks import MAX_SERVER_ID
from raftserver.node.membership import MembershipView
from raftserver.node.records import Member
from raftserver.node.storage.identity import Members
from raftserver.node.transport.protocol import DistrustedError, Handshake, IncarnationProof, PeerError, RemovedPeerError

MAX_ANNOUNCED_URLS = 4
"""The most URLs from a peer's handshake that this server tries, because each try opens a connection."""


def name_of(member: Member) -> str:
    return member.name or f"member {member.id:x}"


def sender_name(handshake: Handshake, view: MembershipView) -> str:
    known = view.contacts().get(handshake.sender)
    return name_of(known) if known else f"server {handshake.sender}"


def require_same_cluster(handshake: Handshake, own: Members, view: MembershipView) -> None:
    """Require a handshake for this server, from another server of its cluster that was not removed."""
    sender = sender_name(handshake, view)
    if handshake.cluster_id != own.cluster_id:
        raise PeerError(
            f"this server belongs to cluster {own.cluster_id:x}, not {handshake.cluster_id:x}: all servers need the"
            " same `token` and initial members, and must be restored from the same backup or all be new"
        )
    if own.unique_id and handshake.unique_id and handshake.unique_id != own.unique_id:
        raise PeerError(  # without its own id, which a guest must know
            f"this server does not belong to cluster {handshake.unique_id:x}, but to another one with the same names"
        )
    if handshake.generation > own.generation:
        raise PeerError(f"{own.me.name} belongs to the old cluster, which `force_new_cluster=True` has replaced")
    if handshake.generation < own.generation or handshake.sender in view.configuration.removed:
        raise RemovedPeerError(f"server {handshake.sender} was removed from the cluster")
    if handshake.to != own.number:
        raise PeerError(f"this is {own.me.name}, but {sender} wanted to connect to server {handshake.to}")
    if handshake.sender == own.number or not 0 <= handshake.sender <= MAX_SERVER_ID:
        raise PeerError(f"invalid sender {handshake.sender}: expected the number of another server")
    if handshake.rules != own.rules:
        raise PeerError(different_rules(own.me.name, own.rules, sender, handshake.rules))


def different_rules(server: str, rules: str | None, other: str, other_rules: str | None) -> str:
    """Return the reason to refuse a peer. Two sets of rules that are each safe may be unsafe together."""
    return (
        f"{server} runs the rules {rules}, but {other} runs {other_rules}: all servers of a cluster need the same"
        " `rules`"
    )


def require_same_kind_of_id(handshake: Handshake, own: Members, awaits_id: bool) -> None:
    """When two servers first meet, require that either both of their clusters have a unique id or neither does."""
    lacks_id = own.unique_id is None and not awaits_id
    sender_lacks_id = handshake.unique_id is None and not handshake.awaits_id
    if (own.unique_id and sender_lacks_id) or (handshake.unique_id and lacks_id):
        raise PeerError(
            f"{own.me.name} belongs to another cluster with the same names: an earlier version has bootstrapped only"
            " one of them. All initial members of a new cluster need the same version"
        )


def proof_for(handshake: Handshake, incarnation_ids: Sequence[int]) -> bytes | None:
    """Return the response to a handshake's challenge, or None if it matches none of this server's `incarnation_ids`."""
    proofs = (IncarnationProof(incarnation_id, handshake.token) for incarnation_id in reversed(incarnation_ids))
    return next((proof.response for proof in proofs if proof.challenge == handshake.challenge), None)


def may_be_guest(handshake: Handshake, own: Members, has_met: bool) -> bool:
    """Return whether the sender knows a secret that refusals do not reveal: the unique id or our incarnation id.

    If this server does not know the unique id itself, it cannot require the id from the sender.
    """
    return has_met or own.unique_id in (None, handshake.unique_id)


def expected_sender(handshake: Handshake, known: Member | None, admits_guest: bool) -> Member:
    """Return the sender of a handshake, with the URLs at which it may confirm the connection, the known ones first.

    A server with a leader trusts its own membership view, because the leader will send it every change. Without a
    leader, the sender may be the only source of those changes. In that case `admits_guest` is true, and the server also
    tries the URLs that the sender announces. Any host can announce such URLs, unless peers need certificates.
    """
    announced = handshake.member
    if announced is None or not admits_guest:
        if known is None:
            raise PeerError(f"server {handshake.sender} is not known as a member yet")
        return known
    urls = (*(known.peer_urls if known else ()), *announced.peer_urls[:MAX_ANNOUNCED_URLS])
    return replace(known or announced, number=handshake.sender, peer_urls=tuple(dict.fromkeys(urls)))


# Servers with an empty data directory. `seen` are the servers that have connected to this one, or written to the log.


def admit_joiner(urls: tuple[str, ...], own: Members, view: MembershipView, seen: Collection[int]) -> Members:
    """Return the identity of the new member with these peer URLs.

    The membership view must be up to date: an old one may have a removed member at the same URLs.
    """
    for member in view.members.values():
        if set(member.peer_urls) == set(urls):
            if has_started(member, own, seen):
                raise lost_directory(member)
            return replace(own, number=member.number, servers=view.listed())
    # Not final: this server may belong to another cluster, and have the former address of a member.
    raise PeerError(f"no member has the peer URLs {','.join(urls)}: add it first, with `add_member`")


def require_new_initial_member(
    initial_member: Member, cluster_id: int, own: Members, view: MembershipView, seen: Collection[int]
) -> None:
    """Require that a server which is about to bootstrap a cluster was never a running member of this one.

    A majority of such servers would form a second, empty cluster. They are also recognized by their URLs: after a
    restore or a membership change, their options give them other ids.
    """
    is_same_cluster = cluster_id == own.cluster_id
    if is_same_cluster and initial_member.number in view.configuration.removed:
        raise lost_directory(initial_member)
    for member in view.members.values():
        has_same_id = is_same_cluster and member.id == initial_member.id
        if (has_same_id or set(member.peer_urls) & set(initial_member.peer_urls)) and has_started(member, own, seen):
            raise lost_directory(member)


def require_same_rules_at_first_start(handshake: Handshake, own: Members) -> None:
    """Stop a new server with other rules before it creates a data directory that only those rules could open."""
    if handshake.rules != own.rules:
        raise DistrustedError(different_rules(own.me.name, own.rules, "the new server", handshake.rules))


def has_started(member: Member, own: Members, seen: Collection[int]) -> bool:
    """Return whether a member is known to have started.

    A name proves that only for members that were added later, because initial members are named from the beginning.
    """
    return member.number in seen or (member.number >= own.initial_size and bool(member.name))


def lost_directory(member: Member) -> PeerError:
    return DistrustedError(
        f"{name_of(member)} has already been bootstrapped, so it must not start with an empty data directory: restore"
        " its directory, or replace it (`remove_member`, `add_member`, `join=True`). If a majority is lost, first"
        " restart a surviving server with `force_new_cluster=True`"
    )
