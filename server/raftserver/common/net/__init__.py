"""Networking code shared by the peer port and the client port: sockets, TLS, warnings, threads and fork safety.

Read `listener` first, which accepts connections, and then `accepted_connections`, `tls` and `handshakes`.
`strangers` limits the memory of unverified connections, which `handshake_cost` estimates.
`certificate_expiry` warns before a certificate expires, and `log_queue` keeps a full stderr from blocking the server.
"""
