"""Turns an adapter's failed runs into reproductions, which `raftproof.judging.findings` merges into a list of findings.

- `reproductions`: shrinks a failing schedule, replays it, and describes it. `saved` defines the file format.
- `causes`: the deviations from the specification that lead to a violation.
- `patterns`: what identifies a finding: its symptom, its cause and its `ingredients`.
- `baseline`: the file of findings that the library's maintainers have reviewed. `known` compares a library with it.
- `earlier`: the files of the findings that earlier runs have saved.
"""
