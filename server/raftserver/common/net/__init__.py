"""Networking code shared by the peer port and the client port: sockets, TLS, warnings, threads and fork safety.

Read `listener` first, which accepts connections, and then `accepted_connections`, `tls` and `handshakes`.
`handshake_limits` limits the size of one handshake, and `strangers` that of all unverified connections together.
`certificate_expiry` warns before a certificate expires, and `log_queue` keeps a full stderr from blocking the server.
"""
