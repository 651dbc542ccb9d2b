"""The parts of a network server that the ports for peers and for clients share: listening, TLS and warnings."""
