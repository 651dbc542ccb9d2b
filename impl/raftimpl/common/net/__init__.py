"""Networking code shared by the peer port and the client port: sockets, TLS, warnings, threads and fork safety."""
