"""Conformance vectors: a small set of steps that covers every reachable branch of the core."""
