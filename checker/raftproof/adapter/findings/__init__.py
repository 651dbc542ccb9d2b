"""From the runs that have gone wrong to one list of findings.

- `reproductions`: shrinks the schedule of a fault, repeats it, and puts it into words. `saved` is one as a file.
- `causes`: the deviations from the specification that a violation needs.
- `merging`: one finding for each cause.
- `baseline`: the deviations that are accepted.
"""
