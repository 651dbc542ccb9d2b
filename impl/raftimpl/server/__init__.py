"""A server around the core: node, timers, disk and network."""
