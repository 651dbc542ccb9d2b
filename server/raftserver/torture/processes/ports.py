"""Find free ports for servers that cannot choose a port themselves."""

import socket
from contextlib import ExitStack, suppress
from random import SystemRandom

PORTS = range(10_000, 32_768)
"""The ports to choose from. They are below the ephemeral range, which outgoing connections may use at any time."""


def free_ports(count: int) -> list[int]:
    """Return consecutive ports that are free now."""
    while True:
        first = SystemRandom().randrange(PORTS.start, PORTS.stop - count)
        ports = list(range(first, first + count))
        with suppress(OSError), ExitStack() as stack:
            for port in ports:
                stack.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return ports
