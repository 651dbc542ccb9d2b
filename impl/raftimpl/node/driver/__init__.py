"""The driver, which feeds timeouts and client requests to the Raft core and executes the core's outputs."""
