"""The commands that run, repair and test our own servers."""
