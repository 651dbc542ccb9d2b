"""Describe the runs of other implementations as narrations."""
