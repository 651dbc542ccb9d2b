"""The commands that run, repair and test our own servers.

Read `command` first, which is `raftproof serve`. The other modules are named after their commands.
"""
