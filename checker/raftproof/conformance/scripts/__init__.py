"""Schedules that are written by hand, for a lockstep adapter.

`cluster` is the interface for a script, `figure_8` has the shipped scripts, and `api` judges an adapter with them.
"""
