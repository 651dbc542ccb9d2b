"""The parts that the ports for peers and for clients share: sockets, TLS, warnings, threads, and safety at a fork."""
