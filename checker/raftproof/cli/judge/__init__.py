"""The commands that judge another implementation: `history`, `trace`, `adapter`, and `threads` (with `judge lab`).

Read `trace` first, which is the smallest. `new_adapter` is `raftproof new adapter`, and the other modules hold shared
code.
"""
