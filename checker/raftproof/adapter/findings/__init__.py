"""Turns an adapter's failed runs into reproductions, which `raftproof.findings` merges into a list of findings.

- `reproductions`: shrinks a failing schedule, replays it, and describes it. `saved` defines the file format.
- `causes`: the deviations from the specification that lead to a violation.
- `baseline`: the deviations that the library's maintainers have accepted.
"""
