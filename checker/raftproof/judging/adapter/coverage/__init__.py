"""Report what the suite did not cover, so that a reader can tell how much the verdict means.

Read `inputs` first: it finds the kinds of input that were never sent. The other modules measure code coverage:

- `recording` makes each adapter process record which of its code runs.
- `measurement` reads those records, with the help of `go` or `python`.
- `uncovered_code` finds the functions and branches that never ran.
"""
