"""Judges an unchanged solution of the Raft lab of MIT 6.824 / 6.5840, from 2018 to 2026.

`folder` builds it for `raftproof.threads`, with go/lab in place of an adapter. `course` runs the course's own tests.
"""

from raftproof.threads.lab.folder import build_lab

__all__ = ["build_lab"]
