"""Schedules that are written by hand, for a lockstep adapter.

`cluster` is the interface for a script. `figure_8` and `membership` have the shipped scripts, and `api` judges an
adapter with them.
"""
