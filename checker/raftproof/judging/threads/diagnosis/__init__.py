"""Traces a violation back to the event that caused it. Read `causes` first.

The first step that the specification forbids is often harmless, and many bugs are outside the specification: it has
no disk and no state machine. So `elections`, `commits` and `applies` start at the violation and follow the evidence
backwards, and `deviations` contributes only the deviations that concern the violated term or entry.
"""
