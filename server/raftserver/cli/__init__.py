"""The command line of `raftserver`. It needs the extra `all`, because it builds on `raftproof.cli`.

Read `catalogue` first, which lists the commands, and then `serve`. The other modules are named after their commands.
"""
