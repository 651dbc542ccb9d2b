"""Conformance vectors: a small set of steps that covers every reachable branch of the core.

`transitions` finds all steps within some bounds, `coverage` the branches that each takes. `selection` chooses a few
steps with the same coverage, and `document` writes them as JSON.
"""
