"""Traces a violation back to the event that caused it. Read `causes` first.

Blaming the first deviation from the specification would often be wrong: it may be harmless, and the specification does
not model disks or state machines. So `elections`, `commits` and `applies` work backwards from the violation.
`deviations` adds only those deviations that concern the same term or entry.
"""
