"""Open TCP sockets by host name, without using asyncio's default executor. Forked children do not keep the sockets."""

import asyncio
import errno
import socket
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any

from aiohappyeyeballs import start_connection

from raftserver.common.net.forks import PrivateSocket
from raftserver.common.net.threads import to_thread
from raftserver.common.net.tls import RenewingContext

BACKLOG = 1024
"""How many connections the kernel may queue until they are accepted, unless its own limit is lower. When the queue is
full, the kernel drops the packets of every host alike, and clients retry only after seconds."""

NEXT_ADDRESS_DELAY_S = 0.25
"""How long to wait for one address of a host before trying the next one as well (RFC 8305, "Happy Eyeballs")."""

LOOKUP_TIMEOUT_S = 30.0
"""How long to wait for the addresses of an unknown host. Each dead name server delays a lookup by 5 seconds."""

REFRESH_TIMEOUT_S = 0.25
"""How long to wait for a new lookup before using a host's last known addresses."""

MAX_KNOWN_HOSTS = 256

SocketAddresses = Sequence[tuple[Any, ...]]
"""A result of `socket.getaddrinfo`."""


class SimulatedNetwork:
    """Base class for simulated event loops, which provide virtual hosts instead of real sockets."""

    async def look_up(self, host: str, port: int) -> SocketAddresses:
        """Stand in for a name lookup. Simulated connections use host names, so only a delay or an error matters."""
        return ()


async def resolve(host: str, port: int) -> SocketAddresses:
    """Return the TCP addresses of a host, like `socket.getaddrinfo`. Raises OSError."""
    loop = asyncio.get_running_loop()
    if isinstance(loop, SimulatedNetwork):
        return await loop.look_up(host, port)
    look_up = partial(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
    try:
        with suppress(socket.gaierror):
            return look_up(flags=socket.AI_NUMERICHOST)  # this does not block
        return await to_thread(look_up)
    except UnicodeError as error:
        raise OSError(f"invalid host name {host!r}") from error


class Resolver:
    """Looks up host names, and falls back on the last answer while the name servers are slow or down.

    A lookup continues when its caller gives up, so even a late answer helps the next connection.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[str, int], SocketAddresses] = {}
        self._lookups: dict[tuple[str, int], asyncio.Task[OSError | None]] = {}

    async def addresses(self, host: str, port: int) -> SocketAddresses:
        """Return the TCP addresses of a host. Raises OSError if no lookup has found any."""
        endpoint = (host, port)
        if endpoint not in self._lookups:
            self._lookups[endpoint] = asyncio.create_task(self._look_up(endpoint))
        lookup = self._lookups[endpoint]
        await asyncio.wait([lookup], timeout=REFRESH_TIMEOUT_S if endpoint in self._known else LOOKUP_TIMEOUT_S)
        if endpoint in self._known:
            return self._known[endpoint]
        failure = lookup.result() if lookup.done() else None
        raise failure or TimeoutError(f"no name server answers for {host}")

    async def _look_up(self, endpoint: tuple[str, int]) -> OSError | None:
        try:
            self._known[endpoint] = await resolve(*endpoint)
        except OSError as error:
            return error  # not raised, because all callers may have given up
        finally:
            del self._lookups[endpoint]
        if len(self._known) > MAX_KNOWN_HOSTS:  # untrusted hosts can announce any number of names
            del self._known[next(iter(self._known))]
        return None

    def close(self) -> None:
        for lookup in self._lookups.values():
            lookup.cancel()


async def open_connection(
    host: str, port: int, addresses: SocketAddresses, tls: RenewingContext | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first of a host's addresses that accepts. Raises OSError."""
    if isinstance(asyncio.get_running_loop(), SimulatedNetwork):
        return await asyncio.open_connection(host, port, ssl=tls)
    connection = await connect_to_any(addresses)
    context = tls.for_socket(connection) if tls else None
    return await asyncio.open_connection(sock=connection, ssl=context, server_hostname=host if tls else None)


async def connect_to_any(addresses: SocketAddresses) -> socket.socket:
    """Race staggered connection attempts, so that an address that drops packets cannot use up the caller's time."""
    return await start_connection(
        addresses, happy_eyeballs_delay=NEXT_ADDRESS_DELAY_S, socket_factory=lambda info: PrivateSocket(*info[:3])
    )


async def listen(host: str, port: int) -> list[PrivateSocket]:
    """Listen on each local address that `host` resolves to. Raises OSError if there is none, or if one is in use."""
    sockets = []
    failure = OSError(f"{host} has no address")
    with ExitStack() as unless_bound:
        for family, kind, protocol, _, address in dict.fromkeys(await resolve(host, port)):
            try:
                sockets.append(unless_bound.enter_context(listening_socket(family, kind, protocol, address)))
            except OSError as error:
                failure = OSError(error.errno, f"cannot bind {address[0]} port {port}: {str(error.strerror).lower()}")
                if error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):  # as for ::1 without IPv6
                    raise failure from error
        if not sockets:
            raise failure
        unless_bound.pop_all()
    return sockets


def listening_socket(family: int, kind: int, protocol: int, address: Any) -> PrivateSocket:
    listening = PrivateSocket(family, kind, protocol)
    try:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listening.bind(address)
        listening.listen(BACKLOG)
    except OSError:
        listening.close()
        raise
    return listening
