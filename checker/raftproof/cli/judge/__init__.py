"""The `raftproof judge` commands: `history`, `trace`, `adapter`, `threads` and `lab`."""
