"""Turns an adapter's failed runs into reproductions, which `raftproof.findings` merges into a list of findings.

- `reproductions`: shrinks the schedule of a fault, repeats it, and puts it into words. `saved` is one as a file.
- `causes`: the deviations from the specification that a violation needs.
- `baseline`: the deviations that are accepted.
"""
