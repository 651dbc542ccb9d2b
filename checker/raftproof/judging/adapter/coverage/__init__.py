"""Report what the suite did not cover, so that a reader can tell how much the verdict means.

- `inputs`: the kinds of input that were never sent, and why.
- `recording`: makes each adapter process record which of its code runs.
- `measurement` reads those records, with `go` or `python`. `gaps` finds the functions and branches that never ran.
"""
