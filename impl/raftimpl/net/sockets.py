"""TCP sockets by host name. Unlike those of asyncio, they need no default executor, and forked children lose them."""

import asyncio
import errno
import socket
import ssl
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any

from raftimpl.net.forks import PrivateSocket
from raftimpl.net.threads import to_thread

BACKLOG = 100
"""Connections that the kernel queues until they are accepted; as in asyncio."""


class SimulatedNetwork:
    """The base of event loops that have hosts of their own, and no sockets."""


async def resolve(host: str, port: int) -> Sequence[tuple[Any, ...]]:
    """Return the TCP addresses of a host, like `socket.getaddrinfo`. Raises OSError."""
    look_up = partial(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
    try:
        with suppress(socket.gaierror):
            return look_up(flags=socket.AI_NUMERICHOST)  # this does not block
        return await to_thread(look_up)
    except UnicodeError as error:
        raise OSError(f"invalid host name {host!r}") from error


async def open_connection(
    host: str, port: int, tls: ssl.SSLContext | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first address of a host that accepts. Raises OSError."""
    loop = asyncio.get_running_loop()
    if isinstance(loop, SimulatedNetwork):
        return await asyncio.open_connection(host, port, ssl=tls)
    failure = OSError(f"{host} has no address")
    for family, kind, protocol, _, address in await resolve(host, port):
        with ExitStack() as unless_connected:
            try:
                connection = unless_connected.enter_context(PrivateSocket(family, kind, protocol))
                await loop.sock_connect(connection, address)
            except OSError as error:
                failure = error
                continue
            unless_connected.pop_all()
        return await asyncio.open_connection(sock=connection, ssl=tls, server_hostname=host if tls else None)
    raise failure


async def listen(host: str, port: int) -> list[PrivateSocket]:
    """Listen at all addresses of a host that this machine has. Raises OSError if there is none, or one is in use."""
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
