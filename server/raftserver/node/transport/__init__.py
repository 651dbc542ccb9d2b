"""Connections between servers.

Read `tcp` first. The `dialer` opens connections, `admission` and `tls` decide which to accept, and `protocol` defines
their frames. Each `snapshot_transfer` has a connection of its own.
"""
