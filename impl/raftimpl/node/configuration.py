"""The configuration of a node, and the members with which a cluster begins."""

import hashlib
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from raftimpl.core.raft import MAX_SERVERS
from raftimpl.net.tls import TlsFiles
from raftimpl.node.errors import ConfigurationError
from raftimpl.node.limits import Limits, Timing
from raftimpl.node.records import Member
from raftimpl.node.storage.data_dir import Members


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
        """Whether only this machine can reach it."""
        try:
            return ip_address(self.host).is_loopback
        except ValueError:
            return self.host == "localhost"


class NodeConfiguration(NamedTuple):
    """The complete and valid configuration of a node.

    Attributes:
        members: Those in the data directory, or else those of a new cluster.
        joins: Whether it must first ask the other servers for the members.
        force_new_cluster: Whether it makes itself the only member, after the loss of a majority.
        keeps_quorum: Whether it refuses membership changes that could cost the quorum.
        max_learners: Of those that remain learners until they are promoted.
        client_urls: They are announced to the other servers.
        given_urls: The peer URLs in the options, by name. The members may have moved there.
        listen_option: How errors name `listen_urls`.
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

    @property
    def me(self) -> Member:
        return self.members.me


def parse_url(option: str, text: str) -> Url:
    """Return a URL. Raises ConfigurationError, with the name of the option."""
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
    """Return the members of a new cluster, for the one with a name. Its ids derive from the names and the `token`.

    They are sorted by name, so that all servers use the same numbers. Raises ConfigurationError, naming the `option`.
    """
    addresses = [address for each in urls.values() for address in each]
    for address in addresses:
        if addresses.count(address) > 1:
            raise ConfigurationError(f"invalid {option}: {address} occurs twice; each server needs its own URL")
    if not 1 <= len(urls) <= MAX_SERVERS:
        raise ConfigurationError(f"invalid {option}: expected 1 to {MAX_SERVERS} servers, got {len(urls)}")
    names = sorted(urls)
    servers = tuple(
        Member(number, id_of(token, "member", each), each, tuple(map(str, urls[each])))
        for number, each in enumerate(names)
    )
    return Members(id_of(token, *names), names.index(name), len(servers), servers)


def id_of(*texts: str) -> int:
    """Return a number from 1 to 2^64 - 1 that depends only on these texts."""
    digest = hashlib.sha256("\0".join(texts).encode()).digest()
    return int.from_bytes(digest[:8]) or 1


def urls_by_name(members: Members) -> dict[str, tuple[str, ...]]:
    return {server.name: server.peer_urls for server in members.servers}


def at_new_urls(recorded: Members, given: Members) -> Members:
    """Return the members of an existing data directory. The options only tell where they are now."""
    urls = urls_by_name(given)
    known = (replace(server, peer_urls=urls.get(server.name, server.peer_urls)) for server in recorded.servers)
    return replace(recorded, servers=tuple(known))
