"""A node's configuration, and the initial members of a cluster."""

import hashlib
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from raftimpl.core.raft import MAX_SERVERS
from raftimpl.description import STANDARD, Description
from raftserver.common.net.tls import TlsFiles
from raftserver.node.errors import ConfigurationError
from raftserver.node.limits import Limits, Timing
from raftserver.node.records import Member
from raftserver.node.storage.identity import Members


class Url(NamedTuple):
    """A URL to listen on or to connect to."""

    scheme: str
    host: str
    port: int

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"

    @property
    def is_loopback(self) -> bool:
        """Whether the URL is reachable only from this host."""
        try:
            return ip_address(self.host).is_loopback
        except ValueError:
            return self.host == "localhost"


class NodeConfiguration(NamedTuple):
    """The complete and valid configuration of a node.

    Attributes:
        members: The members recorded in the data directory, or else the initial members of a new cluster.
        joins: Whether the node must first ask the other servers for the member list.
        force_new_cluster: Whether the node makes itself the only member, after the loss of a majority.
        keeps_quorum: Whether the node refuses membership changes that could cost the cluster its quorum.
        max_learners: The maximum number of members that remain learners until they are explicitly promoted.
        client_urls: The client URLs that the node announces to the other servers.
        given_urls: The peer URLs from the options, by member name. Members may have moved to these URLs.
        listen_option: The option name that error messages use for `listen_urls`.
        design: The rules that the node runs, as `raftimpl.description.describe` returns them for a subclass of `Raft`.
    """

    members: Members
    joins: bool
    data_dir: Path
    listen_urls: tuple[Url, ...]
    timing: Timing = Timing()
    limits: Limits = Limits()
    tls: TlsFiles | None = None
    pre_vote: bool = True
    force_new_cluster: bool = False
    keeps_quorum: bool = True
    max_learners: int = MAX_SERVERS
    client_urls: tuple[str, ...] = ()
    given_urls: Mapping[str, tuple[str, ...]] = {}
    listen_option: str = "the URL"
    design: Description = STANDARD

    @property
    def me(self) -> Member:
        return self.members.me


def parse_url(option: str, text: str) -> Url:
    """Parse a URL. Raises ConfigurationError, naming the option, if the URL is invalid."""
    try:
        parts = urlsplit(str(text).strip())
        port = parts.port
    except ValueError as error:
        raise ConfigurationError(f"invalid {option} {text!r}: {error}") from error
    if parts.scheme not in ("http", "https") or not parts.hostname or port is None or parts.path not in ("", "/"):
        raise ConfigurationError(f"invalid {option} {text!r}: expected http://host:port or https://host:port")
    try:
        parts.hostname.encode("idna")  # the resolver would raise UnicodeError, not OSError
        is_valid = parts.hostname.isprintable()
    except UnicodeError:
        is_valid = False
    if not is_valid:
        raise ConfigurationError(f"invalid {option} {text!r}: expected an IP address or a host name")
    return Url(parts.scheme, parts.hostname, port)


def initial_members(option: str, urls: Mapping[str, Sequence[Url]], name: str, token: str) -> Members:
    """Return a new cluster's members, as seen by the server `name`. Ids are derived from the names and `token`.

    Members are sorted by name, so that all servers number them alike. Raises ConfigurationError, naming the `option`.
    """
    addresses = [address for peer_urls in urls.values() for address in peer_urls]
    for address in addresses:
        if addresses.count(address) > 1:
            raise ConfigurationError(f"invalid {option}: {address} occurs twice; each server needs its own URL")
    if not 1 <= len(urls) <= MAX_SERVERS:
        raise ConfigurationError(f"invalid {option}: expected 1 to {MAX_SERVERS} servers, got {len(urls)}")
    names = sorted(urls)
    servers = tuple(
        Member(number, id_of(token, "member", peer), peer, tuple(map(str, urls[peer])))
        for number, peer in enumerate(names)
    )
    return Members(id_of(token, *names), names.index(name), len(servers), servers)


def id_of(*texts: str) -> int:
    """Return a number from 1 to 2^64 - 1 that depends only on these texts."""
    digest = hashlib.sha256("\0".join(texts).encode()).digest()
    return int.from_bytes(digest[:8]) or 1


def urls_by_name(members: Members) -> dict[str, tuple[str, ...]]:
    return {server.name: server.peer_urls for server in members.servers}


def at_new_urls(recorded: Members, given: Members) -> Members:
    """Return the members recorded in a data directory, with their URLs updated from the options."""
    urls = urls_by_name(given)
    known = (replace(server, peer_urls=urls.get(server.name, server.peer_urls)) for server in recorded.servers)
    return replace(recorded, servers=tuple(known))
