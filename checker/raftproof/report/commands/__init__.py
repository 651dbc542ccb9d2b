"""The reports of single commands, as text and as JSON values. A module has the name of its command or subject.

These functions return their reports; `raftproof.cli` prints them.
"""
