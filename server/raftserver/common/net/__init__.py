"""Networking code shared by the peer port and the client port: sockets, TLS, warnings, threads and fork safety.

Read `listener` first, which accepts connections, and then `accepted_connections`, `tls` and `handshakes`.
`certificate_expiry` warns before a certificate expires, and `log_queue` keeps a full stderr from blocking the server.
"""
