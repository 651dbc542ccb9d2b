"""Findings: how the adapter judge and the threads judge turn many failed runs into a short list of bugs.

- `symptoms`: what went wrong in a run, in a form that can be compared between runs.
- `causes`: which deviations from the specification can explain which violated property.
- `merging`: groups reproductions into one finding per cause.
- `judgement`: the result type that contains the findings.
- `budget`: the limits and progress reports of a test suite.
"""
