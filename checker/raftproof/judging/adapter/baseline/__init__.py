"""Baselines: the known findings of a library, for which `raftproof judge adapter --baseline FILE` does not fail.

Read `file_format` first: it reads and extends the file. `comparison` decides which findings are known, new or fixed.
"""
