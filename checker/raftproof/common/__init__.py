"""Errors, verdicts, limits, files and worker processes, which every use needs."""
