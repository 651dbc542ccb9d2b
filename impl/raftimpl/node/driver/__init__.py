"""The driver of the core: timers, client requests, and the execution of its outputs."""
