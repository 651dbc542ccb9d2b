"""Describe the runs of other implementations in sentences, for reports and web pages.

Each module turns one kind of run into a `Narration`. Read `traces` first, because `schedules` (for `judge adapter`) and
`threads` reuse its parts.
"""
